//! Fetches that wait: their ears on this core, and this core's own fetches waiting elsewhere.

use super::fetch_watch::FetchWatches;
use super::{Shard, ShardIndex};
use crate::partition::Watch;
use corelog_base::IdMap;
use corelog_base::local::Event;
use smallvec::SmallVec;
use std::cell::{Cell, RefCell};
use std::rc::Rc;

/// The cores on which partitions of a fetch changed: usually one.
pub type ChangedShards = SmallVec<[ShardIndex; 2]>;

/// A fetch of this core that waits for changes on any core.
#[derive(Default)]
pub struct FetchWait {
    event: Event,
    changed: RefCell<ChangedShards>,
}

impl FetchWait {
    /// Partitions on `owner` changed.
    fn wake(&self, owner: ShardIndex) {
        self.changed.borrow_mut().push(owner);
        self.event.notify();
    }

    /// Takes the cores on which something changed.
    pub fn take_changed(&self) -> ChangedShards {
        self.changed.take()
    }

    /// Takes the cores on which something changed, waiting for the first.
    pub async fn changed(&self) -> ChangedShards {
        loop {
            let listener = self.event.listen();
            let changed = self.take_changed();
            if !changed.is_empty() {
                return changed;
            }
            listener.await;
        }
    }
}

/// The waiting fetches a core knows.
#[derive(Default)]
pub struct Waits {
    own: RefCell<IdMap<u64, Rc<FetchWait>>>,
    watches: RefCell<IdMap<(ShardIndex, u64), Rc<Watch>>>,
    next: Cell<u64>,
    pub(super) fetch_watches: FetchWatches,
}

impl Waits {
    /// On an owner: removes the watch of a fetch that has no partitions on this core any more.
    pub(super) fn remove_watch(&self, key: (ShardIndex, u64)) {
        self.watches.borrow_mut().remove(&key);
    }

    /// Begins to wait: a number under which owners report changes.
    pub fn begin(&self) -> (u64, Rc<FetchWait>) {
        let id = self.next.get();
        self.next.set(id + 1);
        let wait = Rc::new(FetchWait::default());
        self.own.borrow_mut().insert(id, wait.clone());
        (id, wait)
    }

    /// Ends a wait here and on the `owners` that were asked.
    pub fn end(&self, shard: &Shard, id: u64, owners: &[ShardIndex]) {
        self.own.borrow_mut().remove(&id);
        let home = shard.index;
        for owner in owners {
            if *owner == home {
                self.remove_watch((home, id));
            } else {
                shard.post(*owner, move |shard| shard.waits.remove_watch((home, id)));
            }
        }
    }

    /// On an owner: the ear of fetch `id` of core `home`, made at its first round.
    pub fn watch_for(&self, shard: &Rc<Shard>, home: ShardIndex, id: u64) -> Rc<Watch> {
        let mut watches = self.watches.borrow_mut();
        let (owner, shard) = (shard.index, Rc::downgrade(shard));
        let make = || match self.own.borrow().get(&id).filter(|_| home == owner).cloned() {
            Some(wait) => Watch::new(move || wait.wake(owner)),
            None => Watch::new(move || {
                if let Some(shard) = shard.upgrade() {
                    shard.post(home, move |shard| shard.waits.wake(id, owner));
                }
            }),
        };
        watches.entry((home, id)).or_insert_with(make).clone()
    }

    fn wake(&self, id: u64, owner: ShardIndex) {
        let wait = self.own.borrow().get(&id).cloned();
        if let Some(wait) = wait {
            wait.wake(owner);
        }
    }

    /// How many fetches of this core wait, and how many ears other cores' fetches have here.
    pub fn counts(&self) -> (usize, usize) {
        (self.own.borrow().len() + self.fetch_watches.waiting(), self.watches.borrow().len())
    }
}
