//! Readies the leaders that are damaged, or on a full or stalled disk, to give way.
//!
//! Invariant: such a leader offers to go offline only while all in-sync followers have every record that it has acknowledged.
//! A follower that is stuck leaves the ISR after `replica.lag.time.max.ms`. If none is left the leader stays, as in Kafka.

use crate::shard::{Shard, ShardIndex};
use corelog_base::local::join_all;
use corelog_base::{Instant, TopicIdPartition};
use corelog_cluster::peer::before;
use corelog_ring::clock;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// A leader that has not been replaced by then takes batches with acks=1 again.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(5);
/// A blocked core must not hold up the others' partitions.
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns those of `leaders` that are ready.
pub async fn begin(shard: &Rc<Shard>, leaders: impl Iterator<Item = TopicIdPartition>) -> BTreeSet<TopicIdPartition> {
    let mut by_core: BTreeMap<usize, Vec<TopicIdPartition>> = BTreeMap::new();
    leaders.for_each(|id| by_core.entry(shard.placement.owner_of(&id).0).or_default().push(id));
    let (deadline, until) = (clock::mono().plus(CALL_TIMEOUT), clock::mono().plus(HANDOVER_TIMEOUT));
    let calls = by_core.into_iter().map(|(core, mut ids)| {
        let call = shard.call(ShardIndex(core), move |owner| async move {
            ids.retain(|id| begin_one(&owner, id, until));
            ids
        });
        Box::pin(before(deadline, call))
    });
    join_all(calls.collect()).await.into_iter().flatten().flatten().flatten().collect()
}

fn begin_one(owner: &Shard, id: &TopicIdPartition, until: Instant) -> bool {
    // A log that is not open here has acknowledged nothing, unless it is moving to another core.
    owner.partition(id).map_or_else(|| !owner.placement.has_moved_away(owner, id), |it| it.offer_to_go_offline(until))
}
