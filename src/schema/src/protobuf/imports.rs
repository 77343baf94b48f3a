//! Links the files that a schema imports, and keeps the result for its other versions.

use super::pool::Pool;
use super::syntax::{Field, File, Import};
use super::{built_in, descriptor, link, parse};
use crate::error::SchemaError;
use crate::format::Reference;
use crate::limits::{Budget, PROTO_DECLARATIONS_MAX, PROTO_LOOKUP_STEPS_MAX, TEXT_BYTES_MAX};
use std::collections::HashMap;
use std::sync::{Arc, LazyLock, Mutex, PoisonError};

const IMPORT_DEPTH_MAX: usize = 100;
const CACHED_MAX: usize = 8;
/// Each release of Protobuf adds types to this file, so a reference replaces the built-in one.
const DESCRIPTOR_FILE: &str = "google/protobuf/descriptor.proto";

/// The files `google/protobuf/*`.
static STANDARD: LazyLock<Result<Arc<Pool>, SchemaError>> = LazyLock::new(|| {
    let (mut pool, unlimited) = (Pool::default(), &mut Budget::new(usize::MAX));
    let mut files: Vec<_> = prost_reflect::DescriptorPool::global().files().collect();
    // Only this file imports one that has imports itself.
    files.sort_by_key(|file| (file.name().ends_with("/api.proto"), file.dependencies().len()));
    for file in files {
        let mut tree = descriptor::read(&file.encode_to_vec(), None, unlimited)?;
        // The library's api.proto is older than this field.
        for message in tree.scope.messages.iter_mut().filter(|it| matches!(&*it.name, "Api" | "Method")) {
            message.fields.push(Field {
                name: "edition".into(),
                number: 8,
                type_name: "string".into(),
                ..Field::default()
            });
        }
        let linked = link::add(&mut pool, &mut tree, unlimited)?;
        pool.exports.insert(file.name().to_owned(), linked.exports);
    }
    Ok(Arc::new(pool))
});

/// The Protobuf imports that were linked last. Together they stay within the limits of one schema.
#[derive(Default)]
pub struct ImportCache(Mutex<Vec<Arc<Imported>>>);

pub(super) struct Imported {
    imports: Vec<Import>,
    /// Names and texts.
    references: Vec<(String, String)>,
    bytes: usize,
    pub declarations: usize,
    pub pool: Arc<Pool>,
}

impl ImportCache {
    /// Adds to `work` unless they are cached.
    pub(super) fn link(
        &self,
        imports: &[Import],
        references: &[Reference<'_>],
        work: &mut usize,
    ) -> Result<Arc<Imported>, SchemaError> {
        let lock = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let texts = || references.iter().map(|it| (it.name, it.text));
        let is_same = |it: &&Arc<Imported>| {
            it.imports == imports
                && it.references.len() == references.len()
                && it
                    .references
                    .iter()
                    .zip(references)
                    .all(|((name, text), other)| name == other.name && text == other.text)
        };
        if let Some(found) = lock().iter().find(is_same) {
            return Ok(found.clone());
        }
        let mut loader = Loader {
            unread: texts().collect(),
            pool: Pool::over(STANDARD.clone()?),
            declarations: Budget::new(PROTO_DECLARATIONS_MAX),
            steps: Budget::new(PROTO_LOOKUP_STEPS_MAX),
            chain: Vec::new(),
        };
        let loaded = imports.iter().try_for_each(|import| loader.add(&import.name));
        let sizes = texts().map(|(name, text)| name.len() + text.len());
        let bytes = sizes.chain(imports.iter().map(|it| size_of::<Import>() + it.name.len())).sum();
        *work += bytes + PROTO_LOOKUP_STEPS_MAX - loader.steps.left();
        loaded?;
        let imported = Arc::new(Imported {
            imports: imports.to_vec(),
            references: texts().map(|(name, text)| (name.to_owned(), text.to_owned())).collect(),
            bytes,
            declarations: PROTO_DECLARATIONS_MAX - loader.declarations.left(),
            pool: Arc::new(loader.pool),
        });
        let (mut bytes, mut declarations) = (Budget::new(TEXT_BYTES_MAX), Budget::new(PROTO_DECLARATIONS_MAX));
        let mut cached = lock();
        cached.insert(0, imported.clone());
        cached.truncate(CACHED_MAX);
        cached.retain(|it| bytes.spend(it.bytes) && declarations.spend(it.declarations));
        Ok(imported)
    }
}

struct Loader<'a> {
    unread: HashMap<&'a str, &'a str>,
    pool: Pool,
    declarations: Budget,
    steps: Budget,
    /// The imports that are being added.
    chain: Vec<String>,
}

impl Loader<'_> {
    fn add(&mut self, name: &str) -> Result<(), SchemaError> {
        if self.chain.iter().any(|outer| outer == name) {
            return Err(SchemaError::invalid(format_args!("'{name}' imports itself")));
        }
        let Some(mut file) = self.open(name).map_err(|error| error.in_reference(name))? else { return Ok(()) };
        if self.chain.len() == IMPORT_DEPTH_MAX {
            return Err(SchemaError::TooLarge(format!("imports nest deeper than {IMPORT_DEPTH_MAX} levels")));
        }
        self.chain.push(name.to_owned());
        file.imports.iter().try_for_each(|import| self.add(&import.name))?;
        self.chain.pop();
        // A reference is a stored schema, so its flaws do not count.
        let linked = link::add(&mut self.pool, &mut file, &mut self.steps)?;
        self.pool.exports.insert(name.to_owned(), linked.exports);
        Ok(())
    }

    /// `None` for a file that is in the pool, or unknown.
    fn open(&mut self, name: &str) -> Result<Option<File>, SchemaError> {
        if name != DESCRIPTOR_FILE && self.pool.exports_of(name).is_some() {
            return Ok(None);
        }
        let built_in = built_in::source(name);
        let Some(text) = self.unread.remove(name).or(built_in.as_deref()) else { return Ok(None) };
        match descriptor::from_base64(text) {
            Some(encoded) => descriptor::read(&encoded, None, &mut self.declarations).map(Some),
            None => parse::file(text, &mut self.declarations).map(Some),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_is_bounded_in_entries_declarations_and_bytes() {
        let texts = [";".to_owned(), ";".repeat(PROTO_DECLARATIONS_MAX / 2), "/".repeat(TEXT_BYTES_MAX / 3) + "."];
        for (text, expected) in texts.iter().zip([CACHED_MAX, 2, 2]) {
            let cache = ImportCache::default();
            for name in (0..=expected).map(|number| number.to_string()) {
                let imports = [Import { is_public: false, name: name.clone() }];
                cache.link(&imports, &[Reference { name: &name, text }], &mut 0).unwrap();
            }
            assert_eq!(cache.0.lock().unwrap().len(), expected);
        }
    }
}
