//! The subscriptions of one session, and the messages that wait for it.

use super::fanout::{Fanout, Interest};
use super::large_messages::NoRoom;
use super::offer::Offer;
use super::resume::Waiting;
use super::shedding::Pace;
use super::{Delivery, Origin, catch_up};
use crate::buffers::Charge;
use crate::codec::SubscriptionOptions;
use crate::context::Wakeup;
use crate::log::Topics;
use crate::log::{Cursor, Cursors, Position, Positions};
use crate::sessions::Key;
use crate::topics::TopicIndex;
use crate::topics::is_name;
use crate::usage::subscription_bytes;
use corelog_base::{Offset, TopicIdPartition};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::rc::{Rc, Weak};

/// See the module.
pub struct Subscriber {
    pub(super) fanout: Rc<Fanout>,
    pub key: Key,
    /// Of the task that empties the queue.
    pub wakeup: Wakeup,
    /// Sorted by their filters.
    pub(super) subscriptions: RefCell<Vec<Rc<Subscription>>>,
    pub(super) queue: RefCell<VecDeque<Delivery>>,
    /// Deliveries that join the queue when it has caught up to their positions. The number keeps their order.
    pub(super) held: RefCell<BTreeMap<(Position, u64), Delivery>>,
    pub(super) queued: Charge,
    pub(super) pace: Pace,
    /// Also of the held ones, which must not keep the backlog from being read.
    pub(super) queued_retained: Charge,
    /// The partitions whose live records it does not take.
    pub(super) behind: RefCell<BTreeMap<TopicIdPartition, Lag>>,
    pub(super) is_catching_up: Cell<bool>,
    /// Counts the changes that make a plan for catching up obsolete.
    pub(super) version: Cell<u32>,
    /// The partitions that it does not read now.
    pub(super) waiting: RefCell<BTreeMap<TopicIdPartition, Waiting>>,
    /// A task looks when they can be read.
    pub(super) is_watching: Cell<bool>,
    is_stale: Cell<bool>,
    has_had_no_local: Cell<bool>,
    /// The release that stored its session wrote no checksums into its records.
    pub(super) is_from_older_release: Cell<bool>,
}

/// Where a subscriber is in a partition.
#[derive(Clone, Copy)]
pub(super) struct Lag {
    pub next: Cursor,
    /// Follows the last record that it has missed.
    pub end: Cursor,
    /// Live records of other partitions wait for this one, since an MQTT topic may have moved there from here.
    pub goes_first: bool,
    /// The records before this came while it was offline. Those with QoS 0 are not kept for it.
    pub online_from: Offset,
    /// Of the message at `next`.
    pub refused: Option<(Position, NoRoom)>,
}

pub(super) struct Subscription {
    pub subscriber: Weak<Subscriber>,
    pub interest: Rc<Interest>,
    pub options: Cell<SubscriptionOptions>,
    /// Its place in the core's trie.
    slot: Cell<usize>,
    pub starts: Positions,
}

impl Subscriber {
    pub fn new(fanout: &Rc<Fanout>, key: Key) -> Rc<Self> {
        let (wakeup, subscriptions, queue, held, behind, is_catching_up, version, waiting, pace) = Default::default();
        let (is_watching, is_stale, has_had_no_local, is_from_older_release) = Default::default();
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
            version,
            waiting,
            is_watching,
            is_stale,
            has_had_no_local,
            is_from_older_release,
            pace,
        })
    }

    pub fn for_each_subscription(&self, mut visit: impl FnMut(&str, SubscriptionOptions)) {
        self.subscriptions.borrow().iter().for_each(|it| visit(&it.interest.filter, it.options.get()));
    }

    /// Whether its positions are no longer right. Its owner then stores the session and ends, and the next one resumes from there.
    pub fn is_stale(&self) -> bool {
        self.is_stale.get()
    }

    pub(super) fn set_stale(&self) {
        self.is_stale.set(true);
        self.invalidate_plan();
        self.wakeup.wake();
    }

    /// Whether its own messages have to be told from others.
    pub fn has_had_no_local(&self) -> bool {
        self.has_had_no_local.get()
    }

    pub fn subscription_count(&self) -> usize {
        self.subscriptions.borrow().len()
    }

    pub fn has_subscription(&self, filter: &str) -> bool {
        self.find(filter).is_ok()
    }

    fn find(&self, filter: &str) -> Result<usize, usize> {
        self.subscriptions.borrow().binary_search_by(|it| (*it.interest.filter).cmp(filter))
    }

    pub(super) fn invalidate_plan(&self) {
        self.version.set(self.version.get().wrapping_add(1));
    }

    /// Adds a subscription or changes its options, after [`Fanout::sync`] for it. Returns whether it is new. `unread` is
    /// [`Self::unread`].
    pub fn subscribe(self: &Rc<Self>, interest: &Rc<Interest>, options: SubscriptionOptions, unread: &Cursors) -> bool {
        let live = |id| interest.topics.iter().find_map(|it| it.cursors.borrow().get(id).copied());
        self.insert(interest, options, unread.keys().filter_map(|id| Some((*id, live(id)?.rounded_up()))).collect())
    }

    pub(super) fn insert(
        self: &Rc<Self>,
        interest: &Rc<Interest>,
        options: SubscriptionOptions,
        starts: Positions,
    ) -> bool {
        self.has_had_no_local.update(|had| had || options.no_local);
        if interest.is_truncated() {
            self.set_stale();
        }
        let (found, mut subscriptions) = (self.find(&interest.filter), self.subscriptions.borrow_mut());
        let Err(index) = found.inspect(|index| subscriptions[*index].options.set(options)) else { return false };
        let (subscriber, options, slot) = (Rc::downgrade(self), Cell::new(options), Cell::new(0));
        let subscription = Rc::new(Subscription { subscriber, interest: interest.clone(), options, slot, starts });
        subscription.slot.set(self.fanout.trie.borrow_mut().insert(&interest.filter, subscription.clone()));
        // Most devices have one.
        let room = usize::from(subscriptions.is_empty());
        subscriptions.reserve_exact(room);
        subscriptions.insert(index, subscription);
        self.fanout.context.shared.sessions.replace(self.key.user(), 0, subscription_bytes(&interest.filter));
        self.invalidate_plan();
        true
    }

    /// Returns whether it had the subscription.
    pub fn unsubscribe(&self, filter: &str) -> bool {
        let index = self.find(filter).ok();
        let removed = index.map(|index| self.subscriptions.borrow_mut().remove(index));
        removed.map(|subscription| self.remove(&subscription)).is_some()
    }

    fn remove(&self, subscription: &Subscription) {
        let slot = subscription.slot.get();
        self.fanout.trie.borrow_mut().remove(&subscription.interest.filter, slot, &|moved| moved.slot.set(slot));
        self.fanout.context.shared.sessions.replace(
            self.key.user(),
            subscription_bytes(&subscription.interest.filter),
            0,
        );
        self.invalidate_plan();
    }

    /// Whether its session may store more than [`crate::sessions::SAVED_MESSAGES_GUARANTEED`] messages of a kind.
    pub fn may_save_more(&self) -> bool {
        self.fanout.context.shared.sessions.has_room(self.key.user(), 0)
    }

    /// Ends all subscriptions. Without this the core's trie keeps them.
    pub fn close(&self) {
        self.subscriptions.take().iter().for_each(|subscription| self.remove(subscription));
        self.behind.take();
        self.waiting.take();
        self.queue.take();
        self.wakeup.clear();
    }

    /// The first record that has not left the queue, in each partition in which that is before the live position.
    pub fn unread(&self) -> Cursors {
        let mut unread: Cursors = self.behind.borrow().iter().map(|(partition, lag)| (*partition, lag.next)).collect();
        unread.extend(self.waiting.borrow().iter().filter(|(_, it)| it.is_paused()).map(|(id, it)| (*id, it.next)));
        unread.extend(self.queue.borrow().iter().rev().filter_map(|it| Some((it.position.partition, it.cursor()?))));
        unread
    }

    /// The topic of a partition that it follows, and how far the core is there.
    pub(super) fn live_position(&self, partition: &TopicIdPartition) -> Option<(TopicIndex, Cursor)> {
        let subscriptions = self.subscriptions.borrow();
        let mut topics = subscriptions.iter().flat_map(|it| &it.interest.topics);
        topics.find_map(|followed| Some((followed.topic, *followed.cursors.borrow().get(partition)?)))
    }

    /// Whether one of its filters may match records of `partitions`.
    pub fn may_read(&self, partitions: &BTreeSet<TopicIdPartition>, topics: &Topics) -> bool {
        self.subscriptions.borrow().iter().map(|it| &it.interest).any(|interest| {
            interest.topics.iter().any(|followed| match is_name(interest.filter.as_bytes()) {
                true => topics
                    .partition_of_name(followed.topic, &interest.filter)
                    .is_some_and(|id| partitions.contains(&id)),
                false => partitions.iter().any(|id| followed.epochs.borrow().contains_key(id)),
            })
        })
    }

    /// Whether the queue is below one in `parts` of its limit.
    pub(super) fn has_room(&self, parts: usize) -> bool {
        self.queued.has_room(self.fanout.context.config().queue_bytes_max.min(self.pace.allowance()) / parts)
    }

    pub(super) fn take_live(this: &Rc<Self>, offer: &Offer<'_>, options: SubscriptionOptions) {
        let partition = offer.position.partition;
        if this.is_stale() || this.waiting.borrow().get(&partition).is_some_and(Waiting::is_paused) {
            return;
        }
        let must_wait = {
            let behind = this.behind.borrow();
            behind.contains_key(&partition) || behind.values().any(|lag| lag.goes_first)
        };
        if must_wait || !this.take(offer, options, this.has_room(1)) {
            this.fall_behind(partition, offer.cursor..offer.next_cursor(), !must_wait);
            // Its queue may be empty, and then nothing else would start it.
            catch_up::start(this);
        }
    }

    /// It has to read these records from the log.
    pub(super) fn fall_behind(
        &self,
        partition: TopicIdPartition,
        Range { start, end }: Range<Cursor>,
        goes_first: bool,
    ) {
        let mut behind = self.behind.borrow_mut();
        let lag = behind.entry(partition).or_insert(Lag {
            next: start,
            end,
            goes_first,
            online_from: Offset::ZERO,
            refused: None,
        });
        lag.refused.take_if(|_| start < lag.next);
        (lag.next, lag.end) = (lag.next.min(start), lag.end.max(end));
    }

    /// False if there is no room for the message.
    pub(super) fn take(self: &Rc<Self>, offer: &Offer<'_>, options: SubscriptionOptions, has_room: bool) -> bool {
        let origin = Origin::Log(offer.cursor);
        if let Some(last) =
            self.queue.borrow_mut().back_mut().filter(|it| it.origin == origin && it.position == offer.position)
        {
            last.add_subscription(options);
            return true;
        }
        let Some(Ok(message)) = has_room.then(|| offer.message()).flatten() else { return false };
        let mut delivery = Delivery::new(message.clone(), offer.position, origin);
        delivery.add_subscription(options);
        self.push(delivery);
        self.watch_pace();
        true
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

    pub fn queued_bytes(&self) -> usize {
        self.queued.bytes()
    }

    /// The memory of the next delivery.
    pub fn next_bytes(&self) -> Option<usize> {
        self.queue.borrow().front().map(Delivery::bytes)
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
        self.pace.add_taken(delivery.bytes());
        self.charge_for(&delivery).subtract(delivery.bytes());
        catch_up::start(self);
        Some(delivery)
    }
}
