//! kafka_exporter's view of brokers, topics and replicas, from the metadata.
//!
//! kafka_exporter has each series once in a cluster, and dashboards add them up. So each has one reporter here: the leader of the
//! partition, or of the topic's first partition, and otherwise the unfenced broker with the lowest id.

use super::topics::{OTHERS, PARTITIONS_MAX, TopicOrder, write_summable};
use super::{FamilyOf, Snapshot};
use crate::admin::text::{Kind, Text};
use corelog_base::{BrokerId, host_port};
use corelog_config::Role;
use corelog_metadata::{MetadataImage, PartitionRegistration};

/// Topic, index and state.
type Partition<'a> = (&'a str, i32, &'a PartitionRegistration);

pub fn write(snapshot: &Snapshot, order: &TopicOrder, out: &mut Text) {
    let (image, node) = (&snapshot.image, snapshot.node);
    let is_first = snapshot.role == Role::Standalone || image.live_brokers().map(|it| it.id).min() == Some(node);
    let reports = |it: &PartitionRegistration| it.leader == node || (it.leader == BrokerId::NONE && is_first);
    brokers(snapshot, is_first, out);
    topics(image, reports, order, out);
    let all = image.topics().flat_map(|topic| topic.partitions.iter().map(|(index, it)| (&*topic.name, *index, &**it)));
    partitions(&all.filter(|(_, _, it)| reports(it)).collect::<Vec<_>>(), order, out);
}

fn brokers(snapshot: &Snapshot, is_first: bool, out: &mut Text) {
    let image = &snapshot.image;
    if !out.follows_jmx() {
        out.gauge("kafka_brokers", "Registered brokers in the cluster.", image.brokers().count());
    } else if is_first {
        out.gauge("kafka_brokers", "Unfenced brokers in the cluster.", image.live_brokers().count());
    }
    let help = "Id and first advertised address of this broker while it is unfenced, as labels; always 1.";
    let mut family = out.family("kafka_broker_info", Kind::Gauge, help);
    if let Some(at) = image.broker(snapshot.node).filter(|it| !it.fenced).and_then(|it| it.endpoints.first()) {
        family.sample(&[("id", &snapshot.node.0), ("address", &host_port::join(&at.host, at.port))], 1);
    }
}

fn topics(image: &MetadataImage, reports: impl Fn(&PartitionRegistration) -> bool, order: &TopicOrder, out: &mut Text) {
    let reported = image.topics().filter(|topic| topic.partitions.values().next().is_some_and(|it| reports(it)));
    let ((shown, others), sums_others) = (order.split(reported, |topic| &topic.name), out.follows_jmx());
    let mut family = out.family("kafka_topic_partitions", Kind::Gauge, "Partitions of the topic, from one broker.");
    for topic in shown {
        family.sample(&[("topic", &topic.name)], topic.partitions.len());
    }
    let others: usize = others.iter().map(|topic| topic.partitions.len()).sum();
    if others > 0 && sums_others {
        family.sample(&[("topic", &OTHERS)], others);
    }
}

fn is_under_replicated(partition: &PartitionRegistration) -> bool {
    partition.isr.len() < partition.replicas.len()
}

/// Those with series of their own, and the others. Beyond the first topics, alerts need the partitions that have a problem.
fn select<'a>(reported: &[Partition<'a>], order: &TopicOrder) -> (Vec<Partition<'a>>, Vec<Partition<'a>>) {
    let (mut shown, mut left_out) = order.split_partitions(reported, |partition| partition.0);
    let whole_topics = shown.len();
    let problems: [fn(&PartitionRegistration) -> bool; 2] = [is_under_replicated, |it| !it.has_preferred_leader()];
    for has_problem in problems {
        left_out.retain(|partition| {
            let is_shown = has_problem(partition.2) && shown.len() < whole_topics + PARTITIONS_MAX;
            shown.extend(is_shown.then_some(*partition));
            !is_shown
        });
    }
    (shown, left_out)
}

fn partitions(reported: &[Partition], order: &TopicOrder, out: &mut Text) {
    let (shown, left_out) = select(reported, order);
    let summable: [FamilyOf<PartitionRegistration, usize>; 3] = [
        ("kafka_topic_partition_replicas", "Replicas of the partition.", |it| it.replicas.len()),
        ("kafka_topic_partition_in_sync_replica", "In-sync replicas of the partition.", |it| it.isr.len()),
        ("kafka_topic_partition_under_replicated_partition", "1 if a replica is not in sync, else 0.", |it| {
            is_under_replicated(it).into()
        }),
    ];
    for (name, help, value) in summable {
        write_summable(out, (name, help), (&shown, &left_out), |(topic, index, it)| (topic, index, value(it) as u64));
    }
    let others: [FamilyOf<PartitionRegistration, i32>; 2] = [
        ("kafka_topic_partition_leader", "Node id of the partition's leader; -1 if it has none.", |it| it.leader.0),
        ("kafka_topic_partition_leader_is_preferred", "1 if the first replica leads, else 0.", |it| {
            it.has_preferred_leader().into()
        }),
    ];
    for (name, help, value) in others {
        let mut family = out.family(name, Kind::Gauge, help);
        shown.iter().for_each(|(topic, index, it)| family.sample(&[("topic", topic), ("partition", index)], value(it)));
    }
}

#[cfg(test)]
mod tests {
    use super::super::topics::TOPICS_MAX;
    use super::*;
    use corelog_config::MetricNames;
    use corelog_protocol::messages::PartitionRecord;

    #[test]
    fn beyond_the_limit_sums_stay_right_and_problems_keep_their_series() {
        let state = |isr: &[i32]| {
            let (replicas, isr) = (vec![1, 2], isr.to_vec());
            PartitionRegistration::of(&PartitionRecord { replicas, isr, leader: 1, ..Default::default() })
        };
        let (healthy, shrunk) = (state(&[1, 2]), state(&[1]));
        let names: Vec<_> = (0..10_000).map(|n| format!("t{n:05}")).collect();
        for shrunk_count in [1, 30_000] {
            let state_of = |n: usize| if n >= 30_000 - shrunk_count { &shrunk } else { &healthy };
            let reported: Vec<_> = (0..30_000).map(|n| (&*names[n / 3], n as i32 % 3, state_of(n))).collect();
            let mut out = Text::new(MetricNames::Strimzi);
            partitions(&reported, &TopicOrder::default(), &mut out);
            let text = out.finish();
            let series = |name: &str| {
                let lines = text.lines().filter(|line| line.starts_with(&format!("kafka_topic_partition_{name}{{")));
                lines.map(|line| line.rsplit(' ').next().unwrap().parse().unwrap()).collect::<Vec<usize>>()
            };
            assert_eq!(series("replicas").iter().sum::<usize>(), 60_000);
            assert_eq!(series("under_replicated_partition").iter().sum::<usize>(), shrunk_count);
            assert!(series("replicas").len() <= 2 * PARTITIONS_MAX + TOPICS_MAX + 1);
            assert_eq!(text.contains("in_sync_replica{topic=\"t09999\",partition=\"2\"} 1"), shrunk_count == 1);
        }
    }
}
