//! One slice of a shared subscription, while this broker holds it.
//!
//! Before a member gets a message with QoS 2, the slice stores that it is assigned to that member's session.

use super::{Group, Groups, Member, RETRY_INTERVAL, send};
use crate::buffers::{Charge, GUARANTEED_BYTES};
use crate::codec::Qos;
use crate::context::{Context, Unavailable, until, within};
use crate::delivery::{self, BROKER_OPTIONS, Delivery, Origin, Subscriber, Ticket};
use crate::log::{self, Cursors, Epochs};
use crate::sessions::{
    Assignment, Content, Deal, Holder, Key, Notice, OpenRequest, SavedDelivery, SessionError, Sessions, State,
};
use crate::stats::DropReason;
use crate::topics::{covers, filter_of};
use corelog_base::Instant;
use corelog_ring::{clock, runtime};
use futures_lite::future::or;
use std::cell::{Cell, Ref, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The most messages of one slice that a member has not acknowledged. More would wait there while other members are
/// idle.
const WINDOW_MAX: usize = 32;
/// The same for all members. Each of these messages is a part of every save.
const DEALT_MAX: usize = 32_768;
const SAVE_INTERVAL: Duration = Duration::from_secs(1);
/// How long acknowledgements are awaited before the next holder deals their messages again.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a live broker has to say which messages it has sent to a member that has left. An older release does not name them all.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(10);

/// What is dealt at once.
#[derive(Default)]
struct Round {
    /// With the ids of their members, by core.
    local: BTreeMap<usize, Vec<(u64, Delivery)>>,
    /// By member.
    remote: BTreeMap<Holder, Deal>,
    /// It has a message with QoS 2.
    assigns: bool,
}

/// A message that its member has not acknowledged.
struct Dealt {
    member: Holder,
    session: Key,
    share_id: u64,
    delivery: Delivery,
    is_exactly_once: bool,
    /// Large messages have a budget of their own.
    _charge: Charge,
}

/// What one session has not acknowledged. Its next connection gets nothing before that is settled.
struct Load {
    member: Holder,
    count: usize,
    bytes: usize,
}

pub(super) struct Slice {
    pub holder: Holder,
    text: Arc<str>,
    index: u8,
    group: Rc<Group>,
    subscriber: Rc<Subscriber>,
    /// By the ids of their subscriptions, which get no other message meanwhile.
    orphans: RefCell<BTreeMap<u64, Assignment>>,
    /// Of the orphans, by their numbers.
    fingerprints: RefCell<BTreeMap<u64, u32>>,
    /// By the numbers of their tickets.
    dealt: RefCell<BTreeMap<u64, Dealt>>,
    /// By the ids of their subscriptions.
    loads: RefCell<BTreeMap<u64, Load>>,
    /// Messages that would have to be read from a partition without a leader.
    withheld: RefCell<Vec<SavedDelivery>>,
    next_number: Cell<u64>,
    is_changed: Cell<bool>,
    is_fenced: Cell<bool>,
    /// It falls to this broker.
    pub is_assigned: Cell<bool>,
    /// The members on other brokers that have left with unsettled messages, and since when.
    departed: RefCell<BTreeMap<Holder, Instant>>,
}

impl Slice {
    pub fn start(groups: &Rc<Groups>, group: &Rc<Group>, text: &Arc<str>, index: u8) -> Rc<Self> {
        let subscriber = Subscriber::new(&groups.fanout, Key::Slice { group: text.clone(), index });
        let (orphans, dealt, loads, next_number, is_changed, is_fenced) = Default::default();
        let (id, group) = (groups.context.next_id(), group.clone());
        let slice = Rc::new(Self {
            holder: groups.sessions.holder(id),
            text: text.clone(),
            index,
            group,
            subscriber,
            orphans,
            dealt,
            loads,
            next_number,
            is_changed,
            is_fenced,
            is_assigned: true.into(),
            departed: RefCell::default(),
            fingerprints: RefCell::default(),
            withheld: RefCell::default(),
        });
        groups.slices.borrow_mut().insert(id, slice.clone());
        let (groups, this, text) = (groups.clone(), slice.clone(), text.clone());
        runtime::spawn(async move {
            this.hold(&groups, filter_of(&text).unwrap_or_default()).await;
            this.subscriber.close();
            groups.slices.borrow_mut().remove(&this.holder.id);
        })
        .detach();
        slice
    }

    pub fn wake(&self) {
        self.subscriber.wakeup.wake();
    }

    pub fn acknowledge(&self, number: u64) {
        self.remove(number);
    }

    fn remove(&self, number: u64) -> Option<Dealt> {
        let (dealt, mut loads) = (self.dealt.borrow_mut().remove(&number)?, self.loads.borrow_mut());
        if let Some(load) = loads.remove(&dealt.share_id).filter(|it| it.count > 1) {
            loads.insert(
                dealt.share_id,
                Load { count: load.count - 1, bytes: load.bytes - dealt.delivery.bytes(), ..load },
            );
        }
        self.is_changed.set(true);
        // Another slice may wait for this member's bytes.
        self.group.wake_slices();
        Some(dealt)
    }

    pub fn deal_again(&self, numbers: &[u64]) {
        let again = Vec::from_iter(
            numbers
                .iter()
                .filter_map(|number| Some(Delivery { origin: Origin::Listed, ..self.remove(*number)?.delivery })),
        );
        if !again.is_empty() {
            self.subscriber.insert_at(0, again);
        }
    }

    /// Deals a member's messages again. Those with QoS 2 that it may have begun to send become orphans.
    pub fn take_back(&self, member: Holder, is_begun: impl Fn(u64) -> bool) {
        let numbers =
            Vec::from_iter(self.dealt.borrow().iter().filter(|(_, it)| it.member == member).map(|(number, _)| *number));
        self.make_orphans(&Vec::from_iter(numbers.iter().copied().filter(|number| is_begun(*number))));
        self.deal_again(&numbers);
    }

    /// Leaves those of the messages that have QoS 2 to their members' sessions.
    pub fn make_orphans(&self, numbers: &[u64]) {
        for &number in
            numbers.iter().filter(|number| self.dealt.borrow().get(number).is_some_and(|it| it.is_exactly_once))
        {
            if let Some(dealt) = self.remove(number) {
                dealt.add_to(&mut self.orphans.borrow_mut(), number, true);
                self.fingerprints.borrow_mut().insert(number, dealt.delivery.message.fingerprint());
            }
        }
    }

    /// For the members on other brokers whose connections have ended, and whose brokers do not settle their messages.
    pub fn take_back_from_lost(&self, sessions: &Sessions) {
        let has_left =
            |it: &&Dealt| it.member.process != self.holder.process && !sessions.is_connected(&it.session, it.member);
        let (earlier, now) = (self.departed.take(), clock::mono());
        let left = BTreeMap::from_iter(
            self.dealt.borrow().values().filter(has_left).map(|it| (it.member, it.session.clone())),
        );
        for (member, session) in left {
            let since = earlier.get(&member).copied().unwrap_or(now);
            if now.since(since) >= SETTLE_TIMEOUT || sessions.has_died(&session, member) {
                self.take_back(member, |_| true);
            } else {
                self.departed.borrow_mut().insert(member, since);
            }
        }
    }

    /// Forgets the orphaned messages that their sessions have taken, and those whose subscriptions have ended.
    pub fn forget_taken(&self, Groups { context, sessions, .. }: &Groups) {
        let count = self.orphan_count();
        self.orphans.borrow_mut().retain(|id, assignment| {
            if let Some(shares) = sessions.stored_shares(&assignment.member) {
                let Some(share) = shares.iter().find(|it| it.id == *id) else {
                    context.count_dropped(DropReason::SessionEnded, assignment.messages.len() as u64);
                    return false;
                };
                assignment.messages.retain(|(number, _)| *number >= share.taken[usize::from(self.index)]);
            }
            !assignment.messages.is_empty()
        });
        if self.orphan_count() < count {
            let left = BTreeSet::from_iter(self.orphans.borrow().values().flat_map(|it| &it.messages).map(|it| it.0));
            self.fingerprints.borrow_mut().retain(|number, _| left.contains(number));
            self.is_changed.set(true);
            self.wake();
        }
    }

    fn orphan_count(&self) -> usize {
        self.orphans.borrow().values().map(|it| it.messages.len()).sum()
    }

    async fn hold(&self, groups: &Groups, filter: &str) {
        let (sessions, key) = (&groups.sessions, &self.subscriber.key);
        self.subscriber.wakeup.register().await;
        let Ok(previous) = sessions.open(key, self.holder.id, OpenRequest::default(), fence).await else { return };
        if self.restore(groups, filter, previous).await.is_err() {
            return sessions.release(key, self.holder.id, None).await;
        }
        if self.save(groups).await.is_ok() {
            or(self.keep_dealing(groups), or(self.keep_saving(groups), self.keep_reloading(groups, filter))).await;
        }
        let _ = within(DRAIN_TIMEOUT, until(|| self.dealt.borrow().is_empty().then_some(()))).await;
        sessions.release(key, self.holder.id, Some(self.content())).await;
    }

    async fn restore(&self, groups: &Groups, filter: &str, previous: Option<State>) -> Result<(), SessionError> {
        let interests = groups.fanout.follow([filter].into_iter());
        let Some(mut state) = previous else {
            groups.fanout.sync(&interests).await?;
            self.subscriber.subscribe(&interests[0], BROKER_OPTIONS, &Cursors::new());
            return Ok(());
        };
        let unchecked = groups.fanout.reach(&interests, &mut state).await?;
        self.next_number.set(state.next_number);
        let orphans = state.assignments.drain(..).map(|it| (it.share_id, Assignment { is_orphaned: true, ..it }));
        self.orphans.replace(orphans.collect());
        self.fingerprints.replace(std::mem::take(&mut state.assigned_fingerprints));
        self.forget_taken(groups);

        self.withheld.replace(state.outbound.drain(..).filter_map(|(_, saved)| saved).collect());
        self.reload(groups, filter).await?;
        self.subscriber.resume(state, &interests, &unchecked);
        Ok(())
    }

    /// Queues the withheld messages that can be read now.
    async fn reload(&self, groups: &Groups, filter: &str) -> Result<(), Unavailable> {
        let has_leader = |it: &&SavedDelivery| !log::is_leaderless(&groups.context, &it.position.partition);
        let readable = Vec::from_iter(self.withheld.borrow().iter().filter(has_leader).map(|it| (0, Some(it.clone()))));
        let positions = BTreeSet::from_iter(readable.iter().filter_map(|(_, it)| Some(it.as_ref()?.position)));
        let loaded = delivery::load(&groups.fanout, readable, |name, _| covers(filter, name)).await?;
        self.withheld.borrow_mut().retain(|it| !positions.contains(&it.position));
        self.subscriber.insert_at(0, loaded.into_iter().filter_map(|(_, delivery)| delivery).collect());
        Ok(())
    }

    async fn keep_reloading(&self, groups: &Groups, filter: &str) {
        loop {
            until(|| (!self.withheld.borrow().is_empty()).then_some(())).await;
            runtime::sleep(RETRY_INTERVAL).await;
            // After a failure they stay for the next round.
            let _ = self.reload(groups, filter).await;
        }
    }

    /// The next holder would deal the unacknowledged messages again, so a slice moves only while it has none.
    fn is_over(&self, context: &Context) -> bool {
        let (has_local, shared) = (!self.group.members.borrow().is_empty(), &context.shared);
        let is_leaving = shared.is_stopping.load(Ordering::Relaxed) || shared.is_isolated.load(Ordering::Relaxed);
        let is_wanted_elsewhere = !has_local || !self.is_assigned.get();
        self.is_fenced.get()
            || self.subscriber.is_stale()
            || is_wanted_elsewhere && self.dealt.borrow().is_empty()
            || !has_local && (is_leaving || self.group.remote_members.borrow().is_empty())
    }

    /// Returns when the slice is over, or a write fails.
    async fn keep_dealing(&self, groups: &Groups) {
        let next_round = || match self.is_over(&groups.context) {
            true => Some(None),
            false => Some(self.deal(&groups.context))
                .filter(|round| !round.local.is_empty() || !round.remote.is_empty())
                .map(Some),
        };
        while let Some(round) = until(next_round).await {
            if round.assigns && self.save(groups).await.is_err() {
                return;
            }
            round.local.into_iter().for_each(|(core, deliveries)| send(&groups.context, core, deliveries));
            let notify = |(member, deal)| groups.sessions.notify(member, Notice::Deal(deal));
            for receipt in Vec::from_iter(round.remote.into_iter().map(notify)) {
                if receipt.await.is_err() {
                    return;
                }
            }
        }
    }

    /// Returns when a save fails.
    async fn keep_saving(&self, groups: &Groups) {
        loop {
            until(|| self.is_changed.take().then_some(())).await;
            runtime::sleep(SAVE_INTERVAL).await;
            if self.save(groups).await.is_err() {
                return;
            }
        }
    }

    async fn save(&self, groups: &Groups) -> Result<(), SessionError> {
        groups.sessions.clone().save(&self.subscriber.key, self.holder.id, Some(self.content())).await
    }

    fn content(&self) -> Content {
        let (mut assignments, mut state) = (self.orphans.borrow().clone(), State::default());
        state.assigned_fingerprints = self.fingerprints.borrow().clone();
        for (number, dealt) in self.dealt.borrow().iter() {
            state
                .assigned_fingerprints
                .extend(dealt.is_exactly_once.then(|| (*number, dealt.delivery.message.fingerprint())));
            dealt.add_to(&mut assignments, *number, false);
            state.outbound.extend((!dealt.is_exactly_once).then(|| (0, Some(dealt.delivery.saved()))));
        }
        state.outbound.extend(self.withheld.borrow().iter().map(|it| (0, Some(it.clone()))));
        (state.assignments, state.next_number) = (assignments.into_values().collect(), self.next_number.get());
        self.subscriber.save(&mut state);
        Content { expiry_seconds: u32::MAX, state: state.encode(), ..Content::default() }
    }

    /// Deals to the members in turn while one has room.
    fn deal(&self, context: &Context) -> Round {
        let (mut round, dealt_max) = (Round::default(), DEALT_MAX.saturating_sub(self.orphan_count()));
        while self.dealt.borrow().len() < dealt_max
            && let Some((side, index, member)) = self.next_member(context)
        {
            let Some(delivery) = self.subscriber.pop_if(|_| true) else {
                self.subscriber.ask_for_more();
                break;
            };
            // Another broker reads the message from the log.
            if member.holder.process != self.holder.process && log::is_leaderless(context, &delivery.position.partition)
            {
                self.withheld.borrow_mut().push(delivery.saved());
                continue;
            }
            self.group.next[side].set(index + 1);
            let (number, Member { holder, share_id, options, .. }) =
                (self.next_number.replace(self.next_number.get() + 1), &*member);
            let ticket = Ticket {
                slice: self.holder,
                number,
                index: self.index,
                share_id: *share_id,
                is_orphaned: false,
                unread: None,
            };
            let mut copy = Delivery::new(delivery.message.clone(), delivery.position, Origin::Shared(ticket));
            copy.add_subscription(*options);
            let is_exactly_once = copy.qos == Qos::ExactlyOnce;
            round.assigns |= is_exactly_once;
            if holder.process == self.holder.process {
                round.local.entry(context.core_of(holder.id)).or_default().push((holder.id, copy));
            } else {
                let new = || Deal {
                    slice: self.holder,
                    index: self.index,
                    group: self.text.clone(),
                    options: *options,
                    messages: Vec::new(),
                    epochs: Epochs::new(),
                };
                let (deal, partition) = (round.remote.entry(*holder).or_insert_with(new), copy.position.partition);
                deal.messages.push((number, copy.position));
                deal.epochs.extend(self.subscriber.epoch(&partition).map(|epoch| (partition, epoch)));
            }
            let charge = context.in_flight.charge();
            charge.set(delivery.bytes().min(GUARANTEED_BYTES));
            let mut loads = self.loads.borrow_mut();
            let load = loads.entry(*share_id).or_insert(Load { member: *holder, count: 0, bytes: 0 });
            (load.count, load.bytes) = (load.count + 1, load.bytes + delivery.bytes());
            self.dealt.borrow_mut().insert(
                number,
                Dealt {
                    member: *holder,
                    session: member.key.clone(),
                    share_id: *share_id,
                    delivery,
                    is_exactly_once,
                    _charge: charge,
                },
            );
        }
        round
    }

    /// The next local member with room, or the next remote one if that has fewer messages. With its list and its place there.
    fn next_member(&self, context: &Context) -> Option<(usize, usize, Ref<'_, Member>)> {
        let (loads, orphans) = (self.loads.borrow(), self.orphans.borrow());
        let is_short = context.in_flight.is_half_used() || !self.subscriber.may_save_more();
        let (window_max, is_large) =
            (if is_short { 1 } else { WINDOW_MAX }, self.subscriber.next_bytes() > Some(GUARANTEED_BYTES));
        let count_of = |it: &Member| loads.get(&it.share_id).map_or(0, |load| load.count);
        let has_room = |it: &Member| {
            count_of(it) < it.window.min(window_max)
                && loads.get(&it.share_id).is_none_or(|load| load.member == it.holder)
                && !orphans.contains_key(&it.share_id)
                && (!is_large || self.bytes_in_all_slices(it) < context.config().queue_bytes_max)
        };
        let candidates =
            [&self.group.members, &self.group.remote_members].into_iter().enumerate().filter_map(|(side, members)| {
                let members = members.borrow();
                let mut turns = (0..members.len()).map(|turn| (self.group.next[side].get() + turn) % members.len());
                let index = turns.find(|index| has_room(&members[*index]))?;
                Some((side, index, Ref::map(members, |members| &members[index])))
            });
        candidates.min_by_key(|(.., member)| count_of(member))
    }

    fn bytes_in_all_slices(&self, member: &Member) -> usize {
        let slices = self.group.slices.borrow();
        slices
            .iter()
            .filter_map(Weak::upgrade)
            .filter_map(|it| Some(it.loads.borrow().get(&member.share_id)?.bytes))
            .sum()
    }
}

impl Dealt {
    /// Does nothing for a message below QoS 2.
    fn add_to(&self, assignments: &mut BTreeMap<u64, Assignment>, number: u64, is_orphaned: bool) {
        if !self.is_exactly_once {
            return;
        }
        let new =
            || Assignment { member: self.session.clone(), share_id: self.share_id, is_orphaned, messages: Vec::new() };
        assignments.entry(self.share_id).or_insert_with(new).messages.push((number, self.delivery.position));
    }
}

fn fence(context: &Context, id: u64) {
    let slice = context.node.find().and_then(|groups: Rc<Groups>| groups.slices.borrow().get(&id).cloned());
    if let Some(slice) = slice {
        slice.is_fenced.set(true);
        slice.wake();
    }
}
