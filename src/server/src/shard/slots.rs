//! Slots that the cores share, such as those for sessions: one is taken when a session begins and given back when it
//! ends, never per request.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// How many batches of dead letters a node has in flight.
pub const DEAD_LETTER_BATCHES_MAX: usize = 16;

/// So many places for all cores together.
pub struct Slots {
    max: usize,
    taken: AtomicUsize,
}

/// One place; given back when dropped.
pub struct Slot(Arc<Slots>);

impl Slots {
    /// `max` free places.
    pub fn new(max: usize) -> Arc<Self> {
        Arc::new(Self { max, taken: AtomicUsize::new(0) })
    }

    /// How many there are, free or not.
    pub fn max(&self) -> usize {
        self.max
    }

    /// A place, where one is free.
    pub fn take(self: &Arc<Self>) -> Option<Slot> {
        let one_more = |taken: usize| (taken < self.max).then_some(taken + 1);
        self.taken.try_update(Ordering::Relaxed, Ordering::Relaxed, one_more).ok()?;
        Some(Slot(self.clone()))
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.0.taken.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_is_free_again_when_it_is_given_back() {
        let slots = Slots::new(2);
        let (first, second) = (slots.take(), slots.take());
        assert!(first.is_some() && second.is_some() && slots.take().is_none());
        drop(first);
        assert!(slots.take().is_some());
        assert!(Slots::new(0).take().is_none());
    }
}
