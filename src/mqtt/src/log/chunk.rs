//! The committed records of one partition in a fetch response.

use bytes::{Buf, Bytes};
use corelog_base::{Offset, ProducerId, TopicIdPartition};
use corelog_protocol::messages::fetch_response::AbortedTransaction;
use corelog_record::header::{LOG_OVERHEAD, MAGIC_AT};
use corelog_record::{BatchError, BatchView, Compression, ControlType, Record, Records};
use corelog_ring::runtime;
use std::borrow::Cow;
use std::collections::BTreeSet;

/// So many records are looked at before others have their turn on the core.
pub const RECORDS_AT_ONCE: usize = 2000;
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
    /// The decompressed size.
    pub bytes: usize,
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
        Self { partition, from, next, unreadable: 0, removed: 0, bytes: 0, batches: Vec::new() }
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
        let mut aborting = BTreeSet::new();
        aborted.sort_unstable_by_key(|transaction| std::cmp::Reverse(transaction.first_offset));
        while chunk.bytes < CHUNK_BYTES_MAX {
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
                chunk.push(bytes, batch);
            }
        }
        chunk
    }

    fn push(&mut self, response: &Bytes, batch: BatchView<'_>) {
        let mut body = match batch.check_crc().ok().and_then(|()| batch.unpacked(BATCH_BYTES_MAX).ok()) {
            Some(Cow::Borrowed(body)) => response.slice_ref(body),
            Some(Cow::Owned(body)) => body.into(),
            None => return self.unreadable += 1,
        };
        self.bytes += body.len();
        let (base_offset, mut count) = (batch.header().base_offset(), batch.header().count());
        // Here, because a compressed batch may have millions of them and is decoded off the core.
        while count > 0
            && let Ok((record, len)) = corelog_record::records::first(&body)
            && base_offset.plus(record.offset_delta.into()) < self.from
        {
            body.advance(len);
            count -= 1;
        }
        self.batches.push(Batch { base_offset, producer: batch.header().producer_id(), count, body });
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

    /// Visits what [`Self::records`] returns, and lets other tasks run in between.
    pub async fn for_each(&self, mut visit: impl FnMut(Offset, ProducerId, Record<'_>)) {
        for (index, (offset, producer, record)) in self.records().enumerate() {
            if index % RECORDS_AT_ONCE == RECORDS_AT_ONCE - 1 {
                runtime::yield_now().await;
            }
            visit(offset, producer, record);
        }
    }

    /// Each record with its offset and its producer.
    pub fn records(&self) -> impl Iterator<Item = (Offset, ProducerId, Record<'_>)> {
        self.batches.iter().flat_map(|batch| {
            let records = Records::new(&batch.body, batch.count).flatten();
            records.map(|record| (batch.base_offset.plus(record.offset_delta.into()), batch.producer, record))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::{ProducerEpoch, TimestampMs, Uuid};
    use corelog_record::BatchBuilder;
    use futures_lite::future::{block_on, poll_once};
    use std::cell::RefCell;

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

    #[test]
    fn a_long_batch_is_visited_from_the_wanted_offset_and_in_turns() {
        let (mut batch, count) = (BatchBuilder::new(Offset(10)), 3 * RECORDS_AT_ONCE as i64);
        (0..count).for_each(|_| batch.append(TimestampMs(1), None, None, &[]));
        let partition = TopicIdPartition { topic_id: Uuid::ONE, partition: 0 };
        let (chunk, seen) =
            (Chunk::decode(partition, Offset(17), &batch.build(), Vec::new()), RefCell::new(Vec::new()));
        let mut visiting = std::pin::pin!(chunk.for_each(|offset, _, _| seen.borrow_mut().push(offset.0)));
        assert!(block_on(poll_once(&mut visiting)).is_none() && seen.borrow().len() <= RECORDS_AT_ONCE);
        block_on(visiting);
        assert_eq!(seen.take(), Vec::from_iter(17..10 + count));
    }
}
