//! Traffic by topic, and partitions: sizes and offsets.

use super::Snapshot;
use crate::admin::text::{Kind, Text};
use corelog_base::Uuid;
use corelog_server::monitor::{CoreFacts, Counted, Fetches, PartitionFacts};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// Topics with lines of their own; the others are summed.
pub const TOPICS_MAX: usize = 1000;
/// Partitions with lines of their own: those of the first topics by name, as long as they fit.
pub const PARTITIONS_MAX: usize = 2000;
/// The label of what is summed.
pub const OTHERS: &str = "(others)";

#[derive(Default)]
struct TopicSum {
    bytes_in: u64,
    records_in: u64,
    produces: u64,
    fetched: Fetches,
    size_bytes: u64,
}

impl TopicSum {
    fn add(&mut self, other: &Self) {
        self.bytes_in += other.bytes_in;
        self.records_in += other.records_in;
        self.produces += other.produces;
        self.fetched = self.fetched.plus(other.fetched);
        self.size_bytes += other.size_bytes;
    }
}

/// All of it.
pub fn write(snapshot: &Snapshot, out: &mut Text) {
    let mut partitions: Vec<&PartitionFacts> = snapshot.cores.iter().flat_map(|core| &core.partitions).collect();
    partitions.sort_by(|a, b| a.name.cmp(&b.name));
    traffic(snapshot, &partitions, out);
    let shown = with_own_series(&partitions);
    by_partition(snapshot, shown, out);
    let help = "Partitions omitted from per-partition metrics; topic totals still include them.";
    out.gauge("corelog_metrics_partitions_left_out", help, partitions.len() - shown.len());
    super::replication::write(snapshot, &partitions, shown, out);
    partition_counts(snapshot, out);
}

fn by_topic(snapshot: &Snapshot, partitions: &[&PartitionFacts]) -> (BTreeMap<Arc<str>, TopicSum>, usize) {
    let mut topics: BTreeMap<Arc<str>, TopicSum> = BTreeMap::new();
    let mut names: HashMap<Uuid, Arc<str>> = HashMap::new();
    for facts in partitions {
        names.entry(facts.id.topic_id).or_insert_with(|| facts.name.topic.clone());
        let sum = TopicSum {
            bytes_in: facts.bytes_in,
            records_in: facts.records_in,
            produces: facts.produces,
            fetched: Fetches::default(),
            size_bytes: facts.size_bytes,
        };
        topics.entry(facts.name.topic.clone()).or_default().add(&sum);
    }
    for (id, fetched) in snapshot.cores.iter().flat_map(|core| &core.fetched_by_topic) {
        if let Some(topic) = names.get(id).and_then(|name| topics.get_mut(name)) {
            topic.fetched = topic.fetched.plus(*fetched);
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

fn traffic(snapshot: &Snapshot, partitions: &[&PartitionFacts], out: &mut Text) {
    let (topics, summed) = by_topic(snapshot, partitions);
    let all = |value: fn(&CoreFacts) -> u64| snapshot.cores.iter().map(value).sum::<u64>();
    let families: [(&str, &str, u64, fn(&TopicSum) -> u64); 6] = [
        ("bytesin", "Bytes received from producers", all(|c| c.bytes_in), |t| t.bytes_in),
        ("messagesin", "Records received from producers", all(|c| c.records_in), |t| t.records_in),
        ("totalproducerequests", "Produce requests, counted per partition", all(|c| c.produces), |t| t.produces),
        ("bytesout", "Record bytes sent in fetch responses", all(|c| c.fetched.bytes), |t| t.fetched.bytes),
        ("totalfetchrequests", "Fetch requests, counted per partition", all(|c| c.fetched.fetches), |t| {
            t.fetched.fetches
        }),
        ("failedfetchrequests", "Failed fetch requests, counted per partition", all(|c| c.fetched.failed), |t| {
            t.fetched.failed
        }),
    ];
    for (name, help, sum, value) in families {
        let name = format!("kafka_server_brokertopicmetrics_{name}_total");
        let mut family =
            out.family(&name, Kind::Counter, &format!("{help}; the series without a topic is the broker's total."));
        family.sample(&[], sum);
        topics.iter().for_each(|(topic, sums)| family.sample(&[("topic", topic)], value(sums)));
    }
    let failed = all(|c| c.produces_failed);
    out.counter(
        "kafka_server_brokertopicmetrics_failedproducerequests_total",
        "Failed produce requests, counted per partition.",
        failed,
    );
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

fn by_partition(snapshot: &Snapshot, shown: &[&PartitionFacts], out: &mut Text) {
    let families: [(&str, &str, fn(&PartitionFacts) -> i64); 7] = [
        ("kafka_log_log_size", "Size of the partition's log, in bytes.", |p| p.size_bytes as i64),
        ("kafka_log_log_numlogsegments", "Segments in the partition's log.", |p| p.segments as i64),
        ("kafka_log_log_logstartoffset", "Log start offset of the partition.", |p| p.start.0),
        ("kafka_log_log_logendoffset", "Log end offset of the partition.", |p| p.end.0),
        ("kafka_topic_partition_oldest_offset", "Log start offset of the partition.", |p| p.start.0),
        ("kafka_topic_partition_current_offset", "High watermark of the partition.", |p| p.high_watermark.0),
        ("kafka_cluster_partition_underminisr", "1 if the ISR is smaller than min.insync.replicas.", |p| {
            i64::from(p.leads && p.under_min_isr)
        }),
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

fn partition_counts(snapshot: &Snapshot, out: &mut Text) {
    let mut counts: Vec<_> =
        snapshot.image.topics().map(|topic| (topic.name.clone(), topic.partitions.len())).collect();
    counts.sort();
    let mut family = out.family("kafka_topic_partitions", Kind::Gauge, "Partitions of the topic.");
    counts.iter().take(TOPICS_MAX).for_each(|(topic, count)| family.sample(&[("topic", topic)], count));
}
