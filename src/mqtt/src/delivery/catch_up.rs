//! A subscriber that is behind reads the log by itself, as its queue empties, until it meets the live position.

use super::subscriber::{Lag, Offer, Subscriber};
use crate::codec::Qos;
use crate::context::{back_off, within};
use crate::log::{self, Chunk, Position};
use crate::stats::DropReason;
use crate::topics::Trie;
use corelog_base::TopicIdPartition;
use corelog_ring::runtime;
use std::rc::Rc;
use std::time::Duration;

/// A partition without a leader must not hold up the others.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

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
    while subscriber.has_room(2) {
        let turn = turns[round % turns.len()].lock().await;
        let Some(from) = next_position(&subscriber, round) else { break };
        let advanced = match within(READ_TIMEOUT, log::read(context, from)).await {
            Ok(Ok(Some(chunk))) => take(&subscriber, &chunk),
            Ok(Ok(None)) => subscriber.behind.borrow_mut().remove(&from.partition).is_some(),
            _ => false,
        };
        runtime::yield_now().await;
        drop(turn);
        if !advanced {
            back_off().await;
        }
        round += 1;
    }
    subscriber.is_catching_up.set(false);
}

fn next_position(subscriber: &Subscriber, round: usize) -> Option<Position> {
    let behind = subscriber.behind.borrow();
    let (partition, lag) = behind.iter().nth(round.checked_rem(behind.len())?)?;
    Some(Position { partition: *partition, offset: lag.next })
}

/// Returns whether the subscriber has advanced.
fn take(subscriber: &Subscriber, chunk: &Chunk) -> bool {
    let (context, partition) = (&subscriber.fanout.context, chunk.partition);
    let lag = subscriber.behind.borrow().get(&partition).copied();
    let Some((lag, (topic, live))) = lag.zip(subscriber.live_position(&partition)) else {
        set_lag(subscriber, partition, None);
        return true;
    };
    context.counts().catch_up_bytes += chunk.bytes() as u64;
    context.count_dropped(DropReason::Retention, chunk.removed);
    let mut trie = Trie::default();
    subscriber.subscriptions.borrow().iter().for_each(|it| _ = trie.insert(&it.filter, it.clone()));
    let mut next = chunk.next;
    for (offset, _, record) in chunk.records().take_while(|(offset, ..)| *offset < live) {
        if !subscriber.has_room(1) {
            next = offset;
            break;
        }
        Offer::new(context, topic, partition, offset, record).make(&trie, |_, offer, message, options| {
            if offset >= lag.online_from || message.qos.min(options.qos) > Qos::AtMostOnce {
                subscriber.take(offer.position, message, options);
            }
        });
    }
    set_lag(subscriber, partition, (next < live).then_some(Lag { next, ..lag }));
    next != lag.next
}

fn set_lag(subscriber: &Subscriber, partition: TopicIdPartition, lag: Option<Lag>) {
    let mut behind = subscriber.behind.borrow_mut();
    behind.remove(&partition);
    behind.extend(lag.map(|lag| (partition, lag)));
    if behind.is_empty() {
        // An empty map keeps its last node.
        *behind = Default::default();
    }
}
