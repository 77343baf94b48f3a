//! One slice of a shared subscription, while this broker holds it.

use super::{Group, Groups, Member};
use crate::codec::{Qos, RetainHandling, SubscriptionOptions};
use crate::context::{Context, until, within};
use crate::delivery::{self, Delivery, Fanout, Origin, Subscriber, Ticket};
use crate::log::Positions;
use crate::sessions::{Content, Key, OpenRequest, SessionError, State};
use crate::topics::filter_of;
use corelog_base::IdMap;
use corelog_ring::runtime;
use futures_lite::future::or;
use std::cell::{Cell, RefCell};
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

pub(super) struct Slice {
    id: u64,
    group: Rc<Group>,
    subscriber: Rc<Subscriber>,
    /// By the numbers of their tickets, with their members.
    dealt: RefCell<BTreeMap<u64, (u64, Delivery)>>,
    /// How many of them each member has.
    loads: RefCell<IdMap<u64, usize>>,
    next_number: Cell<u64>,
    is_changed: Cell<bool>,
    is_fenced: Cell<bool>,
}

impl Slice {
    pub fn start(groups: &Rc<Groups>, group: &Rc<Group>, text: &Arc<str>, index: u8) -> Rc<Self> {
        let subscriber = Subscriber::new(&groups.fanout, Key::Slice { group: text.clone(), index });
        let (dealt, loads, next_number, is_changed, is_fenced) = Default::default();
        let (id, group) = (groups.context.next_id(), group.clone());
        let slice = Rc::new(Self { id, group, subscriber, dealt, loads, next_number, is_changed, is_fenced });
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
        let Some((member, _)) = self.dealt.borrow_mut().remove(&number) else { return };
        self.loads.borrow_mut().entry(member).and_modify(|load| *load -= 1);
        self.is_changed.set(true);
        self.wake();
    }

    pub fn take_back(&self, member: u64) {
        if self.loads.borrow_mut().remove(&member).is_some() {
            let (returned, kept): (BTreeMap<_, _>, _) =
                self.dealt.take().into_iter().partition(|(_, it)| it.0 == member);
            self.dealt.replace(kept);
            let returned = returned.into_values().map(|(_, delivery)| Delivery { origin: Origin::Listed, ..delivery });
            self.subscriber.insert_at(0, returned.collect());
        }
    }

    async fn hold(&self, groups: &Groups, filter: &str) {
        let (sessions, key) = (&groups.sessions, &self.subscriber.key);
        self.subscriber.wakeup.register().await;
        let Ok(previous) = sessions.open(key, self.id, OpenRequest::default(), fence).await else { return };
        if self.restore(groups, filter, previous).await.is_err() {
            return sessions.release(key, self.id, None).await;
        }
        if sessions.clone().save(key, self.id, Some(self.content())).await.is_ok() {
            let deal = until(|| {
                let is_over = self.is_fenced.get() || self.group.members.borrow().is_empty();
                if !is_over {
                    self.deal(&groups.context);
                }
                is_over.then_some(())
            });
            or(deal, self.keep_saving(groups)).await;
        }
        let _ = within(DRAIN_TIMEOUT, until(|| self.dealt.borrow().is_empty().then_some(()))).await;
        sessions.release(key, self.id, Some(self.content())).await;
    }

    async fn restore(&self, groups: &Groups, filter: &str, previous: Option<State>) -> Result<(), SessionError> {
        let Some(State { subscriptions, positions, outbound, .. }) = previous else {
            let followed = groups.fanout.follow([filter].into_iter());
            groups.fanout.sync(&followed).await?;
            self.subscriber.subscribe(filter, OPTIONS, &Positions::new());
            return Ok(());
        };
        let unacknowledged = delivery::load(&groups.context, outbound).await?;
        self.subscriber.insert_at(0, unacknowledged.into_iter().filter_map(|(_, delivery)| delivery).collect());
        Ok(self.subscriber.resume(subscriptions, &positions).await?)
    }

    /// Returns when a save fails.
    async fn keep_saving(&self, groups: &Groups) {
        loop {
            until(|| self.is_changed.take().then_some(())).await;
            runtime::sleep(SAVE_INTERVAL).await;
            if groups.sessions.clone().save(&self.subscriber.key, self.id, Some(self.content())).await.is_err() {
                return;
            }
        }
    }

    fn content(&self) -> Content {
        let outbound = self.dealt.borrow().values().map(|(_, delivery)| (0, Some(delivery.saved()))).collect();
        let mut state = State { outbound, ..State::default() };
        self.subscriber.save(&mut state);
        Content { expiry_seconds: u32::MAX, state: state.encode(), ..Content::default() }
    }

    /// Deals to the members in turn while one has room.
    fn deal(&self, context: &Context) {
        let mut by_core: BTreeMap<usize, Vec<(u64, Delivery)>> = BTreeMap::new();
        while self.subscriber.queue_len() > 0
            && self.dealt.borrow().len() < DEALT_MAX
            && let Some(member) = self.next_member(context)
            && let Some(delivery) = self.subscriber.pop_if(|_| true)
        {
            let ticket = Ticket { slice: self.id, number: self.next_number.replace(self.next_number.get() + 1) };
            let mut dealt = Delivery::new(delivery.message.clone(), delivery.position, Origin::Shared(ticket));
            dealt.add_subscription(member.options);
            by_core.entry(member.core).or_default().push((member.id, dealt));
            self.dealt.borrow_mut().insert(ticket.number, (member.id, delivery));
            *self.loads.borrow_mut().entry(member.id).or_default() += 1;
        }
        for (core, deliveries) in by_core {
            context.tell(core, |fanout: Rc<Fanout>| {
                for (member, delivery) in deliveries {
                    if let Some(subscriber) = fanout.members.borrow().get(&member) {
                        subscriber.push(delivery);
                    }
                }
            });
        }
    }

    fn next_member(&self, context: &Context) -> Option<Member> {
        let (members, loads) = (self.group.members.borrow(), self.loads.borrow());
        let window_max = if context.outbound.is_exhausted() { 1 } else { WINDOW_MAX };
        let has_room = |it: &Member| loads.get(&it.id).is_none_or(|load| *load < it.window.min(window_max));
        let mut turns = (0..members.len()).map(|turn| (self.group.next.get() + turn) % members.len());
        let index = turns.find(|index| has_room(&members[*index]))?;
        self.group.next.set(index + 1);
        Some(members[index])
    }
}

fn fence(context: &Context, id: u64) {
    let slice = context.node.find().and_then(|groups: Rc<Groups>| groups.slices.borrow().get(&id).cloned());
    if let Some(slice) = slice {
        slice.is_fenced.set(true);
        slice.wake();
    }
}
