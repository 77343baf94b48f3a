//! States on their way to the share coordinator and back.

use super::dead_letters::write_due_dead_letters;
use super::queue::Queue;
use super::{Shard, ShareError};
use crate::shard::coordination::{ask_share_coordinator, ask_share_state};
use corelog_base::ErrorCode;
use corelog_base::local::{self, Receiver, Sender};
use corelog_coordinator::share::{Answer, Request, WriteAsk, combine};
use corelog_coordinator::share_partition::{TransitionId, Write};
use corelog_ring::runtime;
use std::rc::Rc;

/// Whether a state was persisted.
pub type Written = Result<(), ShareError>;

/// The writes of one share partition of a cluster member. One request is in flight at a time, so a retry cannot
/// overtake a later write; writes that arrive meanwhile are merged. Their number is bounded by the record locks.
#[derive(Default)]
pub struct PendingWrites {
    merged: Option<WriteAsk>,
    waiters: Vec<(TransitionId, Sender<Written>)>,
    sending: bool,
}

impl PendingWrites {
    /// True if no task is sending yet: the caller starts one.
    fn push(&mut self, mut write: WriteAsk, waiter: (TransitionId, Sender<Written>)) -> bool {
        if let Some(earlier) = self.merged.take() {
            write.batches = combine(&earlier.batches, &write.batches, write.start_offset);
        }
        self.merged = Some(write);
        self.waiters.push(waiter);
        !std::mem::replace(&mut self.sending, true)
    }
}

/// Persists new states of `queue` and tells it the outcome, also when nobody waits for the receiver.
pub(super) fn persist(shard: &Rc<Shard>, queue: &Rc<Queue>, write: Write) -> Receiver<Written> {
    let (sender, receiver) = local::oneshot();
    let ask = WriteAsk {
        state_epoch: queue.state_epoch.get(),
        leader_epoch: queue.epoch.0,
        start_offset: write.start.0,
        delivery_complete_count: write.delivery_complete_count,
        batches: write.batches,
    };
    let (shard, queue) = (shard.clone(), queue.clone());
    if !shard.is_member() {
        let asked = ask_share_state(&shard, Request::Write(queue.key.clone(), ask));
        runtime::spawn(async move { sender.send(complete_share_write(&shard, &queue, write.id, &asked.await)) })
            .detach();
    } else if queue.writes.borrow_mut().push(ask, (write.id, sender)) {
        runtime::spawn(send_share_writes(shard, queue.clone())).detach();
    }
    receiver
}

async fn send_share_writes(shard: Rc<Shard>, queue: Rc<Queue>) {
    // The writes of an ended queue are dropped: its successor may have read the state already.
    let is_wanted = || queue.ended().is_none();
    loop {
        let PendingWrites { merged, waiters, .. } = queue.writes.take();
        let Some(write) = merged.filter(|_| is_wanted()) else { return };
        queue.writes.borrow_mut().sending = true;
        let answer = ask_share_coordinator(&shard, Request::Write(queue.key.clone(), write), is_wanted).await;
        for (id, waiter) in waiters {
            waiter.send(complete_share_write(&shard, &queue, id, &answer));
        }
    }
}

fn complete_share_write(shard: &Rc<Shard>, queue: &Rc<Queue>, id: TransitionId, answer: &Answer) -> Written {
    let outcome = match answer {
        Answer::Refused(refusal) => {
            Err(ShareError { error: mapped(refusal.error), message: refusal.message.map(str::to_owned) })
        }
        _ => Ok(()),
    };
    let now = shard.now().mono;
    if queue.with(|partition| partition.complete(id, outcome.is_ok(), now)) == Some(true) {
        queue.watches.fire();
    }
    if let Err(error) = outcome.as_ref().map_err(|e| e.error)
        && is_final(error)
    {
        shard.share_queues.end(queue, error);
    }
    write_due_dead_letters(shard, queue);
    outcome
}

/// What clients are told of a persister's refusal (`SharePartition.fetchPersisterError`).
pub fn mapped(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable | ErrorCode::CoordinatorLoadInProgress => {
            ErrorCode::CoordinatorNotAvailable
        }
        ErrorCode::GroupIdNotFound | ErrorCode::UnknownTopicOrPartition => error,
        ErrorCode::FencedLeaderEpoch | ErrorCode::FencedStateEpoch => ErrorCode::NotLeaderOrFollower,
        _ => ErrorCode::UnknownServerError,
    }
}

/// True where the queue's state is somebody else's by now: it has to begin anew.
fn is_final(error: ErrorCode) -> bool {
    matches!(error, ErrorCode::NotLeaderOrFollower | ErrorCode::GroupIdNotFound | ErrorCode::UnknownTopicOrPartition)
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::Offset;
    use corelog_coordinator::share_partition::StateBatch;

    #[test]
    fn merged_writes_keep_every_record_and_the_latest_start_offset() {
        let batch =
            |first, last, state| StateBatch { first: Offset(first), last: Offset(last), state, delivery_count: 1 };
        let write = |start_offset, batches| WriteAsk {
            state_epoch: 1,
            leader_epoch: 2,
            start_offset,
            delivery_complete_count: 0,
            batches,
        };
        let mut pending = PendingWrites::default();
        assert!(pending.push(write(0, vec![batch(10, 19, 0)]), (TransitionId(1), local::oneshot().0)));
        assert!(!pending.push(write(5, vec![batch(15, 24, 2)]), (TransitionId(2), local::oneshot().0)));
        assert_eq!(pending.merged, Some(write(5, vec![batch(10, 14, 0), batch(15, 24, 2)])));
        assert_eq!(pending.waiters.len(), 2);
    }
}
