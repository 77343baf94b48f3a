//! Consumer groups: state, members, committed offsets, lag.

use crate::admin::text::{Kind, Text};
use corelog_coordinator::group::GroupFacts;
use corelog_server::monitor::{CoreFacts, GROUPS_MAX};
use std::collections::{BTreeMap, HashMap};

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

/// All cores together.
pub fn write(cores: &[CoreFacts], out: &mut Text) {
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
    groups.truncate(GROUPS_MAX);
    let help = "Groups omitted from per-group metrics because the series limit was reached.";
    out.gauge("corelog_metrics_groups_left_out", help, count.saturating_sub(groups.len()));

    let mut family = out.family("kafka_consumergroup_members", Kind::Gauge, "Members of the group.");
    groups.iter().for_each(|group| family.sample(&[("consumergroup", &group.id)], group.members));
    offsets(cores, &groups, out);
}

fn offsets(cores: &[CoreFacts], groups: &[&GroupFacts], out: &mut Text) {
    let partitions = cores.iter().flat_map(|core| &core.partitions);
    let mut ends: HashMap<(&str, i32), Option<i64>> =
        partitions.map(|p| ((&*p.name.topic, p.name.partition), Some(p.high_watermark.0))).collect();
    // A follower's own high watermark can be far behind its leader's.
    let remote = cores.iter().flat_map(|core| &core.coordinators.remote_ends);
    ends.extend(remote.map(|(name, end)| ((&*name.topic, name.partition), *end)));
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
            lag_sums.push((&group.id, lag));
        }
    }
    let mut family = out.family(
        "kafka_consumergroup_lag_sum",
        Kind::Gauge,
        "Lag of the group summed over its partitions, in records.",
    );
    lag_sums.iter().for_each(|(group, lag)| family.sample(&[("consumergroup", group)], lag));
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
    let help = "Committed offsets omitted from per-partition metrics; lag sums still include them.";
    out.gauge("corelog_metrics_group_offsets_left_out", help, left_out);
}
