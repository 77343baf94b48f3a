//! Consumer groups: state, members, committed offsets, lag.

use super::replication::Replica;
use super::topics::{OTHERS, per_topic};
use crate::admin::text::{Kind, Text};
use corelog_coordinator::group::GroupFacts;
use corelog_server::monitor::{CoreFacts, GROUPS_MAX};
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

/// Committed offsets with lines of their own, in all groups.
pub const OFFSETS_MAX: usize = 5000;

/// A committed offset and how far behind it is; no lag where the end offset is unknown.
struct Committed<'a> {
    group: &'a str,
    topic: &'a str,
    partition: i32,
    offset: i64,
    lag: Option<i64>,
}

/// A group's sums for one topic, as kafka_exporter has them.
#[derive(Default)]
struct TopicSum<'a> {
    group: &'a str,
    topic: &'a str,
    offsets: i64,
    lag: i64,
    /// Of the partitions that have no series of their own.
    lag_left_out: Option<i64>,
}

/// All cores together.
pub fn write(cores: &[CoreFacts], replicas: &[Replica], out: &mut Text) {
    let mut groups: Vec<&GroupFacts> = cores.iter().flat_map(|core| &core.groups).collect();
    groups.sort_by(|a, b| a.id.cmp(&b.id));
    let count: usize = cores.iter().map(|core| core.group_count).sum();
    out.gauge("kafka_coordinator_group_groupmetadatamanager_numgroups", "Groups coordinated by this broker.", count);
    let mut states: BTreeMap<(&str, &str), usize> = BTreeMap::new();
    for (which, groups) in cores.iter().flat_map(|core| &core.coordinators.groups.by_state) {
        *states.entry(*which).or_default() += groups;
    }
    let mut family = out.family("corelog_groups_by_state", Kind::Gauge, "All groups by protocol and state.");
    for ((protocol, state), groups) in states {
        family.sample(&[("protocol", &protocol), ("state", &state)], groups);
    }
    let ends = end_offsets(cores, replicas, &groups);
    if groups.len() > GROUPS_MAX || groups.iter().map(|group| group.offsets.len()).sum::<usize>() > OFFSETS_MAX {
        // The groups that are furthest behind keep their series.
        let lag = |(topic, index, offset): &(Arc<str>, i32, i64)| {
            Some((*ends.get(&(&**topic, *index))?)?.saturating_sub(*offset).max(0))
        };
        groups.sort_by_cached_key(|it| {
            Reverse((it.members > 0, it.offsets.iter().filter_map(lag).fold(0, i64::saturating_add)))
        });
    }
    groups.truncate(GROUPS_MAX);
    let help = "Groups omitted from per-group metrics because the series limit was reached.";
    out.gauge("corelog_metrics_groups_left_out", help, count.saturating_sub(groups.len()));

    let mut family = out.family("kafka_consumergroup_members", Kind::Gauge, "Members of the group.");
    groups.iter().for_each(|group| family.sample(&[("consumergroup", &group.id)], group.members));
    offsets(&ends, &groups, out);
}

/// `None` where the leader has not answered.
type EndOffsets<'a> = HashMap<(&'a str, i32), Option<i64>>;

fn end_offsets<'a>(cores: &'a [CoreFacts], replicas: &[Replica<'a>], groups: &[&GroupFacts]) -> EndOffsets<'a> {
    let consumed: HashSet<&str> = groups.iter().flat_map(|group| &group.offsets).map(|it| &*it.0).collect();
    let partitions = per_topic(replicas).filter(|topic| consumed.contains(&*topic[0].0.name.topic)).flatten();
    let mut ends: EndOffsets =
        partitions.map(|(p, _)| ((&*p.name.topic, p.name.partition), Some(p.high_watermark.0))).collect();
    // A follower's own high watermark can be far behind its leader's.
    let remote = cores.iter().flat_map(|core| &core.coordinators.remote_ends);
    ends.extend(remote.map(|(name, end)| ((&*name.topic, name.partition), *end)));
    ends
}

fn offsets(ends: &EndOffsets, groups: &[&GroupFacts], out: &mut Text) {
    let mut committed = Vec::new();
    let mut lag_sums = Vec::new();
    for group in groups {
        let from = committed.len();
        committed.extend(group.offsets.iter().map(|(topic, partition, offset)| Committed {
            group: &group.id,
            topic,
            partition: *partition,
            offset: *offset,
            lag: ends.get(&(&**topic, *partition)).copied().flatten().map(|end| (end - offset).max(0)),
        }));
        let lag: i64 = committed[from..].iter().filter_map(|c| c.lag).sum();
        // A sum without some of the partitions would look like progress.
        if !committed[from..].iter().any(|c| c.lag.is_none() && ends.contains_key(&(c.topic, c.partition))) {
            lag_sums.push((&group.id, lag, from..committed.len()));
        }
    }
    let by_topic =
        if out.follows_jmx() { topic_sums(&committed, lag_sums.iter().map(|it| it.2.clone())) } else { Vec::new() };
    let help = "Lag of the group summed over its partitions, in records.";
    let by_group = if out.follows_jmx() { &[] } else { &lag_sums[..] };
    let mut family = out.family("kafka_consumergroup_lag_sum", Kind::Gauge, help);
    by_group.iter().for_each(|(group, lag, _)| family.sample(&[("consumergroup", group)], lag));
    by_topic.iter().for_each(|sum| family.sample(&[("consumergroup", &sum.group), ("topic", &sum.topic)], sum.lag));
    if out.follows_jmx() {
        let help = "Committed offsets of the group summed over the topic's partitions.";
        let mut family = out.family("kafka_consumergroup_current_offset_sum", Kind::Gauge, help);
        by_topic
            .iter()
            .for_each(|sum| family.sample(&[("consumergroup", &sum.group), ("topic", &sum.topic)], sum.offsets));
    }
    let left_out = committed.len().saturating_sub(OFFSETS_MAX);
    committed.truncate(OFFSETS_MAX);
    let mut family = out.family(
        "kafka_consumergroup_current_offset",
        Kind::Gauge,
        "Committed offset of the group for the partition.",
    );
    for c in &committed {
        let labels: [(&str, &dyn std::fmt::Display); 3] =
            [("consumergroup", &c.group), ("topic", &c.topic), ("partition", &c.partition)];
        family.sample(&labels, c.offset);
    }
    let mut family = out.family(
        "kafka_consumergroup_lag",
        Kind::Gauge,
        "Records between the committed offset and the high watermark.",
    );
    for c in &committed {
        let labels: [(&str, &dyn std::fmt::Display); 3] =
            [("consumergroup", &c.group), ("topic", &c.topic), ("partition", &c.partition)];
        c.lag.iter().for_each(|lag| family.sample(&labels, lag));
    }
    for sum in &by_topic {
        if let Some(lag) = sum.lag_left_out {
            family.sample(&[("consumergroup", &sum.group), ("topic", &sum.topic), ("partition", &OTHERS)], lag);
        }
    }
    let help = "Committed offsets omitted from per-partition metrics; lag sums still include them.";
    out.gauge("corelog_metrics_group_offsets_left_out", help, left_out);
}

/// Each of `groups` is one group's part of `committed`. Beyond [`OFFSETS_MAX`] sums, a group has one for all further topics.
fn topic_sums<'a>(committed: &[Committed<'a>], groups: impl Iterator<Item = Range<usize>>) -> Vec<TopicSum<'a>> {
    let mut sums = Vec::new();
    for group in groups {
        let mut topics: BTreeMap<&str, TopicSum> = BTreeMap::new();
        for (at, it) in group.clone().zip(&committed[group]) {
            let Some(lag) = it.lag else { continue };
            let fits = sums.len() + topics.len() < OFFSETS_MAX || topics.contains_key(it.topic);
            let topic = if fits { it.topic } else { OTHERS };
            let sum = topics.entry(topic).or_insert_with(|| TopicSum { group: it.group, topic, ..TopicSum::default() });
            sum.offsets = sum.offsets.saturating_add(it.offset);
            sum.lag = sum.lag.saturating_add(lag);
            if at >= OFFSETS_MAX {
                sum.lag_left_out = Some(lag.saturating_add(sum.lag_left_out.unwrap_or(0)));
            }
        }
        sums.extend(topics.into_values());
    }
    sums
}
