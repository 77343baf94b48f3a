//! The moments at which a request passes from one phase to the next, for Kafka's `RequestMetrics`.
//!
//! Most are readings of the clock that were made for another purpose. The metrics add one reading for each send, and one
//! for a request that is answered or begins to wait in its first poll.

use super::RequestContext;
use crate::shard::{RequestKind, RequestTimes};
use corelog_base::Instant;
use corelog_protocol::ApiKey;
use corelog_ring::clock;
use std::cell::Cell;
use std::time::Duration;

/// A moment that has not come.
const NEVER: Instant = Instant(u64::MAX);

/// What only the handler knows about its request.
pub struct Marks {
    waits_since: Cell<Instant>,
    is_follower_fetch: Cell<bool>,
    /// A node's console looks at records. That is not the topic's traffic.
    pub(super) is_inspection: Cell<bool>,
}

impl Default for Marks {
    fn default() -> Self {
        Self { waits_since: Cell::new(NEVER), is_follower_fetch: Cell::new(false), is_inspection: Cell::new(false) }
    }
}

impl Marks {
    /// The request waits for others from `at` on, unless it did before. The rest of the handler is remote time.
    pub fn begin_wait(&self, at: Instant) {
        self.waits_since.set(self.waits_since.get().min(at));
    }

    /// As [`Self::begin_wait`]. Reads the clock only the first time.
    pub fn begin_wait_now(&self) {
        if self.waits_since.get() == NEVER {
            self.waits_since.set(clock::mono());
        }
    }

    /// The request is a fetch of a follower.
    pub fn set_follower_fetch(&self) {
        self.is_follower_fetch.set(true);
    }
}

/// See the module.
#[derive(Clone, Copy, Debug)]
pub struct Timeline {
    /// What the request is counted as.
    pub kind: RequestKind,
    received: Instant,
    /// When the handler started.
    pub began: Instant,
    waits_since: Instant,
    /// Set only if the handler ends before the connection's writer asks for its response.
    handled: Instant,
}

impl Timeline {
    /// For a request whose handler starts at `began`.
    pub fn new(key: ApiKey, began: Instant) -> Self {
        let received = clock::turn_began().min(began);
        Self { kind: RequestKind::Api(key), received, began, waits_since: NEVER, handled: NEVER }
    }

    /// The handler has ended in its first poll.
    pub fn handled_at_once(&mut self) {
        self.handled = clock::mono();
    }

    /// The handler goes on after its first poll. As in Kafka, the rest is remote time, except for the APIs that call the
    /// cores of their partitions: that is local work, and their handlers mark a wait themselves.
    pub fn continues(&mut self, ctx: &RequestContext) {
        use ApiKey::{DescribeLogDirs, DescribeProducers, Fetch, ListOffsets, OffsetForLeaderEpoch, Produce};
        let calls_partitions = matches!(
            ctx.api_key,
            Produce | Fetch | ListOffsets | OffsetForLeaderEpoch | DescribeProducers | DescribeLogDirs
        );
        if !calls_partitions || ctx.shard.is_controller() {
            self.waits_since = clock::mono();
        }
    }

    /// The handler has ended.
    pub fn take_marks(&mut self, ctx: &RequestContext) {
        self.waits_since = self.waits_since.min(ctx.marks.waits_since.get());
        if ctx.marks.is_follower_fetch.get() || (ctx.api_key == ApiKey::Fetch && ctx.shard.is_controller()) {
            self.kind = RequestKind::FollowerFetch;
        }
    }

    /// The phases of a request whose response was sent between `sending` and `sent`.
    pub fn times(&self, sending: Instant, sent: Instant, throttle: Duration) -> RequestTimes<Duration> {
        let handled = self.handled.min(sending);
        let waits_since = self.waits_since.max(self.began).min(handled);
        RequestTimes {
            queue: self.began.since(self.received),
            local: waits_since.since(self.began),
            remote: handled.since(waits_since),
            throttle,
            response_queue: sending.since(handled),
            send: sent.since(sending),
            total: sent.since(self.received),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_phases_add_up_to_the_total_whichever_marks_are_set() {
        for (waits_since, handled, expected) in [
            (NEVER, NEVER, [1, 90, 0, 0, 5]),
            (Instant(30), NEVER, [1, 20, 70, 0, 5]),
            (NEVER, Instant(12), [1, 2, 0, 88, 5]),
            // Another core can report a write with the time of a turn that began before the request.
            (Instant(3), NEVER, [1, 0, 90, 0, 5]),
        ] {
            let kind = RequestKind::Api(ApiKey::Produce);
            let timeline = Timeline { kind, received: Instant(9), began: Instant(10), waits_since, handled };
            let times = timeline.times(Instant(100), Instant(105), Duration::from_secs(1));
            let phases = [times.queue, times.local, times.remote, times.response_queue, times.send];
            assert_eq!(phases.map(|it| it.as_nanos()), expected);
            assert_eq!(phases.iter().sum::<Duration>(), times.total);
        }
    }
}
