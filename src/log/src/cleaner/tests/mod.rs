//! Rounds over real directories.

pub(crate) mod support;

mod crash;
mod legacy;
mod model;
mod rules;
