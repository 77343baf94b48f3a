//! Lets the disk jobs that one turn has started end in one turn.
//!
//! A request with many partitions writes to several disks. If each disk's result moved its high watermarks alone, consumers
//! and followers would fetch once per disk.
//!
//! Invariant: a job that is done waits for the others for at most [`WAIT_MAX`], so a slow disk delays no other for longer.

use corelog_base::Instant;
use corelog_base::local::Event;
use corelog_ring::{clock, runtime};
use futures_lite::future::or;
use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::time::Duration;

const WAIT_MAX: Duration = Duration::from_millis(1);

/// The cohort of the current turn.
#[derive(Default)]
pub(super) struct Cohorts(RefCell<(Instant, Weak<Cohort>)>);

/// The jobs of one turn.
#[derive(Default)]
pub(super) struct Cohort {
    running: Cell<usize>,
    ended: Event,
}

impl Cohorts {
    /// Adds a job that starts now. It has to call [`Cohort::finish`].
    pub(super) fn join(&self) -> Rc<Cohort> {
        let (mut current, turn) = (self.0.borrow_mut(), clock::turn_began());
        let cohort = current.1.upgrade().filter(|_| current.0 == turn).unwrap_or_default();
        *current = (turn, Rc::downgrade(&cohort));
        cohort.running.update(|count| count + 1);
        cohort
    }
}

impl Cohort {
    /// The caller's job is done. Returns when the others are too, or late.
    pub(super) async fn finish(&self) {
        self.running.update(|count| count - 1);
        if self.running.get() == 0 {
            return self.ended.notify();
        }
        or(self.ended.listen(), runtime::sleep(WAIT_MAX)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::local::join_all;
    use corelog_ring::sim;

    #[test]
    fn jobs_of_one_turn_end_together_unless_one_is_late() {
        let ends = sim::run(1, async {
            let (cohorts, start) = (Cohorts::default(), clock::mono());
            let job = |(cohort, micros): (Rc<Cohort>, u64)| {
                Box::pin(async move {
                    runtime::sleep(Duration::from_micros(micros)).await;
                    cohort.finish().await;
                    clock::mono().since(start).as_micros()
                })
            };
            join_all([100, 4500, 5000].map(|micros| (cohorts.join(), micros)).map(job).into()).await
        });
        // The time is virtual, and each wake-up adds a little.
        assert!((1100..4500).contains(&ends[0]) && ends[1..].iter().all(|end| (5000..5500).contains(end)), "{ends:?}");
    }
}
