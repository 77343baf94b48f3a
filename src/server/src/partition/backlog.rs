//! Back pressure per log directory.
//!
//! A batch keeps its whole frame in the receive budget until it is written, and all disks share that budget. So batches for a
//! disk that is behind are copied out of their frames, and charged to the disk. From half of the disk's share of the memory on,
//! its producers' connections are not read while they have much in flight.
//!
//! A slow disk refuses nothing: whoever is not refused would keep the share full, and starve the others. Once it has stalled,
//! a full share refuses new batches of idempotent producers, which retry in order. The others would reorder records, so they are
//! refused only after their timeout, which reorders them anyway. With acks=0 they would lose records, and are never refused.

use super::{AppendAsk, Partition, RequiredAcks};
use bytes::Bytes;
use corelog_base::{Instant, TopicPartition};
use corelog_log::directories::dir::LogDir;
use corelog_log::directories::dirs::LogDirs;
use corelog_log::directories::health::DirHealth;
use corelog_record::BatchHeader;
use corelog_ring::process::limits;
use std::sync::atomic::Ordering::Relaxed;

/// A healthy disk has a short backlog at each roll, which is not worth a copy.
const UNCOPIED_BYTES_MAX: usize = 4 << 20;
/// A small batch can keep a large frame.
const UNCOPIED_BATCHES_MAX: usize = 16;
/// The backlogs of all log directories take one such part of the memory.
const MEMORY_PARTS: usize = 8;
/// A connection that [meets a backlog](meets_backlog) waits for its responses once it has so much in flight.
pub const BACKLOGGED_IN_FLIGHT_BYTES: usize = 1 << 20;

/// Counts in the backlog until the last slice of it is dropped.
struct Charged {
    records: Bytes,
    dir: DirHealth,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.records
    }
}

impl Drop for Charged {
    fn drop(&mut self) {
        self.dir.backlog_bytes().fetch_sub(self.records.len(), Relaxed);
    }
}

impl Partition {
    /// Charges `records` to the log directory if that is behind. False if its backlog is full: they then stay in their frame.
    /// A single directory has no other disk to protect.
    #[inline]
    pub fn charge_backlog(&self, records: &mut Bytes, dirs: &[LogDir]) -> bool {
        if dirs.len() < 2 || records.is_empty() {
            return true;
        }
        let (is_queued, state) = (self.has_queued_appends(), self.state.borrow());
        // Such a batch waits for the CPU that checks it, and must not take the disk's share from other partitions.
        if is_queued && state.log.is_idle() {
            return true;
        }
        let dir = state.log.health();
        !dir.has_waiting_writes() || charge(dir, records, share_of_each(dirs))
    }

    /// Whether a full backlog may refuse this batch. Otherwise it waits in its frame.
    pub fn may_refuse_for_backlog(&self, ask: &AppendAsk, now: Instant) -> bool {
        let Some(since) = self.state.borrow().log.health().stalled_since() else { return false };
        let is_idempotent = BatchHeader::of(&ask.records).is_some_and(BatchHeader::has_producer);
        ask.acks != RequiredAcks::None && (is_idempotent || now.since(since) >= ask.deadline.since(now))
    }
}

/// Whether any of `partitions` is in a log directory whose producers have to slow down. They are only looked up if there is one.
#[inline]
pub fn meets_backlog(dirs: &LogDirs, mut partitions: impl Iterator<Item = TopicPartition>) -> bool {
    let all = dirs.dirs();
    let is_behind = |dir: &LogDir| dir.health().backlog_bytes().load(Relaxed) >= share_of_each(all) / 2;
    all.len() > 1 && all.iter().any(is_behind) && partitions.any(|name| dirs.of_partition(&name).is_some_and(is_behind))
}

fn share_of_each(dirs: &[LogDir]) -> usize {
    limits::part_of_memory(MEMORY_PARTS * dirs.len())
}

fn charge(dir: &DirHealth, records: &mut Bytes, bytes_max: usize) -> bool {
    if dir.backlog_bytes().load(Relaxed) >= bytes_max {
        return false;
    }
    let before = dir.backlog_bytes().fetch_add(records.len(), Relaxed);
    let kept = if before < UNCOPIED_BYTES_MAX.min(bytes_max / 2).min(UNCOPIED_BATCHES_MAX * records.len()) {
        std::mem::take(records)
    } else {
        Bytes::copy_from_slice(records)
    };
    *records = Bytes::from_owner(Charged { records: kept, dir: dir.clone() });
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_batches_keep_few_frames() {
        let (dir, frames) = (DirHealth::default(), Vec::from_iter((0..100).map(|n| Bytes::from(vec![n; 1000]))));
        let mut batches = Vec::from_iter(frames.iter().map(|frame| frame.slice(..100)));
        assert!(batches.iter_mut().all(|records| charge(&dir, records, 10 << 20)));
        assert_eq!(frames.iter().filter(|frame| !frame.is_unique()).count(), UNCOPIED_BATCHES_MAX);
    }

    #[test]
    fn a_backlog_keeps_few_frames_and_is_bounded_until_it_is_written() {
        let (dir, frames) = (DirHealth::default(), Vec::from_iter((0..12).map(|n| Bytes::from(vec![n; 1 << 20]))));
        let mut batches = frames.clone();
        batches.retain_mut(|records| charge(&dir, records, 10 << 20));
        assert!(batches == frames[..10]);
        assert_eq!(frames.iter().filter(|frame| !frame.is_unique()).count(), UNCOPIED_BYTES_MAX >> 20);
        drop(batches);
        assert_eq!(dir.backlog_bytes().load(Relaxed), 0);
    }
}
