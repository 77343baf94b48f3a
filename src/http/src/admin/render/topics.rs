//! Traffic by topic, and partitions: sizes and offsets.

use super::mbean::MBeanType;
use super::recent::Recent;
use super::replication::Replica;
use super::{FamilyOf, Snapshot};
use crate::admin::text::{Family, Kind, Text};
use corelog_base::Uuid;
use corelog_server::monitor::{CoreFacts, Counted, Fetches, PartitionFacts, Produces};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

type TopicFamily = (&'static str, &'static str, u64, fn(&TopicSum) -> u64);

/// Topics with lines of their own; the others are summed.
pub const TOPICS_MAX: usize = 1000;
/// Partitions with lines of their own: those of the first topics by name, as long as they fit.
pub const PARTITIONS_MAX: usize = 2000;
/// The label of what is summed.
pub const OTHERS: &str = "(others)";

pub const BROKER_TOPIC_METRICS: MBeanType = MBeanType("kafka.server", "BrokerTopicMetrics");

#[derive(Default)]
struct TopicSum {
    produced: Produces,
    fetched: Fetches,
    size_bytes: u64,
}

impl TopicSum {
    fn add(&mut self, other: &Self) {
        self.produced = self.produced.plus(other.produced);
        self.fetched = self.fetched.plus(other.fetched);
        self.size_bytes += other.size_bytes;
    }
}

/// All of it.
pub fn write(snapshot: &Snapshot, replicas: &[Replica], recent: &mut Recent, out: &mut Text) {
    let partitions: Vec<&PartitionFacts> = replicas.iter().map(|(partition, _)| *partition).collect();
    traffic(snapshot, replicas, out);
    let shown = with_own_series(&partitions);
    by_partition(snapshot, shown, &partitions[shown.len()..], out);
    let help = "Partitions omitted from per-partition metrics; topic totals still include them.";
    out.gauge("corelog_metrics_partitions_left_out", help, partitions.len() - shown.len());
    super::replication::write(snapshot, replicas, shown.len(), recent, out);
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

fn by_topic(snapshot: &Snapshot, replicas: &[Replica]) -> (BTreeMap<Arc<str>, TopicSum>, usize) {
    let mut topics: BTreeMap<Arc<str>, TopicSum> = BTreeMap::new();
    let mut names: HashMap<Uuid, Arc<str>> = HashMap::new();
    for replicas in per_topic(replicas) {
        let (first, _) = replicas[0];
        names.insert(first.id.topic_id, first.name.topic.clone());
        let sum = topics.entry(first.name.topic.clone()).or_default();
        for (facts, _) in replicas {
            let (produces, bytes, records) = (facts.produces, facts.bytes_in, facts.records_in);
            sum.produced = sum.produced.plus(Produces { produces, bytes, records, failed: 0 });
            sum.size_bytes += facts.size_bytes;
        }
    }
    for (id, fetched) in snapshot.cores.iter().flat_map(|core| &core.fetched_by_topic) {
        if let Some(topic) = names.get(id).and_then(|name| topics.get_mut(name)) {
            topic.fetched = topic.fetched.plus(*fetched);
        }
    }
    for (id, produced) in snapshot.cores.iter().flat_map(|core| &core.produced_by_topic) {
        if let Some(topic) = names.get(id).and_then(|name| topics.get_mut(name)) {
            topic.produced = topic.produced.plus(*produced);
        }
    }
    let summed = topics.len().saturating_sub(TOPICS_MAX);
    if summed > 0 {
        let first_other = topics.keys().nth(TOPICS_MAX).cloned();
        let others = first_other.map(|first| topics.split_off(&first)).unwrap_or_default();
        let mut sum = TopicSum::default();
        others.values().for_each(|other| sum.add(other));
        topics.insert(OTHERS.into(), sum);
    }
    (topics, summed)
}

fn traffic(snapshot: &Snapshot, replicas: &[Replica], out: &mut Text) {
    let (topics, summed) = by_topic(snapshot, replicas);
    let all = |value: fn(&CoreFacts) -> u64| snapshot.cores.iter().map(value).sum::<u64>();
    let families: [TopicFamily; 6] = [
        ("BytesInPerSec", "Bytes received from producers", all(|c| c.bytes_in), |t| t.produced.bytes),
        ("MessagesInPerSec", "Records received from producers", all(|c| c.records_in), |t| t.produced.records),
        ("TotalProduceRequestsPerSec", "Produce requests, counted per partition", all(|c| c.produces), |t| {
            t.produced.produces
        }),
        ("BytesOutPerSec", "Record bytes sent in fetch responses", all(|c| c.fetched.bytes), |t| t.fetched.bytes),
        ("TotalFetchRequestsPerSec", "Fetch requests, counted per partition", all(|c| c.fetched.fetches), |t| {
            t.fetched.fetches
        }),
        ("FailedFetchRequestsPerSec", "Failed fetch requests, counted per partition", all(|c| c.fetched.failed), |t| {
            t.fetched.failed
        }),
    ];
    let samples = |family: &mut Family, sum: u64, value: fn(&TopicSum) -> u64| {
        family.sample(&[], sum);
        topics.iter().for_each(|(topic, sums)| family.sample(&[("topic", topic)], value(sums)));
    };
    for (name, help, sum, value) in families {
        let help = format!("{help}; the series without a topic is the broker's total.");
        BROKER_TOPIC_METRICS.meter(name).write(out, &help, |family| samples(family, sum, value));
    }
    // Queries for corelog's own name expect one series, and would count those of the topics a second time.
    let (mbean, failed) = (BROKER_TOPIC_METRICS.meter("FailedProduceRequestsPerSec"), all(|c| c.produces_failed));
    let help = "Failed produce requests, counted per partition.";
    mbean.write_own(out, help, |family| family.sample(&[], failed));
    mbean.write_jmx(out, help, |family| samples(family, failed, |t| t.produced.failed));
    for name in ["ProduceMessageConversionsPerSec", "FetchMessageConversionsPerSec"] {
        BROKER_TOPIC_METRICS.meter(name).write_jmx_value(out, "Always 0: no other record format is served.", Some(0));
    }
    let mut family =
        out.family("corelog_topic_log_size_bytes", Kind::Gauge, "Size of the topic's logs on this broker, in bytes.");
    topics.iter().for_each(|(topic, sums)| family.sample(&[("topic", topic)], sums.size_bytes));
    out.gauge(
        "corelog_metrics_topics_summed",
        "Topics summed under the label (others) because the series limit was reached.",
        summed,
    );
}

fn with_own_series<'a>(partitions: &'a [&'a PartitionFacts]) -> &'a [&'a PartitionFacts] {
    // Whole topics: half a topic would look like a small one.
    let mut told = partitions.len().min(PARTITIONS_MAX);
    let same_topic = |at: usize| match (partitions.get(at.wrapping_sub(1)), partitions.get(at)) {
        (Some(before), Some(next)) => before.name.topic == next.name.topic,
        _ => false,
    };
    while same_topic(told) {
        told -= 1;
    }
    partitions.get(..told).unwrap_or_default()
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
