//! The committed records of one partition in a fetch response.

use bytes::{Buf, Bytes};
use corelog_base::{Offset, ProducerId, TopicIdPartition};
use corelog_record::{FetchedBatch, FetchedBatches, Record, Records, UnreadableBatch};
use corelog_ring::runtime;

/// So many records are looked at before others have their turn on the core.
pub const RECORDS_AT_ONCE: usize = 2000;
/// A chunk ends early when so much is decompressed.
const CHUNK_BYTES_MAX: usize = 4 << 20;

/// The records from `from` up to `next`, without aborted ones and markers.
pub struct Chunk {
    pub partition: TopicIdPartition,
    pub from: Offset,
    /// Below `from` if the log was truncated.
    pub next: Offset,
    /// Batches that are damaged or too large.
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

    pub(super) fn decode(partition: TopicIdPartition, mut batches: FetchedBatches) -> Self {
        let mut chunk = Self::empty(partition, batches.position(), batches.position());
        while chunk.bytes < CHUNK_BYTES_MAX
            && let Some(batch) = batches.next()
        {
            chunk.unreadable += u64::from(batch.and_then(|batch| chunk.push(&batch)).is_err());
        }
        Self { next: batches.position(), ..chunk }
    }

    fn push(&mut self, batch: &FetchedBatch) -> Result<(), UnreadableBatch> {
        if !batch.is_for_consumers() {
            return Ok(());
        }
        let mut body = batch.body()?;
        self.bytes += body.len();
        let (base_offset, mut count) = (batch.header.base_offset(), batch.header.count());
        // Here, because a compressed batch may have millions of them and is decoded off the core.
        while count > 0
            && let Ok((record, len)) = corelog_record::records::first(&body)
            && base_offset.plus(record.offset_delta.into()) < self.from
        {
            body.advance(len);
            count -= 1;
        }
        self.batches.push(Batch { base_offset, producer: batch.header.producer_id(), count, body });
        Ok(())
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
    use corelog_base::{TimestampMs, Uuid};
    use corelog_record::BatchBuilder;
    use futures_lite::future::{block_on, poll_once};
    use std::cell::RefCell;

    #[test]
    fn a_long_batch_is_visited_from_the_wanted_offset_and_in_turns() {
        let (mut batch, count) = (BatchBuilder::new(Offset(10)), 3 * RECORDS_AT_ONCE as i64);
        (0..count).for_each(|_| batch.append(TimestampMs(1), None, None, &[]));
        let partition = TopicIdPartition { topic_id: Uuid::ONE, partition: 0 };
        let (chunk, seen) = (
            Chunk::decode(partition, FetchedBatches::new(batch.build(), Offset(17), usize::MAX)),
            RefCell::new(Vec::new()),
        );
        let mut visiting = std::pin::pin!(chunk.for_each(|offset, _, _| seen.borrow_mut().push(offset.0)));
        assert!(block_on(poll_once(&mut visiting)).is_none() && seen.borrow().len() <= RECORDS_AT_ONCE);
        block_on(visiting);
        assert_eq!(seen.take(), Vec::from_iter(17..10 + count));
    }
}
