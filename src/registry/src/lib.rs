//! The schema registry (docs/build/SCHEMA_REGISTRY.md): its state in the topic `_schemas`, and its rules.
//!
//! Every broker follows the topic into an [`Image`]. A [`Query`] is answered from that. A [`Change`] is decided by the
//! topic's leader, and appended only if the log still ends where the image did. `service` has all the I/O.

pub mod access;
mod annotations;
mod budget;
mod caller;
mod candidate;
mod changes;
mod coercion;
mod error;
mod image;
pub mod names;
mod queries;
mod records;
mod request;
mod service;
mod settings;
mod stored;
#[cfg(test)]
mod tests;

pub use annotations::check_body;
pub use caller::{CLIENT_ID, Caller, LISTENER};
pub use changes::Change;
pub use corelog_base::topic::SCHEMAS_TOPIC as TOPIC;
pub use error::{Error, code};
pub use image::{Image, Subject, Totals, Version, VersionNumber};
pub use names::DEFAULT_CONTEXT;
pub use queries::{Options, Part, Query, Shown};
pub use request::SchemaRequest;
pub use service::{Facts, Registry};
pub use settings::{Config, Mode};
pub use stored::{Guid, Reference, StoredSchema};
