//! The budget for open files: logs keep their files open between uses, until the process holds too many; then each core
//! closes those that were not used lately (the clock algorithm). A log opens its files again when it needs them.

use crate::partition::Partition;
use crate::shard::SharedServices;
use corelog_ring::file;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::{Rc, Weak};

/// Descriptors that are not the logs': the metadata log, and what jobs open for a moment.
const OTHER_FILES: u64 = 52;
/// Rings, event descriptors and a listener.
const FILES_PER_SHARD: u64 = 6;
/// However low the limit of open files is: with fewer nothing would get done.
const OPEN_FILES_MIN: usize = 32;

/// What logs, connections and services divide under a limit of `nofile` descriptors.
pub fn usable_descriptors(nofile: u64, shards: usize) -> usize {
    usize::try_from(nofile.saturating_sub(OTHER_FILES + FILES_PER_SHARD * shards as u64)).unwrap_or(usize::MAX)
}

/// How many files logs may hold open: three quarters of the broker's `descriptors`, as connections need some too.
pub fn budget(descriptors: usize) -> usize {
    (descriptors / 4 * 3).max(OPEN_FILES_MIN)
}

/// What one core's logs hold open.
#[derive(Default)]
pub struct OpenFiles {
    /// The partitions that hold files, in the order in which the clock's hand comes to them. Each is in it once, so it
    /// never has more entries than the core has partitions, and those that were closed meanwhile.
    holders: RefCell<VecDeque<Weak<Partition>>>,
}

impl OpenFiles {
    /// Drops the entries of partitions that have left this core, each of which keeps an allocation.
    pub(in crate::shard) fn forget_closed(&self) {
        self.holders.borrow_mut().retain(|partition| partition.strong_count() > 0);
    }

    /// Goes round, at most twice, until `enough`: who was used since the hand came by last time is passed over.
    fn close_idle(&self, enough: impl Fn() -> bool) {
        let mut steps = self.holders.borrow().len() * 2;
        while steps > 0 && !enough() {
            steps -= 1;
            let next = self.holders.borrow_mut().pop_front();
            let Some(partition) = next.and_then(|p| p.upgrade()) else { continue };
            let kept = partition.with_log(|log| {
                let used = log.take_used();
                if !used {
                    log.close_files();
                }
                used
            });
            if kept {
                self.holders.borrow_mut().push_back(Rc::downgrade(&partition));
            } else {
                partition.set_counted(false);
            }
        }
    }

    /// `partition` may have opened files: they count, and idle ones are closed where there are too many.
    pub fn track(&self, shared: &SharedServices, partition: &Rc<Partition>) {
        if !partition.is_counted() && partition.with_log(|log| log.holds_files()) {
            partition.set_counted(true);
            self.holders.borrow_mut().push_back(Rc::downgrade(partition));
        }
        let max = shared.open_files_max;
        if file::open_count() > max {
            // Not for the next one alone: an eighth at a time, so that the hand rests in between.
            self.close_idle(|| file::open_count() <= max - max / 8);
        }
    }
}

/// True while closing idle files is not enough: they are held by what is under way.
pub fn files_are_scarce(shared: &SharedServices) -> bool {
    let max = shared.open_files_max;
    file::open_count() > scarce_from(max)
}

/// Above the budget by this much, what is under way has to end before more begins.
fn scarce_from(max: usize) -> usize {
    max + max / 8
}

/// How many writes one of `queues` may have under way while `open` files are open: its part of what is left, and at least one.
pub(super) fn writes_max(max: usize, open: usize, queues: usize) -> usize {
    (scarce_from(max).saturating_sub(open) / queues.max(1)).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_budget_leaves_descriptors_for_connections() {
        let budget = |nofile, shards| budget(usable_descriptors(nofile, shards));
        assert_eq!(budget(20_000, 2), 14_952);
        assert_eq!(budget(1024, 2), 720);
        assert_eq!(budget(1024, 128), 153);
        assert_eq!(budget(0, 2), 32);
    }

    #[test]
    fn writes_of_all_cores_together_find_their_descriptors() {
        let max = budget(usable_descriptors(1024, 2));
        assert_eq!(writes_max(max, 0, 2), 405);
        for open in 0..2 * max {
            let all = open.min(scarce_from(max)) + 2 * writes_max(max, open, 2);
            assert!(all <= scarce_from(max) + 2, "{open} open");
            assert!(writes_max(max, open, 2) >= 1, "one always goes on");
        }
    }
}
