//! Traffic by topic, and partitions: sizes and offsets.

use super::mbean::MBeanType;
use super::ranking::Candidate;
use super::recent::{Recent, TOPIC_COUNTERS};
use super::replication::Replica;
use super::{FamilyOf, Snapshot};
use crate::admin::text::{Family, Kind, Text};
use corelog_base::Uuid;
use corelog_server::monitor::{CoreFacts, Counted, Fetches, PartitionFacts, Produces};
use std::collections::HashMap;

/// Topics with lines of their own; the others are summed.
pub const TOPICS_MAX: usize = 1000;
/// Partitions with lines of their own.
pub const PARTITIONS_MAX: usize = 2000;
/// A wider topic gets lines for its partitions only in the room that all others leave.
const WIDE_TOPIC_PARTITIONS: usize = PARTITIONS_MAX / 4;
/// The label of what is summed.
pub const OTHERS: &str = "(others)";

pub const BROKER_TOPIC_METRICS: MBeanType = MBeanType("kafka.server", "BrokerTopicMetrics");

/// This broker's topics by their claim to series, in every family: the unhealthy, then the busiest.
#[derive(Default)]
pub struct TopicOrder<'a>(HashMap<&'a str, usize>);

impl TopicOrder<'_> {
    /// The first `TOPICS_MAX` of `items` by their topics' claims, and the others. Without others the order stays.
    pub fn split<'t, T>(&self, items: impl Iterator<Item = T>, topic: impl Fn(&T) -> &'t str) -> (Vec<T>, Vec<T>) {
        let mut shown = Vec::from_iter(items);
        if shown.len() <= TOPICS_MAX {
            return (shown, Vec::new());
        }
        shown.sort_by_cached_key(|item| self.rank(topic(item)));
        let others = shown.split_off(TOPICS_MAX);
        (shown, others)
    }

    /// The `partitions` with lines of their own, and the others. Each topic's partitions stand together. A topic is shown
    /// whole or not at all, because half of one would look like a small one.
    pub fn split_partitions<'t, P: Copy>(&self, partitions: &[P], topic: impl Fn(&P) -> &'t str) -> (Vec<P>, Vec<P>) {
        if partitions.len() <= PARTITIONS_MAX {
            return (partitions.to_vec(), Vec::new());
        }
        let mut topics = Vec::from_iter(partitions.chunk_by(|a, b| topic(a) == topic(b)));
        topics.sort_by_cached_key(|it| (it.len() > WIDE_TOPIC_PARTITIONS, self.rank(topic(&it[0]))));
        let mut room = PARTITIONS_MAX;
        let (shown, mut others): (Vec<_>, Vec<_>) =
            topics.into_iter().partition(|it| room.checked_sub(it.len()).map(|left| room = left).is_some());
        others.sort_by_cached_key(|it| self.rank(topic(&it[0])));
        (shown.concat(), others.concat())
    }

    fn rank(&self, topic: &str) -> usize {
        self.0.get(topic).copied().unwrap_or(usize::MAX)
    }
}

/// All of it.
pub fn write<'a>(snapshot: &Snapshot, replicas: &[Replica<'a>], recent: &mut Recent, out: &mut Text) -> TopicOrder<'a> {
    let order = traffic(snapshot, replicas, recent, out);
    let (shown, left_out) = order.split_partitions(replicas, |it| &it.0.name.topic);
    let [shown_facts, left_out_facts] = [&shown, &left_out].map(|it| Vec::from_iter(it.iter().map(|it| it.0)));
    by_partition(snapshot, &shown_facts, &left_out_facts, out);
    let help = "Partitions omitted from per-partition metrics; topic totals still include them.";
    out.gauge("corelog_metrics_partitions_left_out", help, left_out.len());
    super::replication::write(snapshot, &[&shown[..], &left_out].concat(), shown.len(), recent, out);
    order
}

/// By topic name and partition. Names are compared once per topic, not per partition.
pub fn sorted_replicas(cores: &[CoreFacts]) -> Vec<Replica<'_>> {
    let mut by_id: Vec<Replica> = cores.iter().flat_map(|core| core.partitions.iter().zip(&core.replicas)).collect();
    by_id.sort_unstable_by_key(|(p, _)| (u128::from_be_bytes(p.id.topic_id.0), p.id.partition));
    let mut topics: Vec<&[Replica]> = per_topic(&by_id).collect();
    topics.sort_by_key(|replicas| &replicas[0].0.name.topic);
    topics.concat()
}

/// The replicas of each topic.
pub fn per_topic<'a, 'b>(sorted: &'a [Replica<'b>]) -> impl Iterator<Item = &'a [Replica<'b>]> {
    sorted.chunk_by(|a, b| a.0.id.topic_id == b.0.id.topic_id)
}

/// Name and help of the counters of a topic, in the order of [`counters`].
const COUNTERS: [(&str, &str); TOPIC_COUNTERS] = [
    ("BytesInPerSec", "Bytes received from producers"),
    ("BytesOutPerSec", "Record bytes sent in fetch responses"),
    ("MessagesInPerSec", "Records received from producers"),
    ("TotalProduceRequestsPerSec", "Produce requests, counted per partition"),
    ("TotalFetchRequestsPerSec", "Fetch requests, counted per partition"),
    ("FailedFetchRequestsPerSec", "Failed fetch requests, counted per partition"),
    ("FailedProduceRequestsPerSec", "Failed produce requests, counted per partition."),
];

fn counters(produced: Produces, fetched: Fetches) -> [u64; TOPIC_COUNTERS] {
    [
        produced.bytes,
        fetched.bytes,
        produced.records,
        produced.produces,
        fetched.fetches,
        fetched.failed,
        produced.failed,
    ]
}

fn candidates(cores: &[CoreFacts], topics: &[&[Replica]]) -> Vec<Candidate<Uuid, TOPIC_COUNTERS>> {
    fn by_id<'a, T: Counted + 'a>(counts: impl Iterator<Item = &'a (Uuid, T)>) -> HashMap<Uuid, T> {
        let mut sums = HashMap::new();
        counts.for_each(|(id, more)| {
            _ = sums.entry(*id).and_modify(|sum: &mut T| *sum = sum.plus(*more)).or_insert(*more)
        });
        sums
    }
    let produced = by_id(cores.iter().flat_map(|core| &core.produced_by_topic));
    let fetched = by_id(cores.iter().flat_map(|core| &core.fetched_by_topic));
    let candidate = |replicas: &&[Replica]| {
        let key = replicas[0].0.id.topic_id;
        let produced = replicas.iter().fold(produced.get(&key).copied().unwrap_or_default(), |sum, (it, _)| {
            sum.plus(Produces { produces: it.produces, bytes: it.bytes_in, records: it.records_in, failed: 0 })
        });
        let is_unhealthy =
            replicas.iter().any(|(it, state)| it.leads && (it.under_min_isr || state.in_sync < state.replicas));
        Candidate { key, counters: counters(produced, fetched.get(&key).copied().unwrap_or_default()), is_unhealthy }
    };
    topics.iter().map(candidate).collect()
}

fn traffic<'a>(snapshot: &Snapshot, replicas: &[Replica<'a>], recent: &mut Recent, out: &mut Text) -> TopicOrder<'a> {
    let topics = Vec::from_iter(per_topic(replicas));
    let (candidates, name) = (candidates(&snapshot.cores, &topics), |index: usize| &*topics[index][0].0.name.topic);
    let (mut order, others) = recent.rank_topics(&candidates, TOPICS_MAX);
    let ranks = TopicOrder(order.iter().enumerate().map(|(rank, index)| (name(*index), rank)).collect());
    let summed = order.split_off(order.len().min(TOPICS_MAX));
    order.sort_unstable();
    let samples = |family: &mut Family, own: &dyn Fn(usize) -> u64, others: u64| {
        order.iter().for_each(|index| family.sample(&[("topic", &name(*index))], own(*index)));
        if !summed.is_empty() {
            family.sample(&[("topic", &OTHERS)], others);
        }
    };
    for (at, (mbean, help)) in COUNTERS.into_iter().enumerate() {
        let of_core = |it: &CoreFacts| {
            let produced = Produces {
                produces: it.produces,
                bytes: it.bytes_in,
                records: it.records_in,
                failed: it.produces_failed,
            };
            counters(produced, it.fetched)[at]
        };
        let (mbean, total) = (BROKER_TOPIC_METRICS.meter(mbean), snapshot.cores.iter().map(of_core).sum::<u64>());
        let all = |family: &mut Family| {
            family.sample(&[], total);
            samples(family, &|index| candidates[index].counters[at], others[at]);
        };
        if at + 1 < TOPIC_COUNTERS {
            mbean.write(out, &format!("{help}; the series without a topic is the broker's total."), all);
        } else {
            // Queries for corelog's own name expect one series, and would count those of the topics a second time.
            mbean.write_own(out, help, |family| family.sample(&[], total));
            mbean.write_jmx(out, help, all);
        }
    }
    for name in ["ProduceMessageConversionsPerSec", "FetchMessageConversionsPerSec"] {
        BROKER_TOPIC_METRICS.meter(name).write_jmx_value(out, "Always 0: no other record format is served.", Some(0));
    }
    let mut family =
        out.family("corelog_topic_log_size_bytes", Kind::Gauge, "Size of the topic's logs on this broker, in bytes.");
    let size_bytes = |index: usize| topics[index].iter().map(|it| it.0.size_bytes).sum();
    samples(&mut family, &size_bytes, summed.iter().copied().map(size_bytes).sum());
    out.gauge(
        "corelog_metrics_topics_summed",
        "Topics summed under the label (others) because the series limit was reached.",
        summed.len(),
    );
    ranks
}

/// Writes a gauge that can be added up. For dashboards that do so, the partitions without series of their own are summed by topic.
pub fn write_summable<'a, P: Copy>(
    out: &mut Text,
    (name, help): (&str, &str),
    (shown, left_out): (&[P], &[P]),
    sample: impl Fn(P) -> (&'a str, i32, u64),
) {
    let left_out = if out.follows_jmx() { left_out } else { &[] };
    let mut family = out.family(name, Kind::Gauge, help);
    for (topic, partition, value) in shown.iter().copied().map(&sample) {
        family.sample(&[("topic", &topic), ("partition", &partition)], value);
    }
    let mut sums: Vec<(&str, u64)> = Vec::new();
    for (topic, _, value) in left_out.iter().copied().map(&sample) {
        let is_full = sums.len() > TOPICS_MAX;
        match sums.last_mut() {
            Some((last, sum)) if is_full || *last == topic => *sum += value,
            _ => sums.push((if sums.len() < TOPICS_MAX { topic } else { OTHERS }, value)),
        }
    }
    sums.iter().for_each(|(topic, sum)| family.sample(&[("topic", topic), ("partition", &OTHERS)], sum));
}

fn by_partition(snapshot: &Snapshot, shown: &[&PartitionFacts], left_out: &[&PartitionFacts], out: &mut Text) {
    let summable: [FamilyOf<PartitionFacts, u64>; 3] = [
        ("kafka_log_log_size", "Size of the partition's log, in bytes.", |p| p.size_bytes),
        ("kafka_log_log_numlogsegments", "Segments in the partition's log.", |p| p.segments as u64),
        ("kafka_cluster_partition_underminisr", "1 if the ISR is smaller than min.insync.replicas.", |p| {
            u64::from(p.leads && p.under_min_isr)
        }),
    ];
    for (name, help, value) in summable {
        write_summable(out, (name, help), (shown, left_out), |p| (&p.name.topic, p.name.partition, value(p)));
    }
    let families: [FamilyOf<PartitionFacts, i64>; 4] = [
        ("kafka_log_log_logstartoffset", "Log start offset of the partition.", |p| p.start.0),
        ("kafka_log_log_logendoffset", "Log end offset of the partition.", |p| p.end.0),
        ("kafka_topic_partition_oldest_offset", "Log start offset of the partition.", |p| p.start.0),
        ("kafka_topic_partition_current_offset", "High watermark of the partition.", |p| p.high_watermark.0),
    ];
    for (name, help, value) in families {
        let mut family = out.family(name, Kind::Gauge, help);
        // kafka_exporter has one series for a partition in the whole cluster, and dashboards sum them.
        let of_every_replica = snapshot.member.is_none() || !name.starts_with("kafka_topic_partition_");
        for p in shown.iter().filter(|p| p.leads || of_every_replica) {
            family.sample(&[("topic", &p.name.topic), ("partition", &p.name.partition)], value(p));
        }
    }
    let help = "Future record timestamp that blocks deletion by retention.ms, in seconds since the Unix epoch.";
    let mut family = out.family("corelog_log_future_record_timestamp_seconds", Kind::Gauge, help);
    for p in shown {
        if let Some(until) = p.held_up_until {
            family.sample(&[("topic", &p.name.topic), ("partition", &p.name.partition)], until.0 / 1000);
        }
    }
}
