//! The subscriptions of one session, and the messages that wait for it.

use super::fanout::{Fanout, Followed};
use super::large_messages::NoRoom;
use super::{Delivery, Origin, catch_up};
use crate::buffers::Charge;
use crate::codec::{Qos, SubscriptionOptions};
use crate::context::{Unavailable, Wakeup, back_off};
use crate::log::{Position, Positions};
use crate::message::{Message, Publisher};
use crate::sessions::{Key, SLICES, SavedSubscription, State};
use crate::topics::{TopicIndex, Trie};
use crate::usage::subscription_bytes;
use corelog_base::java_hash::partition_of_key;
use corelog_base::{Offset, TopicIdPartition};
use corelog_record::Record;
use corelog_ring::clock;
use smallvec::SmallVec;
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

const STALE_LEADER_TIMEOUT: Duration = Duration::from_secs(2);

/// See the module.
pub struct Subscriber {
    pub(super) fanout: Rc<Fanout>,
    pub key: Key,
    /// Of the task that empties the queue.
    pub wakeup: Wakeup,
    pub(super) subscriptions: RefCell<Vec<Rc<Subscription>>>,
    pub(super) queue: RefCell<VecDeque<Delivery>>,
    /// Deliveries that join the queue when it has caught up to their positions. The number keeps their order.
    pub(super) held: RefCell<BTreeMap<(Position, u64), Delivery>>,
    queued: Charge,
    /// Also of the held ones, which must not keep the backlog from being read.
    pub(super) queued_retained: Charge,
    /// The partitions whose live records it does not take.
    pub(super) behind: RefCell<BTreeMap<TopicIdPartition, Lag>>,
    pub(super) is_catching_up: Cell<bool>,
}

/// Where a subscriber is in a partition.
#[derive(Clone, Copy)]
pub(super) struct Lag {
    pub next: Offset,
    /// The records before this came while it was offline. Those with QoS 0 are not kept for it.
    pub online_from: Offset,
    /// Of the message at `next`.
    pub refused: Option<NoRoom>,
}

pub(super) struct Subscription {
    subscriber: Weak<Subscriber>,
    pub filter: Box<str>,
    pub options: Cell<SubscriptionOptions>,
    /// Its place in the core's trie.
    slot: Cell<usize>,
    starts: Positions,
    pub topics: SmallVec<[Rc<Followed>; 1]>,
}

/// A record that is offered to subscriptions. It becomes a message only if one takes it.
pub(super) struct Offer<'a> {
    fanout: &'a Fanout,
    topic: TopicIndex,
    pub position: Position,
    record: Record<'a>,
    message: OnceCell<Option<Admitted>>,
}

type Admitted = Result<Arc<Message>, NoRoom>;

impl<'a> Offer<'a> {
    pub fn new(
        fanout: &'a Fanout,
        topic: TopicIndex,
        partition: TopicIdPartition,
        offset: Offset,
        record: Record<'a>,
    ) -> Self {
        Self { fanout, topic, position: Position { partition, offset }, record, message: OnceCell::new() }
    }

    /// Calls `take` for each subscription that wants the record. Returns how many filters match.
    pub fn make(
        &self,
        trie: &Trie<Rc<Subscription>>,
        mut take: impl FnMut(&Rc<Subscriber>, &Self, &Admitted, SubscriptionOptions),
    ) -> usize {
        let Some(name) = self.record.key.and_then(|key| std::str::from_utf8(key).ok()) else { return 0 };
        let mut count = 0;
        trie.for_each_match(name, &mut |subscription| {
            count += 1;
            if let Some(subscriber) = subscription.subscriber.upgrade().filter(|it| self.is_for(it, subscription))
                && let Some(message) = self.message()
            {
                take(&subscriber, self, message, subscription.options.get());
            }
        });
        count
    }

    fn is_for(&self, subscriber: &Subscriber, subscription: &Subscription) -> bool {
        let is_wanted = match &subscriber.key {
            Key::Slice { index, .. } => {
                partition_of_key(self.record.key.unwrap_or_default(), SLICES.into()) == usize::from(*index)
            }
            client => !subscription.options.get().no_local || Publisher::of(&self.record) != client.publisher(),
        };
        is_wanted
            && subscription.starts.get(&self.position.partition).is_none_or(|start| *start <= self.position.offset)
    }

    fn message(&self) -> Option<&Admitted> {
        let admit = || {
            let name = self.fanout.context.shared.routing.name_in(self.topic, self.record.key)?;
            Some(self.fanout.large_messages.admit(
                self.position,
                Message::from_record(name, self.topic, &self.record),
                0,
            ))
        };
        self.message.get_or_init(admit).as_ref()
    }
}

impl Subscriber {
    pub fn new(fanout: &Rc<Fanout>, key: Key) -> Rc<Self> {
        let (wakeup, subscriptions, queue, held, behind, is_catching_up) = Default::default();
        let (queued, queued_retained) = (fanout.context.outbound.charge(), fanout.context.outbound_retained.charge());
        Rc::new(Self {
            fanout: fanout.clone(),
            key,
            wakeup,
            subscriptions,
            queue,
            held,
            queued,
            queued_retained,
            behind,
            is_catching_up,
        })
    }

    pub fn for_each_subscription(&self, mut visit: impl FnMut(&str, SubscriptionOptions)) {
        self.subscriptions.borrow().iter().for_each(|it| visit(&it.filter, it.options.get()));
    }

    /// Adds a subscription or changes its options, after [`Fanout::follow`] and [`Fanout::sync`] for it. Returns
    /// whether it is new. `unread` is [`Self::unread`].
    pub fn subscribe(self: &Rc<Self>, filter: &str, options: SubscriptionOptions, unread: &Positions) -> bool {
        if let Some(known) = self.subscriptions.borrow().iter().find(|it| *it.filter == *filter) {
            known.options.set(options);
            return false;
        }
        let starts = unread.keys().filter_map(|id| Some((*id, self.live_position(id)?.1))).collect();
        self.insert(filter, options, starts);
        true
    }

    fn insert(self: &Rc<Self>, filter: &str, options: SubscriptionOptions, starts: Positions) {
        let context = &self.fanout.context;
        let topics =
            context.shared.routing.topics_of(filter).into_iter().filter_map(|it| self.fanout.followed(it)).collect();
        let (subscriber, options, slot) = (Rc::downgrade(self), Cell::new(options), Cell::new(0));
        let subscription = Rc::new(Subscription { subscriber, filter: filter.into(), options, slot, starts, topics });
        subscription.slot.set(self.fanout.trie.borrow_mut().insert(filter, subscription.clone()));
        let mut subscriptions = self.subscriptions.borrow_mut();
        // Most devices have one.
        let room = usize::from(subscriptions.is_empty());
        subscriptions.reserve_exact(room);
        subscriptions.push(subscription);
        context.shared.sessions.replace(self.key.user(), 0, subscription_bytes(filter));
    }

    /// Returns whether it had the subscription.
    pub fn unsubscribe(&self, filter: &str) -> bool {
        let index = self.subscriptions.borrow().iter().position(|it| *it.filter == *filter);
        let removed = index.map(|index| self.subscriptions.borrow_mut().remove(index));
        removed.map(|subscription| self.remove(&subscription)).is_some()
    }

    fn remove(&self, subscription: &Subscription) {
        let slot = subscription.slot.get();
        self.fanout.trie.borrow_mut().remove(&subscription.filter, slot, &|moved| moved.slot.set(slot));
        self.fanout.context.shared.sessions.replace(self.key.user(), subscription_bytes(&subscription.filter), 0);
    }

    /// Whether its session may store more than [`crate::sessions::SAVED_MESSAGES_GUARANTEED`] messages of a kind.
    pub fn may_save_more(&self) -> bool {
        self.fanout.context.shared.sessions.has_room(self.key.user(), 0)
    }

    /// Ends all subscriptions. Without this the core's trie keeps them.
    pub fn close(&self) {
        self.subscriptions.take().iter().for_each(|subscription| self.remove(subscription));
        self.behind.take();
        self.wakeup.clear();
    }

    /// Takes up stored subscriptions, from where their session was. A partition that it does not know is new.
    pub async fn resume(
        self: &Rc<Self>,
        subscriptions: Vec<SavedSubscription>,
        positions: &Positions,
    ) -> Result<(), Unavailable> {
        let followed = self.fanout.follow(subscriptions.iter().map(|it| &*it.text));
        self.reach(&followed, positions).await?;
        let is_slice = matches!(self.key, Key::Slice { .. });
        let has_queue = subscriptions.iter().any(|it| it.options.qos > Qos::AtMostOnce);
        subscriptions.into_iter().for_each(|it| self.insert(&it.text, it.options, it.starts));
        for followed in followed.iter().filter(|_| has_queue) {
            for (partition, live) in followed.positions.borrow().iter() {
                let next = positions.get(partition).copied().unwrap_or_default();
                // A slice is also offline while it moves between brokers.
                let lag = Lag { next, online_from: if is_slice { next } else { *live }, refused: None };
                self.behind.borrow_mut().extend((next < *live).then_some((*partition, lag)));
            }
        }
        catch_up::start(self);
        Ok(())
    }

    /// Waits until this broker can read all that a stored session has been sent. The topics are followed while the result lives.
    pub async fn wait_for_positions(
        &self,
        subscriptions: &[SavedSubscription],
        positions: &Positions,
    ) -> Result<Vec<Rc<Followed>>, Unavailable> {
        let followed = self.fanout.follow(subscriptions.iter().map(|it| &*it.text));
        self.reach(&followed, positions).await?;
        Ok(followed)
    }

    /// Waits until the core is not before `positions`, or a former leader here would repeat messages. If it stays so
    /// on a broker that is not cut off, the log has been truncated.
    async fn reach(&self, followed: &[Rc<Followed>], positions: &Positions) -> Result<(), Unavailable> {
        let (node, began) = (&self.fanout.context.node, clock::mono());
        let is_before =
            |it: &Rc<Followed>| it.positions.borrow().iter().any(|(id, live)| positions.get(id) > Some(live));
        loop {
            self.fanout.sync(followed).await?;
            if !node.is_member() || !followed.iter().any(is_before) {
                return Ok(());
            }
            if clock::mono().since(began) > STALE_LEADER_TIMEOUT {
                return if node.has_broker_session() { Ok(()) } else { Err(Unavailable) };
            }
            back_off().await;
        }
    }

    /// The first offset that has not left the queue, in each partition in which that is before the live position.
    pub fn unread(&self) -> Positions {
        let mut unread: Positions =
            self.behind.borrow().iter().map(|(partition, lag)| (*partition, lag.next)).collect();
        let queue = self.queue.borrow();
        unread.extend(
            queue
                .iter()
                .rev()
                .filter(|it| it.origin == Origin::Log)
                .map(|it| (it.position.partition, it.position.offset)),
        );
        unread
    }

    /// Adds its subscriptions, its positions and the listed messages of its queue to `state`.
    pub fn save(&self, state: &mut State) {
        let (subscriptions, unread) = (self.subscriptions.borrow(), self.unread());
        let topics: BTreeMap<_, _> = subscriptions.iter().flat_map(|it| &it.topics).map(|it| (it.topic, it)).collect();
        topics.values().for_each(|followed| state.positions.extend(followed.positions.borrow().iter()));
        state.positions.extend(&unread);
        state.subscriptions.extend(subscriptions.iter().map(|subscription| {
            let mut starts = subscription.starts.clone();
            starts.retain(|partition, start| unread.get(partition).is_some_and(|next| next < start));
            SavedSubscription { text: subscription.filter.to_string(), options: subscription.options.get(), starts }
        }));
        state.outbound.extend(self.saved_deliveries().into_iter().map(|delivery| (0, Some(delivery))));
    }

    /// The topic of a partition that it follows, and how far the core is there.
    pub(super) fn live_position(&self, partition: &TopicIdPartition) -> Option<(TopicIndex, Offset)> {
        let subscriptions = self.subscriptions.borrow();
        let mut topics = subscriptions.iter().flat_map(|it| &it.topics);
        topics.find_map(|followed| Some((followed.topic, *followed.positions.borrow().get(partition)?)))
    }

    /// Whether the queue is below one in `parts` of its limit.
    pub(super) fn has_room(&self, parts: usize) -> bool {
        self.queued.has_room(self.fanout.context.config().queue_bytes_max / parts)
    }

    pub(super) fn take_live(this: &Rc<Self>, offer: &Offer<'_>, message: &Admitted, options: SubscriptionOptions) {
        let Position { partition, offset } = offer.position;
        if !this.behind.borrow().contains_key(&partition)
            && !message.as_ref().is_ok_and(|message| this.take(offer.position, message, options, this.has_room(1)))
        {
            let refused = message.as_ref().err().copied();
            this.behind.borrow_mut().insert(partition, Lag { next: offset, online_from: offset, refused });
            // After a refusal its queue may be empty, and then nothing else would start it.
            catch_up::start(this);
        }
    }

    /// False if it would need room in the queue, and has none.
    pub(super) fn take(
        &self,
        position: Position,
        message: &Arc<Message>,
        options: SubscriptionOptions,
        has_room: bool,
    ) -> bool {
        let is_same = |last: &&mut Delivery| last.origin == Origin::Log && Arc::ptr_eq(&last.message, message);
        if let Some(last) = self.queue.borrow_mut().back_mut().filter(is_same) {
            last.add_subscription(options);
            return true;
        }
        if has_room {
            let mut delivery = Delivery::new(message.clone(), position, Origin::Log);
            delivery.add_subscription(options);
            self.push(delivery);
        }
        has_room
    }

    pub(super) fn charge_for(&self, delivery: &Delivery) -> &Charge {
        if delivery.origin == Origin::Retained { &self.queued_retained } else { &self.queued }
    }

    /// Queues a delivery, whatever the limit.
    pub fn push(&self, delivery: Delivery) {
        self.charge_for(&delivery).add(delivery.bytes());
        let mut queue = self.queue.borrow_mut();
        if queue.is_empty() {
            self.wakeup.wake();
        }
        queue.push_back(delivery);
    }

    pub fn is_behind(&self) -> bool {
        !self.behind.borrow().is_empty()
    }

    /// The deliveries that wait in memory.
    pub fn waiting_count(&self) -> usize {
        self.queue_len() + self.held.borrow().len()
    }

    pub fn queue_len(&self) -> usize {
        self.queue.borrow().len()
    }

    /// Queues deliveries before the one at `index`, whatever the limit.
    pub fn insert_at(&self, index: usize, deliveries: Vec<Delivery>) {
        deliveries.iter().for_each(|delivery| self.charge_for(delivery).add(delivery.bytes()));
        let mut queue = self.queue.borrow_mut();
        let index = index.min(queue.len());
        let mut later = queue.split_off(index);
        queue.extend(deliveries);
        queue.append(&mut later);
        self.wakeup.wake();
    }

    /// The next delivery, if `is_ready` for it.
    pub fn pop_if(self: &Rc<Self>, is_ready: impl FnOnce(&Delivery) -> bool) -> Option<Delivery> {
        let mut queue = self.queue.borrow_mut();
        let delivery = queue.front().is_some_and(is_ready).then(|| queue.pop_front())??;
        if queue.is_empty() {
            *queue = VecDeque::new();
        }
        drop(queue);
        self.charge_for(&delivery).subtract(delivery.bytes());
        catch_up::start(self);
        Some(delivery)
    }
}
