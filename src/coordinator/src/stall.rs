//! Bounds what piles up behind an append that does not commit. Below `min.insync.replicas` the high watermark stands
//! still, and such an append can be neither completed nor taken back. Pure.

use corelog_base::Instant;

/// Requests that may queue behind an overdue append.
const QUEUED_MAX: usize = 1_000;

/// The state of a coordinator's oldest uncommitted append.
#[derive(Default)]
pub struct Stall {
    overdue_at: Option<Instant>,
    queued: usize,
}

impl Stall {
    /// An append is uncommitted. Only the first call after [`end`](Self::end) sets the time.
    pub fn begin(&mut self, overdue_at: Instant) {
        self.overdue_at.get_or_insert(overdue_at);
    }

    /// The oldest append has its outcome.
    pub fn end(&mut self) {
        *self = Self::default();
    }

    /// A request has written something or waits for the log.
    pub fn note_queued(&mut self, now: Instant) {
        self.queued += usize::from(self.overdue_at.is_some_and(|at| at <= now));
    }

    /// True while requests have to be refused.
    pub fn is_full(&self) -> bool {
        self.queued >= QUEUED_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_requests_behind_an_overdue_append_count_towards_the_bound() {
        let mut stall = Stall::default();
        stall.begin(Instant(10));
        (0..QUEUED_MAX).for_each(|_| stall.note_queued(Instant(9)));
        stall.begin(Instant(20));
        (1..QUEUED_MAX).for_each(|_| stall.note_queued(Instant(10)));
        assert!(!stall.is_full());
        stall.note_queued(Instant(10));
        assert!(stall.is_full());
        stall.end();
        assert!(!stall.is_full());
    }
}
