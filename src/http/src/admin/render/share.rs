//! Share consumer metrics: fetches, acknowledgements and lock timeouts.

use super::Snapshot;
use super::mbean::MBeanType;
use super::topics::{BROKER_TOPIC_METRICS, OTHERS, TOPICS_MAX};
use crate::admin::text::Text;
use corelog_server::monitor::{ACKNOWLEDGE_TYPES, Counted, ShareRequests};
use std::collections::BTreeMap;

/// All cores together.
pub fn write(snapshot: &Snapshot, out: &mut Text) {
    requests(snapshot, out);
    let acknowledged = MBeanType("kafka.server", "ShareGroupMetrics").meter("RecordAcknowledgementsPerSec");
    acknowledged.write(out, "Records acknowledged, by acknowledgement type.", |family| {
        for (at, kind) in ACKNOWLEDGE_TYPES.iter().enumerate() {
            let records = snapshot.cores.iter().filter_map(|core| core.share.acknowledged.get(at));
            family.sample(&[("ackType", kind)], records.sum::<u64>());
        }
    });
    let timed_out: u64 = snapshot.cores.iter().map(|core| core.share.locks_timed_out).sum();
    let timeouts = MBeanType("kafka.server", "SharePartitionMetrics").meter("AcquisitionLockTimeoutPerSec");
    timeouts.write_value(out, "Records whose acquisition lock timed out.", Some(timed_out));
    let written: u64 = snapshot.cores.iter().map(|core| core.share.dead_letters_written).sum();
    out.counter("corelog_share_dead_letters_written_total", "Records written to dead-letter topics.", written);
    let dropped: u64 = snapshot.cores.iter().map(|core| core.share.dead_letters_dropped).sum();
    let help = "Records archived without a dead letter, because their group's dead-letter topic cannot be used.";
    out.counter("corelog_share_dead_letters_dropped_total", help, dropped);
}

/// Topics that share consumers never asked for have no lines.
fn requests(snapshot: &Snapshot, out: &mut Text) {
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
    if let Some(first_other) = topics.keys().nth(TOPICS_MAX).copied() {
        let others = topics.split_off(first_other).into_values();
        topics.insert(OTHERS, others.fold(ShareRequests::default(), Counted::plus));
    }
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
