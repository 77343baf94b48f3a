//! The names and bytes of a segment's three objects. docs/internals/STORAGE_FORMAT.md describes them.

pub(crate) mod batch;
pub(crate) mod chunk_index;
pub(crate) mod encryption;
pub(crate) mod manifest;
pub(crate) mod names;
pub(crate) mod transform;

/// What is wrong with an object's bytes, as the end of a sentence.
pub(crate) type Damage = String;
