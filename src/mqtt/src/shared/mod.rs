//! Shared subscriptions, on the home core.
//!
//! A subscription is cut into slices by MQTT topic. Each slice is a session, which one of the brokers with members
//! holds, and that broker deals the slice's messages: to its own members, and to those of other brokers that are less busy
//! (`remote`). Every broker knows all members from their sessions, and so computes the same assignment.

mod orphans;
mod remote;
mod slice;

use crate::codec::SubscriptionOptions;
use crate::context::{Context, OPERATION_TIMEOUT, Unavailable, poll_until, within};
use crate::delivery::{Delivery, Fanout, Ticket};
use crate::sessions::{HEARTBEAT_INTERVAL, Holder, Key, SLICES, Sessions};
use corelog_base::java_hash::partition_of_key;
use corelog_ring::runtime;
use futures_lite::future::or;
use slice::Slice;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

/// How soon a slice that could not be opened is tried again, and how often orphaned messages are looked for.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A connection that has a shared subscription.
#[derive(Clone)]
pub struct Member {
    pub holder: Holder,
    pub key: Key,
    /// The id of its session's [`crate::sessions::Share`].
    pub share_id: u64,
    pub options: SubscriptionOptions,
    /// Its Receive Maximum.
    pub window: usize,
}

/// See the module.
pub struct Groups {
    context: Rc<Context>,
    sessions: Rc<Sessions>,
    fanout: Rc<Fanout>,
    /// Those that have members or slices on this broker, by the text of the subscription.
    groups: RefCell<BTreeMap<Arc<str>, Rc<Group>>>,
    /// By the ids of their holders.
    slices: RefCell<BTreeMap<u64, Rc<Slice>>>,
    borrowed: remote::Borrowed,
}

#[derive(Default)]
struct Group {
    members: RefCell<Vec<Member>>,
    /// Those on other brokers.
    remote_members: RefCell<Vec<Member>>,
    /// Whose turn it is, here and among the remote members.
    next: [Cell<usize>; 2],
    slices: RefCell<[Weak<Slice>; SLICES as usize]>,
    /// By member, for each slice the number after that of the last orphaned message that the member was given.
    adopted: RefCell<BTreeMap<u64, [u64; SLICES as usize]>>,
}

impl Group {
    fn wake_slices(&self) {
        self.slices.borrow().iter().filter_map(Weak::upgrade).for_each(|slice| slice.wake());
    }
}

impl Groups {
    pub fn new(context: Rc<Context>, sessions: Rc<Sessions>, fanout: Rc<Fanout>) -> Rc<Self> {
        Rc::new(Self {
            context,
            sessions,
            fanout,
            groups: RefCell::default(),
            slices: RefCell::default(),
            borrowed: Default::default(),
        })
    }

    /// Takes the slices that fall to this broker, until it is dropped.
    pub async fn run(self: Rc<Self>) {
        let _adopting = runtime::spawn(orphans::run(self.clone()));
        let _heartbeats = self.context.node.is_member().then(|| runtime::spawn(self.clone().write_heartbeats()));
        remote::take_notices(&self);
        loop {
            let changed = self.sessions.members_changed.listen();
            self.groups.borrow_mut().retain(|_, it| !it.members.borrow().is_empty() || Rc::strong_count(it) > 1);
            self.groups.borrow().iter().for_each(|(text, group)| {
                self.take_slices(text, group);
                remote::find_members(&self, text, group);
            });
            self.slices.borrow().values().for_each(|slice| slice.take_back_from_lost(&self.sessions));
            self.slices.borrow().values().for_each(|slice| slice.forget_taken(&self));
            or(changed, runtime::sleep(RETRY_INTERVAL)).await;
        }
    }

    async fn write_heartbeats(self: Rc<Self>) {
        loop {
            while self.groups.borrow().is_empty() {
                runtime::sleep(RETRY_INTERVAL).await;
            }
            self.sessions.write_heartbeat().await;
            runtime::sleep(HEARTBEAT_INTERVAL).await;
        }
    }

    /// Adds a member whose stored session has the subscription, or changes its options. Completes when every slice has
    /// a position, so that no later message is missed.
    pub fn join(self: Rc<Self>, text: Arc<str>, member: Member) -> impl Future<Output = Result<(), Unavailable>> {
        let group = self.groups.borrow_mut().entry(text.clone()).or_default().clone();
        group.members.borrow_mut().retain(|it| it.holder != member.holder);
        group.members.borrow_mut().push(member);
        group.wake_slices();
        self.take_slices(&text, &group);
        let has_state = move |index| self.sessions.has_state(&Key::Slice { group: text.clone(), index });
        within(OPERATION_TIMEOUT, poll_until(move || (0..SLICES).all(&has_state)))
    }

    /// The member still owes the acknowledgements of what it has got.
    pub fn leave(&self, text: &str, member: u64) {
        let Some(group) = self.groups.borrow().get(text).cloned() else { return };
        group.members.borrow_mut().retain(|it| it.holder.id != member);
        group.adopted.borrow_mut().remove(&member);
        if group.members.borrow().is_empty() {
            group.wake_slices();
        }
    }

    /// Deals again what a closed connection has not acknowledged, except the QoS 2 messages that it has `begun` to send.
    pub fn take_back(&self, member: u64, begun: &[Ticket]) {
        let is_begun = |slice: &Slice| {
            let holder = slice.holder;
            move |number| begun.iter().any(|it| (it.slice, it.number) == (holder, number))
        };
        self.slices.borrow().values().for_each(|slice| slice.take_back(self.sessions.holder(member), is_begun(slice)));
        remote::give_back(self, member, begun);
    }

    pub fn acknowledge(&self, tickets: &[Ticket]) {
        let (own, remote): (Vec<_>, Vec<_>) =
            tickets.iter().partition(|it| it.slice == self.sessions.holder(it.slice.id));
        own.into_iter().for_each(|it: Ticket| self.with_slice(it.slice.id, |slice| slice.acknowledge(it.number)));
        remote::acknowledge(self, &remote);
    }

    fn with_slice(&self, id: u64, apply: impl FnOnce(&Slice)) {
        if let Some(slice) = self.slices.borrow().get(&id) {
            apply(slice);
        }
    }

    /// A slice that falls to this broker is taken once its holder has released it.
    fn take_slices(self: &Rc<Self>, text: &Arc<str>, group: &Rc<Group>) {
        let (brokers, first) = (self.sessions.brokers_of(text), partition_of_key(text.as_bytes(), SLICES.into()));
        for (index, held) in (0..).zip(group.slices.borrow_mut().iter_mut()) {
            let assigned = brokers.get((first + usize::from(index)) % brokers.len().max(1));
            let is_assigned = assigned == Some(&self.context.broker_id()) && !group.members.borrow().is_empty();
            if let Some(slice) = held.upgrade() {
                slice.is_assigned.set(is_assigned);
            } else if is_assigned && !self.sessions.is_served(&Key::Slice { group: text.clone(), index }) {
                *held = Rc::downgrade(&Slice::start(self, group, text, index));
            }
        }
    }
}

/// Queues deliveries for the members on one core, by their ids.
fn send(context: &Context, core: usize, deliveries: Vec<(u64, Delivery)>) {
    context.tell(core, |fanout: Rc<Fanout>| {
        for (member, delivery) in deliveries {
            if let Some(subscriber) = fanout.members.borrow().get(&member) {
                subscriber.push(delivery);
            }
        }
    });
}
