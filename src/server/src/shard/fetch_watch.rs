//! Tells a consumer's fetch which of its partitions changed, on whichever core they are.
//!
//! A partition is registered under a slot, and reports that slot once. A fetch session keeps its watch between requests.

use super::{Shard, ShardIndex};
use crate::partition::Watch;
use corelog_base::IdMap;
use corelog_base::local::Event;
use corelog_ring::runtime;
use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};

/// Names a watch on all cores: the core of its fetch, and a number there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct WatchId(ShardIndex, u64);

/// What other cores have reported to one watch.
struct Inbox {
    slots: RefCell<Vec<usize>>,
    changed: Rc<Event>,
}

/// The watches that cross cores, as one core knows them.
#[derive(Default)]
pub(super) struct FetchWatches {
    inboxes: RefCell<IdMap<WatchId, Rc<Inbox>>>,
    of_other_cores: RefCell<IdMap<WatchId, Rc<Watch>>>,
    next: Cell<u64>,
    waiting: Cell<usize>,
}

impl FetchWatches {
    /// How many fetches of this core wait.
    pub(super) fn waiting(&self) -> usize {
        self.waiting.get()
    }
}

/// See the module. Dropping it ends all its registrations.
pub struct FetchWatch {
    shard: Weak<Shard>,
    changed: Rc<Event>,
    local: Rc<Watch>,
    /// Made for the first partition on another core.
    remote: Option<(WatchId, Rc<Inbox>)>,
    other_cores: Vec<ShardIndex>,
    registrations: usize,
}

impl FetchWatch {
    /// A watch without partitions, for a fetch on `shard`.
    pub fn new(shard: &Rc<Shard>) -> Self {
        let changed = Rc::new(Event::default());
        let local = Watch::notifying(changed.clone());
        Self { shard: Rc::downgrade(shard), changed, local, remote: None, other_cores: Vec::new(), registrations: 0 }
    }

    /// What partitions of the fetch's own core are registered with.
    pub fn local(&self) -> &Rc<Watch> {
        &self.local
    }

    /// What to send to `owner`, for [`WatchId::on`].
    pub fn id_for(&mut self, shard: &Shard, owner: ShardIndex) -> WatchId {
        if !self.other_cores.contains(&owner) {
            self.other_cores.push(owner);
        }
        let watches = &shard.waits.fetch_watches;
        let new = || {
            let id = WatchId(shard.index, watches.next.replace(watches.next.get() + 1));
            let inbox = Rc::new(Inbox { slots: RefCell::default(), changed: self.changed.clone() });
            watches.inboxes.borrow_mut().insert(id, inbox.clone());
            (id, inbox)
        };
        self.remote.get_or_insert_with(new).0
    }

    /// Counts a partition that is about to be registered.
    pub fn count_registration(&mut self) {
        self.registrations += 1;
    }

    /// The registrations that have not reported yet. Each takes memory on its partition's core.
    pub fn registrations(&self) -> usize {
        self.registrations
    }

    /// The slots that have reported since the last call.
    pub fn take_changed(&mut self) -> Vec<usize> {
        let mut slots = self.local.take_changed();
        if let Some((_, inbox)) = &self.remote {
            slots.append(&mut inbox.slots.borrow_mut());
        }
        self.registrations = self.registrations.saturating_sub(slots.len());
        slots
    }

    /// The same, but waits for the first. Can be cancelled without losing one.
    pub async fn changed(&mut self, shard: &Shard) -> Vec<usize> {
        let _waiting = Waiting::count(&shard.waits.fetch_watches.waiting);
        loop {
            let slots = self.take_changed();
            if !slots.is_empty() {
                return slots;
            }
            self.changed.listen().await;
        }
    }
}

impl Drop for FetchWatch {
    fn drop(&mut self) {
        let Some((id, shard)) = self.remote.as_ref().and_then(|(id, _)| Some((*id, self.shard.upgrade()?))) else {
            return;
        };
        shard.waits.fetch_watches.inboxes.borrow_mut().remove(&id);
        for &core in &self.other_cores {
            shard.post(core, move |owner| drop(owner.waits.fetch_watches.of_other_cores.borrow_mut().remove(&id)));
        }
    }
}

struct Waiting<'a>(&'a Cell<usize>);

impl<'a> Waiting<'a> {
    fn count(count: &'a Cell<usize>) -> Self {
        count.update(|n| n + 1);
        Self(count)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.update(|n| n - 1);
    }
}

impl WatchId {
    /// What partitions of `owner` are registered with. To be called when the message arrives, since the end of the watch
    /// may be the next one.
    pub fn on(self, owner: &Rc<Shard>) -> Rc<Watch> {
        let new = || {
            let owner = Rc::downgrade(owner);
            Watch::new(move || {
                if let Some(owner) = owner.upgrade() {
                    runtime::spawn(self.report(owner)).detach();
                }
            })
        };
        owner.waits.fetch_watches.of_other_cores.borrow_mut().entry(self).or_insert_with(new).clone()
    }

    async fn report(self, owner: Rc<Shard>) {
        // A new task is polled at once. All partitions that change in this turn should share one message.
        runtime::let_others_run().await;
        let slots = owner.waits.fetch_watches.of_other_cores.borrow().get(&self).map(|watch| watch.take_changed());
        let Some(mut slots) = slots else { return };
        owner.post(self.0, move |home| {
            let inbox = home.waits.fetch_watches.inboxes.borrow().get(&self).cloned();
            if let Some(inbox) = inbox {
                inbox.slots.borrow_mut().append(&mut slots);
                inbox.changed.notify();
            }
        });
    }
}
