//! Bounds the writes under way on one core. Each may open a file, which cannot be closed before the write ends.
//!
//! Invariants:
//! - Each log directory has its own slots and queue, and at least one slot. So a hung disk delays no write to another.
//! - A queue that is not empty has one task that drains it.

use super::open_files::writes_max;
use crate::partition::Partition;
use crate::shard::Shard;
use corelog_base::local::Event;
use corelog_ring::file;
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

/// In the order of the log directories.
#[derive(Default)]
pub(super) struct WriteSlots(OnceCell<Vec<Rc<DirSlots>>>);

#[derive(Default)]
pub(super) struct DirSlots {
    taken: Cell<usize>,
    freed: Event,
    queue: RefCell<VecDeque<Rc<Partition>>>,
}

impl WriteSlots {
    pub fn of(&self, shard: &Shard, partition: &Partition) -> &Rc<DirSlots> {
        let dirs = shard.shared.log_dirs.dirs();
        let index = match dirs.len() {
            1 => None,
            _ => partition.with_log(|log| dirs.iter().position(|dir| dir.health().is_same(log.health()))),
        };
        &self.0.get_or_init(|| dirs.iter().map(|_| Rc::default()).collect())[index.unwrap_or(0)]
    }
}

impl DirSlots {
    /// Fails while others are queued.
    pub fn try_take(&self, shard: &Shard) -> bool {
        self.queue.borrow().is_empty() && self.take_if_free(shard)
    }

    fn take_if_free(&self, shard: &Shard) -> bool {
        let (taken, queues) = (self.taken.get(), shard.shard_count() * shard.shared.log_dirs.dirs().len());
        let is_free = taken == 0 || taken < writes_max(shard.shared.open_files_max, file::open_count(), queues);
        self.taken.set(taken + usize::from(is_free));
        is_free
    }

    pub fn release(&self) {
        self.taken.set(self.taken.get() - 1);
        self.freed.notify();
    }

    /// True if the caller has to start the task that drains the queue.
    pub fn enqueue(&self, partition: Rc<Partition>) -> bool {
        let mut queue = self.queue.borrow_mut();
        queue.push_back(partition);
        queue.len() == 1
    }

    /// Takes a slot for the oldest partition of the queue. `None` if that is empty.
    pub async fn dequeue(&self, shard: &Shard) -> Option<Rc<Partition>> {
        while !self.queue.borrow().is_empty() && !self.take_if_free(shard) {
            self.freed.listen().await;
        }
        self.queue.borrow_mut().pop_front()
    }
}
