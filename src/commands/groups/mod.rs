//! Tools for consumer, share and streams groups.

pub mod consumer_groups;
pub mod list;
