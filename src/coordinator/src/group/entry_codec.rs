//! What the records of consumer, share and streams groups have in common.

use super::effects::Record;
use crate::codec::{prefixed, read_value};
use bytes::Bytes;
use corelog_protocol::{DecodeError, Message};
use std::collections::BTreeMap;

/// The only version of these keys and values.
const VERSION: i16 = 0;

/// A record whose key has the type `kind`. Without a value it is a tombstone.
pub fn encode(kind: i16, key: &impl Message, value: Option<impl Message>) -> Record {
    Record { value: value.map(|value| prefixed(VERSION, &value, VERSION)), ..tombstone(kind, key) }
}

/// The tombstone of a key of the type `kind`.
pub fn tombstone(kind: i16, key: &impl Message) -> Record {
    Record { key: prefixed(kind, key, VERSION), value: None }
}

/// Decodes a value and converts it. `None` for a tombstone.
pub fn decode_value<M: Message, T>(
    value: Option<&Bytes>,
    convert: impl FnOnce(M) -> T,
) -> Result<Option<T>, DecodeError> {
    value.map(|value| read_value(value).map(convert)).transpose()
}

/// Each partition with the epoch in which it was assigned. Kafka before 4.2 wrote no epochs, so `default` stands in.
pub fn assignment_epochs(partitions: &[i32], epochs: Option<&[i32]>, default: i32) -> BTreeMap<i32, i32> {
    match epochs.filter(|epochs| epochs.len() == partitions.len()) {
        Some(epochs) => partitions.iter().copied().zip(epochs.iter().copied()).collect(),
        None => partitions.iter().map(|partition| (*partition, default)).collect(),
    }
}
