//! Protobuf. A text or a descriptor becomes a syntax tree, which is linked into a pool of types. The tree gives the
//! stored text and the descriptor, and the pool serves comparisons and records.

mod built_in;
mod check;
mod compare;
mod descriptor;
mod encoding;
mod imports;
mod link;
mod normalize;
mod options;
mod parse;
mod pool;
mod print;
mod record;
mod scanner;
mod syntax;

pub(crate) use compare::Rules;
pub use imports::ImportCache;

use crate::error::{RecordError, SchemaError};
use crate::format::{JsonStyle, Reference, Strictness, Texts};
use crate::json::Json;
use crate::limits::{Budget, PROTO_DECLARATIONS_MAX, PROTO_LOOKUP_STEPS_MAX};
use crate::wire::Payload;
use base64::prelude::{BASE64_STANDARD, Engine};
use options::Options;
use pool::{Kind, MessageType, Pool};
use print::Form;
use syntax::{File, qualified};

#[derive(Debug)]
pub(crate) struct Protobuf {
    package: String,
    pool: Pool,
    /// The ids of the top-level messages.
    messages: Vec<usize>,
    /// The file as a FileDescriptorProto.
    encoded: Vec<u8>,
}

impl Protobuf {
    /// Adds what its imports and names have cost to `work`.
    pub fn parse(
        text: &str,
        references: &[Reference<'_>],
        strictness: Strictness,
        cache: &ImportCache,
        work: &mut usize,
    ) -> Result<(Self, Texts), SchemaError> {
        let (budget, is_strict) = (|| Budget::new(PROTO_DECLARATIONS_MAX), strictness == Strictness::Strict);
        let mut link = |file: &mut File| {
            let imported = cache.link(&file.imports, references, work)?;
            let (mut pool, mut steps) = (Pool::over(imported.pool.clone()), Budget::new(PROTO_LOOKUP_STEPS_MAX));
            let linked = link::add(&mut pool, file, &mut steps);
            *work += PROTO_LOOKUP_STEPS_MAX - steps.left();
            linked.map(|linked| (pool, linked, imported.declarations))
        };
        let mut file = match descriptor::from_base64(text) {
            None => parse::file(text, &mut budget())?,
            Some(encoded) => {
                // Custom options can be read only when their types are linked. The parser then checks the names.
                let (pool, ..) = link(&mut descriptor::read(&encoded, None, &mut budget())?)?;
                let file = descriptor::read(&encoded, Some(&pool), &mut budget())?;
                parse::file(&print::text(&file, Form::Stored)?, &mut budget())?
            }
        };
        if is_strict {
            check::file(&file)?;
        }
        let stored = print::text(&file, Form::Stored)?;
        if is_strict {
            check::text(text, &stored)?;
        }
        let (pool, linked, imported_declarations) = link(&mut file)?;
        if let Some(flaw) = linked.flaw.filter(|_| is_strict) {
            return Err(flaw);
        }
        let (encoded, mut options) = (descriptor::write(&file, &pool), Options::new(&pool));
        let lost_order = normalize::file(&mut file, &mut options);
        *work += PROTO_LOOKUP_STEPS_MAX - options.steps.left();
        if options.steps.is_exhausted() {
            return Err(SchemaError::too_many_lookups());
        }
        let normalized = print::text(&file, Form::Normalized)?;
        for printed in [&stored, &normalized].into_iter().filter(|_| is_strict) {
            // What is stored must be readable again, also as an import.
            parse::file(printed, &mut Budget::new(PROTO_DECLARATIONS_MAX - imported_declarations))
                .map_err(|error| error.within("the schema cannot be stored as text"))?;
        }
        let mut identity = normalized.clone();
        if options.has_source_only {
            // A serializer's descriptor lacks them.
            options.omits_source_only = true;
            normalize::file(&mut file, &mut options);
            identity = print::text(&file, Form::Normalized)?;
        }
        let texts = Texts { stored, identity: identity + &lost_order, normalized };
        Ok((Self { package: file.package, pool, messages: linked.messages, encoded }, texts))
    }

    pub fn serialized(&self) -> String {
        BASE64_STANDARD.encode(&self.encoded)
    }

    pub fn message_names(&self) -> Vec<String> {
        self.pool.messages.iter().filter(|it| !it.is_map_entry).map(|it| it.full_name.clone()).collect()
    }

    /// Of the top-level messages.
    pub fn field_names(&self) -> Vec<String> {
        self.messages.iter().flat_map(|&id| &self.pool.message(id).fields).map(|field| field.name.clone()).collect()
    }

    pub fn message_name(&self, indexes: &[usize]) -> Option<String> {
        self.message_at(indexes).map(|message| message.full_name.clone())
    }

    pub fn decode(&self, indexes: &[usize], body: &[u8], style: JsonStyle) -> Result<String, RecordError> {
        let unknown = || RecordError::new(format_args!("the schema has no message with the indexes {indexes:?}"));
        record::decode(&self.pool, self.message_at(indexes).ok_or_else(unknown)?, body, style)
    }

    pub fn encode(&self, json: &Json, name: Option<&str>) -> Result<Payload, RecordError> {
        let unknown = || RecordError::new(format!("the schema has no message {}", name.unwrap_or_default()).trim_end());
        let find = |name: &str| self.indexes_of(name).or_else(|| self.indexes_of(&qualified(&self.package, name)));
        let indexes = name.map_or(Some(vec![0]), |name| find(name.trim_start_matches('.'))).ok_or_else(unknown)?;
        let body = record::encode(&self.pool, self.message_at(&indexes).ok_or_else(unknown)?, json)?;
        Ok(Payload::of_message(&indexes, body))
    }

    fn message_at(&self, indexes: &[usize]) -> Option<&MessageType> {
        let (&first, nested) = indexes.split_first()?;
        let at = |ids: &[usize], index: usize| Some(self.pool.message(*ids.get(index)?));
        nested.iter().try_fold(at(&self.messages, first)?, |message, &index| at(&message.nested, index))
    }

    fn indexes_of(&self, full_name: &str) -> Option<Vec<usize>> {
        let &(Kind::Message(wanted), _) = self.pool.types.get(full_name)? else { return None };
        let (mut indexes, mut ids) = (Vec::new(), &self.messages);
        // Ids are given depth first.
        while let Some(index) = ids.iter().rposition(|&id| id <= wanted) {
            indexes.push(index);
            ids = &self.pool.message(ids[index]).nested;
        }
        Some(indexes)
    }
}
