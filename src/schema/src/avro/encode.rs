//! From JSON to Avro's binary encoding.

use super::decimal::DecimalType;
use super::{Avro, Id, Kind, Primitive, Record};
use crate::error::RecordError;
use crate::json::{Json, Object};
use crate::limits::{BYTES_PER_STEP, Budget, DEPTH_MAX, JSON_BYTES_MAX, RECORD_STEPS_MAX};
use corelog_base::varint;

/// What a branch of a union costs that does not fit: its error has a message.
const STEPS_PER_FAILURE: usize = 4;

impl Avro {
    pub fn encode(&self, value: &Json) -> Result<Vec<u8>, RecordError> {
        let mut encoder = Encoder { avro: self, steps: Budget::new(RECORD_STEPS_MAX), out: Vec::new() };
        encoder.value(self.root, value, 0)?;
        Ok(encoder.out)
    }
}

struct Encoder<'a> {
    avro: &'a Avro,
    steps: Budget,
    out: Vec<u8>,
}

impl Encoder<'_> {
    fn value(&mut self, id: Id, value: &Json, depth: usize) -> Result<(), RecordError> {
        let node = &self.avro.nodes[id];
        if depth > DEPTH_MAX {
            return Err(RecordError::too_deep());
        }
        if self.out.len() > JSON_BYTES_MAX {
            return Err(RecordError::too_large());
        }
        self.spend(value.as_str().map_or(0, str::len) + node.full_name().len() + node.attributes.len())?;
        match (&node.kind, value) {
            (Kind::Union(branches), _) => self.union(id, branches, value, depth),
            (Kind::Record(record), Json::Object(object)) => self.record(record, object, depth + 1),
            (Kind::Array(item), Json::Array(items)) => self.array(*item, items, depth + 1),
            (Kind::Map(item), Json::Object(map)) => self.map(*item, map, depth + 1),
            (Kind::Primitive(Primitive::Bytes), _) => self.bytes(id, None, value),
            (Kind::Fixed(size), _) => self.bytes(id, Some(*size), value),
            (Kind::Primitive(primitive), _) => {
                self.primitive(*primitive, value).ok_or_else(|| self.mismatch(id, value))
            }
            (Kind::Enum(symbols), Json::String(symbol)) => {
                let unknown =
                    || RecordError::new(format_args!("{} is no symbol of {}", value.describe(), node.full_name()));
                self.count(*symbols.positions.get(symbol).ok_or_else(unknown)?);
                Ok(())
            }
            _ => Err(self.mismatch(id, value)),
        }
    }

    fn primitive(&mut self, primitive: Primitive, value: &Json) -> Option<()> {
        let float = || match value {
            Json::Number(digits) => Some(digits),
            Json::String(word) if matches!(word.as_str(), "NaN" | "Infinity" | "-Infinity") => Some(word),
            _ => None,
        };
        match (primitive, value) {
            (Primitive::Null, Json::Null) => {}
            (Primitive::Boolean, Json::Bool(value)) => self.out.push(u8::from(*value)),
            (Primitive::Int, _) => varint::put_i32(&mut self.out, value.as_integer()?),
            (Primitive::Long, _) => varint::put_i64(&mut self.out, value.as_integer()?),
            (Primitive::Float, _) => self.out.extend(float()?.parse::<f32>().ok()?.to_le_bytes()),
            (Primitive::Double, _) => self.out.extend(float()?.parse::<f64>().ok()?.to_le_bytes()),
            (Primitive::String, Json::String(text)) => self.with_length(text.as_bytes()),
            _ => return None,
        }
        Some(())
    }

    fn bytes(&mut self, id: Id, size: Option<usize>, value: &Json) -> Result<(), RecordError> {
        let bytes = match (value, DecimalType::of(&self.avro.nodes[id])) {
            (Json::String(text), _) => {
                let bytes: Option<Vec<u8>> = text.chars().map(|c| u8::try_from(c).ok()).collect();
                bytes.ok_or_else(|| RecordError::new("bytes are written as characters from \\u0000 to \\u00FF"))?
            }
            (Json::Number(number), Some(decimal @ DecimalType { precision, scale })) => {
                self.spend(precision * BYTES_PER_STEP)?;
                decimal.to_bytes(number, size).ok_or_else(|| {
                    RecordError::new(format_args!("{number} does not fit the precision {precision} and scale {scale}"))
                })?
            }
            _ => return Err(self.mismatch(id, value)),
        };
        match size {
            None => self.with_length(&bytes),
            Some(size) if size == bytes.len() => self.out.extend(bytes),
            Some(size) => return Err(RecordError::new(format_args!("expected {size} bytes, found {}", bytes.len()))),
        }
        Ok(())
    }

    /// Takes Avro's form, `{"branch": value}`, and else the first branch that the bare value fits.
    fn union(&mut self, id: Id, branches: &[Id], value: &Json, depth: usize) -> Result<(), RecordError> {
        let nodes = &self.avro.nodes;
        let mut named = None;
        if let Some([(name, inner)]) = value.as_object().map(Object::members) {
            self.spend(branches.len() * (4 + name.len()))?;
            named = branches.iter().position(|&branch| nodes[branch].full_name() == name).map(|index| (index, inner));
        }
        let mut best: Option<RecordError> = None;
        let start = self.out.len();
        for (index, candidate) in named.into_iter().chain((0..branches.len()).map(|index| (index, value))) {
            self.count(index);
            let error = match self.value(branches[index], candidate, depth) {
                Err(error) if !error.is_final() => error,
                result => return result,
            };
            self.out.truncate(start);
            self.steps.spend(STEPS_PER_FAILURE);
            let is_meant = !std::ptr::eq(candidate, value) || self.has_shape_of(branches[index], value);
            if is_meant && best.as_ref().is_none_or(|best| error.depth() > best.depth()) {
                best = Some(error);
            }
        }
        Err(best.unwrap_or_else(|| self.mismatch(id, value)))
    }

    /// Whether the branch's own error says more than that the types differ.
    fn has_shape_of(&self, branch: Id, value: &Json) -> bool {
        matches!(
            (&self.avro.nodes[branch].kind, value),
            (Kind::Record(_) | Kind::Map(_), Json::Object(_))
                | (Kind::Array(_), Json::Array(_))
                | (Kind::Enum(_) | Kind::Fixed(_), Json::String(_))
        )
    }

    fn record(&mut self, record: &Record, object: &Object, depth: usize) -> Result<(), RecordError> {
        for (name, _) in object.members() {
            self.spend(name.len())?;
            if !record.positions.contains_key(name) {
                return Err(RecordError::new("the schema has no such field").within(name));
            }
        }
        for field in &record.fields {
            self.spend(field.name.len())?;
            let written = match object.get(&field.name).or(field.default.as_ref()) {
                Some(value) => self.value(field.node, value, depth),
                None => Err(RecordError::new("it is missing, and has no default")),
            };
            written.map_err(|error| error.within(&field.name))?;
        }
        Ok(())
    }

    fn array(&mut self, item: Id, items: &[Json], depth: usize) -> Result<(), RecordError> {
        self.count(items.len());
        for (index, value) in items.iter().enumerate() {
            self.value(item, value, depth).map_err(|error| error.within(index))?;
        }
        self.out.extend((!items.is_empty()).then_some(0));
        Ok(())
    }

    fn map(&mut self, item: Id, map: &Object, depth: usize) -> Result<(), RecordError> {
        self.count(map.members().len());
        for (key, value) in map.members() {
            self.spend(key.len())?;
            self.with_length(key.as_bytes());
            self.value(item, value, depth).map_err(|error| error.within(key))?;
        }
        self.out.extend((!map.members().is_empty()).then_some(0));
        Ok(())
    }

    fn with_length(&mut self, bytes: &[u8]) {
        self.count(bytes.len());
        self.out.extend_from_slice(bytes);
    }

    fn count(&mut self, count: usize) {
        varint::put_i64(&mut self.out, count as i64);
    }

    fn spend(&mut self, bytes: usize) -> Result<(), RecordError> {
        if self.steps.spend(1 + bytes / BYTES_PER_STEP) { Ok(()) } else { Err(RecordError::too_complex()) }
    }

    fn mismatch(&self, id: Id, value: &Json) -> RecordError {
        RecordError::new(format_args!("expected {}, found {}", self.avro.describe(id), value.describe()))
    }
}
