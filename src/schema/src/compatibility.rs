//! The compatibility levels, and the check of one schema against an earlier one.

use crate::comparison::{Comparison, Direction, Finding};
use crate::schema::{Model, Schema};
use crate::{avro, json_schema, protobuf};
use std::fmt;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Level {
    None,
    /// The new schema reads the data of the latest one.
    #[default]
    Backward,
    BackwardTransitive,
    /// The latest schema reads the data of the new one.
    Forward,
    ForwardTransitive,
    Full,
    FullTransitive,
}

impl Level {
    pub const ALL: [Self; 7] = [
        Self::None,
        Self::Backward,
        Self::BackwardTransitive,
        Self::Forward,
        Self::ForwardTransitive,
        Self::Full,
        Self::FullTransitive,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::None => "NONE",
            Self::Backward => "BACKWARD",
            Self::BackwardTransitive => "BACKWARD_TRANSITIVE",
            Self::Forward => "FORWARD",
            Self::ForwardTransitive => "FORWARD_TRANSITIVE",
            Self::Full => "FULL",
            Self::FullTransitive => "FULL_TRANSITIVE",
        }
    }

    /// Ignores case.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|level| level.name().eq_ignore_ascii_case(name))
    }

    /// Whether all versions are checked, and not only the latest.
    pub fn is_transitive(self) -> bool {
        matches!(self, Self::BackwardTransitive | Self::ForwardTransitive | Self::FullTransitive)
    }

    fn directions(self) -> &'static [Direction] {
        match self {
            Self::None => &[],
            Self::Backward | Self::BackwardTransitive => &[Direction::Backward],
            Self::Forward | Self::ForwardTransitive => &[Direction::Forward],
            Self::Full | Self::FullTransitive => &[Direction::Backward, Direction::Forward],
        }
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// The setting `compatibilityPolicy`, which only JSON Schema has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Policy {
    #[default]
    Strict,
    /// Optional properties may be added and removed, whether an object is open or closed.
    Lenient,
}

impl Policy {
    pub fn name(self) -> &'static str {
        match self {
            Self::Strict => "STRICT",
            Self::Lenient => "LENIENT",
        }
    }

    /// Ignores case.
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::Strict, Self::Lenient].into_iter().find(|policy| policy.name().eq_ignore_ascii_case(name))
    }
}

/// What keeps `new` from following `old`, in the directions of `level`. Empty if they are compatible.
pub fn incompatibilities(new: &Schema, old: &Schema, level: Level, policy: Policy) -> Vec<Finding> {
    counted_incompatibilities(new, old, level, policy, &mut 0)
}

/// As [`incompatibilities`], and adds the steps of the comparison to `work`.
pub fn counted_incompatibilities(
    new: &Schema,
    old: &Schema,
    level: Level,
    policy: Policy,
    work: &mut usize,
) -> Vec<Finding> {
    let mut findings = Vec::new();
    for &direction in level.directions() {
        let (reader, writer) = direction.choose((new, old), (old, new));
        findings.extend(match (&reader.model, &writer.model) {
            (Model::Avro(reader), Model::Avro(writer)) => {
                Comparison::run(&avro::Rules { reader, writer }, direction, work)
            }
            (Model::Json(reader), Model::Json(writer)) => {
                let is_lenient = policy == Policy::Lenient;
                Comparison::run(&json_schema::Rules { reader, writer, is_lenient }, direction, work)
            }
            (Model::Protobuf(reader), Model::Protobuf(writer)) => {
                Comparison::run(&protobuf::Rules { reader, writer }, direction, work)
            }
            _ => {
                return vec![Finding {
                    rule: "SCHEMA_TYPE_CHANGED",
                    path: "/".to_owned(),
                    problem: format!("The new schema is {}, and the old schema is {}", new.format(), old.format()),
                    remedy: "Use another subject, or the compatibility level NONE".to_owned(),
                }];
            }
        });
    }
    findings
}
