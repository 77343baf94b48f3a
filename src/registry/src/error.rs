//! Errors, with Confluent's codes.

use corelog_schema::SchemaError;
use serde::{Deserialize, Serialize};

/// The first three digits of each are its HTTP status.
pub mod code {
    pub const UNAUTHENTICATED: u32 = 40101;
    pub const DENIED: u32 = 40301;
    pub const SUBJECT_NOT_FOUND: u32 = 40401;
    pub const VERSION_NOT_FOUND: u32 = 40402;
    pub const SCHEMA_NOT_FOUND: u32 = 40403;
    pub const SUBJECT_SOFT_DELETED: u32 = 40404;
    pub const SUBJECT_NOT_SOFT_DELETED: u32 = 40405;
    pub const VERSION_SOFT_DELETED: u32 = 40406;
    pub const VERSION_NOT_SOFT_DELETED: u32 = 40407;
    pub const CONFIG_NOT_FOUND: u32 = 40408;
    pub const MODE_NOT_FOUND: u32 = 40409;
    pub const INCOMPATIBLE: u32 = 409;
    pub const UNSUPPORTED: u32 = 422;
    pub const INVALID_SCHEMA: u32 = 42201;
    pub const INVALID_VERSION: u32 = 42202;
    pub const INVALID_CONFIG: u32 = 42203;
    pub const INVALID_MODE: u32 = 42204;
    pub const NOT_PERMITTED: u32 = 42205;
    pub const REFERENCED: u32 = 42206;
    pub const INVALID_SUBJECT: u32 = 42208;
    pub const TOO_LARGE: u32 = 42209;
    pub const INVALID_RULE_SET: u32 = 42210;
    pub const CONTEXT_NOT_EMPTY: u32 = 42211;
    pub const THROTTLED: u32 = 42901;
    pub const STORE_FAILED: u32 = 50001;
    pub const TIMEOUT: u32 = 50002;
    pub const FORWARDING_FAILED: u32 = 50003;
    pub const NO_LEADER: u32 = 50004;
    pub const BUSY: u32 = 503;
}

/// Why a request is refused. As JSON it is the body of the response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// One of [`code`], or a bare HTTP status.
    #[serde(rename = "error_code")]
    pub code: u32,
    /// For people.
    pub message: String,
}

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

impl Error {
    /// An error with this code.
    pub fn new(code: u32, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    /// For a part of Confluent's API that would otherwise be ignored.
    pub fn unsupported(name: &str, remedy: &str) -> Self {
        Self::new(code::UNSUPPORTED, format!("{name} is not supported. {remedy}."))
    }

    /// The HTTP status.
    pub fn status(&self) -> u16 {
        u16::try_from(if self.code < 1000 { self.code } else { self.code / 100 }).unwrap_or(500)
    }

    pub(crate) fn subject_not_found(subject: &str) -> Self {
        Self::new(code::SUBJECT_NOT_FOUND, format!("Subject '{subject}' not found."))
    }

    pub(crate) fn version_not_found(version: i32) -> Self {
        Self::new(code::VERSION_NOT_FOUND, format!("Version {version} not found."))
    }

    pub(crate) fn schema_not_found(name: impl std::fmt::Display) -> Self {
        Self::new(code::SCHEMA_NOT_FOUND, format!("Schema {name} not found"))
    }

    /// Whether a newer image may have what was asked for.
    pub(crate) fn is_miss(&self) -> bool {
        (code::SUBJECT_NOT_FOUND..=code::SCHEMA_NOT_FOUND).contains(&self.code)
    }

    pub(crate) fn invalid_schema(reason: impl std::fmt::Display) -> Self {
        Self::new(code::INVALID_SCHEMA, format!("Invalid schema: {reason}"))
    }
}

impl From<SchemaError> for Error {
    fn from(error: SchemaError) -> Self {
        match error {
            SchemaError::Invalid(reason) => Self::invalid_schema(reason),
            SchemaError::TooLarge(reason) => Self::new(code::TOO_LARGE, reason),
        }
    }
}
