//! Keeps a follower from filling its disk beside the records that it has truncated.
//!
//! Apache Kafka deletes those, and so has room for the leader's. Here they may be the last copy, so the follower waits for the
//! operator, and the disk's other logs go on.

use crate::partition::Partition;
use crate::shard::Shard;
use crate::shard::replicas::{LogWarnings, WarningKind};
use corelog_base::TopicIdPartition;
use corelog_log::recovery::repair::reserve_bytes;
use corelog_ring::fs;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

const CAUSE: &str = "the replica stays out of sync, because its disk has no room beside the records that an unclean election \
                     cut off; move or drop them with `corelog stray-logs`";

#[derive(Debug, Default)]
struct Truncated {
    bytes: u64,
    /// As of the last measurement.
    lacks_room: bool,
    is_measuring: bool,
    is_paused: bool,
}

/// Shared by all cores.
#[derive(Debug, Default)]
pub struct StrayRoom {
    truncated: Mutex<BTreeMap<TopicIdPartition, Truncated>>,
    /// Lets fetches skip the lock. It changes only under it.
    has_any: AtomicBool,
}

impl StrayRoom {
    fn truncated(&self) -> MutexGuard<'_, BTreeMap<TopicIdPartition, Truncated>> {
        self.truncated.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A truncation has set so many bytes aside. The follower may fill the disk before they are listed.
    pub(in crate::shard) fn add(&self, id: TopicIdPartition, bytes: u64) {
        let mut truncated = self.truncated();
        truncated.entry(id).or_default().bytes += bytes;
        self.has_any.store(true, Ordering::Relaxed);
    }

    /// Takes the bytes of all listed stray logs of truncations. The pause of any other replica ends.
    pub(super) fn set_listed(&self, listed: impl Iterator<Item = (TopicIdPartition, u64)>, warnings: &LogWarnings) {
        let mut truncated = self.truncated();
        truncated.values_mut().for_each(|it| it.bytes = 0);
        listed.for_each(|(id, bytes)| truncated.entry(id).or_default().bytes += bytes);
        for (id, _) in truncated.iter().filter(|(_, it)| it.bytes == 0 && it.is_paused) {
            warnings.clear(WarningKind::Repair, id);
        }
        truncated.retain(|_, it| it.bytes > 0);
        self.has_any.store(!truncated.is_empty(), Ordering::Relaxed);
    }

    pub(super) fn is_paused(&self, id: &TopicIdPartition) -> bool {
        self.truncated().get(id).is_some_and(|it| it.is_paused)
    }
}

/// Whether a follower that is behind has to skip this fetch. Each call measures the free bytes for the next one.
pub(in crate::shard) fn must_pause(shard: &Shard, partition: &Partition) -> bool {
    let (id, name, room) = (partition.id, &partition.name, &shard.shared.stray_logs.room);
    let mut truncated = room.has_any.load(Ordering::Relaxed).then(|| room.truncated());
    let Some(it) = truncated.as_mut().and_then(|all| all.get_mut(&id)) else { return false };
    let (lacks_room, was_measuring) = (it.lacks_room, std::mem::replace(&mut it.is_measuring, true));
    let was_paused = std::mem::replace(&mut it.is_paused, lacks_room);
    if lacks_room && !was_paused {
        shard.shared.log_warnings.set(WarningKind::Repair, id, name, CAUSE);
        tracing::error!(topic = %name.topic, partition = %name, "{CAUSE}");
    } else if was_paused && !lacks_room {
        shard.shared.log_warnings.clear(WarningKind::Repair, &id);
    }
    drop(truncated);
    if !was_measuring {
        let (shared, dir) = (shard.shared.clone(), partition.with_log(|log| log.shared_dir()));
        drop(partition.disk().run_lookup(move || {
            let space = fs::free_and_total_bytes(&dir);
            if let Some(it) = shared.stray_logs.room.truncated().get_mut(&id) {
                it.lacks_room = space.is_ok_and(|(free, total)| free < reserve_bytes(total).min(it.bytes));
                it.is_measuring = false;
            }
        }));
    }
    lacks_room
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::{TopicPartition, Uuid};

    #[test]
    fn a_pause_ends_with_its_stray_log_and_fetches_then_take_no_lock() {
        let (room, warnings) = (StrayRoom::default(), LogWarnings::default());
        let id = TopicIdPartition { topic_id: Uuid::ONE, partition: 0 };
        let state = || (room.has_any.load(Ordering::Relaxed), room.is_paused(&id), warnings.count(WarningKind::Repair));
        room.add(id, 10);
        room.truncated().values_mut().for_each(|it| it.is_paused = true);
        warnings.set(WarningKind::Repair, id, &TopicPartition::new("t", 0), CAUSE);
        room.set_listed([(id, 10)].into_iter(), &warnings);
        assert_eq!(state(), (true, true, 1));
        room.set_listed(std::iter::empty(), &warnings);
        assert_eq!(state(), (false, false, 0));
    }
}
