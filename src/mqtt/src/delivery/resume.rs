//! A subscriber's stored positions: how they are saved, checked against the log, and taken up.
//!
//! Invariant: a position is stored with a leader epoch in which the log had all records before it. A partition that cannot be
//! read now is *paused*: it keeps both, and holds up no other.

use super::fanout::{Fanout, Interest, topics_of};
use super::subscriber::{Lag, Subscriber};
use super::{Delivery, catch_up};
use crate::codec::Qos;
use crate::context::{Context, Unavailable, back_off};
use crate::log::{self, Cursor, END_OF_EPOCH, Epochs, Position};
use crate::sessions::{SavedSubscription, State};
use corelog_base::{LeaderEpoch, Offset, TopicIdPartition};
use corelog_ring::runtime;
use futures_lite::future::or;
use std::collections::BTreeSet;
use std::rc::{Rc, Weak};
use std::time::Duration;

const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How often a task that waits for a metadata change checks whether its subscriber still exists.
pub const WATCH_INTERVAL: Duration = Duration::from_secs(60);

/// A subscriber's place in a partition that it does not read now.
pub(super) struct Waiting {
    pub next: Cursor,
    epoch: Option<LeaderEpoch>,
    cause: Cause,
}

enum Cause {
    /// Only the rules of other brokers lead there.
    Unfollowed,
    NoLeader,
    /// Until this returns true.
    Denied(Box<dyn Fn() -> bool>),
}

/// The partitions whose positions could not be checked, because they have no leader.
pub type Unchecked = BTreeSet<TopicIdPartition>;

impl Waiting {
    pub fn is_paused(&self) -> bool {
        !matches!(self.cause, Cause::Unfollowed)
    }

    fn can_go_on(&self, context: &Context, partition: &TopicIdPartition) -> bool {
        match &self.cause {
            Cause::Unfollowed => false,
            Cause::Denied(is_allowed) if !is_allowed() => false,
            Cause::NoLeader | Cause::Denied(_) => log::current_epoch(context, partition).is_some(),
        }
    }
}

impl Fanout {
    /// Takes a stored state back to where its logs were truncated. Then it waits as [`Self::sync`] does, and until the core is not
    /// before the state, or it would repeat messages.
    pub async fn reach(&self, interests: &[Rc<Interest>], state: &mut State) -> Result<Unchecked, Unavailable> {
        self.sync(interests).await?;
        let (topics, mut unchecked, mut changed) = (topics_of(interests), Unchecked::new(), Epochs::new());
        let mut without_epoch = Vec::new();
        for followed in &topics {
            for id in followed.epochs.borrow().keys() {
                let current =
                    log::current_epoch(&self.context, id).filter(|_| followed.cursors.borrow().contains_key(id));
                let is_exact = state.positions.get(id) != Some(&END_OF_EPOCH);
                match (current, state.epochs.get(id)) {
                    (None, _) => _ = unchecked.insert(*id),
                    (Some(current), Some(&stored)) if stored != current || !is_exact => _ = changed.insert(*id, stored),
                    (Some(current), None) if current.0 > 0 => {
                        let live = followed.cursors.borrow().get(id).map(|it| it.offset);
                        let ahead = state.positions.get(id).filter(|it| Some(**it) > live);
                        without_epoch.extend(ahead.map(|&offset| (Position { partition: *id, offset }, current)));
                    }
                    _ => {}
                }
            }
        }
        // An older release stored no epochs. If the log ends before a position, the last change of leader is taken for the cause.
        for (position, current) in without_epoch {
            if !Box::pin(log::await_end(&self.context, position)).await? {
                changed.insert(position.partition, LeaderEpoch(current.0 - 1));
            }
        }
        if !changed.is_empty() {
            let ends = Box::pin(log::epoch_ends(&self.context, &changed)).await?;
            unchecked.extend(changed.into_keys().filter(|id| !ends.contains_key(id)));
            state.truncate(&ends);
        }
        let cursors = state.cursors();
        for followed in topics {
            for (&partition, cursor) in cursors.iter().filter(|(id, _)| !unchecked.contains(id)) {
                while followed.cursors.borrow().get(&partition).is_some_and(|live| live < cursor)
                    && log::await_end(&self.context, Position { partition, offset: cursor.rounded_up() }).await?
                {
                    back_off().await;
                    self.sync(interests).await?;
                }
            }
        }
        Ok(unchecked)
    }
}

impl Subscriber {
    /// Takes up the stored subscriptions from where their session was, after [`Fanout::reach`] for their `interests`.
    pub fn resume(self: &Rc<Self>, state: State, interests: &[Rc<Interest>], unchecked: &Unchecked) {
        let (context, mut cursors) = (&self.fanout.context, state.cursors());
        let has_queue = state.subscriptions.iter().any(|it| it.options.qos > Qos::AtMostOnce);
        self.is_from_older_release.set(state.epochs.is_empty());
        for (saved, interest) in state.subscriptions.into_iter().zip(interests) {
            self.insert(interest, saved.options, saved.starts);
        }
        let wait = |id, next, cause| {
            self.waiting.borrow_mut().insert(id, Waiting { next, epoch: state.epochs.get(&id).copied(), cause });
        };
        for followed in topics_of(interests) {
            for id in followed.epochs.borrow().keys() {
                // A partition that the session does not know is new, or a new rule leads there.
                let firsts = interests
                    .iter()
                    .filter_map(|it| context.shared.routing.first_offset(&it.filter, followed.topic, id));
                let next = cursors.remove(id).unwrap_or_else(|| Cursor::at(firsts.min().unwrap_or_default()));
                match followed.cursors.borrow().get(id).filter(|_| !unchecked.contains(id)) {
                    _ if !has_queue => {}
                    // A slice is also offline while it moves between brokers.
                    Some(end) => self.go_on(*id, next, *end, self.key.is_client()),
                    None => wait(*id, next, Cause::NoLeader),
                }
            }
        }
        let is_deleted = |id: &TopicIdPartition| context.node.with_image(|it| it.topic_by_id(&id.topic_id).is_none());
        let deleted = BTreeSet::from_iter(cursors.keys().filter(|id| is_deleted(id)).map(|id| id.topic_id));
        cursors.retain(|id, _| !deleted.contains(&id.topic_id));
        deleted.into_iter().filter(|_| has_queue).for_each(log::warn_of_deleted_topic);
        cursors.into_iter().for_each(|(id, next)| wait(id, next, Cause::Unfollowed));
        self.watch_paused();
        catch_up::start(self);
    }

    /// The core is at `end`.
    fn go_on(&self, partition: TopicIdPartition, next: Cursor, end: Cursor, skips_qos_0: bool) {
        let online_from = if skips_qos_0 { end.offset } else { next.offset };
        let lag = Lag { next, end, goes_first: true, online_from, refused: None };
        self.behind.borrow_mut().extend((next < end).then_some((partition, lag)));
    }

    /// Adds its subscriptions, its positions and the listed messages of its queue to `state`.
    pub fn save(&self, state: &mut State) {
        let (subscriptions, waiting, unread) = (self.subscriptions.borrow(), self.waiting.borrow(), self.unread());
        let store = |state: &mut State, is_paused: bool| {
            let entries = waiting.iter().filter(|(_, it)| it.is_paused() == is_paused);
            entries.for_each(|(id, it)| state.set_position(*id, it.next, it.epoch));
        };
        store(state, false);
        for followed in topics_of(subscriptions.iter().map(|it| &it.interest)) {
            let cursors = followed.cursors.borrow();
            for (id, epoch) in followed.epochs.borrow().iter() {
                let next = unread.get(id).or(cursors.get(id)).copied().unwrap_or(Cursor::at(END_OF_EPOCH));
                state.set_position(*id, next, Some(*epoch));
            }
        }
        store(state, true);
        state.subscriptions.extend(subscriptions.iter().map(|subscription| {
            let mut starts = subscription.starts.clone();
            starts.retain(|partition, start| unread.get(partition).is_some_and(|next| next.offset < *start));
            let text = subscription.interest.filter.to_string();
            SavedSubscription { text, options: subscription.options.get(), starts }
        }));
        state.outbound.extend(self.saved_deliveries().into_iter().map(|delivery| (0, Some(delivery))));
    }

    /// The leader epoch in which its core reads the partition.
    pub fn epoch(&self, partition: &TopicIdPartition) -> Option<LeaderEpoch> {
        let subscriptions = self.subscriptions.borrow();
        let mut topics = subscriptions.iter().flat_map(|it| &it.interest.topics);
        topics.find_map(|followed| followed.epochs.borrow().get(partition).copied())
    }

    /// For a delivery that an ACL denies, and that has just left the queue. Its partition stays in the log from there on, until
    /// `is_allowed`. False if that cannot be done.
    pub fn pause_at(self: &Rc<Self>, delivery: &Delivery, is_allowed: impl Fn() -> bool + 'static) -> bool {
        let partition = delivery.position.partition;
        let epoch = self.epoch(&partition);
        let Some(next) = delivery.cursor().filter(|_| epoch.is_some()) else { return false };
        self.queue.borrow_mut().retain(|it| {
            let is_paused = it.position.partition == partition && it.cursor().is_some();
            self.queued.subtract(if is_paused { it.bytes() } else { 0 });
            !is_paused
        });
        self.behind.borrow_mut().remove(&partition);
        self.waiting
            .borrow_mut()
            .insert(partition, Waiting { next, epoch, cause: Cause::Denied(Box::new(is_allowed)) });
        self.release_held(partition, Offset(i64::MAX));
        self.invalidate_plan();
        self.watch_paused();
        catch_up::start(self);
        true
    }

    /// Whether a former rule has put the message into another topic than its own.
    pub fn is_remapped(&self, delivery: &Delivery) -> bool {
        self.live_position(&delivery.position.partition).is_some_and(|(topic, _)| topic != delivery.message.route)
    }

    fn has_paused(&self) -> bool {
        !self.is_stale() && self.waiting.borrow().values().any(Waiting::is_paused)
    }

    fn watch_paused(self: &Rc<Self>) {
        if self.has_paused() && !self.is_watching.replace(true) {
            runtime::spawn(watch(self.fanout.context.clone(), Rc::downgrade(self))).detach();
        }
    }

    /// Goes on in the paused partitions that can be read again. False if some of those have to be tried again.
    async fn unpause(self: &Rc<Self>) -> Result<bool, Unavailable> {
        let (context, mut state) = (&self.fanout.context, State::default());
        self.waiting.borrow_mut().retain(|id, _| context.node.with_image(|image| image.partition(id).is_some()));
        for (id, waiting) in self.waiting.borrow().iter().filter(|(id, it)| it.can_go_on(context, id)) {
            state.set_position(*id, waiting.next, waiting.epoch);
        }
        if state.positions.is_empty() {
            return Ok(true);
        }
        let interests = Vec::from_iter(self.subscriptions.borrow().iter().map(|it| it.interest.clone()));
        let unchecked = self.fanout.reach(&interests, &mut state).await?;
        for (id, next) in state.cursors().into_iter().filter(|(id, _)| !unchecked.contains(id)) {
            // The starts of its subscriptions may be beyond a truncation too.
            if self.waiting.borrow().get(&id).is_some_and(|it| it.next != next && it.next.offset != END_OF_EPOCH) {
                self.set_stale();
            } else if let Some(waiting) = self.waiting.borrow_mut().remove(&id)
                && let Some((_, end)) = self.live_position(&id)
            {
                self.go_on(id, next, end, self.key.is_client() && matches!(waiting.cause, Cause::NoLeader));
            }
        }
        catch_up::start(self);
        Ok(!state.positions.keys().any(|id| unchecked.contains(id)))
    }
}

async fn watch(context: Rc<Context>, subscriber: Weak<Subscriber>) {
    // A new task may start at once, while its creator has the connection's state borrowed.
    runtime::let_others_run().await;
    while let Some(subscriber) = subscriber.upgrade() {
        let changed = context.node.image_changed();
        let is_done = Box::pin(subscriber.unpause()).await == Ok(true);
        if !subscriber.has_paused() {
            return subscriber.is_watching.set(false);
        }
        drop(subscriber);
        or(changed, runtime::sleep(if is_done { WATCH_INTERVAL } else { RETRY_PAUSE })).await;
    }
}
