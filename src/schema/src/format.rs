//! The three formats, and the arguments that they share.

use std::fmt;

/// A schema's `schemaType`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Format {
    Avro,
    Json,
    Protobuf,
}

impl Format {
    pub const ALL: [Self; 3] = [Self::Avro, Self::Json, Self::Protobuf];

    pub fn name(self) -> &'static str {
        match self {
            Self::Avro => "AVRO",
            Self::Json => "JSON",
            Self::Protobuf => "PROTOBUF",
        }
    }

    /// Ignores case.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|format| format.name().eq_ignore_ascii_case(name))
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// A schema that another one uses.
#[derive(Clone, Copy, Debug)]
pub struct Reference<'a> {
    /// An Avro full name, a Protobuf import or a JSON `$ref`.
    pub name: &'a str,
    pub text: &'a str,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strictness {
    /// For a new schema.
    Strict,
    /// For a stored schema, which another registry may have accepted with faults.
    Lenient,
}

/// How a record is written as JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JsonStyle {
    /// As Confluent's console consumers: an Avro union names its branch, and Protobuf fields have their JSON names.
    Confluent,
    /// For reading and searching: Avro unions are bare and decimals are numbers, and Protobuf fields keep their names.
    Plain,
}

/// A schema as text, in the forms that a registry needs.
#[derive(Debug)]
pub(crate) struct Texts {
    pub stored: String,
    pub normalized: String,
    pub identity: String,
}
