//! Tools for consumer, share and streams groups.

mod arguments;
mod columns;
pub mod consumer_groups;
mod delete;
mod kind;
pub mod list;
mod offsets_csv;
mod planner;
mod reset;
pub mod share_groups;
pub mod streams_application_reset;
pub mod streams_groups;
mod topology;
mod undo;
