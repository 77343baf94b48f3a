//! Lets a long loop of a handler share its core.

use crate::base::Instant;
use crate::ring::{clock, runtime};
use std::time::Duration;

/// How long a handler runs before the core's other tasks have their turn.
const SLICE: Duration = Duration::from_millis(5);

/// The time slice of one loop. It begins with the first step.
#[derive(Default)]
pub struct Pace {
    slice_ends: Option<Instant>,
}

impl Pace {
    /// Whether the slice is used up. Call it before each step.
    pub fn is_due(&mut self) -> bool {
        self.is_due_at(clock::mono())
    }

    /// Yields when the slice is used up. The ordered work of a request must be done before.
    pub async fn yield_if_due(&mut self) {
        self.yield_if_due_at(clock::mono()).await;
    }

    /// The same for a caller that has just read the clock.
    pub async fn yield_if_due_at(&mut self, now: Instant) {
        if self.is_due_at(now) {
            runtime::yield_now().await;
            self.slice_ends = None;
        }
    }

    fn is_due_at(&mut self, now: Instant) -> bool {
        now >= *self.slice_ends.get_or_insert(now.plus(SLICE))
    }
}
