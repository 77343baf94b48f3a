//! Share consumer metrics: fetches, acknowledgements and lock timeouts.

use super::Snapshot;
use super::mbean::MBeanType;
use super::topics::{BROKER_TOPIC_METRICS, OTHERS, TopicOrder};
use crate::admin::text::Text;
use corelog_server::monitor::{ACKNOWLEDGE_TYPES, Counted, DeadLetterCounts, ShareRequests};
use std::collections::BTreeMap;

const SHARE_GROUP_METRICS: MBeanType = MBeanType("kafka.server", "ShareGroupMetrics");

/// All cores together.
pub fn write(snapshot: &Snapshot, order: &TopicOrder, out: &mut Text) {
    requests(snapshot, order, out);
    let acknowledged = SHARE_GROUP_METRICS.meter("RecordAcknowledgementsPerSec");
    acknowledged.write(out, "Records acknowledged, by acknowledgement type.", |family| {
        for (at, kind) in ACKNOWLEDGE_TYPES.iter().enumerate() {
            let records = snapshot.cores.iter().filter_map(|core| core.share.acknowledged.get(at));
            family.sample(&[("ackType", kind)], records.sum::<u64>());
        }
    });
    let timed_out: u64 = snapshot.cores.iter().map(|core| core.share.locks_timed_out).sum();
    let timeouts = MBeanType("kafka.server", "SharePartitionMetrics").meter("AcquisitionLockTimeoutPerSec");
    timeouts.write_value(out, "Records whose acquisition lock timed out.", Some(timed_out));
    dead_letters(snapshot, out);
}

fn dead_letters(snapshot: &Snapshot, out: &mut Text) {
    let mut groups: BTreeMap<&str, DeadLetterCounts> = BTreeMap::new();
    for (group, counts) in snapshot.cores.iter().flat_map(|core| &core.share.dead_letters) {
        let sum = groups.entry(group.as_deref().unwrap_or(OTHERS)).or_default();
        *sum = sum.plus(*counts);
    }
    let mut meter = |name, help, value: fn(&DeadLetterCounts) -> u64| {
        SHARE_GROUP_METRICS.meter(name).write(out, help, |family| {
            groups.iter().for_each(|(group, counts)| family.sample(&[("group", group)], value(counts)));
        });
    };
    meter("DeadLetterQueueRecordCount", "Records written to a group's dead-letter topic.", |it| it.records);
    meter("DeadLetterQueueTotalProduceRequestsPerSec", "Attempts to write a batch of dead letters.", |it| it.produces);
    meter("DeadLetterQueueFailedProduceRequestsPerSec", "Failed writes of dead letters.", |it| it.produces_failed);
    let dropped: u64 = snapshot.cores.iter().map(|core| core.share.dead_letters_dropped).sum();
    let help = "Records archived without a dead letter, because their group's dead-letter topic was unset meanwhile.";
    out.counter("corelog_share_dead_letters_dropped_total", help, dropped);
}

/// Topics that share consumers never asked for have no lines.
fn requests(snapshot: &Snapshot, order: &TopicOrder, out: &mut Text) {
    let mut all = ShareRequests::default();
    let mut topics: BTreeMap<&str, ShareRequests> = BTreeMap::new();
    for traffic in snapshot.cores.iter().map(|core| &core.share) {
        all = all.plus(traffic.all);
        for (id, requests) in &traffic.by_topic {
            if let Some(topic) = snapshot.image.topic_by_id(id) {
                let sum = topics.entry(&topic.name).or_default();
                *sum = sum.plus(*requests);
            }
        }
    }
    let (mut topics, others) = order.split(topics.into_iter(), |topic| topic.0);
    topics.extend(others.into_iter().map(|it| it.1).reduce(Counted::plus).map(|sum| (OTHERS, sum)));
    let families: [(&str, &str, fn(&ShareRequests) -> u64); 4] = [
        ("TotalShareFetchRequestsPerSec", "Share fetch requests", |r| r.fetches),
        ("FailedShareFetchRequestsPerSec", "Failed share fetch requests", |r| r.fetches_failed),
        ("TotalShareAcknowledgementRequestsPerSec", "Share acknowledgement requests", |r| r.acknowledgements),
        ("FailedShareAcknowledgementRequestsPerSec", "Failed share acknowledgement requests", |r| {
            r.acknowledgements_failed
        }),
    ];
    for (name, help, value) in families {
        let help = format!("{help}; the series without a topic is the broker's total.");
        BROKER_TOPIC_METRICS.meter(name).write(out, &help, |family| {
            family.sample(&[], value(&all));
            topics.iter().for_each(|(topic, requests)| family.sample(&[("topic", topic)], value(requests)));
        });
    }
}
