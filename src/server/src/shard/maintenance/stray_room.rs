//! Keeps a follower from filling its disk beside the records that it has truncated.
//!
//! Apache Kafka deletes those, and so has room for the leader's. Here they may be the last copy, so the follower waits for the
//! operator, and the disk's other logs go on.

use crate::partition::Partition;
use crate::shard::Shard;
use crate::shard::replicas::WarningKind;
use corelog_base::TopicIdPartition;
use corelog_log::recovery::repair::reserve_bytes;
use corelog_ring::fs;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

const CAUSE: &str = "the replica stays out of sync, because its disk has no room beside the records that an unclean election \
                     cut off; move or drop them with `corelog stray-logs`";

#[derive(Debug, Default)]
struct Truncated {
    bytes: u64,
    /// As of the last measurement.
    lacks_room: bool,
    is_measuring: bool,
}

#[derive(Debug, Default)]
struct State {
    truncated: BTreeMap<TopicIdPartition, Truncated>,
    paused: BTreeSet<TopicIdPartition>,
}

/// Shared by all cores.
#[derive(Debug, Default)]
pub struct StrayRoom(Mutex<State>);

impl StrayRoom {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A truncation has set so many bytes aside. The follower may fill the disk before they are listed.
    pub(in crate::shard) fn add(&self, id: TopicIdPartition, bytes: u64) {
        self.state().truncated.entry(id).or_default().bytes += bytes;
    }

    /// Takes the bytes of all listed stray logs of truncations.
    pub(super) fn set_listed(&self, listed: impl Iterator<Item = (TopicIdPartition, u64)>) {
        let truncated = &mut self.state().truncated;
        truncated.values_mut().for_each(|it| it.bytes = 0);
        listed.for_each(|(id, bytes)| truncated.entry(id).or_default().bytes += bytes);
        truncated.retain(|_, it| it.bytes > 0);
    }

    pub(super) fn is_paused(&self, id: &TopicIdPartition) -> bool {
        self.state().paused.contains(id)
    }
}

/// Whether a follower that is behind has to skip this fetch. Each call measures the free bytes for the next one.
pub(in crate::shard) fn must_pause(shard: &Shard, partition: &Partition) -> bool {
    let (id, name, mut state) = (partition.id, &partition.name, shard.shared.stray_logs.room.state());
    let (lacks_room, was_measuring) = state
        .truncated
        .get_mut(&id)
        .map_or((false, true), |it| (it.lacks_room, std::mem::replace(&mut it.is_measuring, true)));
    if lacks_room && state.paused.insert(id) {
        shard.shared.log_warnings.set(WarningKind::Repair, id, name, CAUSE);
        tracing::error!(topic = %name.topic, partition = %name, "{CAUSE}");
    } else if !lacks_room && state.paused.remove(&id) {
        shard.shared.log_warnings.clear(WarningKind::Repair, &id);
    }
    drop(state);
    if !was_measuring {
        let (shared, dir) = (shard.shared.clone(), partition.with_log(|log| log.shared_dir()));
        drop(partition.disk().run_lookup(move || {
            let space = fs::free_and_total_bytes(&dir);
            if let Some(it) = shared.stray_logs.room.state().truncated.get_mut(&id) {
                it.lacks_room = space.is_ok_and(|(free, total)| free < reserve_bytes(total).min(it.bytes));
                it.is_measuring = false;
            }
        }));
    }
    lacks_room
}
