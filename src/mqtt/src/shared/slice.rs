//! One slice of a shared subscription, while this broker holds it.
//!
//! Before a member gets a message with QoS 2, the slice stores that it is assigned to that member's session.

use super::{Group, Groups, Member, send};
use crate::codec::{Qos, RetainHandling, SubscriptionOptions};
use crate::context::{Context, until, within};
use crate::delivery::{self, Delivery, Origin, Subscriber, Ticket};
use crate::log::Positions;
use crate::sessions::{Assignment, Content, Key, OpenRequest, SessionError, Sessions, State};
use crate::topics::filter_of;
use corelog_base::IdMap;
use corelog_ring::runtime;
use futures_lite::future::or;
use std::cell::{Cell, Ref, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The most messages of one slice that a member has not acknowledged. More would wait there while other members are
/// idle.
const WINDOW_MAX: usize = 32;
/// The same for all members. Each of these messages is a part of every save.
const DEALT_MAX: usize = 32_768;
const SAVE_INTERVAL: Duration = Duration::from_secs(1);
/// How long acknowledgements are awaited before the next holder deals their messages again.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// What a member gets is decided when it is dealt.
const OPTIONS: SubscriptionOptions = SubscriptionOptions {
    qos: Qos::AtLeastOnce,
    no_local: false,
    retain_as_published: false,
    retain_handling: RetainHandling::Never,
    id: 0,
};

/// Deliveries with the ids of their members, by core.
type Round = BTreeMap<usize, Vec<(u64, Delivery)>>;

/// A message that its member has not acknowledged.
struct Dealt {
    member: u64,
    delivery: Delivery,
    /// With QoS 2, the member's session and the id of its subscription.
    assignee: Option<(Key, u64)>,
}

pub(super) struct Slice {
    id: u64,
    index: u8,
    group: Rc<Group>,
    subscriber: Rc<Subscriber>,
    /// By the ids of their subscriptions, which get no other message meanwhile.
    orphans: RefCell<BTreeMap<u64, Assignment>>,
    /// By the numbers of their tickets.
    dealt: RefCell<BTreeMap<u64, Dealt>>,
    /// How many of them each member has.
    loads: RefCell<IdMap<u64, usize>>,
    next_number: Cell<u64>,
    is_changed: Cell<bool>,
    is_fenced: Cell<bool>,
}

impl Slice {
    pub fn start(groups: &Rc<Groups>, group: &Rc<Group>, text: &Arc<str>, index: u8) -> Rc<Self> {
        let subscriber = Subscriber::new(&groups.fanout, Key::Slice { group: text.clone(), index });
        let (orphans, dealt, loads, next_number, is_changed, is_fenced) = Default::default();
        let (id, group) = (groups.context.next_id(), group.clone());
        let slice =
            Rc::new(Self { id, index, group, subscriber, orphans, dealt, loads, next_number, is_changed, is_fenced });
        groups.slices.borrow_mut().insert(id, slice.clone());
        let (groups, this, text) = (groups.clone(), slice.clone(), text.clone());
        runtime::spawn(async move {
            this.hold(&groups, filter_of(&text).unwrap_or_default()).await;
            this.subscriber.close();
            groups.slices.borrow_mut().remove(&this.id);
        })
        .detach();
        slice
    }

    pub fn wake(&self) {
        self.subscriber.wakeup.wake();
    }

    pub fn acknowledge(&self, number: u64) {
        let Some(Dealt { member, .. }) = self.dealt.borrow_mut().remove(&number) else { return };
        self.loads.borrow_mut().entry(member).and_modify(|load| *load -= 1);
        self.is_changed.set(true);
        self.wake();
    }

    pub fn take_back(&self, member: u64, begun: &[Ticket]) {
        if self.loads.borrow_mut().remove(&member).is_none() {
            return;
        }
        let (returned, kept): (BTreeMap<_, _>, _) =
            self.dealt.take().into_iter().partition(|(_, it)| it.member == member);
        self.dealt.replace(kept);
        let mut again = Vec::new();
        for (number, dealt) in returned {
            if begun.iter().any(|ticket| ticket.slice == self.id && ticket.number == number) {
                dealt.add_to(&mut self.orphans.borrow_mut(), number, true);
                self.is_changed.set(true);
            } else {
                again.push(Delivery { origin: Origin::Listed, ..dealt.delivery });
            }
        }
        self.subscriber.insert_at(0, again);
    }

    /// Forgets the orphaned messages that their sessions have taken, and those whose subscriptions have ended.
    pub fn forget_taken(&self, sessions: &Sessions) {
        let count = self.orphan_count();
        self.orphans.borrow_mut().retain(|id, assignment| {
            if let Some(shares) = sessions.stored_shares(&assignment.member) {
                let taken =
                    shares.iter().find(|it| it.id == *id).map_or(u64::MAX, |it| it.taken[usize::from(self.index)]);
                assignment.messages.retain(|(number, _)| *number >= taken);
            }
            !assignment.messages.is_empty()
        });
        if self.orphan_count() < count {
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
        let Ok(previous) = sessions.open(key, self.id, OpenRequest::default(), fence).await else { return };
        if self.restore(groups, filter, previous).await.is_err() {
            return sessions.release(key, self.id, None).await;
        }
        if self.save(groups).await.is_ok() {
            or(self.keep_dealing(groups), self.keep_saving(groups)).await;
        }
        let _ = within(DRAIN_TIMEOUT, until(|| self.dealt.borrow().is_empty().then_some(()))).await;
        sessions.release(key, self.id, Some(self.content())).await;
    }

    async fn restore(&self, groups: &Groups, filter: &str, previous: Option<State>) -> Result<(), SessionError> {
        let Some(State { assignments, next_number, subscriptions, positions, outbound, .. }) = previous else {
            let followed = groups.fanout.follow([filter].into_iter());
            groups.fanout.sync(&followed).await?;
            self.subscriber.subscribe(filter, OPTIONS, &Positions::new());
            return Ok(());
        };
        self.next_number.set(next_number);
        let orphans = assignments.into_iter().map(|it| (it.share_id, Assignment { is_orphaned: true, ..it }));
        self.orphans.replace(orphans.collect());
        self.forget_taken(&groups.sessions);
        let _followed = self.subscriber.wait_for_positions(&subscriptions, &positions).await?;
        let unacknowledged = delivery::load(&groups.fanout, outbound).await?;
        self.subscriber.insert_at(0, unacknowledged.into_iter().filter_map(|(_, delivery)| delivery).collect());
        Ok(self.subscriber.resume(subscriptions, &positions).await?)
    }

    /// Returns when the slice is lost or has no members, or a save fails.
    async fn keep_dealing(&self, groups: &Groups) {
        let next_round = || match self.is_fenced.get() || self.group.members.borrow().is_empty() {
            true => Some(None),
            false => Some(self.deal(&groups.context)).filter(|round| !round.is_empty()).map(Some),
        };
        while let Some(round) = until(next_round).await {
            let assigns = round.values().flatten().any(|(_, delivery)| delivery.qos == Qos::ExactlyOnce);
            if assigns && self.save(groups).await.is_err() {
                return;
            }
            round.into_iter().for_each(|(core, deliveries)| send(&groups.context, core, deliveries));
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
        groups.sessions.clone().save(&self.subscriber.key, self.id, Some(self.content())).await
    }

    fn content(&self) -> Content {
        let (mut assignments, mut state) = (self.orphans.borrow().clone(), State::default());
        for (number, dealt) in self.dealt.borrow().iter() {
            dealt.add_to(&mut assignments, *number, false);
            state.outbound.extend(dealt.assignee.is_none().then(|| (0, Some(dealt.delivery.saved()))));
        }
        (state.assignments, state.next_number) = (assignments.into_values().collect(), self.next_number.get());
        self.subscriber.save(&mut state);
        Content { expiry_seconds: u32::MAX, state: state.encode(), ..Content::default() }
    }

    /// Deals to the members in turn while one has room.
    fn deal(&self, context: &Context) -> Round {
        let (mut round, dealt_max) = (Round::new(), DEALT_MAX.saturating_sub(self.orphan_count()));
        while self.subscriber.queue_len() > 0
            && self.dealt.borrow().len() < dealt_max
            && let Some(member) = self.next_member(context)
            && let Some(delivery) = self.subscriber.pop_if(|_| true)
        {
            let number = self.next_number.replace(self.next_number.get() + 1);
            let ticket =
                Ticket { slice: self.id, number, index: self.index, share_id: member.share_id, is_orphaned: false };
            let mut copy = Delivery::new(delivery.message.clone(), delivery.position, Origin::Shared(ticket));
            copy.add_subscription(member.options);
            let assignee = (copy.qos == Qos::ExactlyOnce).then(|| (member.key.clone(), member.share_id));
            round.entry(member.core).or_default().push((member.id, copy));
            self.dealt.borrow_mut().insert(number, Dealt { member: member.id, delivery, assignee });
            *self.loads.borrow_mut().entry(member.id).or_default() += 1;
        }
        round
    }

    fn next_member(&self, context: &Context) -> Option<Ref<'_, Member>> {
        let (members, loads, orphans) = (self.group.members.borrow(), self.loads.borrow(), self.orphans.borrow());
        let is_short = context.outbound.is_exhausted() || !self.subscriber.may_save_more();
        let window_max = if is_short { 1 } else { WINDOW_MAX };
        let has_room = |it: &Member| {
            loads.get(&it.id).is_none_or(|load| *load < it.window.min(window_max))
                && !orphans.contains_key(&it.share_id)
        };
        let mut turns = (0..members.len()).map(|turn| (self.group.next.get() + turn) % members.len());
        let index = turns.find(|index| has_room(&members[*index]))?;
        self.group.next.set(index + 1);
        Some(Ref::map(members, |members| &members[index]))
    }
}

impl Dealt {
    /// Does nothing for a message without an assignee.
    fn add_to(&self, assignments: &mut BTreeMap<u64, Assignment>, number: u64, is_orphaned: bool) {
        let Some((member, share_id)) = &self.assignee else { return };
        let new = || Assignment { member: member.clone(), share_id: *share_id, is_orphaned, messages: Vec::new() };
        assignments.entry(*share_id).or_insert_with(new).messages.push((number, self.delivery.position));
    }
}

fn fence(context: &Context, id: u64) {
    let slice = context.node.find().and_then(|groups: Rc<Groups>| groups.slices.borrow().get(&id).cloned());
    if let Some(slice) = slice {
        slice.is_fenced.set(true);
        slice.wake();
    }
}
