//! The aborted transactions among remote records. An abort is indexed in the segment of its marker, which may be a later
//! remote segment or a local one.

use super::read::BUSY_PAUSE;
use super::{ReadFailure, RemoteLogs, skip_gap, with_lineage};
use crate::shard::Shard;
use corelog_base::{Offset, TopicIdPartition, Uuid};
use corelog_log::AbortedLookup;
use corelog_log::format::snapshot;
use corelog_log::format::txn_index;
use corelog_remote_storage::{ErrorKind, IndexType, RemoteSegment};
use corelog_ring::runtime;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::ops::Range;

const DECODED_ON_CORE_BYTES_MAX: usize = 64 << 10;
const REMEMBERED_SEGMENTS_MAX: usize = 256;

/// What a core has learned from the producer snapshots of remote segments, the latest first. A snapshot may have megabytes,
/// and every fetch from its segment asks the same of it.
#[derive(Default)]
pub(super) struct OpenTransactions(RefCell<VecDeque<(Uuid, Offset)>>);

impl OpenTransactions {
    /// The first offset of the oldest transaction that is open at the end of `segment`.
    async fn first_after(&self, logs: &RemoteLogs, segment: &RemoteSegment) -> Result<Offset, ReadFailure> {
        if let Some(first) = self.get(segment.id) {
            return Ok(first);
        }
        let first = decode_index(logs, segment, IndexType::ProducerSnapshot, first_open_transaction).await?;
        // A snapshot that is malformed may have been damaged in transit.
        Ok(first.inspect(|first| self.remember(segment.id, *first)).unwrap_or(Offset::ZERO))
    }

    fn get(&self, segment: Uuid) -> Option<Offset> {
        self.0.borrow().iter().find(|(id, _)| *id == segment).map(|(_, first)| *first)
    }

    fn remember(&self, segment: Uuid, first: Offset) {
        let mut known = self.0.borrow_mut();
        known.truncate(REMEMBERED_SEGMENTS_MAX - 1);
        known.push_front((segment, first));
    }
}

/// Where the markers from some offset on are.
enum Markers {
    Local(Option<AbortedLookup>),
    Remote { segment: RemoteSegment, end: Offset, is_whole: bool, has_index: bool },
}

/// Producer and first offset of each transaction that has records in `read` and was aborted.
pub(super) async fn aborted_transactions(
    shard: &Shard,
    logs: &RemoteLogs,
    id: TopicIdPartition,
    read: Range<Offset>,
) -> Result<Vec<(i64, i64)>, ReadFailure> {
    let (mut found, mut from) = (Vec::new(), skip_gap(shard, logs, id, read.start)?);
    loop {
        let (segment, end, is_whole, has_index) = match locate(shard, logs, id, from, read.end)? {
            Markers::Remote { segment, end, is_whole, has_index } => (segment, end, is_whole, has_index),
            Markers::Local(None) => return Ok(found),
            Markers::Local(Some(lookup)) => {
                let local = lookup.run().await;
                // An index that retention has deleted meanwhile reads as empty.
                if with_lineage(shard, logs, id, |log, _| from < log.local_start_offset())? {
                    continue;
                }
                found.extend(local.map_err(|error| ReadFailure::TransactionIndex(error.to_string()))?);
                return Ok(found);
            }
        };
        let (base, upto) = (segment.start_offset, read.end);
        if has_index {
            let aborted = decode_index(logs, &segment, IndexType::Transaction, move |index| {
                let all = txn_index::decode(index, base)?.into_iter();
                let aborted = all.filter(|txn| (from..end).contains(&txn.last) && txn.first < upto);
                Some(aborted.map(|txn| (txn.producer.0, txn.first.0)).collect::<Vec<_>>())
            });
            let malformed = || ReadFailure::TransactionIndex(format!("that of segment {base} is malformed"));
            found.extend(aborted.await?.ok_or_else(malformed)?);
        }
        // Without an open transaction from the range, no later marker matters.
        if is_whole && shard.remote.open_transactions.first_after(logs, &segment).await? >= upto {
            return Ok(found);
        }
        from = skip_gap(shard, logs, id, end)?;
        if is_whole && from > end {
            found.extend(open_transactions(logs, &segment, upto).await?);
        }
    }
}

/// Those that began before `upto`, and are open at the end of `segment`. Their markers may be lost, so they count as aborted.
async fn open_transactions(
    logs: &RemoteLogs,
    segment: &RemoteSegment,
    upto: Offset,
) -> Result<Vec<(i64, i64)>, ReadFailure> {
    let open = decode_index(logs, segment, IndexType::ProducerSnapshot, move |bytes| {
        let open = snapshot::entries(bytes)?.into_iter().filter_map(|(id, it)| Some((id.0, it.txn_first_offset?.0)));
        Some(Vec::from_iter(open.filter(|(_, first)| *first < upto.0)))
    });
    open.await?.ok_or_else(|| ReadFailure::TransactionIndex(format!("the producers of {segment} are malformed")))
}

async fn decode_index<R: Send + 'static>(
    logs: &RemoteLogs,
    segment: &RemoteSegment,
    index: IndexType,
    decode: impl FnOnce(&[u8]) -> R + Send + 'static,
) -> Result<R, ReadFailure> {
    let bytes = loop {
        match logs.storage.read_index(segment.clone(), index).await {
            Err(error) if error.kind == ErrorKind::Busy => runtime::sleep(BUSY_PAUSE).await,
            read => break read.inspect_err(|error| logs.unreadable.note(segment.id, error))?,
        }
    };
    if bytes.len() <= DECODED_ON_CORE_BYTES_MAX {
        return Ok(decode(&bytes));
    }
    Ok(runtime::blocking_for_requests(move || decode(&bytes)).await)
}

fn locate(
    shard: &Shard,
    logs: &RemoteLogs,
    id: TopicIdPartition,
    from: Offset,
    upto: Offset,
) -> Result<Markers, ReadFailure> {
    with_lineage(shard, logs, id, |log, lineage| {
        if from >= log.local_start_offset() {
            return Ok(Markers::Local(log.aborted_after(from, upto)));
        }
        let span = logs.unreadable.avoid(lineage, lineage.find(from).ok_or(ReadFailure::NoSegment(from))?);
        Ok(Markers::Remote {
            segment: lineage.segments.locate(span.segment),
            end: span.end,
            is_whole: span.end == span.segment.end,
            has_index: !span.segment.txn_index_empty,
        })
    })?
}

/// The highest offset if none is open, and `None` for a malformed snapshot.
fn first_open_transaction(producer_snapshot: &[u8]) -> Option<Offset> {
    let producers = snapshot::entries(producer_snapshot)?;
    Some(producers.iter().filter_map(|(_, entry)| entry.txn_first_offset).min().unwrap_or(Offset(i64::MAX)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_core_remembers_the_latest_segments() {
        let (known, id) = (OpenTransactions::default(), |number: usize| Uuid((number as u128).to_be_bytes()));
        (0..=REMEMBERED_SEGMENTS_MAX).for_each(|number| known.remember(id(number), Offset(number as i64)));
        assert_eq!([0, 1].map(|number| known.get(id(number))), [None, Some(Offset(1))]);
    }
}
