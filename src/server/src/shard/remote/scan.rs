//! The periodic scan of one core's tiered logs: it applies retention, and finds segments to upload and to delete.

use super::{RemoteLogs, RemoteSizes, may_lack_records};
use crate::partition::Partition;
use crate::shard::Shard;
use corelog_base::{Offset, TimestampMs, TopicIdPartition};
use corelog_log::Log;
use corelog_remote_log::{Lineage, PartitionSegments, RetentionLimits};
use corelog_ring::runtime;
use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

const LOGS_PER_TURN: usize = 64;

/// One replica. A follower has nothing to do.
pub(super) struct Scanned {
    pub id: TopicIdPartition,
    pub sizes: RemoteSizes,
    pub has_upload: bool,
    /// Names the records that neither tier has.
    pub gap: Option<String>,
}

/// The segments of `purged` partitions are being deleted, so no log may count on them.
pub(super) async fn scan_core(
    shard: Rc<Shard>,
    logs: Arc<RemoteLogs>,
    purged: Arc<BTreeSet<TopicIdPartition>>,
) -> Vec<Scanned> {
    // By id: a partition that is deleted meanwhile must not be held.
    let mut ids: Vec<_> = shard.partitions.borrow().values().filter(|it| it.is_tiered()).map(|it| it.id).collect();
    ids.retain(|id| !purged.contains(id));
    let mut scanned = Vec::with_capacity(ids.len());
    for ids in ids.chunks(LOGS_PER_TURN) {
        scanned.extend(ids.iter().filter_map(|id| Some(scan(&shard, &logs, &shard.partition(id)?))));
        runtime::yield_now().await;
    }
    scanned
}

fn scan(shard: &Rc<Shard>, logs: &RemoteLogs, partition: &Rc<Partition>) -> Scanned {
    let mut scanned = Scanned { id: partition.id, sizes: RemoteSizes::default(), has_upload: false, gap: None };
    let index = logs.index();
    let segments = index.segments(partition.id);
    if let Some(segments) = segments {
        partition.with_log(|log| refresh(log, segments));
    }
    if partition.leads().is_none() {
        return scanned;
    }
    let sizes = &mut scanned.sizes;
    if let Some(segments) = segments {
        raise_log_start(shard, partition, segments);
        (sizes.bytes, sizes.segments) = (segments.finished_bytes(), segments.iter().len() as u64);
        partition.with_log(|log| {
            for segment in (Lineage { segments, epochs: log.epochs() }).deletable(log.start_offset()) {
                sizes.delete_lag_segments += 1;
                sizes.delete_lag_bytes += u64::from(segment.size_bytes);
            }
        });
    }
    scanned.gap = segments.and_then(|segments| describe_gap(partition, segments));
    let last_stable = partition.last_stable_offset();
    let ((segments, bytes), has_upload) = partition.with_log(|log| (log.copy_lag(), log.has_upload(last_stable)));
    (sizes.copy_lag_segments, sizes.copy_lag_bytes, scanned.has_upload) = (segments as u64, bytes, has_upload);
    scanned
}

fn describe_gap(partition: &Partition, segments: &PartitionSegments) -> Option<String> {
    let find = |log: &mut Log| {
        Lineage { segments, epochs: log.epochs() }.first_gap(log.start_offset(), log.local_start_offset())
    };
    let (Range { start, end }, name) = (partition.with_log(find)?, &partition.name);
    Some(format!(
        "the records of {name} from offset {start} to {end} are neither on this broker nor in __remote_log_metadata. \
         Let a replica lead that has them, or give them up with DeleteRecords up to offset {end}"
    ))
}

/// Tells the log how far its local records are in finished segments. This alone lets retention delete them.
pub(super) fn refresh(log: &mut Log, segments: &PartitionSegments) {
    let (start, local_start) = (log.start_offset(), log.local_start_offset());
    let missing = Lineage { segments, epochs: log.epochs() }.missing_epochs(start, local_start);
    if !missing.is_empty() {
        log.prepend_epochs(&missing);
    }
    let end = Lineage { segments, epochs: log.epochs() }.covered_end(local_start);
    log.set_tiered_end(end);
}

/// Applies `retention.ms` and `retention.bytes`. The segments are deleted afterwards.
fn raise_log_start(shard: &Rc<Shard>, partition: &Rc<Partition>, segments: &PartitionSegments) {
    let (name, now, start) = (&partition.name, shard.now().wall, partition.start_offset());
    let Some((existing, retained)) = partition.with_log(|log| wanted_starts(log, segments, now)) else { return };
    if (existing > start && may_lack_records(shard, partition.id)) || !partition.raise_start_offset(retained) {
        return;
    }
    shard.maintenance.checkpoints.schedule(shard, partition);
    if existing > start {
        tracing::info!(
            topic = %name.topic, partition = %name,
            "the records from offset {start} to {existing} were deleted earlier; raising the log start offset"
        );
    }
    if retained > existing {
        tracing::info!(
            topic = %name.topic, partition = %name,
            "remote segments have expired; the log start offset is now {}", partition.start_offset()
        );
    }
}

/// The first offset that exists, and the first that retention keeps.
fn wanted_starts(log: &Log, segments: &PartitionSegments, now: TimestampMs) -> Option<(Offset, Offset)> {
    let (config, lineage) = (log.config().tiered?, Lineage { segments, epochs: log.epochs() });
    let limits = RetentionLimits {
        oldest_kept: (config.retention_ms >= 0).then(|| TimestampMs(now.0.saturating_sub(config.retention_ms))),
        bytes_max: config.retention_bytes.try_into().ok(),
        local_bytes: log.bytes_not_tiered(),
    };
    let existing = lineage.first_existing(log.start_offset(), log.local_start_offset());
    Some((existing, lineage.retained_from(existing, limits)))
}
