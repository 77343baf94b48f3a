//! A subscriber that is behind reads the log by itself, as its queue empties, until it meets the live position.

use super::subscriber::{Lag, Offer, Subscriber};
use crate::codec::Qos;
use crate::context::{OPERATION_TIMEOUT, back_off, poll_until, within};
use crate::log::{self, Chunk, Position, RECORDS_AT_ONCE};
use crate::sessions::Key;
use crate::stats::DropReason;
use crate::topics::Trie;
use corelog_base::{Offset, ProducerId, TopicIdPartition};
use corelog_record::Record;
use corelog_ring::{clock, runtime};
use corelog_security::Principal;
use corelog_security::quota::QuotaType;
use std::iter::Peekable;
use std::rc::Rc;
use std::time::Duration;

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
    let (context, turns) = (&subscriber.fanout.context, &subscriber.fanout.catch_up_turns);
    // Also the first partition varies, so that none starves while the queue keeps filling.
    let mut round = context.next_id() as usize / context.node.core_count();
    let (mut timeout, mut memory_pause) = (READ_TIMEOUT, MEMORY_PAUSE_MIN);
    while subscriber.has_room(2) {
        let turn = turns[round % turns.len()].lock().await;
        poll_until(|| !context.fetched.is_exhausted()).await;
        let Some((from, lag)) = next_position(&subscriber, round) else { break };
        round += 1;
        if lag.refused.is_some_and(|refused| !subscriber.fanout.large_messages.would_admit(from, refused)) {
            drop(turn);
            runtime::sleep(memory_pause).await;
            memory_pause = MEMORY_PAUSE_MAX.min(2 * memory_pause);
            continue;
        }
        memory_pause = MEMORY_PAUSE_MIN;
        let read = within(timeout, log::read(context, from)).await.and_then(|read| read);
        timeout = if read.is_ok() { READ_TIMEOUT } else { OPERATION_TIMEOUT.min(2 * timeout) };
        let mut spent = Duration::ZERO;
        match read {
            Ok(Some(chunk)) => spent = take(&subscriber, &chunk).await,
            Ok(None) => set_lag(&subscriber, from.partition, None),
            Err(_) => {}
        }
        drop(turn);
        if subscriber.behind.borrow().get(&from.partition).is_some_and(|lag| lag.next == from.offset) {
            back_off().await;
        }
        runtime::sleep(throttle(&subscriber, spent)).await;
    }
    subscriber.is_catching_up.set(false);
}

fn next_position(subscriber: &Subscriber, round: usize) -> Option<(Position, Lag)> {
    let behind = subscriber.behind.borrow();
    let (partition, lag) = behind.iter().nth(round.checked_rem(behind.len())?)?;
    Some((Position { partition: *partition, offset: lag.next }, *lag))
}

/// Charges `request_percentage`, and returns the pause that it demands. A shared subscription has no user.
fn throttle(subscriber: &Subscriber, spent: Duration) -> Duration {
    let (quotas, now) = (&subscriber.fanout.context.node.shared().quotas, clock::mono());
    let (Key::Client { client_id, user }, Some(_)) = (&subscriber.key, quotas.version()) else { return Duration::ZERO };
    let buckets = quotas.of_client(user.as_deref().unwrap_or(Principal::anonymous().name()), client_id, now);
    buckets.get(QuotaType::Request).map_or(Duration::ZERO, |bucket| bucket.charge(spent.as_nanos() as u64, now))
}

/// Returns how much of the core's time it took.
async fn take(subscriber: &Subscriber, chunk: &Chunk) -> Duration {
    let context = &subscriber.fanout.context;
    let (charge, mut records) = (context.fetched.charge(), chunk.records().peekable());
    charge.set(chunk.bytes);
    context.counts().catch_up_bytes += chunk.bytes as u64;
    context.count_dropped(DropReason::Retention, chunk.removed);
    let (mut spent, mut goes_on) = (Duration::ZERO, true);
    while goes_on {
        let began = clock::mono();
        goes_on = take_some(subscriber, chunk, &mut records);
        spent += clock::mono().since(began);
        runtime::yield_now().await;
    }
    spent
}

/// Returns whether the subscriber can take more of the chunk.
fn take_some<'a>(
    subscriber: &Subscriber,
    chunk: &Chunk,
    records: &mut Peekable<impl Iterator<Item = (Offset, ProducerId, Record<'a>)>>,
) -> bool {
    let (partition, mut refusal) = (chunk.partition, None);
    let lag = subscriber.behind.borrow().get(&partition).copied();
    let Some((lag, (topic, live))) = lag.zip(subscriber.live_position(&partition)) else {
        set_lag(subscriber, partition, None);
        return false;
    };
    let mut trie = Trie::default();
    subscriber.subscriptions.borrow().iter().for_each(|it| _ = trie.insert(&it.filter, it.clone()));
    let (is_wanted, mut steps) = (|(offset, ..): &(Offset, _, _)| *offset < live && subscriber.has_room(1), 0);
    while steps < RECORDS_AT_ONCE
        && refusal.is_none()
        && let Some((offset, _, record)) = records.next_if(is_wanted)
    {
        subscriber.release_held(partition, offset);
        let offer = Offer::new(&subscriber.fanout, topic, partition, offset, record);
        steps += 1 + offer.make(&trie, |_, offer, message, options| match message {
            Ok(message) if offset >= lag.online_from || message.qos.min(options.qos) > Qos::AtMostOnce => {
                subscriber.take(offer.position, message, options, true);
            }
            Ok(_) => {}
            Err(refused) => refusal = Some((offset, *refused)),
        });
    }
    let (refused_offset, refused) = refusal.unzip();
    let next = refused_offset.unwrap_or(records.peek().map_or(chunk.next, |(offset, ..)| *offset));
    set_lag(subscriber, partition, (next < live).then_some(Lag { next, refused, ..lag }));
    refused.is_none() && records.peek().is_some_and(is_wanted)
}

fn set_lag(subscriber: &Subscriber, partition: TopicIdPartition, lag: Option<Lag>) {
    subscriber.release_held(partition, lag.map_or(Offset(i64::MAX), |lag| lag.next));
    let mut behind = subscriber.behind.borrow_mut();
    behind.remove(&partition);
    behind.extend(lag.map(|lag| (partition, lag)));
    if behind.is_empty() {
        // An empty map keeps its last node.
        *behind = Default::default();
    }
}
