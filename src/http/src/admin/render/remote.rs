//! Tiered storage. The families are written without samples where it is off.

use super::mbean::MBeanType;
use super::recent::Recent;
use super::requests::distribution;
use super::topics::{BROKER_TOPIC_METRICS, TopicOrder};
use super::{FamilyOf, Snapshot};
use crate::admin::text::{Family, Kind, Text};
use corelog_server::monitor::{RemoteFacts, RemoteTopicFacts};

const METERS: [FamilyOf<RemoteTopicFacts, u64>; 10] = [
    ("RemoteCopyBytesPerSec", "Bytes of the segments uploaded", |it| it.counts.copied_bytes),
    ("RemoteCopyRequestsPerSec", "Uploads of segments", |it| it.counts.copies),
    ("RemoteCopyErrorsPerSec", "Failed uploads of segments", |it| it.counts.copy_errors),
    ("RemoteFetchBytesPerSec", "Record bytes read from the remote tier", |it| it.counts.fetched_bytes),
    ("RemoteFetchRequestsPerSec", "Reads from the remote tier", |it| it.counts.fetches),
    ("RemoteFetchErrorsPerSec", "Failed reads from the remote tier", |it| it.counts.fetch_errors),
    ("RemoteDeleteRequestsPerSec", "Deletions of remote segments", |it| it.counts.deletions),
    ("RemoteDeleteErrorsPerSec", "Failed deletions of remote segments", |it| it.counts.deletion_errors),
    ("BuildRemoteLogAuxStateRequestsPerSec", "Starts of followers after the remote segments", |it| it.counts.restarts),
    ("BuildRemoteLogAuxStateErrorsPerSec", "Failed starts of followers after the remote segments", |it| {
        it.counts.restart_errors
    }),
];

const GAUGES: [FamilyOf<RemoteTopicFacts, u64>; 6] = [
    ("RemoteCopyLagBytes", "Bytes of the closed segments that wait for their upload", |it| it.sizes.copy_lag_bytes),
    ("RemoteCopyLagSegments", "Closed segments that wait for their upload", |it| it.sizes.copy_lag_segments),
    ("RemoteDeleteLagBytes", "Bytes of the remote segments that wait for their deletion", |it| {
        it.sizes.delete_lag_bytes
    }),
    ("RemoteDeleteLagSegments", "Remote segments that wait for their deletion", |it| it.sizes.delete_lag_segments),
    ("RemoteLogSizeBytes", "Bytes in the remote tier of the partitions that this broker leads", |it| it.sizes.bytes),
    ("RemoteLogMetadataCount", "Remote segments of the partitions that this broker leads", |it| it.sizes.segments),
];

const BROKER_GAUGES: [FamilyOf<RemoteFacts, u64>; 9] = [
    ("corelog_remote_storage_failing", "1 while tiered storage has an error; /health names it.", |it| {
        it.error.is_some().into()
    }),
    ("corelog_remote_storage_ready", "1 once the metadata of remote segments has been read.", |it| it.is_ready.into()),
    ("corelog_remote_storage_read_only", "1 while another cluster or copy owns the object store.", |it| {
        it.is_read_only.into()
    }),
    ("corelog_remote_storage_copy_lag_seconds", "Age of the oldest record that is not in the object store.", |it| {
        it.total.sizes.copy_lag_ms / 1000
    }),
    (
        "corelog_remote_storage_copy_overdue_seconds",
        "The most by which such an age exceeds its topic's segment.ms.",
        |it| it.total.sizes.copy_overdue_ms / 1000,
    ),
    ("corelog_remote_storage_known_segments", "Remote segments of the whole cluster.", |it| it.known_segments as u64),
    ("corelog_remote_storage_read_bytes", "Memory for remote records that are being read or sent.", |it| {
        it.read_bytes as u64
    }),
    ("corelog_remote_storage_cache_bytes", "Bytes in the cache of remote data.", |it| it.storage.cache_bytes),
    ("corelog_remote_storage_cache_capacity_bytes", "Size of the cache of remote data.", |it| {
        it.storage.cache_capacity_bytes
    }),
];

const BROKER_COUNTERS: [FamilyOf<RemoteFacts, u64>; 5] = [
    ("corelog_remote_storage_failed_requests_total", "Failed requests to the object store.", |it| {
        it.storage.failed_requests
    }),
    ("corelog_remote_storage_uploaded_bytes_total", "Bytes sent to the object store.", |it| it.storage.uploaded_bytes),
    ("corelog_remote_storage_downloaded_bytes_total", "Bytes received from the object store.", |it| {
        it.storage.downloaded_bytes
    }),
    ("corelog_remote_storage_cache_hits_total", "Reads that the cache of remote data served.", |it| {
        it.storage.cache_hits
    }),
    ("corelog_remote_storage_cache_misses_total", "Reads that needed a download.", |it| it.storage.cache_misses),
];

/// corelog has no threads that wait for the store, so its turns for downloads stand for Kafka's reader threads.
fn reader(facts: Option<&RemoteFacts>, recent: &mut Recent, out: &mut Text) {
    let pool = MBeanType("kafka.log.remote", "RemoteStorageThreadPool");
    let help = "Reads that wait for the object store.";
    pool.gauge("RemoteLogReaderTaskQueueSize").write_value(out, help, facts.map(|it| it.storage.pending_reads));
    let help = "The part of the turns for downloads that is free, from 0 to 1.";
    pool.gauge("RemoteLogReaderAvgIdlePercent").write_value(out, help, facts.map(|it| it.storage.idle_read_ratio));
    let mbean = MBeanType("kafka.log.remote", "RemoteLogManager").histogram("RemoteLogReaderFetchRateAndTimeMs");
    let (help, times) = ("Time of a read from the remote tier or its cache.", facts.map(|it| &it.read_times));
    mbean.write_own(out, &format!("{help} In seconds."), |family| {
        times.iter().for_each(|times| distribution(family, &[], times));
    });
    if let Some(times) = times {
        recent.write_percentiles(out, mbean, help, &[(None, times)]);
    }
}

pub fn write(snapshot: &Snapshot, order: &TopicOrder, recent: &mut Recent, out: &mut Text) {
    let facts = snapshot.remote.as_ref();
    reader(facts, recent, out);
    let topics = facts.into_iter().flat_map(|facts| &facts.topics);
    let named = topics.filter_map(|(id, topic)| Some((&*snapshot.image.topic_by_id(id)?.name, topic)));
    let (shown, _) = order.split(named, |topic| topic.0);
    let by_topic = |family: &mut Family, value: fn(&RemoteTopicFacts) -> u64| {
        let Some(facts) = facts else { return };
        family.sample(&[], value(&facts.total));
        shown.iter().for_each(|(name, topic)| family.sample(&[("topic", name)], value(topic)));
    };
    let meters = METERS.map(|(name, help, value)| (BROKER_TOPIC_METRICS.meter(name), help, value));
    let gauges = GAUGES.map(|(name, help, value)| (BROKER_TOPIC_METRICS.gauge(name), help, value));
    for (mbean, help, value) in meters.into_iter().chain(gauges) {
        let help = format!("{help}; the series without a topic is the broker's total.");
        mbean.write(out, &help, |family| by_topic(family, value));
    }
    for (kind, families) in [(Kind::Gauge, &BROKER_GAUGES[..]), (Kind::Counter, &BROKER_COUNTERS[..])] {
        for (name, help, value) in families {
            let mut family = out.family(name, kind, help);
            facts.iter().for_each(|facts| family.sample(&[], value(facts)));
        }
    }
    let mut family =
        out.family("corelog_remote_storage_requests_total", Kind::Counter, "Requests to the object store.");
    if let Some(stats) = facts.map(|facts| &facts.storage) {
        let counts = [stats.get_requests, stats.put_requests, stats.delete_requests, stats.list_requests];
        for (operation, count) in ["get", "put", "delete", "list"].iter().zip(counts) {
            family.sample(&[("operation", operation)], count);
        }
    }
}
