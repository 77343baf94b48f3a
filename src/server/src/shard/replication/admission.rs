//! Batches that a leader refuses although its metadata lets it append them. The error is retriable, and makes the
//! producer look for the leader again.

use super::has_session_expired;
use crate::partition::{AppendOutcome, Appending, Partition};
use crate::shard::Shard;
use corelog_base::{ErrorCode, Instant, TopicIdPartition};
use corelog_cluster::replication::FirstBatch;
use corelog_record::BatchHeader;
use corelog_ring::runtime;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// Followers are heard at least so often within `broker.session.timeout.ms` while the session is in doubt.
pub(super) const REFRESHES_PER_SESSION: u32 = 8;
const HANDOVER_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// [`refusal`] for a queued batch. It first waits while a handover holds the partition's appends.
pub(in crate::shard) async fn refusal_after_handover(
    shard: &Shard,
    partition: &Partition,
    header: Option<BatchHeader>,
) -> Option<Appending> {
    while partition.holds_appends(shard.now().mono) {
        // A replica that was deleted or went offline never learns of its successor.
        if shard.partition(&partition.id).is_none() {
            return Some(Appending::failed(AppendOutcome::failed(ErrorCode::NotLeaderOrFollower)));
        }
        runtime::sleep(HANDOVER_POLL_INTERVAL).await;
    }
    refusal(shard, partition, header, shard.now().mono)
}

/// The error for a client's batch that has to be refused. `header` is that of the batch.
pub(in crate::shard) fn refusal(
    shard: &Shard,
    partition: &Partition,
    header: Option<BatchHeader>,
    now: Instant,
) -> Option<Appending> {
    for (producer, epoch, sequence) in partition.take_lost_first_batches() {
        let batch = FirstBatch { partition: partition.id, producer, epoch, sequence };
        shard.replication.refused_batches.borrow_mut().refused(batch, now);
    }
    let error = ErrorCode::NotLeaderOrFollower;
    if is_isolated(shard, partition, now) {
        note_outcome(shard, &partition.id, header, error, now);
    } else if !overtakes(shard, partition, header, now) {
        return None;
    }
    Some(Appending::failed(AppendOutcome::failed(error)))
}

/// Remembers a producer's first batch if the producer is going to send it again.
pub(in crate::shard) fn note_outcome(
    shard: &Shard,
    id: &TopicIdPartition,
    header: Option<BatchHeader>,
    error: ErrorCode,
    now: Instant,
) {
    use ErrorCode::{KafkaStorageError, NotEnoughReplicas, NotLeaderOrFollower, ThrottlingQuotaExceeded};
    if matches!(error, KafkaStorageError | NotEnoughReplicas | NotLeaderOrFollower | ThrottlingQuotaExceeded)
        && let Some(batch) = first_batch(id, shard.partition(id).as_deref(), header)
    {
        shard.replication.refused_batches.borrow_mut().refused(batch, now);
    }
}

fn overtakes(shard: &Shard, partition: &Partition, header: Option<BatchHeader>, now: Instant) -> bool {
    let mut refused = shard.replication.refused_batches.borrow_mut();
    if refused.is_empty() {
        return false;
    }
    refused.expire(now);
    // A follower's own refusal names the leader.
    first_batch(&partition.id, Some(partition), header)
        .is_some_and(|batch| partition.leads().is_some() && refused.overtakes(batch, now))
}

fn first_batch(
    id: &TopicIdPartition,
    partition: Option<&Partition>,
    header: Option<BatchHeader>,
) -> Option<FirstBatch> {
    let header = header.filter(BatchHeader::has_producer)?;
    let producer = header.producer_id();
    let is_known = partition.is_some_and(|it| it.with_log(|log| log.producers().get(producer).is_some()));
    let (epoch, sequence) = (header.producer_epoch(), header.base_sequence());
    (!is_known).then_some(FirstBatch { partition: *id, producer, epoch, sequence })
}

/// True where the partition may have a new leader, which would discard what this one acknowledges. An expired session is
/// not enough: all controllers may be down. Then the followers go on fetching, while after an election they stop.
fn is_isolated(shard: &Shard, partition: &Partition, now: Instant) -> bool {
    let Some(member) = shard.shared.config.member.as_ref().filter(|_| has_session_expired(shard, now)) else {
        return false;
    };
    let renewed = shard.shared.session_renewed.get();
    let silence = (member.session_timeout / 2).max(shard.live().replication.fetch_wait_max * 2);
    // A broker that has asked to be fenced does not wait until its followers leave.
    if shard.shared.refuses_connections.load(Relaxed) {
        return true;
    }
    let is_isolated = partition.is_abandoned(silence, now);
    if is_isolated {
        shard.shared.last_isolated.set(now);
    }
    if is_isolated && shard.replication.isolation_logged.replace(Some(renewed)) != Some(renewed) {
        tracing::warn!(
            topic = %partition.name.topic, partition = %partition.name,
            "the session with the controller has expired: refusing writes to partitions that no follower fetches, \
             because they may have a new leader"
        );
    }
    is_isolated
}
