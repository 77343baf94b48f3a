//! When an uneven cluster is worth balancing without a request. The threshold is wider than the planner's tolerance, and
//! has to be exceeded for some time, so that noise moves nothing.

use super::SETTLING_INTERVALS;
use super::planner::{Assignment, Inventory, Load};
use corelog_base::Instant;
use std::collections::BTreeMap;
use std::time::Duration;

/// A broker is uneven if it is further than this from the mean.
const THRESHOLD_PERCENT: i64 = 15;
/// Sizes and traffic vary by themselves, so they have to stay uneven for longer than counts.
const MEASURED_INTERVALS: u32 = 120;
/// Racks or large partitions can rule out a better layout. The planner then rests for this long.
const RETRY_INTERVALS: u32 = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Measure {
    Leaders,
    LedTraffic,
    Replicas,
    Bytes,
    Traffic,
}

impl Measure {
    const ALL: [Self; 5] = [Self::Leaders, Self::LedTraffic, Self::Replicas, Self::Bytes, Self::Traffic];

    fn of(self, load: &Load) -> i64 {
        match self {
            Self::Leaders => load.leaders,
            Self::LedTraffic => load.led_traffic,
            Self::Replicas => load.replicas,
            Self::Bytes => load.bytes,
            Self::Traffic => load.traffic,
        }
    }

    fn mean_and_threshold(self, loads: &BTreeMap<i32, Load>) -> (i64, i64) {
        let mean = loads.values().map(|load| self.of(load)).sum::<i64>() / loads.len().max(1) as i64;
        (mean, (mean.saturating_mul(THRESHOLD_PERCENT) / 100).max(self.limits().0))
    }

    /// The least threshold, and for how many intervals it must be exceeded.
    fn limits(self) -> (i64, u32) {
        match self {
            Self::Leaders | Self::Replicas => (1, SETTLING_INTERVALS),
            // Retention deletes whole segments, which have this size by default.
            Self::Bytes => (1 << 30, MEASURED_INTERVALS),
            Self::LedTraffic | Self::Traffic => (1 << 20, MEASURED_INTERVALS),
        }
    }
}

pub fn is_below_share(loads: &BTreeMap<i32, Load>, id: i32) -> bool {
    [Measure::Replicas, Measure::Bytes].into_iter().any(|measure| {
        let (mean, threshold) = measure.mean_and_threshold(loads);
        mean - measure.of(&loads[&id]) > threshold
    })
}

/// A broker that has been far from the mean for long enough.
struct Outlier {
    broker: i32,
    measure: Measure,
    mean: i64,
    /// A plan is worth its moves if it brings the broker at least this near.
    distance_wanted: i64,
}

#[derive(Debug, Default)]
pub struct Imbalance {
    /// By broker, measure, and whether the broker is above the mean.
    uneven_since: BTreeMap<(i32, Measure, bool), Instant>,
    failed_at: Option<Instant>,
}

impl Imbalance {
    /// The cluster is uneven, and the last search found no remedy.
    pub fn persists(&self) -> bool {
        self.failed_at.is_some() && !self.uneven_since.is_empty()
    }

    /// A better assignment of the partitions that are `movable`, if one is due.
    pub fn remedy(
        &mut self,
        inventory: &Inventory<'_>,
        movable: impl FnOnce() -> Assignment,
        interval: Duration,
        now: Instant,
    ) -> Option<Assignment> {
        let outliers = self.outliers(inventory, interval, now);
        if outliers.is_empty() || self.failed_at.is_some_and(|at| now.since(at) < interval * RETRY_INTERVALS) {
            return None;
        }
        let (of_leaders, of_replicas): (Vec<_>, Vec<_>) =
            outliers.iter().partition(|it| it.measure <= Measure::LedTraffic);
        let movable = movable();
        let attempt = |outliers: &[&Outlier], balance: &dyn Fn(&mut Assignment)| {
            outliers.first()?;
            let mut proposed = movable.clone();
            balance(&mut proposed);
            let loads = inventory.loads(&proposed);
            let is_helped = |it: &&Outlier| (it.measure.of(&loads[&it.broker]) - it.mean).abs() <= it.distance_wanted;
            outliers.iter().any(is_helped).then_some(proposed)
        };
        let found = attempt(&of_replicas, &|it| inventory.balance(it))
            .or_else(|| attempt(&of_leaders, &|it| inventory.balance_leaders(it)));
        self.failed_at = found.is_none().then_some(now);
        found
    }

    fn outliers(&mut self, inventory: &Inventory<'_>, interval: Duration, now: Instant) -> Vec<Outlier> {
        let mut loads = inventory.loads(&Assignment::new());
        loads.retain(|id, _| inventory.targets.contains(id));
        let (known, mut outliers) = (std::mem::take(&mut self.uneven_since), Vec::new());
        for measure in Measure::ALL {
            let ((mean, threshold), (_, intervals)) = (measure.mean_and_threshold(&loads), measure.limits());
            let excesses = loads.iter().map(|(id, load)| (*id, measure.of(load) - mean));
            for (broker, excess) in excesses.filter(|(_, excess)| excess.abs() > threshold) {
                let key = (broker, measure, excess > 0);
                let since = known.get(&key).copied().unwrap_or(now);
                self.uneven_since.insert(key, since);
                if now.since(since) >= interval * intervals {
                    outliers.push(Outlier { broker, measure, mean, distance_wanted: excess.abs() - threshold / 2 - 1 });
                }
            }
        }
        outliers
    }
}
