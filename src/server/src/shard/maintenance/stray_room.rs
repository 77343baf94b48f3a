//! Keeps a follower from filling its disk beside the records that a truncation or a rebuild has set aside.
//!
//! Apache Kafka deletes those, and so has room for the leader's. Here they may be the last copy, so the follower waits for the
//! operator, and the disk's other logs go on.

use crate::partition::Partition;
use crate::shard::Shard;
use crate::shard::replicas::{LogWarnings, WarningKind};
use corelog_base::{Instant, TopicIdPartition};
use corelog_log::recovery::repair::reserve_bytes;
use corelog_ring::fs;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

const CAUSE: &str = "the replica stays out of sync, because its disk has no room beside the records that an unclean election \
                     or a rebuild has set aside; move or drop them with `corelog stray-logs`";
const LOG_START_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
struct SetAside {
    bytes: u64,
    /// As of the last measurement.
    lacks_room: bool,
    is_measuring: bool,
    is_paused: bool,
    /// When the leader was last asked for its log start offset.
    asked_at: Option<Instant>,
    /// The leader's log starts after this one. A fetch then brings no records, and has the log start again there.
    is_out_of_range: bool,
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

    /// So many bytes were set aside. The follower may fill the disk before they are listed.
    pub(in crate::shard) fn add(&self, id: TopicIdPartition, bytes: u64) {
        let mut set_aside = self.set_aside();
        set_aside.entry(id).or_default().bytes += bytes;
        self.has_any.store(true, Ordering::Relaxed);
    }

    /// Takes the bytes of all listed stray logs of truncations and rebuilds. The pause of any other replica ends.
    pub(super) fn set_listed(&self, listed: impl Iterator<Item = (TopicIdPartition, u64)>, warnings: &LogWarnings) {
        let mut set_aside = self.set_aside();
        set_aside.values_mut().for_each(|it| it.bytes = 0);
        listed.for_each(|(id, bytes)| set_aside.entry(id).or_default().bytes += bytes);
        for (id, _) in set_aside.iter().filter(|(_, it)| it.bytes == 0 && it.is_paused) {
            warnings.clear(WarningKind::Repair, id);
        }
        set_aside.retain(|_, it| it.bytes > 0);
        self.has_any.store(!set_aside.is_empty(), Ordering::Relaxed);
    }

    /// Whether a paused follower should ask for its leader's log start offset `now`.
    pub(in crate::shard) fn start_log_start_query(&self, id: &TopicIdPartition, now: Instant) -> bool {
        let is_due = |it: &&mut SetAside| it.asked_at.is_none_or(|at| now.since(at) >= LOG_START_INTERVAL);
        self.set_aside().get_mut(id).filter(is_due).map(|it| it.asked_at = Some(now)).is_some()
    }

    /// Lets one fetch through the pause.
    pub(in crate::shard) fn note_out_of_range(&self, id: TopicIdPartition) {
        self.set_aside().entry(id).and_modify(|it| it.is_out_of_range = true);
    }

    pub(in crate::shard) fn is_paused(&self, id: &TopicIdPartition) -> bool {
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
    let fetches_once = std::mem::take(&mut it.is_out_of_range);
    drop(set_aside);
    if !was_measuring {
        let (shared, dir) = (shard.shared.clone(), partition.with_log(|log| log.shared_dir()));
        drop(partition.disk().run_lookup(move || {
            let space = fs::free_and_total_bytes(&dir);
            if let Some(it) = shared.stray_logs.room.set_aside().get_mut(&id) {
                it.lacks_room = space.is_ok_and(|(free, total)| free < reserve_bytes(total).min(it.bytes));
                it.is_measuring = false;
            }
        }));
    }
    lacks_room && !fetches_once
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
        room.set_aside().values_mut().for_each(|it| it.is_paused = true);
        warnings.set(WarningKind::Repair, id, &TopicPartition::new("t", 0), CAUSE);
        room.set_listed([(id, 10)].into_iter(), &warnings);
        assert_eq!(state(), (true, true, 1));
        room.set_listed(std::iter::empty(), &warnings);
        assert_eq!(state(), (false, false, 0));
    }
}
