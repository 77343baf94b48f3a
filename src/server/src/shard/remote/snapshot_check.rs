//! Whether an only replica was started from a snapshot of its disk, which no peer can tell.
//!
//! A standalone node's metadata is in the same snapshot. So what one of its partitions finds applies to all, once in a process.

use super::RemoteLogs;
use super::resume::{ResumeRequest, is_behind_store};
use crate::shard::{Shard, change_metadata};
use corelog_base::{Instant, TimestampMs};
use corelog_cluster::controller::Decision;
use corelog_cluster::peer::before;
use corelog_log_dirs::tiered;
use corelog_metadata::{MetadataImage, MetadataRecord, recovery};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

/// An unchecked start skips between so many leader epochs and twice as many. It stays far below a recovery's jump.
const UNCHECKED_EPOCHS: i32 = 1000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Finding {
    /// The store did not answer. The log goes on in a leader epoch that a lost history is unlikely to have used, so that the two
    /// can be told apart later.
    Unknown = 1,
    Snapshot = 2,
}

#[derive(Default)]
pub(super) struct SnapshotCheck {
    /// The highest [`Finding`] that is in the metadata.
    recorded: AtomicU8,
    has_ended: AtomicBool,
}

/// Whether another partition may still find that this node is from a snapshot, whose retention may be out of date.
pub(super) fn is_pending(shard: &Shard) -> bool {
    let has_ended = |logs: &Arc<RemoteLogs>| logs.snapshot_check.has_ended.load(Ordering::Relaxed);
    !shard.shared.remote_logs.get().is_some_and(has_ended)
}

/// All partitions of a starting node have been checked, or have run out of time.
pub(in crate::shard) fn end_snapshot_checks(shard: &Shard) {
    shard.shared.remote_logs.get().inspect(|logs| logs.snapshot_check.has_ended.store(true, Ordering::Relaxed));
}

/// Whether the log ends before the store's segments. As in Kafka, a store that is down keeps no partition from its leader, so the
/// answer is `None` at `deadline`.
pub(in crate::shard) async fn is_snapshot(
    shard: &Rc<Shard>,
    request: ResumeRequest,
    deadline: Instant,
) -> Option<bool> {
    let is_behind = match shard.now().mono < deadline {
        true => before(deadline, is_behind_store(shard, request)).await.and_then(Result::ok),
        false => None,
    };
    if !shard.is_member() && is_behind != Some(false) {
        record(shard, if is_behind.is_some() { Finding::Snapshot } else { Finding::Unknown }).await;
    }
    is_behind
}

/// The store did not answer at the start, and has now shown another history.
pub(super) async fn record_late_finding(shard: &Rc<Shard>) {
    if !shard.is_member() {
        record(shard, Finding::Snapshot).await;
    }
}

async fn record(shard: &Rc<Shard>, finding: Finding) {
    let Some(logs) = shard.shared.remote_logs.get().cloned() else { return };
    let change = change_metadata(shard, move |image, at| {
        let is_new = logs.snapshot_check.recorded.fetch_max(finding as u8, Ordering::Relaxed) < finding as u8;
        Decision { records: if is_new { records(image, finding, at.now.wall) } else { Vec::new() }, response: () }
    });
    if let Err(error) = change.await {
        tracing::warn!(%error, "cannot skip the leader epochs that a lost history may have used");
    }
}

fn records(image: &MetadataImage, finding: Finding, now: TimestampMs) -> Vec<MetadataRecord> {
    if finding == Finding::Snapshot {
        return recovery::hold_records(image, recovery::epoch_step(now));
    }
    let step = UNCHECKED_EPOCHS + now.0.rem_euclid(UNCHECKED_EPOCHS.into()) as i32;
    let is_tiered = |id| image.topic_by_id(&id).is_some_and(|topic| tiered::is_tiered(image, &topic.name));
    let tiered = image.partitions().filter(|(id, _)| is_tiered(id.topic_id));
    tiered.map(|(id, current)| recovery::raised_record(image, id, current, step)).collect()
}
