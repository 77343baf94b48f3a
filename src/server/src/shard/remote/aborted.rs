//! The aborted transactions among remote records. An abort is indexed in the segment of its marker, which may be a later
//! remote segment or a local one.

use super::read::BUSY_PAUSE;
use super::{ReadFailure, RemoteLogs, with_lineage};
use crate::shard::Shard;
use corelog_base::{Offset, TopicIdPartition};
use corelog_log::{AbortedLookup, snapshot, txn_index};
use corelog_remote_storage::{ErrorKind, IndexType, RemoteSegment};
use corelog_ring::runtime;
use std::ops::Range;

const DECODED_ON_CORE_BYTES_MAX: usize = 64 << 10;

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
    let (mut found, mut from) = (Vec::new(), read.start);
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
        let is_open = move |snapshot: &[u8]| has_open_transaction(snapshot, upto);
        if is_whole && !decode_index(logs, &segment, IndexType::ProducerSnapshot, is_open).await? {
            return Ok(found);
        }
        from = end;
    }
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
            read => break read?,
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
        let span = lineage.find(from).ok_or(ReadFailure::NoSegment(from))?;
        Ok(Markers::Remote {
            segment: lineage.segments.locate(span.segment),
            end: span.end,
            is_whole: span.end == span.segment.end,
            has_index: !span.segment.txn_index_empty,
        })
    })?
}

/// Whether a transaction that began before `upto` is open at the end of a segment. If none is, no later marker matters,
/// and the search ends without a look at all later segments.
fn has_open_transaction(producer_snapshot: &[u8], upto: Offset) -> bool {
    let producers = snapshot::entries(producer_snapshot);
    producers.is_none_or(|all| all.iter().any(|(_, entry)| entry.txn_first_offset.is_some_and(|first| first < upto)))
}
