//! Tells a waiting fetch that its partitions have changed, on whichever core they are.
//!
//! A partition is registered under a slot, and reports once. A session keeps its watch between requests.

use super::{Shard, ShardIndex};
use crate::partition::Watch;
use corelog_base::IdMap;
use corelog_base::local::Event;
use corelog_ring::runtime;
use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};

/// What a fetch learns of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Report {
    /// The partitions' slots: a consumer's fetch has its partitions on its own core.
    Slots,
    /// Only the index of their core, which keeps the slots: so do followers' sessions and share fetches.
    Cores,
}

/// Names a watch on all cores.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WatchId {
    home: ShardIndex,
    number: u64,
    report: Report,
}

/// What has been reported to one watch through its id.
struct Inbox {
    reported: RefCell<Vec<usize>>,
    changed: Rc<Event>,
}

impl Inbox {
    fn add(&self, reported: &[usize]) {
        self.reported.borrow_mut().extend_from_slice(reported);
        self.changed.notify();
    }
}

/// The watches that have an id, as one core knows them.
#[derive(Default)]
pub struct FetchWatches {
    /// Of this core's fetches.
    inboxes: RefCell<IdMap<WatchId, Rc<Inbox>>>,
    /// On this core's partitions.
    registered: RefCell<IdMap<WatchId, Rc<Watch>>>,
    next: Cell<u64>,
    waiting: Cell<usize>,
}

impl FetchWatches {
    /// How many fetches of this core wait.
    pub fn waiting(&self) -> usize {
        self.waiting.get()
    }
}

/// See the module. Dropping it ends all its registrations.
pub struct FetchWatch {
    shard: Weak<Shard>,
    report: Report,
    changed: Rc<Event>,
    local: Rc<Watch>,
    /// Made on demand: most consumers have all their partitions on their own core.
    named: Option<(WatchId, Rc<Inbox>)>,
    owners: Vec<ShardIndex>,
    registrations: usize,
}

impl FetchWatch {
    /// A watch without partitions, for a fetch on `shard`.
    pub fn new(shard: &Rc<Shard>, report: Report) -> Self {
        let changed = Rc::new(Event::default());
        let local = Watch::notifying(changed.clone());
        Self { shard: Rc::downgrade(shard), report, changed, local, named: None, owners: Vec::new(), registrations: 0 }
    }

    /// What partitions of the fetch's own core are registered with, for [`Report::Slots`].
    pub fn local(&self) -> &Rc<Watch> {
        &self.local
    }

    /// What to send to `owner`, for [`WatchId::on`].
    pub fn id_for(&mut self, shard: &Shard, owner: ShardIndex) -> WatchId {
        if !self.owners.contains(&owner) {
            self.owners.push(owner);
        }
        self.id(shard)
    }

    /// The same for a caller that calls [`WatchId::end_on`] on each owner itself.
    pub(super) fn id(&mut self, shard: &Shard) -> WatchId {
        let watches = &shard.fetch_watches;
        let new = || {
            let number = watches.next.replace(watches.next.get() + 1);
            let id = WatchId { home: shard.index, number, report: self.report };
            let inbox = Rc::new(Inbox { reported: RefCell::default(), changed: self.changed.clone() });
            watches.inboxes.borrow_mut().insert(id, inbox.clone());
            (id, inbox)
        };
        self.named.get_or_insert_with(new).0
    }

    /// Counts a partition that is about to be registered.
    pub fn count_registration(&mut self) {
        self.registrations += 1;
    }

    /// The registrations that have not reported yet. Each takes memory on its partition's core.
    pub fn registrations(&self) -> usize {
        self.registrations
    }

    /// The slots or cores that have reported since the last call.
    pub fn take_changed(&mut self) -> Vec<usize> {
        let mut reported = self.local.take_changed();
        if let Some((_, inbox)) = &self.named {
            reported.append(&mut inbox.reported.borrow_mut());
        }
        self.registrations = self.registrations.saturating_sub(reported.len());
        reported
    }

    /// The same, but waits for the first. Can be cancelled without losing one.
    pub async fn changed(&mut self, shard: &Shard) -> Vec<usize> {
        let _waiting = Waiting::count(&shard.fetch_watches.waiting);
        loop {
            let reported = self.take_changed();
            if !reported.is_empty() {
                return reported;
            }
            self.changed.listen().await;
        }
    }
}

impl Drop for FetchWatch {
    fn drop(&mut self) {
        let Some((id, shard)) = self.named.as_ref().and_then(|(id, _)| Some((*id, self.shard.upgrade()?))) else {
            return;
        };
        shard.fetch_watches.inboxes.borrow_mut().remove(&id);
        for &core in &self.owners {
            if core == shard.index { id.end_on(&shard) } else { shard.post(core, move |owner| id.end_on(owner)) }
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
            Watch::new(move || match (owner.upgrade(), self.report) {
                (None, _) => {}
                (Some(owner), Report::Slots) => runtime::spawn(self.report_slots(owner)).detach(),
                (Some(owner), Report::Cores) if owner.index == self.home => self.deliver(&owner, &[owner.index.0]),
                (Some(owner), Report::Cores) => {
                    let core = owner.index.0;
                    owner.post(self.home, move |home| self.deliver(home, &[core]));
                }
            })
        };
        owner.fetch_watches.registered.borrow_mut().entry(self).or_insert_with(new).clone()
    }

    /// Ends the registrations of `owner`'s partitions.
    pub(super) fn end_on(self, owner: &Shard) {
        owner.fetch_watches.registered.borrow_mut().remove(&self);
    }

    async fn report_slots(self, owner: Rc<Shard>) {
        // A new task is polled at once. All partitions that change in this turn should share one message.
        runtime::let_others_run().await;
        let slots = owner.fetch_watches.registered.borrow().get(&self).map(|watch| watch.take_changed());
        if let Some(slots) = slots {
            owner.post(self.home, move |home| self.deliver(home, &slots));
        }
    }

    fn deliver(self, home: &Shard, reported: &[usize]) {
        let inbox = home.fetch_watches.inboxes.borrow().get(&self).cloned();
        if let Some(inbox) = inbox {
            inbox.add(reported);
        }
    }
}
