//! Why a schema or a record is refused.

use crate::limits::{
    DEPTH_MAX, EXPANDED_BYTES_MAX, JSON_BYTES_MAX, NODES_MAX, PROTO_DECLARATIONS_MAX, PROTO_DEPTH_MAX,
    PROTO_LOOKUP_STEPS_MAX, PROTO_NAME_BYTES_MAX, PROTO_RECORD_DEPTH_MAX,
};
use std::fmt::{self, Display};

/// The start of a message that quotes a user's text.
pub(crate) fn shortened(text: impl Display) -> String {
    const BYTES_MAX: usize = 600;
    let mut text = text.to_string();
    if let Some(end) = (BYTES_MAX..text.len()).find(|&end| text.is_char_boundary(end)) {
        text.replace_range(end.., "...");
        text.shrink_to_fit();
    }
    text
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SchemaError {
    #[error("{0}")]
    Invalid(String),
    /// It exceeds one of the [limits](crate::limits).
    #[error("{0}")]
    TooLarge(String),
}

impl SchemaError {
    pub(crate) fn invalid(why: impl Display) -> Self {
        Self::Invalid(shortened(why))
    }

    pub(crate) fn too_deep() -> Self {
        Self::TooLarge(format!("the schema nests deeper than {DEPTH_MAX} levels"))
    }

    pub(crate) fn expands_too_much() -> Self {
        Self::TooLarge(format!("the schema expands to more than {} MiB", EXPANDED_BYTES_MAX >> 20))
    }

    pub(crate) fn too_many_types() -> Self {
        Self::TooLarge(format!("the schema has more than {NODES_MAX} types"))
    }

    pub(crate) fn too_many_declarations() -> Self {
        Self::TooLarge(format!("the schema and its imports have more than {PROTO_DECLARATIONS_MAX} declarations"))
    }

    pub(crate) fn deep_proto() -> Self {
        Self::TooLarge(format!("the schema nests deeper than {PROTO_DEPTH_MAX} levels"))
    }

    pub(crate) fn long_proto_name() -> Self {
        Self::TooLarge(format!("a full name is longer than {PROTO_NAME_BYTES_MAX} bytes"))
    }

    pub(crate) fn too_many_lookups() -> Self {
        Self::TooLarge(format!("resolving the schema's names takes more than {PROTO_LOOKUP_STEPS_MAX} steps"))
    }

    /// Says where the error is.
    pub(crate) fn within(self, place: impl Display) -> Self {
        match self {
            Self::Invalid(why) => Self::Invalid(format!("{}: {why}", shortened(place))),
            too_large @ Self::TooLarge(_) => too_large,
        }
    }

    pub(crate) fn in_reference(self, name: &str) -> Self {
        self.within(format_args!("reference '{name}'"))
    }
}

/// A record does not fit its schema, or exceeds a limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordError {
    /// Fields and indexes, the innermost first.
    path: Vec<String>,
    cause: String,
    is_final: bool,
}

impl RecordError {
    pub(crate) fn new(cause: impl Display) -> Self {
        Self { path: Vec::new(), cause: shortened(cause), is_final: false }
    }

    /// Whether the work on the record ended at a limit.
    pub fn is_limit(&self) -> bool {
        self.is_final
    }

    /// An error after which no other branch of a union is tried.
    pub(crate) fn fatal(cause: impl Display) -> Self {
        Self { is_final: true, ..Self::new(cause) }
    }

    pub(crate) fn too_deep() -> Self {
        Self::fatal(format_args!("the record nests deeper than {DEPTH_MAX} levels"))
    }

    pub(crate) fn deep_message() -> Self {
        Self::fatal(format_args!("the message nests deeper than {PROTO_RECORD_DEPTH_MAX} levels"))
    }

    pub(crate) fn too_large() -> Self {
        Self::fatal(format_args!("the record expands to more than {} MiB", JSON_BYTES_MAX >> 20))
    }

    pub(crate) fn too_complex() -> Self {
        Self::fatal("checking the record against its schema takes too many steps")
    }

    pub(crate) fn within(mut self, field: impl Display) -> Self {
        if !self.is_final {
            self.path.push(shortened(field));
        }
        self
    }

    pub(crate) fn is_final(&self) -> bool {
        self.is_final
    }

    /// How far into the value the error is. Of a union's branches, the one that got furthest was probably meant.
    pub(crate) fn depth(&self) -> usize {
        self.path.len()
    }
}

impl Display for RecordError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.path.is_empty() {
            let path: Vec<&str> = self.path.iter().rev().map(String::as_str).collect();
            write!(f, "field {}: ", shortened(path.join(".")))?;
        }
        f.write_str(&self.cause)
    }
}

impl std::error::Error for RecordError {}
