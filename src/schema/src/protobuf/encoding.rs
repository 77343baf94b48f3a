//! Protobuf's binary encoding. A message is read in place, through an index of four bytes for each value.

use super::pool::{FieldType, Kind};
use super::syntax::Type;
use crate::error::RecordError;
use crate::limits::PROTO_RECORD_DEPTH_MAX;
use prost_reflect::prost::encoding::{WireType, decode_key, decode_varint, encode_varint};

type Result<T> = std::result::Result<T, RecordError>;

/// One encoded value. The default is the zero of every type.
#[derive(Clone, Copy, Default)]
pub(super) struct Raw<'a> {
    /// A number, or the length of anything else.
    pub bits: u64,
    pub bytes: &'a [u8],
}

/// The values of a message, sorted by field number. The data must be shorter than 4 GiB.
pub(super) struct Index<'a> {
    data: &'a [u8],
    /// Where each value's key starts.
    offsets: Vec<u32>,
}

/// The occurrences of one field, in their order.
#[derive(Clone, Copy, Default)]
pub(super) struct Run<'a> {
    data: &'a [u8],
    pub offsets: &'a [u32],
}

impl<'a> Index<'a> {
    pub fn new(data: &'a [u8]) -> Result<Self> {
        Self::of_parts(data, std::iter::once(data))
    }

    /// `parts` are slices of `data`.
    fn of_parts(data: &'a [u8], parts: impl Iterator<Item = &'a [u8]>) -> Result<Self> {
        let (mut offsets, mut is_sorted, mut previous) = (Vec::new(), true, 0);
        for mut rest in parts {
            while !rest.is_empty() {
                offsets.push((rest.as_ptr().addr() - data.as_ptr().addr()) as u32);
                let (number, wire_type) = decode_key(&mut rest).map_err(RecordError::new)?;
                read(&mut rest, number, wire_type, 0)?;
                is_sorted &= std::mem::replace(&mut previous, number) <= number;
            }
        }
        if !is_sorted {
            offsets.sort_unstable_by_key(|&at| (number_at(data, at), at));
        }
        Ok(Self { data, offsets })
    }

    pub fn value_count(&self) -> usize {
        self.offsets.len()
    }

    /// The value of a field that is not repeated.
    pub fn last(&self, number: u32) -> Raw<'a> {
        self.get(number).offsets.last().and_then(|&at| entry_at(self.data, at)).map(|(_, raw)| raw).unwrap_or_default()
    }

    pub fn get(&self, number: u32) -> Run<'_> {
        let rest = &self.offsets[self.offsets.partition_point(|&at| number_at(self.data, at) < number)..];
        Run { data: self.data, offsets: &rest[..rest.partition_point(|&at| number_at(self.data, at) == number)] }
    }

    /// Each with its field's number.
    pub fn runs(&self) -> impl Iterator<Item = (u32, Run<'_>)> {
        let data = self.data;
        let runs = self.offsets.chunk_by(move |&a, &b| number_at(data, a) == number_at(data, b));
        runs.map(move |offsets| (number_at(data, offsets[0]), Run { data, offsets }))
    }
}

impl<'a> Run<'a> {
    /// The index has read them all once, so none fails.
    pub fn entries(self) -> impl DoubleEndedIterator<Item = (WireType, Raw<'a>)> {
        self.offsets.iter().filter_map(move |&at| entry_at(self.data, at))
    }

    pub fn last(self) -> Raw<'a> {
        self.entries().next_back().map(|(_, raw)| raw).unwrap_or_default()
    }

    /// The occurrences that start at `offset` or later.
    pub fn since(self, offset: u32) -> Self {
        Self { offsets: &self.offsets[self.offsets.partition_point(|&at| at < offset)..], ..self }
    }

    /// The occurrences of a message that is not repeated count as one.
    pub fn merged(self) -> Result<Index<'a>> {
        Index::of_parts(self.data, self.entries().map(|(_, raw)| raw.bytes))
    }

    /// Visits the values, packed or not. Fails if one does not have the encoding of `field`.
    pub fn for_each(self, field: &FieldType, mut visit: impl FnMut(Raw<'a>) -> Result<()>) -> Result<()> {
        let expected = wire_type(field);
        for (found, mut raw) in self.entries() {
            if found == expected || field.kind == Kind::Undefined {
                visit(raw)?;
            } else if found == WireType::LengthDelimited && field.is_repeated() && !field.is_group {
                while !raw.bytes.is_empty() {
                    visit(read(&mut raw.bytes, field.number, expected, 0)?)?;
                }
            } else {
                return Err(RecordError::new(format_args!("it has the wire type {found:?} instead of {expected:?}")));
            }
        }
        Ok(())
    }
}

fn entry_at(data: &[u8], at: u32) -> Option<(WireType, Raw<'_>)> {
    let mut rest = &data[at as usize..];
    let (number, wire_type) = decode_key(&mut rest).ok()?;
    Some((wire_type, read(&mut rest, number, wire_type, 0).ok()?))
}

fn number_at(data: &[u8], at: u32) -> u32 {
    match data[at as usize] {
        key @ ..0x80 => u32::from(key >> 3),
        _ => decode_key(&mut &data[at as usize..]).map_or(0, |(number, _)| number),
    }
}

/// Reads the value after a key.
fn read<'a>(rest: &mut &'a [u8], number: u32, wire_type: WireType, depth: usize) -> Result<Raw<'a>> {
    let start = *rest;
    let take =
        |rest: &mut &'a [u8], len: usize| rest.split_off(..len).ok_or_else(|| RecordError::new("the data ends early"));
    let fixed =
        |bytes: &'a [u8]| Raw { bits: bytes.iter().rfold(0, |bits, &byte| (bits << 8) | u64::from(byte)), bytes };
    match wire_type {
        WireType::Varint => {
            let bits = decode_varint(rest).map_err(RecordError::new)?;
            Ok(Raw { bits, bytes: &start[..start.len() - rest.len()] })
        }
        WireType::ThirtyTwoBit => take(rest, 4).map(fixed),
        WireType::SixtyFourBit => take(rest, 8).map(fixed),
        WireType::LengthDelimited => {
            let bits = decode_varint(rest).map_err(RecordError::new)?;
            Ok(Raw { bits, bytes: take(rest, bits as usize)? })
        }
        WireType::StartGroup if depth >= PROTO_RECORD_DEPTH_MAX => Err(RecordError::deep_message()),
        WireType::StartGroup => loop {
            let len = start.len() - rest.len();
            match decode_key(rest).map_err(RecordError::new)? {
                (end, WireType::EndGroup) if end == number => {
                    return Ok(Raw { bits: len as u64, bytes: &start[..len] });
                }
                (inner, wire_type) => _ = read(rest, inner, wire_type, depth + 1)?,
            }
        },
        WireType::EndGroup => Err(RecordError::new("a group ends that has not begun")),
    }
}

fn wire_type(field: &FieldType) -> WireType {
    match field.kind {
        _ if field.is_group => WireType::StartGroup,
        Kind::Message(_) | Kind::Undefined | Kind::Scalar(Type::String | Type::Bytes) => WireType::LengthDelimited,
        Kind::Scalar(Type::Double | Type::Fixed64 | Type::Sfixed64) => WireType::SixtyFourBit,
        Kind::Scalar(Type::Float | Type::Fixed32 | Type::Sfixed32) => WireType::ThirtyTwoBit,
        Kind::Scalar(_) | Kind::Enum(_) => WireType::Varint,
    }
}

/// A number or boolean in the text format.
pub(super) fn number_text(scalar: Type, bits: u64) -> String {
    let unzigzag = |bits: u64| (bits >> 1) as i64 ^ -((bits & 1) as i64);
    match scalar {
        Type::Bool => (bits != 0).to_string(),
        Type::Float => format!("{:?}", f32::from_bits(bits as u32)).to_lowercase(),
        Type::Double => format!("{:?}", f64::from_bits(bits)).to_lowercase(),
        Type::Int32 | Type::Sfixed32 => (bits as i32).to_string(),
        Type::Int64 | Type::Sfixed64 => (bits as i64).to_string(),
        Type::Uint32 | Type::Fixed32 => (bits as u32).to_string(),
        Type::Sint32 => unzigzag(u64::from(bits as u32)).to_string(),
        Type::Sint64 => unzigzag(bits).to_string(),
        _ => bits.to_string(),
    }
}

/// The reverse of [`number_text`]. `None` if the type has no such value.
pub(super) fn number_bits(scalar: Type, text: &str) -> Option<u64> {
    let zigzag = |number: i64| ((number << 1) ^ (number >> 63)) as u64;
    Some(match scalar {
        Type::Bool if matches!(text, "true" | "True" | "t" | "1") => 1,
        Type::Bool if matches!(text, "false" | "False" | "f" | "0") => 0,
        Type::Float => text.parse::<f32>().ok()?.to_bits().into(),
        Type::Double => text.parse::<f64>().ok()?.to_bits(),
        Type::Int32 | Type::Sfixed32 => text.parse::<i32>().ok()? as u64,
        Type::Int64 | Type::Sfixed64 => text.parse::<i64>().ok()? as u64,
        Type::Uint32 | Type::Fixed32 => text.parse::<u32>().ok()?.into(),
        Type::Uint64 | Type::Fixed64 => text.parse().ok()?,
        Type::Sint32 => zigzag(text.parse::<i32>().ok()?.into()),
        Type::Sint64 => zigzag(text.parse().ok()?),
        _ => return None,
    })
}

/// A value to write.
pub(super) enum Encoded {
    Bits(u64),
    Bytes(Vec<u8>),
}

/// A message that is being written.
#[derive(Default)]
pub(super) struct Output(pub Vec<u8>);

impl Output {
    fn key(&mut self, number: u32, wire_type: WireType) {
        encode_varint((u64::from(number) << 3) | wire_type as u64, &mut self.0);
    }

    pub fn integer(&mut self, number: u32, value: impl Into<i64>) {
        self.key(number, WireType::Varint);
        encode_varint(value.into() as u64, &mut self.0);
    }

    pub fn bytes(&mut self, number: u32, value: impl AsRef<[u8]>) {
        self.key(number, WireType::LengthDelimited);
        encode_varint(value.as_ref().len() as u64, &mut self.0);
        self.0.extend_from_slice(value.as_ref());
    }

    pub fn message(&mut self, number: u32, write: impl FnOnce(&mut Self)) {
        let mut nested = Self::default();
        write(&mut nested);
        self.bytes(number, nested.0);
    }

    pub fn field(&mut self, field: &FieldType, value: &Encoded) {
        match value {
            Encoded::Bytes(bytes) if !field.is_group => self.bytes(field.number, bytes),
            _ => {
                self.key(field.number, wire_type(field));
                self.without_key(field, value);
                if field.is_group {
                    self.key(field.number, WireType::EndGroup);
                }
            }
        }
    }

    pub fn without_key(&mut self, field: &FieldType, value: &Encoded) {
        match (value, wire_type(field)) {
            (Encoded::Bytes(bytes), _) => self.0.extend_from_slice(bytes),
            (Encoded::Bits(bits), WireType::ThirtyTwoBit) => self.0.extend((*bits as u32).to_le_bytes()),
            (Encoded::Bits(bits), WireType::SixtyFourBit) => self.0.extend(bits.to_le_bytes()),
            (Encoded::Bits(bits), _) => encode_varint(*bits, &mut self.0),
        }
    }
}
