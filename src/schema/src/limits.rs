//! The bounds on schemas, records and the work that they cause.

/// The text of a schema together with all its references.
pub const TEXT_BYTES_MAX: usize = 4 << 20;
/// Direct and indirect references of a schema.
pub const REFERENCES_MAX: usize = 1000;
/// One record as JSON.
pub const JSON_BYTES_MAX: usize = 16 << 20;

/// Nested objects and arrays, in a schema or a record.
pub(crate) const DEPTH_MAX: usize = 200;
/// The values of one JSON document.
pub(crate) const JSON_VALUES_MAX: usize = 1_000_000;
/// The types of an Avro schema or the subschemas of a JSON Schema, with those of the references.
pub(crate) const NODES_MAX: usize = 200_000;
/// The statements, list items and option values of a Protobuf schema, with those of the imports.
pub(crate) const PROTO_DECLARATIONS_MAX: usize = 25_000;
/// A full name in a Protobuf schema.
pub(crate) const PROTO_NAME_BYTES_MAX: usize = 512;
/// The steps of looking up the names of a Protobuf file, or of its imports, in their scopes.
pub(crate) const PROTO_LOOKUP_STEPS_MAX: usize = 1_000_000;
/// Nested brackets in a Protobuf schema.
pub(crate) const PROTO_DEPTH_MAX: usize = 40;
/// Nested messages in a Protobuf record.
pub(crate) const PROTO_RECORD_DEPTH_MAX: usize = 64;
/// A full name, or a URI.
pub(crate) const NAME_BYTES_MAX: usize = 2048;
/// What a schema may grow to when its names are qualified.
pub(crate) const EXPANDED_BYTES_MAX: usize = 4 * TEXT_BYTES_MAX;
/// The steps of one comparison of two schemas.
pub(crate) const COMPARISON_STEPS_MAX: usize = 1_000_000;
/// The steps of checking one value against a schema.
pub(crate) const RECORD_STEPS_MAX: usize = 4_000_000;
/// Copying or comparing this many bytes counts as a step.
pub(crate) const BYTES_PER_STEP: usize = 64;

/// Steps or bytes that may still be used.
#[derive(Clone, Debug)]
pub(crate) struct Budget(Option<usize>);

impl Budget {
    pub fn new(amount: usize) -> Self {
        Self(Some(amount))
    }

    /// False from the first time that too little is left.
    pub fn spend(&mut self, amount: usize) -> bool {
        self.0 = self.0.and_then(|left| left.checked_sub(amount));
        self.0.is_some()
    }

    pub fn left(&self) -> usize {
        self.0.unwrap_or(0)
    }

    pub fn is_exhausted(&self) -> bool {
        self.0.is_none()
    }
}
