//! Starts the calls of a large request a few hundred at a time, so that they hold neither this core nor those that they go to.

use corelog_base::local::{join_all, join_all_with_one_waker};
use corelog_ring::runtime;
use futures_lite::future::or;
use std::pin::Pin;
use std::time::Duration;

/// About a millisecond of work.
pub const CALLS_PER_ROUND: usize = 512;
/// After this time the next round starts anyway: one partition that waits for a follower must not hold up all others.
const ROUND_WAIT_MAX: Duration = Duration::from_millis(10);

enum Round<'a, T> {
    Done(Vec<T>),
    Waiting(Pin<Box<dyn Future<Output = Vec<T>> + 'a>>),
}

/// The rounds of one request. Not for Produce and Fetch, which the connection's next request could overtake.
pub struct Rounds<'a, T>(Vec<Round<'a, T>>);

impl<'a, T> Rounds<'a, T> {
    pub fn new() -> Self {
        Self(Vec::new())
    }

    /// Starts `calls` in the first poll, and returns when the next round may start.
    pub async fn run(&mut self, calls: Vec<impl Future<Output = T> + Unpin + 'a>)
    where
        T: 'a,
    {
        let mut round = Box::pin(join_all_with_one_waker(calls));
        let timeout = async {
            runtime::sleep(ROUND_WAIT_MAX).await;
            None
        };
        let results = or(async { Some(round.as_mut().await) }, timeout).await;
        self.0.push(results.map_or(Round::Waiting(round), Round::Done));
        runtime::yield_now().await;
    }

    /// Starts the last calls in the first poll, and returns all results in order. A single round costs no timer or yield.
    pub async fn finish(self, calls: Vec<impl Future<Output = T> + Unpin>) -> Vec<T> {
        let last = join_all(calls).await;
        if self.0.is_empty() {
            return last;
        }
        let mut all = Vec::new();
        for round in self.0 {
            all.extend(match round {
                Round::Done(results) => results,
                Round::Waiting(round) => round.await,
            });
            runtime::yield_now().await;
        }
        all.extend(last);
        all
    }
}

/// As [`join_all`], for a number of calls that a client chooses. A call is taken from `calls` when its round starts.
pub async fn join_in_rounds<F: Future + Unpin>(mut calls: impl Iterator<Item = F>) -> Vec<F::Output> {
    let mut rounds = Rounds::new();
    loop {
        let round: Vec<F> = calls.by_ref().take(CALLS_PER_ROUND).collect();
        if round.len() < CALLS_PER_ROUND {
            return rounds.finish(round).await;
        }
        rounds.run(round).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::local::oneshot;
    use std::cell::Cell;
    use std::future::{poll_fn, ready};

    #[test]
    fn one_poll_starts_at_most_one_round() {
        runtime::block_on_test(async {
            for count in [0, 1, CALLS_PER_ROUND, 2_000, 20_000] {
                let started = Cell::new(0);
                let calls = (0..count).inspect(|_| started.update(|it| it + 1)).map(ready);
                let mut joined = std::pin::pin!(join_in_rounds(calls));
                let results = poll_fn(|cx| {
                    let poll = joined.as_mut().poll(cx);
                    assert!(started.take() <= CALLS_PER_ROUND);
                    assert!(poll.is_ready() || count >= CALLS_PER_ROUND);
                    poll
                });
                assert_eq!(results.await, Vec::from_iter(0..count));
            }
        });
    }

    #[test]
    fn calls_that_wait_do_not_keep_later_rounds_from_starting() {
        // More than the wakers that glommio allows a task.
        const CALLS: usize = 40_000;
        runtime::block_on_test(async {
            let mut senders = Vec::new();
            let calls = (0..CALLS).map(|_| {
                let (sender, receiver) = oneshot();
                senders.push(sender);
                if senders.len() == CALLS {
                    senders.drain(..).enumerate().for_each(|(index, sender)| sender.send(index));
                }
                receiver
            });
            assert_eq!(join_in_rounds(calls).await, Vec::from_iter((0..CALLS).map(Ok)));
        });
    }
}
