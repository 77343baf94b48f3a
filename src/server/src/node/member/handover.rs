//! Readies the leaders on a full or stalled disk to give way.
//!
//! Invariant: such a leader offers to go offline only while all in-sync followers have every record that it has acknowledged.
//! A follower that is stuck leaves the ISR after `replica.lag.time.max.ms`. If none is left the leader stays, as in Kafka.

use crate::shard::{Shard, ShardIndex};
use corelog_base::local::join_all;
use corelog_base::{Instant, PartitionEpoch, TopicIdPartition};
use corelog_cluster::peer::before;
use corelog_ring::clock;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// A leader that has not been replaced by then takes batches with acks=1 again, and withdraws its offer.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(5);
/// A blocked core must not hold up the others' partitions.
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns those of `leaders` that are ready, each with the partition epoch in which its offer holds.
pub async fn begin(
    shard: &Rc<Shard>,
    leaders: impl Iterator<Item = (TopicIdPartition, PartitionEpoch)>,
) -> BTreeMap<TopicIdPartition, PartitionEpoch> {
    let mut by_core: BTreeMap<usize, Vec<_>> = BTreeMap::new();
    leaders.for_each(|leader| by_core.entry(shard.placement.owner_of(&leader.0).0).or_default().push(leader));
    let (deadline, until) = (clock::mono().plus(CALL_TIMEOUT), clock::mono().plus(HANDOVER_TIMEOUT));
    let calls = by_core.into_iter().map(|(core, leaders)| {
        let call = shard.call(ShardIndex(core), move |owner| async move {
            Vec::from_iter(
                leaders.into_iter().filter_map(|(id, known)| Some((id, begin_one(&owner, &id, known, until)?))),
            )
        });
        Box::pin(before(deadline, call))
    });
    join_all(calls.collect()).await.into_iter().flatten().flatten().flatten().collect()
}

fn begin_one(owner: &Shard, id: &TopicIdPartition, known: PartitionEpoch, until: Instant) -> Option<PartitionEpoch> {
    // A log that is not open here has acknowledged nothing, unless it is moving to another core.
    match owner.partition(id) {
        Some(partition) => partition.offer_to_go_offline(known, until),
        None => (!owner.placement.has_moved_away(owner, id)).then_some(known),
    }
}
