//! On the first core: collects the cores' loads, asks the planner, and has its moves performed.

use super::load_meter::{self, REPORT_INTERVAL};
use super::planner::{self, CoreLoad, OVERLOADED, TopicMove};
use super::relocation;
use crate::shard::{CONTROLLER, Shard, ShardIndex};
use corelog_base::local::Event;
use corelog_base::{Backoff, Instant};
use corelog_ring::runtime;
use futures_lite::future::or;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

/// A core that has not reported for so long has no traffic.
const REPORT_VALID_FOR: Duration = REPORT_INTERVAL.saturating_mul(2);
/// Cores that an overload needed are left alone for so long: the next burst may follow.
const COOL_DOWN: Duration = Duration::from_secs(5);
/// A core that other threads have starved counts as full for so long. Once relieved it looks idle, and would get its work back.
const STARVED_FOR: Duration = Duration::from_secs(20);
/// After an abandoned move. It doubles with each further one, since each pauses requests for nothing.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(10));

#[derive(Default)]
struct CoreState {
    report: CoreLoad,
    valid_until: Instant,
    cool_down_until: Instant,
    starved_until: Instant,
}

/// Empty on the other cores.
#[derive(Default)]
pub(in crate::shard) struct Balancer {
    cores: RefCell<Vec<CoreState>>,
    has_report: Cell<bool>,
    has_overload: Cell<bool>,
    reported: Event,
}

impl Balancer {
    pub(super) fn take_report(&self, core: ShardIndex, report: CoreLoad, is_starved: bool, now: Instant) {
        self.has_overload.update(|before| before || report.load > OVERLOADED);
        self.has_report.set(true);
        if let Some(state) = self.cores.borrow_mut().get_mut(core.0) {
            (state.report, state.valid_until) = (report, now.plus(REPORT_VALID_FOR));
            if is_starved {
                state.starved_until = now.plus(STARVED_FOR);
            }
        }
        self.reported.notify();
    }

    async fn until(&self, flag: &Cell<bool>) {
        while !flag.get() {
            self.reported.listen().await;
        }
    }

    fn loads(&self, now: Instant) -> Vec<CoreLoad> {
        let load = |(index, state): (usize, &CoreState)| {
            let is_cooling_down = now < state.cool_down_until;
            let least = if now < state.starved_until { OVERLOADED } else { 0.0 };
            if now < state.valid_until {
                return CoreLoad { load: state.report.load.max(least), is_cooling_down, ..state.report.clone() };
            }
            // It may still be busy with connections or compaction.
            let load = runtime::load_of(index).unwrap_or_default().max(least);
            CoreLoad { load, partitions: state.report.partitions, topics: Vec::new(), is_cooling_down }
        };
        self.cores.borrow().iter().enumerate().map(load).collect()
    }

    /// The expected loads stand in for the reports of the cores involved, until those have measured again.
    fn note_moves(&self, moves: &[TopicMove], expected: &[CoreLoad], now: Instant, cool_down: Duration) {
        let mut cores = self.cores.borrow_mut();
        for ShardIndex(core) in moves.iter().flat_map(|it| it.to.iter().map(|(to, _)| *to).chain([it.from])) {
            let CoreLoad { load, partitions, .. } = expected[core];
            cores[core] = CoreState {
                report: CoreLoad { load, partitions, ..CoreLoad::default() },
                valid_until: now.plus(REPORT_VALID_FOR),
                cool_down_until: cores[core].cool_down_until.max(now.plus(cool_down)),
                starved_until: cores[core].starved_until,
            };
        }
    }
}

/// Starts this core's part in balancing, if partitions may move.
pub fn start(shard: &Rc<Shard>) {
    if shard.shard_count() == 1 || !shard.shared.config.move_partitions {
        return;
    }
    runtime::spawn(load_meter::run(shard.clone())).detach();
    if shard.index == CONTROLLER {
        shard.placement.balancer.cores.borrow_mut().resize_with(shard.shard_count(), CoreState::default);
        runtime::spawn(run(shard.clone())).detach();
    }
}

async fn run(shard: Rc<Shard>) {
    let (balancer, mut backoff, mut gather_at) = (&shard.placement.balancer, BACKOFF, None);
    while !shard.is_stopping() {
        balancer.until(&balancer.has_report).await;
        // By then all cores that have traffic have reported it.
        let due = *gather_at.get_or_insert(shard.now().mono.plus(REPORT_INTERVAL));
        or(balancer.until(&balancer.has_overload), runtime::sleep_until(due)).await;
        balancer.has_overload.set(false);
        let now = shard.now().mono;
        let mut loads = balancer.loads(now);
        let (mut moves, mut cool_down) = (planner::spread(&mut loads), COOL_DOWN);
        if moves.is_empty() && now >= due {
            balancer.has_report.set(false);
            (moves, cool_down, gather_at) = (planner::gather(&mut loads), Duration::ZERO, None);
        }
        if moves.is_empty() {
            continue;
        }
        let outcome = relocation::perform(&shard, &moves).await;
        if outcome.moved > 0 {
            tracing::debug!(partitions = outcome.moved, "moved partitions between cores");
            balancer.note_moves(&moves, &loads, shard.now().mono, cool_down);
            backoff.reset();
        } else if outcome.is_abandoned {
            runtime::sleep(backoff.next_exact()).await;
        } else {
            // Nothing could move. The same reports would give the same plan.
            balancer.note_moves(&moves, &balancer.loads(now), now, Duration::ZERO);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_starved_core_counts_as_full_after_it_was_relieved() {
        let (balancer, start) = (Balancer::default(), Instant(1));
        balancer.cores.borrow_mut().push(CoreState::default());
        let load_after = |load, is_starved, at: Instant| {
            balancer.take_report(ShardIndex(0), CoreLoad { load, ..CoreLoad::default() }, is_starved, at);
            balancer.loads(at)[0].load
        };
        assert!(load_after(1.0, true, start) > OVERLOADED);
        assert!(load_after(0.1, false, start.plus(COOL_DOWN)) >= OVERLOADED);
        assert!(load_after(0.1, false, start.plus(STARVED_FOR)) < OVERLOADED);
    }
}
