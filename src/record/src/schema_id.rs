//! The schema that a key or value names in Confluent's wire format: in its first bytes, or in a header.

use super::records::Record;

/// The headers that may name the schemas of the key and of the value.
pub(super) const HEADERS: [&[u8]; 2] = [b"__key_schema_id", b"__value_schema_id"];
/// No prefix and no name of [`HEADERS`] is longer.
pub(super) const PREFIX_BYTES_MAX: usize = 17;

/// What a key or value says about its schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SchemaId {
    /// It is null, and needs none.
    Null,
    /// It is not in the wire format.
    Missing,
    /// Byte 0 and an id.
    Id(i32),
    /// Byte 1 and a guid.
    Guid([u8; 16]),
}

impl SchemaId {
    /// Those of the key and of the value. A header wins over the data, and the last header over earlier ones.
    #[inline]
    pub fn of(record: &Record<'_>) -> [Self; 2] {
        let mut ids = [Self::of_prefix(record.key), Self::of_prefix(record.value)];
        if !record.headers.is_empty() {
            for (name, value) in record.headers.iter() {
                if let Some(at) = HEADERS.iter().position(|header| *header == name) {
                    ids[at].take_header(Self::of_prefix(value));
                }
            }
        }
        ids
    }

    #[inline]
    pub(super) fn of_prefix(bytes: Option<&[u8]>) -> Self {
        match bytes {
            None => Self::Null,
            Some([0, a, b, c, d, ..]) => Self::Id(i32::from_be_bytes([*a, *b, *c, *d])),
            Some([1, rest @ ..]) => rest.first_chunk().map_or(Self::Missing, |guid| Self::Guid(*guid)),
            Some(_) => Self::Missing,
        }
    }

    pub(super) fn take_header(&mut self, header: Self) {
        if *self != Self::Null && header != Self::Null {
            *self = header;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stream::RecordStream;
    use crate::test_support::{PACKED, packed};
    use crate::{BatchBuilder, BatchView};
    use SchemaId::{Guid, Id, Missing, Null};
    use corelog_base::{Offset, TimestampMs};

    #[test]
    fn ids_are_the_same_in_plain_and_compressed_records_of_any_size() {
        let (mut builder, mut expected) = (BatchBuilder::new(Offset(0)), Vec::new());
        for padding in [0, 32_750, 100_000] {
            let padded = |prefix: &[u8]| [prefix, &vec![7; padding]].concat();
            let (id, guid, text) = (padded(&[0, 0, 0, 1, 2]), padded(&[1; 17]), padded(b"text"));
            let mut add = |key: Option<&[u8]>, value: Option<&[u8]>, headers: &[(&str, Option<&[u8]>)], ids| {
                builder.append(TimestampMs(1), key, value, headers);
                expected.push(ids);
            };
            add(None, Some(&id), &[], [Null, Id(258)]);
            add(Some(&guid), Some(&[0, 0, 0, 1]), &[], [Guid([1; 16]), Missing]);
            add(Some(&text), Some(&[]), &[("__key_schema_idx", Some(&id))], [Missing, Missing]);
            add(Some(&id), Some(&text), &[("a", None), ("__value_schema_id", Some(&guid))], [Id(258), Guid([1; 16])]);
            add(Some(&id), None, &[("__key_schema_id", None), ("__value_schema_id", Some(&id))], [Id(258), Null]);
            add(Some(&id), None, &[("__key_schema_id", Some(&id)), ("__key_schema_id", Some(&text))], [Missing, Null]);
        }
        let plain = builder.build();
        let records = BatchView::parse(&plain).unwrap().records();
        assert_eq!(records.map(|record| SchemaId::of(&record.unwrap())).collect::<Vec<_>>(), expected);
        for bytes in PACKED.map(|codec| packed(&plain, codec)) {
            let mut stream = RecordStream::new(&BatchView::parse(&bytes).unwrap(), u64::MAX).unwrap();
            stream.read_schema_ids();
            let ids = std::iter::from_fn(|| stream.next_record().unwrap().map(|_| stream.schema_ids()));
            assert_eq!(ids.collect::<Vec<_>>(), expected);
        }
    }
}
