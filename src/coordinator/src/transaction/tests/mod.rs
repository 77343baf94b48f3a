//! Tests of the transaction coordinator.

mod budget;
mod harness;
mod kafka;
mod model;
mod partitions;
mod random;
mod scenes;
mod transitions;
