//! Whether the defaults of fields fit their types. Java's rules are looser than those for records.

use super::{Avro, Id, Kind, Primitive};
use crate::error::SchemaError;
use crate::json::Json;
use crate::limits::{BYTES_PER_STEP, Budget, DEPTH_MAX, RECORD_STEPS_MAX};

/// Checks the records from node `first` on. The earlier ones belong to references, which were checked in their time.
pub(super) fn check(avro: &Avro, first: Id) -> Result<(), SchemaError> {
    let mut checker = Checker { avro, steps: Budget::new(RECORD_STEPS_MAX) };
    for node in &avro.nodes[first..] {
        let Kind::Record(record) = &node.kind else { continue };
        for field in &record.fields {
            let Some(default) = &field.default else { continue };
            let is_not_finite = matches!(default.as_str(), Some("NaN" | "Infinity" | "-Infinity"));
            if is_not_finite && avro.nodes[field.node].is_floating_point() || checker.fits(field.node, default, 0) {
                continue;
            }
            if checker.steps.is_exhausted() {
                return Err(SchemaError::TooLarge("checking the defaults takes too many steps".to_owned()));
            }
            return Err(SchemaError::invalid(format_args!(
                "field '{}' of '{}' has the type {}, so its default cannot be {}",
                field.name,
                node.full_name(),
                avro.describe(field.node),
                default.describe()
            )));
        }
    }
    Ok(())
}

struct Checker<'a> {
    avro: &'a Avro,
    steps: Budget,
}

impl Checker<'_> {
    fn fits(&mut self, id: Id, value: &Json, depth: usize) -> bool {
        if depth > DEPTH_MAX || !self.steps.spend(1) {
            return false;
        }
        match (&self.avro.nodes[id].kind, value) {
            (Kind::Primitive(Primitive::Null), Json::Null)
            | (Kind::Primitive(Primitive::Boolean), Json::Bool(_))
            | (Kind::Primitive(Primitive::Float | Primitive::Double), Json::Number(_))
            | (
                Kind::Primitive(Primitive::String | Primitive::Bytes) | Kind::Enum(_) | Kind::Fixed(_),
                Json::String(_),
            ) => true,
            (Kind::Primitive(Primitive::Int), _) => value.as_integer::<i32>().is_some(),
            (Kind::Primitive(Primitive::Long), _) => value.as_integer::<i64>().is_some(),
            (Kind::Union(branches), _) => {
                self.steps.spend(branches.len()) && branches.iter().any(|&branch| self.fits(branch, value, depth + 1))
            }
            (Kind::Array(item), Json::Array(items)) => items.iter().all(|value| self.fits(*item, value, depth + 1)),
            (Kind::Map(item), Json::Object(map)) => map.members().iter().all(|it| self.fits(*item, &it.1, depth + 1)),
            (Kind::Record(record), Json::Object(object)) => record.fields.iter().all(|field| {
                self.steps.spend(field.name.len() / BYTES_PER_STEP);
                let value = object.get(&field.name).or(field.default.as_ref());
                value.is_some_and(|value| self.fits(field.node, value, depth + 1))
            }),
            _ => false,
        }
    }
}
