//! ListOffsets by time over both tiers (KIP-1075).

use super::read::BUSY_PAUSE;
use super::{ReadFailure, RemoteLogs, with_lineage};
use crate::partition::{MAX_TIMESTAMP, OffsetAnswer, OffsetAsk};
use crate::shard::Shard;
use corelog_base::{ErrorCode, Instant, Offset, TimestampMs, TopicIdPartition};
use corelog_cluster::peer::before;
use corelog_log::TimestampOffset;
use corelog_remote_storage::ErrorKind;
use corelog_ring::runtime;

/// Answers a search by time in a tiered log of this core. The partition is not held while the store is asked.
pub async fn search_both_tiers(shard: &Shard, id: TopicIdPartition, ask: OffsetAsk, deadline: Instant) -> OffsetAnswer {
    let absent = || OffsetAnswer::failed(shard.why_absent(&id));
    // The local segments come first: what retention deletes meanwhile is then searched in the remote tier.
    let Some(partition) = shard.partition(&id) else { return absent() };
    let local = partition.list_offset(ask).await;
    let has_remote = partition.with_log(|log| log.start_offset() < log.local_start_offset());
    drop(partition);
    if local.error != ErrorCode::None || !has_remote {
        return local;
    }
    let Some(logs) = shard.shared.remote_logs.get() else { return OffsetAnswer::failed(ErrorCode::KafkaStorageError) };
    match before(deadline, search_remote(shard, logs, id, ask.timestamp, local)).await {
        None => OffsetAnswer::failed(ErrorCode::RequestTimedOut),
        Some(Ok(None)) => local,
        Some(Ok(Some(found))) => shard.partition(&id).map_or_else(absent, |it| it.answer_with(found, ask.reader)),
        Some(Err(failure)) => {
            if failure.code() == ErrorCode::KafkaStorageError {
                tracing::warn!(topic_id = %id.topic_id, error = %failure, "cannot search the remote tier by time");
            }
            OffsetAnswer::failed(failure.code())
        }
    }
}

async fn search_remote(
    shard: &Shard,
    logs: &RemoteLogs,
    id: TopicIdPartition,
    timestamp: i64,
    local: OffsetAnswer,
) -> Result<Option<TimestampOffset>, ReadFailure> {
    let (start, first_end) = with_lineage(shard, logs, id, |log, lineage| {
        (log.start_offset(), lineage.find(log.start_offset()).map(|span| span.end))
    })?;
    if timestamp != MAX_TIMESTAMP {
        return first_since(shard, logs, id, TimestampMs(timestamp), start).await;
    }
    // The largest timestamp of the first segment may be before the log start offset.
    for from in [start].into_iter().chain(first_end) {
        let largest =
            with_lineage(shard, logs, id, |log, lineage| lineage.max_timestamp(from, log.local_start_offset()))?;
        let Some(largest) = largest.filter(|largest| largest.0 >= local.timestamp) else { break };
        if let Some(found) = first_since(shard, logs, id, largest, start).await? {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

async fn first_since(
    shard: &Shard,
    logs: &RemoteLogs,
    id: TopicIdPartition,
    wanted: TimestampMs,
    mut from: Offset,
) -> Result<Option<TimestampOffset>, ReadFailure> {
    loop {
        let next = with_lineage(shard, logs, id, |log, lineage| {
            let span = lineage.first_since(wanted, from.max(log.start_offset()), log.local_start_offset())?;
            let span = logs.unreadable.avoid(lineage, span);
            Some((lineage.segments.locate(span.segment), span.from, span.end))
        })?;
        let Some((segment, first, end)) = next else { return Ok(None) };
        let found = logs.storage.find_timestamp(segment.clone(), wanted, first).await;
        match found.inspect_err(|error| logs.unreadable.note(segment.id, error)) {
            Err(error) if error.kind == ErrorKind::Busy => runtime::sleep(BUSY_PAUSE).await,
            found => match found?.filter(|found| found.offset < end) {
                Some(found) => return Ok(Some(TimestampOffset { timestamp: found.timestamp, offset: found.offset })),
                None => from = end,
            },
        }
    }
}
