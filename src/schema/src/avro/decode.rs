//! From Avro's binary encoding to JSON.

use super::decimal::DecimalType;
use super::{Avro, Id, Kind, Node, Primitive};
use crate::error::RecordError;
use crate::format::JsonStyle;
use crate::json::number::write_float;
use crate::json::{write_name, write_separator, write_string};
use crate::limits::{Budget, DEPTH_MAX, JSON_BYTES_MAX, RECORD_STEPS_MAX};
use corelog_base::varint;
use std::fmt::Write;

impl Avro {
    /// Ignores bytes after the value, as Java does.
    pub fn decode(&self, body: &[u8], style: JsonStyle) -> Result<String, RecordError> {
        let mut decoder =
            Decoder { avro: self, style, rest: body, steps: Budget::new(RECORD_STEPS_MAX), out: String::new() };
        decoder.value(self.root, 0)?;
        if decoder.out.len() > JSON_BYTES_MAX { Err(RecordError::too_large()) } else { Ok(decoder.out) }
    }
}

struct Decoder<'a> {
    avro: &'a Avro,
    style: JsonStyle,
    rest: &'a [u8],
    /// A count of items needs no data if they are null, so the input's length is no bound.
    steps: Budget,
    out: String,
}

impl<'a> Decoder<'a> {
    fn value(&mut self, id: Id, depth: usize) -> Result<(), RecordError> {
        let node = &self.avro.nodes[id];
        if depth > DEPTH_MAX {
            return Err(RecordError::too_deep());
        }
        if self.out.len() > JSON_BYTES_MAX || !self.steps.spend(1 + node.attributes.len() / 16) {
            return Err(RecordError::too_large());
        }
        match &node.kind {
            Kind::Primitive(primitive) => self.primitive(*primitive, node)?,
            Kind::Fixed(size) => self.bytes(*size, node)?,
            Kind::Enum(symbols) => write_string(self.choice(&symbols.symbols, "symbol")?, &mut self.out),
            Kind::Union(branches) => self.union(branches, depth)?,
            Kind::Array(item) => self.collection(*item, false, depth + 1)?,
            Kind::Map(item) => self.collection(*item, true, depth + 1)?,
            Kind::Record(record) => {
                self.out.push('{');
                for field in &record.fields {
                    write_name(&field.name, &mut self.out);
                    self.value(field.node, depth + 1).map_err(|error| error.within(&field.name))?;
                }
                self.out.push('}');
            }
            Kind::Undefined => {}
        }
        Ok(())
    }

    fn primitive(&mut self, primitive: Primitive, node: &Node) -> Result<(), RecordError> {
        match primitive {
            Primitive::Null => self.out.push_str("null"),
            Primitive::Boolean => {
                let [byte] = self.array()?;
                self.out.push_str(if byte == 1 { "true" } else { "false" });
            }
            Primitive::Int | Primitive::Long => {
                let number = self.long()?;
                if primitive == Primitive::Int && i32::try_from(number).is_err() {
                    return Err(RecordError::new(format_args!("{number} is too large for an int")));
                }
                _ = write!(self.out, "{number}");
            }
            Primitive::Float => write_float(f32::from_le_bytes(self.array()?), &mut self.out),
            Primitive::Double => write_float(f64::from_le_bytes(self.array()?), &mut self.out),
            Primitive::Bytes => self.length().and_then(|len| self.bytes(len, node))?,
            Primitive::String => self.string()?,
        }
        Ok(())
    }

    fn union(&mut self, branches: &[Id], depth: usize) -> Result<(), RecordError> {
        let branch = *self.choice(branches, "union branch")?;
        let node = &self.avro.nodes[branch];
        if self.style == JsonStyle::Plain || node.is_null() {
            return self.value(branch, depth);
        }
        self.out.push('{');
        write_name(node.full_name(), &mut self.out);
        self.value(branch, depth)?;
        self.out.push('}');
        Ok(())
    }

    fn collection(&mut self, item: Id, is_map: bool, depth: usize) -> Result<(), RecordError> {
        self.out.push(if is_map { '{' } else { '[' });
        let mut index = 0;
        loop {
            let count = self.long()?;
            match count {
                0 => break,
                // The block's size in bytes follows.
                ..0 => _ = self.long()?,
                _ => {}
            }
            for _ in 0..count.unsigned_abs() {
                write_separator(&mut self.out);
                if is_map {
                    self.string()?;
                    self.out.push(':');
                }
                self.value(item, depth).map_err(|error| error.within(index))?;
                index += 1;
            }
        }
        self.out.push(if is_map { '}' } else { ']' });
        Ok(())
    }

    fn string(&mut self) -> Result<(), RecordError> {
        let bytes = self.length().and_then(|len| self.take(len))?;
        write_string(&String::from_utf8_lossy(bytes), &mut self.out);
        Ok(())
    }

    /// Avro's JSON has one character for each byte.
    fn bytes(&mut self, len: usize, node: &Node) -> Result<(), RecordError> {
        let bytes = self.take(len)?;
        let decimal = DecimalType::of(node).filter(|_| self.style == JsonStyle::Plain);
        match decimal.and_then(|decimal| decimal.to_number(bytes)) {
            Some(number) => {
                self.steps.spend(len * len / 16);
                self.out.push_str(&number);
            }
            None => write_string(&bytes.iter().map(|&byte| char::from(byte)).collect::<String>(), &mut self.out),
        }
        Ok(())
    }

    fn choice<'c, T>(&mut self, choices: &'c [T], what: &str) -> Result<&'c T, RecordError> {
        let index = self.long()?;
        let chosen = usize::try_from(index).ok().and_then(|index| choices.get(index));
        chosen.ok_or_else(|| RecordError::new(format_args!("the schema has no {what} with the index {index}")))
    }

    fn length(&mut self) -> Result<usize, RecordError> {
        usize::try_from(self.long()?).map_err(|_| RecordError::new("a length is negative"))
    }

    fn long(&mut self) -> Result<i64, RecordError> {
        let (number, len) = varint::read_i64(self.rest).map_err(|error| match error {
            varint::VarintError::Truncated => ends_early(),
            varint::VarintError::TooLong => RecordError::new(error),
        })?;
        self.rest = &self.rest[len..];
        Ok(number)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], RecordError> {
        self.take(N)?.try_into().map_err(|_| ends_early())
    }

    fn take(&mut self, len: usize) -> Result<&'a [u8], RecordError> {
        let (taken, rest) = self.rest.split_at_checked(len).ok_or_else(ends_early)?;
        self.rest = rest;
        if len > JSON_BYTES_MAX { Err(RecordError::too_large()) } else { Ok(taken) }
    }
}

fn ends_early() -> RecordError {
    RecordError::new("the data ends early")
}
