//! Parses stored schemas when they are needed, with their references.

use super::Image;
use crate::budget::Budget;
use crate::error::{Error, Result, code};
use crate::names;
use crate::stored::{Reference, SchemaKey, StoredSchema};
use corelog_base::services::meter;
use corelog_base::state_budget::{self, Charge};
use corelog_schema::limits::{REFERENCES_MAX, TEXT_BYTES_MAX};
use corelog_schema::{Format, ImportCache, Schema, Strictness};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The text of the schemas in one generation of the cache. Parsed, they take many times as much.
const GENERATION_BYTES_MAX: usize = 1 << 20;
/// One generation takes at most this part of the registry's memory, or one schema.
const GENERATION_MEMORY_DIVISOR: usize = 8;
/// What a small schema counts as.
const ENTRY_BYTES_MIN: usize = 1 << 10;

struct Entry {
    /// An import can give the id of a deleted schema to another.
    stored: Arc<StoredSchema>,
    parsed: Arc<Schema>,
    /// Its weight against [`GENERATION_BYTES_MAX`].
    bytes: usize,
    _charge: Charge,
}

/// What was not used during a whole generation is dropped. Cores never take its lock.
#[derive(Default)]
pub(super) struct Cache {
    schemas: Mutex<Generations>,
    imports: ImportCache,
    pub memory: state_budget::Budget,
}

#[derive(Default)]
struct Generations {
    new: BTreeMap<SchemaKey, Entry>,
    new_bytes: usize,
    old: BTreeMap<SchemaKey, Entry>,
}

impl Cache {
    fn lock(&self) -> MutexGuard<'_, Generations> {
        self.schemas.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Scales parsed bytes to those of text, so that one limit bounds both.
    fn as_text_bytes(&self, parsed_bytes: usize) -> usize {
        parsed_bytes.saturating_mul(GENERATION_BYTES_MAX) / (self.memory.limit() / GENERATION_MEMORY_DIVISOR).max(1)
    }
}

impl Generations {
    fn get(&mut self, stored: &Arc<StoredSchema>) -> Option<Arc<Schema>> {
        if let Some(entry) = self.old.remove(&stored.key) {
            self.insert(entry);
        }
        self.new.get(&stored.key).filter(|entry| Arc::ptr_eq(&entry.stored, stored)).map(|entry| entry.parsed.clone())
    }

    fn insert(&mut self, entry: Entry) {
        if self.new_bytes + entry.bytes > GENERATION_BYTES_MAX {
            (self.old, self.new_bytes) = (std::mem::take(&mut self.new), 0);
        }
        self.old.remove(&entry.stored.key);
        self.new_bytes += entry.bytes;
        self.new.insert(entry.stored.key, entry);
    }
}

/// A walk over references, depth first.
struct Closure<'a> {
    image: &'a Image,
    seen: BTreeSet<(&'a str, SchemaKey)>,
    bytes: usize,
    found: Vec<corelog_schema::Reference<'a>>,
}

impl<'a> Closure<'a> {
    /// Recurses at most [`REFERENCES_MAX`] deep.
    fn add(&mut self, context: &str, references: &'a [Reference]) -> Result<()> {
        for Reference { name, subject, version } in references {
            let found = self.image.subject(&names::qualify(context, subject)).and_then(|it| it.version(*version));
            let schema = &found.ok_or_else(|| missing_reference(subject, *version))?.schema;
            if !self.seen.insert((name, schema.key)) {
                continue;
            }
            self.bytes += schema.text().len();
            if self.seen.len() > REFERENCES_MAX || self.bytes > TEXT_BYTES_MAX {
                let limits = format!("{REFERENCES_MAX} references with {TEXT_BYTES_MAX} bytes");
                return Err(Error::new(
                    code::TOO_LARGE,
                    format!("A schema may have {limits}, indirect ones included."),
                ));
            }
            self.add(self.image.context_of(schema), schema.references())?;
            self.found.push(corelog_schema::Reference { name, text: schema.text() });
        }
        Ok(())
    }
}

pub(crate) fn missing_reference(subject: &str, version: i32) -> Error {
    Error::invalid_schema(format!("it refers to version {version} of subject '{subject}', which does not exist"))
}

impl Image {
    /// An empty image, whose parsed schemas are charged to `memory`.
    pub(crate) fn charging(memory: &state_budget::Budget) -> Self {
        Self { parsed: Arc::new(Cache { memory: memory.clone(), ..Cache::default() }), ..Self::default() }
    }

    /// Parses a schema with its references, or finds it in a bounded cache. Call it off the cores.
    pub fn parse(&self, stored: &Arc<StoredSchema>) -> Result<Arc<Schema>> {
        self.parse_within(&Budget::default(), stored)
    }

    /// The same, and charges the work.
    pub(crate) fn parse_within(&self, budget: &Budget, stored: &Arc<StoredSchema>) -> Result<Arc<Schema>> {
        if let Some(parsed) = self.parsed.lock().get(stored) {
            return Ok(parsed);
        }
        let references = self.resolve(self.context_of(stored), stored.references())?;
        let parse = || self.parse_text(budget, stored.format, stored.text(), &references, Strictness::Lenient);
        let (parsed, charge) = meter::measure(&self.parsed.memory, parse);
        let parsed = Arc::new(parsed?);
        let bytes = stored.text().len() + references.iter().map(|it| it.text.len()).sum::<usize>();
        let bytes = bytes.max(self.parsed.as_text_bytes(charge.bytes())).max(ENTRY_BYTES_MIN);
        let entry = Entry { stored: stored.clone(), parsed: parsed.clone(), bytes, _charge: charge };
        self.parsed.lock().insert(entry);
        Ok(parsed)
    }

    /// Parses a schema that need not be stored. It shares its imports with those that are.
    pub(crate) fn parse_text(
        &self,
        budget: &Budget,
        format: Format,
        text: &str,
        references: &[corelog_schema::Reference<'_>],
        strictness: Strictness,
    ) -> Result<Schema> {
        let parse =
            |work: &mut usize| Schema::parse_counted(format, text, references, strictness, &self.parsed.imports, work);
        Ok(budget.parsing(format, parse)?)
    }

    /// The texts of `references` and of all that those refer to, each before its users.
    pub(crate) fn resolve<'a>(
        &'a self,
        context: &str,
        references: &'a [Reference],
    ) -> Result<Vec<corelog_schema::Reference<'a>>> {
        let mut closure = Closure { image: self, seen: BTreeSet::new(), bytes: 0, found: Vec::new() };
        closure.add(context, references)?;
        Ok(closure.found)
    }
}
