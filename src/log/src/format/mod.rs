//! The names and contents of Kafka's files.

pub mod checkpoint;
pub mod epochs;
pub mod files;
pub mod index;
pub mod intact;
pub mod names;
pub(crate) mod scan;
pub mod snapshot;
pub mod txn_index;
