//! Keeps a follower from filling its disk beside the records that a truncation or a rebuild has set aside.
//!
//! Apache Kafka deletes those, and so has room for the leader's. Here they may be the last copy, so the follower waits for the
//! operator, and the disk's other logs go on.

use crate::partition::Partition;
use crate::shard::Shard;
use crate::shard::replicas::{LogWarnings, WarningKind};
use corelog_base::TopicIdPartition;
use corelog_log::recovery::repair::reserve_bytes;
use corelog_log::removal::Cause;
use corelog_ring::fs;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

const CAUSE: &str = "the replica stays out of sync, because its disk has no room beside the records that an unclean election \
                     or a rebuild has set aside; move or drop them with `corelog stray-logs`";

#[derive(Debug, Default)]
struct SetAside {
    truncated_bytes: u64,
    /// Of the old log of a rebuild. The copy is expected to take as many.
    rebuilt_bytes: u64,
    /// As of the last measurement.
    lacks_room: bool,
    is_measuring: bool,
    is_paused: bool,
}

impl SetAside {
    fn is_empty(&self) -> bool {
        self.truncated_bytes == 0 && self.rebuilt_bytes == 0
    }

    fn lacks_room_on(&self, (free, total): (u64, u64), log_bytes: u64) -> bool {
        let reserve = reserve_bytes(total);
        free < reserve.min(self.truncated_bytes)
            || free + log_bytes < self.rebuilt_bytes + reserve.min(self.rebuilt_bytes / 4)
    }
}

/// Shared by all cores.
#[derive(Debug, Default)]
pub struct StrayRoom {
    set_aside: Mutex<BTreeMap<TopicIdPartition, SetAside>>,
    /// Lets fetches skip the lock. It changes only under it.
    has_any: AtomicBool,
}

impl StrayRoom {
    fn set_aside(&self) -> MutexGuard<'_, BTreeMap<TopicIdPartition, SetAside>> {
        self.set_aside.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A truncation has set so many bytes aside. The follower may fill the disk before they are listed.
    pub(in crate::shard) fn add(&self, id: TopicIdPartition, bytes: u64) {
        let mut set_aside = self.set_aside();
        set_aside.entry(id).or_default().truncated_bytes += bytes;
        self.has_any.store(true, Ordering::Relaxed);
    }

    /// The same for the old log of a rebuild.
    pub(in crate::shard) fn add_rebuilt(&self, id: TopicIdPartition, bytes: u64, has_room: bool) {
        let mut set_aside = self.set_aside();
        let entry = set_aside.entry(id).or_default();
        (entry.rebuilt_bytes, entry.lacks_room) = (bytes, !has_room);
        self.has_any.store(true, Ordering::Relaxed);
    }

    /// Takes the causes and bytes of all listed stray logs. The pause of any other replica ends.
    pub(super) fn set_listed(
        &self,
        listed: impl Iterator<Item = (TopicIdPartition, Cause, u64)>,
        warnings: &LogWarnings,
    ) {
        let mut set_aside = self.set_aside();
        set_aside.values_mut().for_each(|it| (it.truncated_bytes, it.rebuilt_bytes) = (0, 0));
        for (id, cause, bytes) in listed.filter(|(_, cause, _)| matches!(cause, Cause::Truncation | Cause::Rebuild)) {
            let entry = set_aside.entry(id).or_default();
            if cause == Cause::Truncation {
                entry.truncated_bytes += bytes;
            } else {
                entry.rebuilt_bytes = entry.rebuilt_bytes.max(bytes);
            }
        }
        for (id, _) in set_aside.iter().filter(|(_, it)| it.is_empty() && it.is_paused) {
            warnings.clear(WarningKind::Repair, id);
        }
        set_aside.retain(|_, it| !it.is_empty());
        self.has_any.store(!set_aside.is_empty(), Ordering::Relaxed);
    }

    pub(super) fn is_paused(&self, id: &TopicIdPartition) -> bool {
        self.set_aside().get(id).is_some_and(|it| it.is_paused)
    }
}

/// Whether a follower that is behind has to skip this fetch. Each call measures the free bytes for the next one.
pub(in crate::shard) fn must_pause(shard: &Shard, partition: &Partition) -> bool {
    let (id, name, room) = (partition.id, &partition.name, &shard.shared.stray_logs.room);
    let mut set_aside = room.has_any.load(Ordering::Relaxed).then(|| room.set_aside());
    let Some(it) = set_aside.as_mut().and_then(|all| all.get_mut(&id)) else { return false };
    let (lacks_room, was_measuring) = (it.lacks_room, std::mem::replace(&mut it.is_measuring, true));
    let was_paused = std::mem::replace(&mut it.is_paused, lacks_room);
    if lacks_room && !was_paused {
        shard.shared.log_warnings.set(WarningKind::Repair, id, name, CAUSE);
        tracing::error!(topic = %name.topic, partition = %name, "{CAUSE}");
    } else if was_paused && !lacks_room {
        shard.shared.log_warnings.clear(WarningKind::Repair, &id);
    }
    drop(set_aside);
    if !was_measuring {
        let (shared, (dir, log_bytes)) =
            (shard.shared.clone(), partition.with_log(|log| (log.shared_dir(), log.size_bytes())));
        drop(partition.disk().run_lookup(move || {
            let space = fs::free_and_total_bytes(&dir);
            if let Some(it) = shared.stray_logs.room.set_aside().get_mut(&id) {
                it.lacks_room = space.is_ok_and(|space| it.lacks_room_on(space, log_bytes));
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
    fn a_rebuild_goes_on_only_if_the_rest_of_its_copy_fits() {
        let old = SetAside { rebuilt_bytes: 400, ..SetAside::default() };
        let lacks_room = |free, copied| old.lacks_room_on((free, 10_000), copied);
        assert_eq!([lacks_room(499, 0), lacks_room(500, 0), lacks_room(100, 400)], [true, false, false]);
    }

    #[test]
    fn a_pause_ends_with_its_stray_log_and_fetches_then_take_no_lock() {
        let (room, warnings) = (StrayRoom::default(), LogWarnings::default());
        let id = TopicIdPartition { topic_id: Uuid::ONE, partition: 0 };
        let state = || (room.has_any.load(Ordering::Relaxed), room.is_paused(&id), warnings.count(WarningKind::Repair));
        room.add(id, 10);
        room.set_aside().values_mut().for_each(|it| it.is_paused = true);
        warnings.set(WarningKind::Repair, id, &TopicPartition::new("t", 0), CAUSE);
        room.set_listed([(id, Cause::Truncation, 10)].into_iter(), &warnings);
        assert_eq!(state(), (true, true, 1));
        room.set_listed(std::iter::empty(), &warnings);
        assert_eq!(state(), (false, false, 0));
    }
}
