//! Batches that a leader refuses although its metadata lets it append them. The error is retriable, and makes the
//! producer look for the leader again.

use crate::base::{ErrorCode, Instant};
use crate::partition::Partition;
use crate::shard::Shard;

/// Followers are heard at least so often within `broker.session.timeout.ms` while the session is in doubt.
pub(super) const REFRESHES_PER_SESSION: u32 = 8;

/// Checks a client's produce before its records are looked at.
pub(in crate::shard) fn check(shard: &Shard, partition: &Partition, now: Instant) -> Result<(), ErrorCode> {
    if is_isolated(shard, partition, now) { Err(ErrorCode::NotLeaderOrFollower) } else { Ok(()) }
}

/// True where the partition may have a new leader, which would discard what this one acknowledges. An expired session is
/// not enough: all controllers may be down. Then the followers go on fetching, while after an election they stop.
fn is_isolated(shard: &Shard, partition: &Partition, now: Instant) -> bool {
    let Some(member) = &shard.shared.config.member else { return false };
    let renewed = shard.cluster.session_renewed();
    if now.since(renewed) < member.session_timeout.max(member.heartbeat_interval * 2) {
        return false;
    }
    let silence = (member.session_timeout / 2).max(shard.live().replication.fetch_wait_max * 2);
    let is_isolated = partition.is_abandoned(silence, now);
    if is_isolated && shard.replication.isolation_logged.replace(Some(renewed)) != Some(renewed) {
        tracing::warn!(
            topic = %partition.name.topic, partition = %partition.name,
            "the session with the controller has expired: refusing writes to partitions that no follower fetches, \
             because they may have a new leader"
        );
    }
    is_isolated
}
