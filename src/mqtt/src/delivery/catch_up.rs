//! A subscriber that is behind reads its records from the log, as its queue empties. The reader's index says where they are.
//!
//! Partitions are merged by timestamp, so that an MQTT topic keeps its order if a new rule or partition has moved it.

use super::index::Plan;
use super::offer::Offer;
use super::readers::{Query, Readers};
use super::subscriber::{Lag, Subscriber, Subscription};
use crate::codec::Qos;
use crate::context::{OPERATION_TIMEOUT, Unavailable, back_off, poll_until, within};
use crate::log::{Cursor, Position, READ_BYTES_MAX, Run, Walk};
use crate::sessions::Key;
use crate::stats::DropReason;
use crate::topics::{TopicIndex, Trie};
use corelog_base::{Offset, TimestampMs, TopicIdPartition};
use corelog_ring::{clock, runtime};
use corelog_security::Principal;
use corelog_security::quota::QuotaType;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// After so many runs of records, other subscribers have their turn.
const RUNS_MAX: usize = 1024;
const RUNS_AT_ONCE: usize = 16;
const CLOCK_SKEW_MS: i64 = 1000;
/// A partition without a leader must not hold up the others. It doubles while no read succeeds.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
/// A subscriber that waits for memory asks ever less often, because thousands may wait.
const MEMORY_PAUSE_MIN: Duration = Duration::from_millis(20);
const MEMORY_PAUSE_MAX: Duration = Duration::from_secs(1);

/// Starts the subscriber's task, if it is behind and half of its queue is free.
pub(super) fn start(subscriber: &Rc<Subscriber>) {
    if !subscriber.behind.borrow().is_empty() && subscriber.has_room(2) && !subscriber.is_catching_up.replace(true) {
        runtime::spawn(run(subscriber.clone())).detach();
    }
}

async fn run(subscriber: Rc<Subscriber>) {
    // A new task may start at once, in the middle of its creator's send.
    runtime::let_others_run().await;
    let (fanout, mut timeout, mut memory_pause) = (&subscriber.fanout, READ_TIMEOUT, MEMORY_PAUSE_MIN);
    while subscriber.is_behind() && subscriber.has_room(2) && !subscriber.is_stale() {
        let refused = subscriber.behind.borrow().values().find_map(|lag| lag.refused);
        if refused.is_some_and(|(position, refused)| !fanout.large_messages.would_admit(position, refused)) {
            runtime::sleep(memory_pause).await;
            memory_pause = MEMORY_PAUSE_MAX.min(2 * memory_pause);
            continue;
        }
        memory_pause = MEMORY_PAUSE_MIN;
        let turn = fanout.catch_up_turn().lock().await;
        poll_until(|| !fanout.context.fetched.is_exhausted()).await;
        let mut round = Round {
            subscriber: &subscriber,
            version: subscriber.version.get(),
            timeout,
            has_failed: false,
            spent: Duration::ZERO,
        };
        Box::pin(round.run()).await;
        drop(turn);
        timeout =
            if round.has_failed && round.spent.is_zero() { OPERATION_TIMEOUT.min(2 * timeout) } else { READ_TIMEOUT };
        if round.has_failed {
            back_off().await;
        }
        match throttle(&subscriber, round.spent) {
            Duration::ZERO => runtime::yield_now().await,
            pause => runtime::sleep(pause).await,
        }
    }
    subscriber.is_catching_up.set(false);
}

/// Charges `request_percentage`, and returns the pause that it demands. A shared subscription has no user.
fn throttle(subscriber: &Subscriber, spent: Duration) -> Duration {
    let (quotas, now) = (&subscriber.fanout.context.node.shared().quotas, clock::mono());
    let (Key::Client { client_id, user }, Some(_)) = (&subscriber.key, quotas.version()) else { return Duration::ZERO };
    let buckets = quotas.of_client(user.as_deref().unwrap_or(Principal::anonymous().name()), client_id, now);
    buckets.get(QuotaType::Request).map_or(Duration::ZERO, |bucket| bucket.charge(spent.as_nanos() as u64, now))
}

/// One turn of a subscriber, with one plan for each partition.
struct Round<'a> {
    subscriber: &'a Rc<Subscriber>,
    /// The subscriber's when the plans were made.
    version: u32,
    timeout: Duration,
    has_failed: bool,
    /// Of the core's time.
    spent: Duration,
}

/// One partition in a round.
struct Source<'a> {
    topic: TopicIndex,
    walk: Walk<'a>,
    plan: Plan,
    /// The plan reaches as far as the subscriber had missed records when it was made.
    is_complete: bool,
    /// The next records, unless there was no memory to keep them.
    next: Option<Run>,
}

/// Ends a round.
struct Interrupted;

impl<'a> Round<'a> {
    async fn run(&mut self) {
        let sources = self.plan().await;
        let _ = self.merge(sources).await;
    }

    async fn plan(&mut self) -> Vec<Source<'a>> {
        let (subscriber, fanout) = (self.subscriber, &self.subscriber.fanout);
        let (behind, mut queries) = (subscriber.behind.borrow().clone(), BTreeMap::<_, Query>::new());
        for (&partition, lag) in &behind {
            match subscriber.live_position(&partition) {
                Some((topic, _)) => {
                    queries.entry(topic).or_default().wanted.push((partition, lag.next.offset..lag.end.rounded_up()))
                }
                None => _ = advance(subscriber, partition, lag.end),
            }
        }
        let mut sources = Vec::new();
        for (topic, mut query) in queries {
            query.filters.extend(
                subscriber.subscriptions.borrow().iter().map(|it| (it.interest.filter.clone(), it.starts.clone())),
            );
            let (wanted, timeout, core) =
                (query.wanted.clone(), self.timeout, Readers::core_of(&fanout.context, topic));
            let plans = fanout
                .context
                .ask(core, move |it: Rc<Readers>| async move { it.plan(topic, query, timeout).await })
                .await;
            self.has_failed |= plans.is_err();
            for ((partition, offsets), plan) in wanted.into_iter().zip(plans.unwrap_or_default()) {
                let Ok(plan) = plan.inspect_err(|_| self.give_up(partition)) else { continue };
                let mut walk = Walk::new(&fanout.context, &fanout.cache, partition, behind[&partition].next);
                walk.read_bytes_max = (4 * READ_BYTES_MAX).div_ceil(behind.len());
                walk.counts_removed = true;
                sources.push(Source { topic, walk, is_complete: plan.end >= offsets.end, plan, next: None });
            }
        }
        sources
    }

    fn give_up(&mut self, partition: TopicIdPartition) {
        self.has_failed = true;
        self.subscriber.behind.borrow_mut().entry(partition).and_modify(|lag| lag.goes_first = false);
    }

    fn check_version(&self) -> Result<(), Interrupted> {
        if self.version == self.subscriber.version.get() { Ok(()) } else { Err(Interrupted) }
    }

    async fn merge(&mut self, mut unread: Vec<Source<'a>>) -> Result<(), Interrupted> {
        self.check_version()?;
        let subscriber = self.subscriber;
        unread.retain(|Source { plan, walk, .. }| {
            plan.ranges.count() > 0 || advance(subscriber, walk.partition, Cursor::at(plan.end)).is_some()
        });

        // A partition whose next record is unknown may have the oldest one.
        if unread.is_empty() || unread.iter().any(|it| it.plan.ranges.count() == 0 && !it.is_complete) {
            return Ok(());
        }
        let (fetched, mut trie, mut by_time) = (&subscriber.fanout.context.fetched, Trie::default(), BTreeMap::new());
        subscriber.subscriptions.borrow().iter().for_each(|it| _ = trie.insert(&it.interest.filter, it.clone()));
        let charge = fetched.charge();
        for count in 1..=RUNS_MAX {
            while let Some(mut source) = unread.pop() {
                let Some(run) = self.read(&mut source).await? else { continue };
                // A producer whose clock is ahead must not hold its partition back.
                let time = Some(run.timestamp).filter(|it| *it <= TimestampMs(clock::now().wall.0 + CLOCK_SKEW_MS));
                if fetched.is_exhausted() && charge.bytes() > 0 {
                    source.walk.cursor = run.cursors.start;
                    source.walk.release_memory();
                } else {
                    source.next = Some(run);
                }
                charge.add(source.walk.bytes());
                by_time.insert((time, source.walk.partition), source);
            }
            let Some((_, mut source)) = by_time.pop_first() else { break };
            charge.subtract(source.walk.bytes());
            let Some(run) = self.read(&mut source).await? else { continue };
            let began = clock::mono();
            let taken = self.take(&source, &run, &trie);
            self.spent += clock::mono().since(began);
            unread.extend(taken?.then_some(source));
            if count % RUNS_AT_ONCE == 0 {
                runtime::yield_now().await;
            }
        }
        Ok(())
    }

    /// `None` if the partition has no more records for this round.
    async fn read(&mut self, source: &mut Source<'_>) -> Result<Option<Run>, Interrupted> {
        let Source { walk, plan, next, .. } = source;
        loop {
            self.check_version()?;
            if next.is_some() {
                return Ok(next.take());
            }
            let planned = plan.ranges.starting_at(walk.cursor.offset).next();
            walk.cursor = walk.cursor.max(Cursor::at(planned.as_ref().map_or(plan.end, |it| it.start)));
            let Some(lag) = advance(self.subscriber, walk.partition, walk.cursor) else { return Ok(None) };
            // What it has missed meanwhile is read without a plan, or it would never rejoin a busy partition.
            let end =
                planned.map(|it| it.end).or(source.is_complete.then(|| lag.end.rounded_up())).ok_or(Interrupted)?;
            let read = within(self.timeout, walk.next_run(end)).await.and_then(|read| read);
            match read {
                Ok(run) => *next = run,
                Err(Unavailable) => {
                    self.give_up(walk.partition);
                    return Ok(None);
                }
            }
        }
    }

    /// Returns whether the subscriber is still behind in the partition.
    fn take(&self, source: &Source<'_>, run: &Run, trie: &Trie<Rc<Subscription>>) -> Result<bool, Interrupted> {
        let (subscriber, partition) = (self.subscriber, source.walk.partition);
        let Some(lag) = advance(subscriber, partition, run.cursors.start) else { return Ok(false) };
        for (cursor, offset, record, _) in run.records().take_while(|(cursor, ..)| *cursor < lag.end) {
            subscriber.release_held(partition, cursor.offset);
            let mut offer =
                Offer::new(&subscriber.fanout, source.topic, Position { partition, offset }, cursor, record);
            offer.may_lack_checksum = subscriber.is_from_older_release.get() && cursor.offset < lag.online_from;
            let (was_offline, mut has_room, mut refused) =
                (cursor.offset < lag.online_from, subscriber.has_room(1), None);
            let mut is_expired = false;
            if has_room {
                offer.make(trie, |_, offer, options| match offer.message() {
                    Some(Ok(it)) if was_offline && it.qos.min(options.qos) == Qos::AtMostOnce => {}
                    Some(Ok(it)) if was_offline && it.expires_at.is_some_and(|at| at <= clock::now().wall) => {
                        is_expired = true
                    }
                    Some(Ok(_)) => _ = subscriber.take(offer, options, true),
                    Some(Err(no_room)) => (has_room, refused) = (false, Some((offer.position, *no_room))),
                    None => {}
                });
            }
            subscriber.fanout.context.count_dropped(DropReason::Expired, is_expired.into());
            if !has_room {
                subscriber.behind.borrow_mut().insert(partition, Lag { next: cursor, refused, ..lag });
                return Err(Interrupted);
            }
        }
        Ok(advance(subscriber, partition, run.cursors.end).is_some())
    }
}

/// The subscriber has all its records before `next`. `None` if it takes the partition's live records again.
fn advance(subscriber: &Subscriber, partition: TopicIdPartition, next: Cursor) -> Option<Lag> {
    let mut behind = subscriber.behind.borrow_mut();
    let lag = behind
        .remove(&partition)
        .map(|lag| Lag { next: next.max(lag.next), refused: None, ..lag })
        .filter(|lag| lag.next < lag.end);
    behind.extend(lag.map(|lag| (partition, lag)));
    if behind.is_empty() {
        // An empty map keeps its last node.
        *behind = Default::default();
    }
    subscriber.release_held(partition, lag.map_or(Offset(i64::MAX), |lag| lag.next.offset));
    lag
}
