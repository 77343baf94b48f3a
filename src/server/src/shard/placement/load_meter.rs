//! Measures a core's load and what its partitions contribute, and reports both to the balancer. A core without traffic
//! has no timer.

use super::planner::{CoreLoad, OVERLOADED, SATURATED, TopicLoad};
use super::relocation::Pins;
use crate::partition::Partition;
use crate::shard::{CONTROLLER, Shard};
use corelog_base::local::Event;
use corelog_base::{IdMap, Instant, TopicIdPartition, Uuid};
use corelog_ring::runtime;
use futures_lite::future::or;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

/// An overload shows within this time.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
/// Between two reports, unless an overload begins.
pub(super) const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// An append or read counts one unit of traffic, and one more for so many bytes, which cost about the same.
const BYTES_PER_UNIT: usize = 16 << 10;

/// One core's meter.
#[derive(Default)]
pub struct LoadMeter {
    is_enabled: Cell<bool>,
    /// The partitions with traffic since the last report.
    active: RefCell<Vec<TopicIdPartition>>,
    traffic_began: Event,
    /// The traffic of each partition in the last report.
    reported: RefCell<Vec<(TopicIdPartition, u32)>>,
    /// Partitions moved to or from this core, so the measurement has to start again.
    changed: Event,
}

impl LoadMeter {
    /// Counts an append or a read of so many bytes.
    pub fn record(&self, partition: &Partition, bytes: usize) {
        if !self.is_enabled.get() {
            return;
        }
        let before = partition.traffic.get();
        partition.traffic.set(before.saturating_add(1 + (bytes / BYTES_PER_UNIT) as u32));
        if before == 0 {
            let mut active = self.active.borrow_mut();
            active.push(partition.id);
            if active.len() == 1 {
                self.traffic_began.notify();
            }
        }
    }

    pub(super) fn restart(&self) {
        self.changed.notify();
    }

    pub(super) fn reported_traffic(&self) -> IdMap<TopicIdPartition, u32> {
        self.reported.borrow().iter().copied().collect()
    }

    /// Returns the traffic of each active partition, and begins a new count.
    fn take_counts(&self, shard: &Shard) -> Vec<(Rc<Partition>, u32)> {
        let partitions = self.active.take().into_iter().filter_map(|id| shard.partition(&id));
        partitions.map(|it| (it.clone(), it.traffic.take())).filter(|(_, traffic)| *traffic > 0).collect()
    }
}

/// The time and the thread's CPU time.
#[derive(Clone, Copy)]
struct Sample(Instant, Duration);

impl Sample {
    fn take(shard: &Shard) -> Self {
        Self(shard.now().mono, runtime::cpu_time())
    }

    fn load_since(self, earlier: Self) -> f64 {
        (self.1 - earlier.1).div_duration_f64(self.0.since(earlier.0).max(SAMPLE_INTERVAL))
    }
}

/// Runs on each core.
pub(super) async fn run(shard: Rc<Shard>) {
    let meter = &shard.placement.meter;
    meter.is_enabled.set(true);
    // Doubles while an overload lasts that the balancer cannot relieve.
    let mut urgent_after = SAMPLE_INTERVAL;
    while !shard.is_stopping() {
        if meter.active.borrow().is_empty() {
            meter.traffic_began.listen().await;
        }
        let changed = async {
            meter.changed.listen().await;
            None
        };
        let Some((used, waited, measured_for)) = or(changed, async { Some(measure(&shard, urgent_after).await) }).await
        else {
            meter.take_counts(&shard);
            urgent_after = SAMPLE_INTERVAL;
            continue;
        };
        let load = load_on_shared_cpu(used, waited);
        let is_starved = used <= OVERLOADED && load > OVERLOADED;
        urgent_after = if load > OVERLOADED { (urgent_after * 2).min(REPORT_INTERVAL) } else { SAMPLE_INTERVAL };
        let (core, report) = (shard.index, take_report(&shard, load, measured_for));
        shard.post(CONTROLLER, move |first| {
            first.placement.balancer.take_report(core, report, is_starved, first.now().mono)
        });
    }
}

/// The parts of the time in which the thread ran and waited for its CPU, and the time over which traffic was counted.
async fn measure(shard: &Shard, urgent_after: Duration) -> (f64, f64, Duration) {
    let (first, waited_before) = (Sample::take(shard), runtime::cpu_wait_time());
    let mut last = first;
    loop {
        runtime::sleep(SAMPLE_INTERVAL).await;
        let sample = Sample::take(shard);
        let (latest, elapsed) = (sample.load_since(last), sample.0.since(first.0));
        if latest > OVERLOADED && elapsed >= urgent_after {
            return (latest, 0.0, elapsed);
        }
        if elapsed >= REPORT_INTERVAL {
            let waited = runtime::cpu_wait_time().saturating_sub(waited_before).div_duration_f64(elapsed);
            return (sample.load_since(first), waited, elapsed);
        }
        last = sample;
    }
}

/// A thread that hardly sleeps is saturated, however little of its CPU others leave it. Shorter waits only delay its work.
fn load_on_shared_cpu(used: f64, waited: f64) -> f64 {
    if used + waited >= SATURATED { (used + waited).min(1.0) } else { used }
}

/// Divides `load` among the topics by their traffic, and begins a new count.
fn take_report(shard: &Shard, load: f64, measured_for: Duration) -> CoreLoad {
    let (mut topics, mut total, pins) = (IdMap::<Uuid, TopicLoad>::default(), 0, Pins::of(shard));
    let counts = shard.placement.meter.take_counts(shard);
    shard
        .placement
        .meter
        .reported
        .replace(counts.iter().map(|(partition, traffic)| (partition.id, *traffic)).collect());
    for (partition, traffic) in counts {
        let (traffic, topic_id) = (u64::from(traffic), partition.id.topic_id);
        total += traffic;
        if !pins.is_permanent(&partition) {
            let topic = topics.entry(topic_id).or_insert(TopicLoad {
                topic_id,
                load: 0.0,
                traffic: 0,
                partitions: 0,
                active: 0,
            });
            (topic.traffic, topic.active) = (topic.traffic + traffic, topic.active + 1);
        }
    }
    let partitions = shard.replicas.open();
    for id in partitions.keys() {
        topics.entry(id.topic_id).and_modify(|topic| topic.partitions += 1);
    }
    let complete = |topic: TopicLoad| TopicLoad {
        load: load * topic.traffic as f64 / total as f64,
        traffic: (topic.traffic as f64 / measured_for.as_secs_f64()).round() as u64,
        ..topic
    };
    let mut topics: Vec<_> = topics.into_values().map(complete).collect();
    topics.sort_unstable_by_key(|topic| topic.topic_id);
    CoreLoad { load, partitions: partitions.len(), topics, is_cooling_down: false }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_for_the_cpu_counts_only_for_a_thread_that_hardly_sleeps() {
        assert!(load_on_shared_cpu(0.3, 0.65) > OVERLOADED);
        assert!(load_on_shared_cpu(0.3, 0.4) < OVERLOADED);
    }
}
