//! Builds a batch of dead letters, with the headers of KIP-1191.

use bytes::Bytes;
use corelog_base::{Offset, TimestampMs, TopicPartition};
use corelog_coordinator::share_partition::DeadLetters;
use corelog_record::{BatchBuilder, FetchedBatches, HEADER_LEN};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The records of a larger batch are not copied.
const DECOMPRESSED_BYTES_MAX: usize = 64 << 20;
/// At least what the length fields, deltas and attributes of a dead letter take.
const RECORD_OVERHEAD: usize = 48;

type KeyAndValue = [Option<Vec<u8>>; 2];

/// What a batch is built from.
pub(super) struct DeadLetterBatch {
    pub group: Arc<str>,
    pub source: TopicPartition,
    /// In ascending order, and not empty.
    pub letters: Vec<DeadLetters>,
    /// The source's batches from the first letter on. Empty if nothing is to be copied.
    pub originals: Bytes,
    /// No letter from this offset on is taken.
    pub end: Offset,
    /// `max.message.bytes` of the dead-letter topic.
    pub bytes_max: usize,
    /// At least 1.
    pub count_max: usize,
    pub now: TimestampMs,
}

impl DeadLetterBatch {
    /// Returns a batch with at least the first letter, its count of letters, and the offset before which it has all. Decompresses.
    pub(super) fn build(&self) -> (Bytes, usize, Offset) {
        let (mut copies, mut end) = self.copies();
        let (mut batch, partition) = (BatchBuilder::new(Offset::ZERO), self.source.partition.to_string());
        let all = self.letters.iter().flat_map(|it| (it.first.0..=it.last.0).map(move |offset| (Offset(offset), it)));
        for (offset, letter) in all.take_while(move |(offset, _)| *offset < end) {
            let (offset_text, count) = (offset.to_string(), letter.delivery_count.to_string());
            let cause = match letter.was_rejected {
                true => "Offset rejected by client.",
                false => "Offset delivery count exceeded the threshold.",
            };
            let headers: [(&str, &str); 6] = [
                ("__dlq.errors.topic", &self.source.topic),
                ("__dlq.errors.partition", &partition),
                ("__dlq.errors.offset", &offset_text),
                ("__dlq.errors.group", &self.group),
                ("__dlq.errors.delivery.count", &count),
                ("__dlq.errors.message", cause),
            ];
            let bare = RECORD_OVERHEAD + headers.iter().map(|(name, text)| name.len() + text.len()).sum::<usize>();
            let mut copy = copies.remove(&offset).unwrap_or_default();
            let headers = headers.map(|(name, text)| (name, Some(text.as_bytes())));
            let fits_alone = |copy: &KeyAndValue| {
                HEADER_LEN + bare + size(copy) <= self.bytes_max || {
                    let mut alone = BatchBuilder::new(Offset::ZERO);
                    alone.append(self.now, copy[0].as_deref(), copy[1].as_deref(), &headers);
                    alone.size() <= self.bytes_max
                }
            };
            // A compacted topic refuses a letter without a key, and takes one without a value for a tombstone.
            if !fits_alone(&copy) {
                tracing::warn!(
                    partition = %self.source, group = %self.group,
                    "the dead letter of offset {offset} gets no copy of its value, which exceeds max.message.bytes of the dead-letter topic"
                );
                copy = [copy[0].take(), Some(Vec::new())];
                if copy[0].is_none() || !fits_alone(&copy) {
                    copy = KeyAndValue::default();
                }
            }
            let is_full = batch.size() + bare + size(&copy) > self.bytes_max || batch.count() >= self.count_max;
            if !batch.is_empty() && is_full {
                end = offset;
                break;
            }
            batch.append(self.now, copy[0].as_deref(), copy[1].as_deref(), &headers);
        }
        let count = batch.count();
        (batch.build(), count, end)
    }

    /// The originals of the letters before the returned offset. Those that are compacted away or unreadable are missing.
    fn copies(&self) -> (BTreeMap<Offset, KeyAndValue>, Offset) {
        let (mut copies, mut bytes, first) = (BTreeMap::new(), 0, self.letters[0].first);
        if self.originals.is_empty() {
            return (copies, self.end);
        }
        let is_wanted = |from: Offset, to: Offset| {
            self.letters.get(self.letters.partition_point(|it| it.last < from)).is_some_and(|it| it.first <= to)
        };
        let mut batches = FetchedBatches::new(self.originals.clone(), first, DECOMPRESSED_BYTES_MAX);
        let mut end = self.end;
        while bytes < self.bytes_max
            && let Some(batch) = batches.next()
        {
            let read =
                batch.and_then(|batch| match is_wanted(batch.header.base_offset(), batch.header.last_offset()) {
                    false => Ok(()),
                    true => batch.for_each_record(&mut |offset, record| {
                        if bytes >= self.bytes_max {
                            end = end.min(offset);
                        } else if is_wanted(offset, offset) {
                            let copy = [record.key, record.value].map(|part| part.map(<[u8]>::to_vec));
                            bytes += size(&copy);
                            copies.insert(offset, copy);
                        }
                    }),
                });
            if let Err(error) = read {
                tracing::warn!(partition = %self.source, "dead letters may lack their key and value: {error}");
            }
        }
        (copies, batches.position().max(first.plus(1)).min(end))
    }
}

fn size(copy: &KeyAndValue) -> usize {
    copy.iter().flatten().map(Vec::len).sum()
}
