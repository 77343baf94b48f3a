//! The committed records of one partition in a fetch response.

use bytes::Bytes;
use corelog_base::{Offset, ProducerId, TopicIdPartition};
use corelog_protocol::messages::fetch_response::AbortedTransaction;
use corelog_record::header::{LOG_OVERHEAD, MAGIC_AT};
use corelog_record::{BatchError, BatchView, Compression, ControlType, Record, Records};
use std::borrow::Cow;
use std::collections::BTreeSet;

/// A chunk ends early when so much is decompressed.
const CHUNK_BYTES_MAX: usize = 4 << 20;
/// A larger batch is skipped.
const BATCH_BYTES_MAX: usize = 128 << 20;

/// The records from `from` up to `next`, without aborted ones and markers.
pub struct Chunk {
    pub partition: TopicIdPartition,
    pub from: Offset,
    /// Below `from` if the log was truncated.
    pub next: Offset,
    /// Batches that are damaged, too large, or of the message formats 0 and 1.
    pub unreadable: u64,
    /// Offsets from `from` on that retention has removed.
    pub removed: u64,
    batches: Vec<Batch>,
}

struct Batch {
    base_offset: Offset,
    producer: ProducerId,
    count: i32,
    /// Decompressed.
    body: Bytes,
}

impl Chunk {
    pub(super) fn empty(partition: TopicIdPartition, from: Offset, next: Offset) -> Self {
        Self { partition, from, next, unreadable: 0, removed: 0, batches: Vec::new() }
    }

    /// Whether [`Self::decode`] has to decompress, and so must not run on a core.
    pub(super) fn is_compressed(bytes: &[u8]) -> bool {
        corelog_record::batches(bytes).flatten().any(|batch| batch.header().compression() != Some(Compression::None))
    }

    pub(super) fn decode(
        partition: TopicIdPartition,
        from: Offset,
        bytes: &Bytes,
        mut aborted: Vec<AbortedTransaction>,
    ) -> Self {
        let (mut chunk, mut rest) = (Self::empty(partition, from, from), &bytes[..]);
        let (mut aborting, mut size) = (BTreeSet::new(), 0);
        aborted.sort_unstable_by_key(|transaction| std::cmp::Reverse(transaction.first_offset));
        while size < CHUNK_BYTES_MAX {
            let batch = match BatchView::parse(rest) {
                Ok(batch) => batch,
                Err(BatchError::Magic(_)) if chunk.skip_legacy(&mut rest).is_some() => continue,
                Err(_) => break,
            };
            let header = batch.header();
            rest = &rest[batch.size()..];
            chunk.next = chunk.next.max(header.next_offset());
            while let Some(transaction) = aborted.pop_if(|it| it.first_offset <= header.last_offset().0) {
                aborting.insert(ProducerId(transaction.producer_id));
            }
            if header.is_control() {
                let key = batch.records().next().and_then(|record| record.ok()?.key);
                if key.and_then(ControlType::of_key) == Some(ControlType::Abort) {
                    aborting.remove(&header.producer_id());
                }
            } else if !header.is_transactional() || !aborting.contains(&header.producer_id()) {
                size += chunk.push(bytes, batch);
            }
        }
        chunk
    }

    /// Returns the decompressed size.
    fn push(&mut self, response: &Bytes, batch: BatchView<'_>) -> usize {
        let body = match batch.check_crc().ok().and_then(|()| batch.unpacked(BATCH_BYTES_MAX).ok()) {
            Some(Cow::Borrowed(body)) => response.slice_ref(body),
            Some(Cow::Owned(body)) => body.into(),
            None => {
                self.unreadable += 1;
                return 0;
            }
        };
        let (header, size) = (batch.header(), body.len());
        self.batches.push(Batch {
            base_offset: header.base_offset(),
            producer: header.producer_id(),
            count: header.count(),
            body,
        });
        size
    }

    /// The offset of an old message is that of its last record.
    fn skip_legacy(&mut self, rest: &mut &[u8]) -> Option<()> {
        let (offset, after) = rest.split_first_chunk()?;
        let size = LOG_OVERHEAD + u32::from_be_bytes(*after.first_chunk()?) as usize;
        rest.split_off(..size.max(MAGIC_AT))?;
        self.next = self.next.max(Offset(i64::from_be_bytes(*offset)).plus(1));
        self.unreadable += 1;
        Some(())
    }

    /// The decompressed size.
    pub fn bytes(&self) -> usize {
        self.batches.iter().map(|batch| batch.body.len()).sum()
    }

    /// Each record with its offset and its producer.
    pub fn records(&self) -> impl Iterator<Item = (Offset, ProducerId, Record<'_>)> {
        let all = self.batches.iter().flat_map(|batch| {
            let records = Records::new(&batch.body, batch.count).flatten();
            records.map(|record| (batch.base_offset.plus(record.offset_delta.into()), batch.producer, record))
        });
        all.filter(|(offset, ..)| *offset >= self.from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::{ProducerEpoch, TimestampMs, Uuid};
    use corelog_record::BatchBuilder;

    #[test]
    fn aborted_records_markers_and_a_cut_batch_are_left_out() {
        let batch = |offset, producer, marker: Option<ControlType>| {
            let mut batch =
                BatchBuilder::new(Offset(offset)).producer(ProducerId(producer), ProducerEpoch(0), 0).transactional();
            match marker {
                Some(kind) => batch.append_control(TimestampMs(1), kind, &[0; 6]),
                None => batch.append(TimestampMs(1), Some(b"a"), None, &[]),
            }
            batch.build()
        };
        let batches = [
            batch(0, 8, None),
            batch(1, 7, None),
            batch(2, 8, None),
            batch(3, 7, Some(ControlType::Abort)),
            batch(4, 7, None),
        ];
        let bytes = [&batches.concat()[..], &batch(5, 8, None)[..65]].concat().into();
        let aborted = vec![AbortedTransaction { producer_id: 7, first_offset: 1 }];
        let chunk = Chunk::decode(TopicIdPartition { topic_id: Uuid::ONE, partition: 0 }, Offset(1), &bytes, aborted);
        assert_eq!(Vec::from_iter(chunk.records().map(|(offset, ..)| offset.0)), [2, 4]);
        assert_eq!(chunk.next, Offset(5));
    }
}
