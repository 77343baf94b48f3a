//! Lets a long loop of a handler share its core.

use corelog_base::Instant;
use corelog_ring::{clock, runtime};
use std::time::Duration;

/// Steps of about a microsecond read the clock once in so many.
const SHORT_STEPS: usize = 256;
/// How long a handler runs before the core's other tasks have their turn.
const SLICE: Duration = Duration::from_millis(5);

/// The time slice of one loop. It begins with the first step.
#[derive(Default)]
pub struct Pace {
    slice_ends: Option<Instant>,
}

impl Pace {
    /// Whether the loop has run for longer than `slice`. Call it before each step.
    pub fn has_run_for(&mut self, slice: Duration) -> bool {
        self.is_past(slice, clock::mono())
    }

    /// As [`Self::yield_if_due`], before the step with this number in a loop of short steps.
    pub async fn yield_if_due_at_step(&mut self, step: usize) {
        if step % SHORT_STEPS == SHORT_STEPS - 1 {
            self.yield_if_due().await;
        }
    }

    /// Yields when the slice is used up. The ordered work of a request must be done before.
    pub async fn yield_if_due(&mut self) {
        self.yield_if_due_at(clock::mono()).await;
    }

    /// The same for a caller that has just read the clock.
    pub async fn yield_if_due_at(&mut self, now: Instant) {
        if self.is_past(SLICE, now) {
            runtime::yield_now().await;
            self.slice_ends = None;
        }
    }

    /// Collects `items`, each of which takes a short step to compute.
    pub async fn collect<T>(items: impl Iterator<Item = T>) -> Vec<T> {
        let (mut all, mut pace) = (Vec::with_capacity(items.size_hint().0), Self::default());
        for item in items {
            all.push(item);
            pace.yield_if_due_at_step(all.len()).await;
        }
        all
    }

    fn is_past(&mut self, slice: Duration, now: Instant) -> bool {
        now >= *self.slice_ends.get_or_insert(now.plus(slice))
    }
}
