//! Keeps the requests of many connections, each of which is short, from adding up to one long turn.
//!
//! Produce and Fetch are exempt: they are what this protects.

use corelog_base::local::Lock;
use corelog_ring::runtime;
use std::cell::Cell;
use std::time::Duration;

const SLICE: Duration = Duration::from_millis(2);

/// The time that one core has spent on starting requests since it last yielded here.
#[derive(Default)]
pub struct StartBudget {
    spent: Cell<Duration>,
    queue: Lock,
}

impl StartBudget {
    pub fn charge(&self, time: Duration) {
        self.spent.set(self.spent.get() + time);
    }

    pub fn is_spent(&self) -> bool {
        self.spent.get() >= SLICE
    }

    /// Waiters go on in order, as many in each turn as fit into the slice.
    pub async fn renew(&self) {
        let _first = self.queue.lock().await;
        if self.is_spent() {
            runtime::yield_now().await;
            self.spent.take();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::rc::Rc;

    #[test]
    fn another_task_runs_between_the_requests_of_a_burst() {
        runtime::block_on_test(async {
            let (budget, started) = (Rc::new(StartBudget::default()), Rc::new(Cell::new(0)));
            for (budget, started) in vec![(budget, started.clone()); 100] {
                runtime::spawn(async move {
                    budget.renew().await;
                    budget.charge(SLICE);
                    started.update(|count| count + 1);
                })
                .detach();
            }
            let mut seen = 0;
            while seen < 100 {
                assert!(started.get() <= seen + 2, "{seen} to {}", started.get());
                seen = started.get();
                runtime::let_others_run().await;
            }
        });
    }
}
