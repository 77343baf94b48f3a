//! Producers waiting for their batch to be committed.

use super::RequiredAcks;
use corelog_base::local::{self, Receiver, Sender};
use corelog_base::{ErrorCode, Instant, Offset};
use corelog_ring::prefetch;
use std::collections::VecDeque;

/// What a waiting producer is told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AckResult {
    pub(super) result: Result<(), ErrorCode>,
    /// When the leader had written the batch, if it then had to wait for followers.
    pub(super) written_at: Option<Instant>,
}

impl From<Result<(), ErrorCode>> for AckResult {
    fn from(result: Result<(), ErrorCode>) -> Self {
        Self { result, written_at: None }
    }
}

/// What a producer waits for.
#[derive(Clone, Copy, Debug)]
pub struct PendingAck {
    pub(super) required: Offset,
    pub(super) acks: RequiredAcks,
    pub(super) deadline: Instant,
}

struct Waiting {
    required: Offset,
    deadline: Instant,
    written_at: Option<Instant>,
    answer: Sender<AckResult>,
}

impl Waiting {
    fn answer(self, result: Result<(), ErrorCode>) {
        self.answer.send(AckResult { result, written_at: self.written_at });
    }
}

/// The waiting producers of one partition, in the order of their batches.
#[derive(Default)]
pub struct Acks {
    /// For the leader's write.
    written: VecDeque<Waiting>,
    /// For the high watermark.
    committed: VecDeque<Waiting>,
}

impl Acks {
    /// Waits until the log has reached `required` (exclusive) as `acks` asks, at most until `deadline`.
    pub fn wait_for(&mut self, required: Offset, acks: RequiredAcks, deadline: Instant) -> Receiver<AckResult> {
        let waiting = if acks == RequiredAcks::All { &mut self.committed } else { &mut self.written };
        let (answer, receiver) = local::oneshot();
        let new = Waiting { required, deadline, written_at: None, answer };
        if waiting.capacity() == 0 {
            // Most partitions have one waiting batch at a time, and a queue would start with room for four.
            waiting.reserve_exact(1);
        }
        match waiting.back() {
            // Duplicates of batches still in flight may ask for less than those before them.
            Some(last) if last.required > required => {
                waiting.insert(waiting.partition_point(|w| w.required <= required), new);
            }
            _ => waiting.push_back(new),
        }
        receiver
    }

    /// Acknowledges what these offsets have passed. Batches that wait only for followers from now on are marked with `now`.
    pub fn complete(&mut self, written: Offset, high_watermark: Offset, now: impl Fn() -> Instant) {
        for (waiting, reached) in [(&mut self.written, written), (&mut self.committed, high_watermark)] {
            while waiting.front().is_some_and(|w| w.required <= reached) {
                waiting.pop_front().into_iter().for_each(|w| w.answer(Ok(())));
            }
        }
        if self.committed.is_empty() {
            return;
        }
        let replicating = self.committed.partition_point(|w| w.required <= written);
        for waiting in self.committed.range_mut(..replicating).rev().take_while(|w| w.written_at.is_none()) {
            waiting.written_at = Some(now());
        }
    }

    /// Tells everyone `error`: the log failed, the leader changed or the partition goes.
    pub fn fail_all(&mut self, error: ErrorCode) {
        self.fail(error, |_| true);
    }

    /// The batches from `written` on could not be written. Those before may still commit.
    pub fn fail_unwritten(&mut self, written: Offset) {
        self.fail(ErrorCode::KafkaStorageError, |w| w.required > written);
    }

    /// Fails the waiting batches with acks=0 or acks=1.
    pub fn fail_leader_acks(&mut self, error: ErrorCode) {
        self.written.drain(..).for_each(|waiting| waiting.answer(Err(error)));
    }

    /// Answers REQUEST_TIMED_OUT where the deadline has passed; the data stays and may commit.
    pub fn expire(&mut self, now: Instant) {
        self.fail(ErrorCode::RequestTimedOut, |w| w.deadline <= now);
    }

    fn fail(&mut self, error: ErrorCode, fails: impl Fn(&Waiting) -> bool) {
        for waiting in [&mut self.written, &mut self.committed].into_iter().filter(|it| !it.is_empty()) {
            let (failed, kept): (VecDeque<_>, _) = waiting.drain(..).partition(|w| fails(w) || w.answer.is_abandoned());
            *waiting = kept;
            failed.into_iter().for_each(|w| w.answer(Err(error)));
        }
    }

    /// The first that waits or, as far as can be told, the place for it.
    pub fn prefetch(&self) {
        for waiting in [&self.written, &self.committed] {
            prefetch::next_slot(&waiting.as_slices().0[..0]);
        }
    }

    /// Everyone who waits, with the way to answer them.
    pub fn into_pending(self) -> Vec<(PendingAck, Sender<AckResult>)> {
        let pending =
            |acks| move |Waiting { required, deadline, answer, .. }| (PendingAck { required, acks, deadline }, answer);
        let written = self.written.into_iter().map(pending(RequiredAcks::Leader));
        written.chain(self.committed.into_iter().map(pending(RequiredAcks::All))).collect()
    }

    /// True when nobody waits.
    pub fn is_empty(&self) -> bool {
        self.written.is_empty() && self.committed.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn completion_answers_exactly_those_below_the_committed_offset() {
        let mut acks = Acks::default();
        let far = Instant(1_000);
        let first = acks.wait_for(Offset(5), RequiredAcks::All, far);
        let second = acks.wait_for(Offset(9), RequiredAcks::All, far);
        let duplicate = acks.wait_for(Offset(5), RequiredAcks::All, far);
        acks.complete(Offset(9), Offset(5), || Instant(7));
        assert_eq!(first.try_take(), Some(Ok(()).into()));
        assert_eq!(duplicate.try_take(), Some(Ok(()).into()));
        assert_eq!(second.try_take(), None);
        acks.fail_all(ErrorCode::KafkaStorageError);
        assert_eq!(second.try_take().map(|it| it.result), Some(Err(ErrorCode::KafkaStorageError)));
        assert!(acks.is_empty());
    }

    #[test]
    fn a_producer_that_waited_for_followers_learns_when_its_own_batch_was_written() {
        let mut acks = Acks::default();
        let waiting = [1, 2, 3].map(|end| acks.wait_for(Offset(end), RequiredAcks::All, Instant(100)));
        acks.complete(Offset(1), Offset(0), || Instant(10));
        acks.complete(Offset(2), Offset(0), || Instant(20));
        acks.complete(Offset(2), Offset(1), || Instant(30));
        acks.expire(Instant(100));
        let written_at = waiting.map(|it| it.try_take().unwrap().written_at);
        assert_eq!(written_at, [Some(Instant(10)), Some(Instant(20)), None]);
    }

    #[test]
    fn only_the_late_ones_time_out() {
        let mut acks = Acks::default();
        let late = acks.wait_for(Offset(1), RequiredAcks::All, Instant(10));
        let patient = acks.wait_for(Offset(2), RequiredAcks::All, Instant(20));
        acks.expire(Instant(10));
        assert_eq!(late.try_take(), Some(Err(ErrorCode::RequestTimedOut).into()));
        assert_eq!(patient.try_take(), None);
    }
}
