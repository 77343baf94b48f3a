//! Prepares a follower's log for a gap in the leader's. The next fetch then gets the records again.

use super::repair_fetch::{Answer, ask};
use crate::partition::{LeaderOffsets, Partition};
use crate::shard::Shard;
use crate::shard::failure::disk_failed;
use crate::shard::maintenance::cleaner::suspect_first_gap;
use crate::shard::maintenance::tombstones::report_difference;
use crate::shard::replicas::{Job, Lease, report_earlier_loss};
use corelog_base::{LeaderEpoch, Offset, ProducerId};
use corelog_cluster::replication::ReplicaFault;
use corelog_log::gaps::{Compaction, Fetch, GapHistory};
use corelog_record::control::EndTxnMarker;
use corelog_record::{BatchBuilder, BatchHeader, BatchView, Records, batches};
use corelog_ring::{errno, runtime};
use futures_lite::future::or;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

const LOOK_AHEAD_BYTES_MAX: usize = 16 << 20;
const DECOMPRESSED_BYTES_MAX: usize = 64 << 20;

pub(super) fn record_gap(shard: Rc<Shard>, partition: Rc<Partition>, fetch: Fetch) {
    let Some(lease) = shard.replicas.leases.try_acquire(partition.id, Job::GapUpdate) else { return };
    runtime::spawn(async move {
        if !has_unrepaired_gap(&shard, &partition).await
            && !lease.is_cancelled()
            && update(&shard, &partition, &lease, |gaps| gaps.note_fetch(&fetch)).await.is_some()
        {
            // A leader that compacts more often than the backoff would be ahead of the history at every retry.
            shard.replication.fetchers.reset_backoff(partition.id);
        }
    })
    .detach();
}

pub(super) fn record_missed_marker(shard: Rc<Shard>, partition: Rc<Partition>) {
    let Some(lease) = shard.replicas.leases.try_acquire(partition.id, Job::GapUpdate) else { return };
    runtime::spawn(async move { update(&shard, &partition, &lease, |gaps| gaps.may_differ = true).await }).detach();
}

/// Once the leader's compaction is recorded, it explains all earlier gaps too. So a lost segment has to be found, and its
/// repair begun, before that.
async fn has_unrepaired_gap(shard: &Shard, partition: &Partition) -> bool {
    if let Some(fault) = shard.shared.replica_faults.get(&partition.id) {
        return fault == ReplicaFault::Damaged;
    }
    suspect_first_gap(shard, partition, partition.with_log(|log| log.expected_ends())).await
}

/// Keeps a producer's later commit from closing a transaction whose marker is gone.
///
/// A leader removes a marker only after all records of its transaction, so each of those was aborted, is superseded or is an
/// expired tombstone. This aborts one such transaction, at an offset that the leader no longer uses. If there is none, the log
/// may pass the gap. A transaction with a tombstone stays open, as in Apache Kafka, while its commit may still follow.
pub(super) fn end_open_transaction(
    shard: Rc<Shard>,
    partition: Rc<Partition>,
    fetch: Fetch,
    free_epoch: Option<LeaderEpoch>,
) {
    let Some(lease) = shard.replicas.leases.try_acquire(partition.id, Job::GapUpdate) else { return };
    let position = partition.end_position();
    runtime::spawn(async move {
        update(&shard, &partition, &lease, |gaps| gaps.may_differ = true).await?;
        let epoch = free_epoch?;
        let cancelled = async {
            lease.cancelled().await;
            None
        };
        let choice = async {
            let removed = transactions_without_records(&shard, &partition, fetch.log_end).await?;
            most_urgent(&shard, &partition, removed, fetch.log_end).await
        };
        match or(cancelled, choice).await.filter(|_| partition.end_position() == position)? {
            Some(producer) => abort(&shard, &partition, producer, epoch),
            None => update(&shard, &partition, &lease, |gaps| gaps.note_fetch(&fetch)).await,
        }
    })
    .detach();
}

/// `None` after a failure.
async fn update(
    shard: &Rc<Shard>,
    partition: &Rc<Partition>,
    lease: &Lease,
    change: impl FnOnce(&mut GapHistory),
) -> Option<()> {
    let result = partition.update_gaps(change).await;
    match &result {
        _ if lease.is_cancelled() => return None,
        Err(error) if !errno::is_lack_of_resources(error) => disk_failed(shard, partition, error),
        _ => {
            report_difference(shard, partition);
            report_earlier_loss(shard, partition);
        }
    }
    result.ok()
}

/// The open transactions of which the leader has no record before `end`, with their first offsets. `None` if it cannot tell now.
async fn transactions_without_records(
    shard: &Shard,
    partition: &Partition,
    end: Offset,
) -> Option<BTreeMap<ProducerId, Offset>> {
    let mut open: BTreeMap<_, _> = partition
        .with_log(|log| log.producers().iter().filter_map(|(id, it)| Some((id, it.txn_first_offset?))).collect());
    let ((leader, _), mut next) = (partition.follows()?, partition.start_offset());
    // A leader that has met damage on the way reports no compaction.
    let is_explained = |compaction: Option<Compaction>| compaction.is_none_or(|it| it.started_before >= end);
    while let Some(from) = open.values().min().map(|first| next.max(*first)).filter(|from| *from < end) {
        let records = match ask(shard, leader, partition.id, &(from..end)).await {
            Answer::Records { records, is_healthy: true, compaction }
                if !records.is_empty() && is_explained(compaction) =>
            {
                records
            }
            Answer::Unknown => return None,
            // There is no evidence, so the transactions stay open, as in Apache Kafka.
            Answer::Records { .. } | Answer::Refused => return Some(BTreeMap::new()),
        };
        for header in batches(&records).map_while(Result::ok).map(|batch| *batch.header()) {
            let is_of_open =
                open.get(&header.producer_id()).is_some_and(|first| (*first..end).contains(&header.base_offset()));
            if is_of_open && header.count() > 0 {
                open.remove(&header.producer_id());
            }
            next = header.next_offset();
        }
        if next <= from {
            open.clear();
        }
    }
    Some(open)
}

/// The gap may have room for only one marker. That goes to the producer that writes again first, unless a marker of its own
/// comes before. `None` if the leader cannot tell now.
async fn most_urgent(
    shard: &Shard,
    partition: &Partition,
    open: BTreeMap<ProducerId, Offset>,
    end: Offset,
) -> Option<Option<ProducerId>> {
    let (later, has_seen_all) = next_batches(shard, partition, &open, end).await?;
    let mut candidates = Vec::from_iter(open);
    candidates.sort_by_key(|(producer, first)| match later.get(producer) {
        Some(next) if !next.is_control() => (0, next.base_offset()),
        None => (1, *first),
        Some(marker) => (2, marker.base_offset()),
    });
    for (producer, first) in candidates {
        let epoch = partition.with_log(|log| log.producers().get(producer).map(|it| it.epoch))?;
        // A marker may raise the epoch by one.
        let is_marker_gone = later.get(&producer).map_or(has_seen_all, |next| {
            i32::from(next.producer_epoch().0) > i32::from(epoch.0) + i32::from(next.is_control())
        });
        if is_marker_gone || !may_have_tombstone(partition, producer, first..end).await {
            return Some(Some(producer));
        }
    }
    Some(None)
}

/// The leader's first batch of each of these producers from `next` on, and whether the search has reached its log end.
async fn next_batches(
    shard: &Shard,
    partition: &Partition,
    open: &BTreeMap<ProducerId, Offset>,
    mut next: Offset,
) -> Option<(BTreeMap<ProducerId, BatchHeader>, bool)> {
    let ((leader, _), mut found, mut bytes) = (partition.follows()?, BTreeMap::new(), 0);
    while found.len() < open.len() && bytes < LOOK_AHEAD_BYTES_MAX {
        let records = match ask(shard, leader, partition.id, &(next..next.plus(1))).await {
            Answer::Records { records, .. } if batches(&records).next().is_some_and(|it| it.is_ok()) => records,
            Answer::Records { records, is_healthy, .. } => return Some((found, records.is_empty() && is_healthy)),
            Answer::Unknown if bytes == 0 => return None,
            _ => break,
        };
        bytes += records.len();
        for header in batches(&records).map_while(Result::ok).map(|batch| *batch.header()) {
            if open.contains_key(&header.producer_id()) {
                found.entry(header.producer_id()).or_insert(header);
            }
            next = header.next_offset();
        }
    }
    Some((found, false))
}

/// Whether `producer` has written a tombstone at these offsets of this log. What cannot be read may hold one.
async fn may_have_tombstone(partition: &Partition, producer: ProducerId, mut offsets: Range<Offset>) -> bool {
    let has_only_values = |batch: BatchView<'_>| {
        let (body, count) = (batch.unpacked(DECOMPRESSED_BYTES_MAX), batch.header().count());
        body.is_ok_and(|body| Records::new(&body, count).all(|record| record.is_ok_and(|it| it.value.is_some())))
    };
    offsets.start = offsets.start.max(partition.start_offset());
    while !offsets.is_empty() {
        let Ok((records, false)) = partition.read_intact(offsets.start).await else { return true };
        let next = runtime::blocking_in_background(move || {
            let all = || batches(&records).map_while(Result::ok);
            let is_clean = all().filter(|it| it.header().producer_id() == producer).all(has_only_values);
            all().last().filter(|_| is_clean).map(|last| last.header().next_offset())
        });
        let Some(next) = next.await.filter(|next| *next > offsets.start) else { return true };
        offsets.start = next;
    }
    false
}

fn abort(shard: &Shard, partition: &Rc<Partition>, producer: ProducerId, epoch: LeaderEpoch) -> Option<()> {
    let batch = partition.with_log(|log| {
        let entry = log.producers().get(producer)?;
        let marker = EndTxnMarker { commit: false, coordinator_epoch: entry.coordinator_epoch };
        // With the current time, the log would look as if it had never been far behind.
        let batch = BatchBuilder::marker(producer, entry.epoch, marker, entry.last_timestamp);
        Some(batch.base_offset(log.end_offset()).leader_epoch(epoch).build())
    })?;
    let known = LeaderOffsets {
        high_watermark: partition.high_watermark(),
        log_start: partition.start_offset(),
        compaction: None,
    };
    partition.append_fetched(&batch, known, shard.now()).ok()?;
    shard.maintenance.flusher.mark_dirty(partition);
    let name = &partition.name;
    tracing::warn!(topic = %name.topic, partition = %name, "aborted a transaction of producer {producer}, whose records the leader has compacted away");
    Some(())
}
