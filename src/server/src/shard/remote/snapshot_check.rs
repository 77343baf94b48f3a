//! Whether an only replica was started from a snapshot of its disk, which no peer can tell.
//!
//! A standalone node's metadata is in the same snapshot. So what one of its partitions finds applies to all, once in a process.
//! The store's catalog tells too, if the lost history has changed a topic, a schema or any configuration.

use super::RemoteLogs;
use super::metadata::Metadata;
use super::resume::{ResumeRequest, is_behind_store};
use crate::shard::{Shard, change_metadata};
use corelog_base::topic::SCHEMAS_TOPIC;
use corelog_base::{Instant, TimestampMs};
use corelog_cluster::controller::Decision;
use corelog_cluster::peer::before;
use corelog_log_dirs::{catalog_time, tiered};
use corelog_metadata::{MetadataImage, MetadataRecord, recovery};
use corelog_remote_storage::ErrorKind;
use corelog_remote_storage::catalog::{self, Series, Subject};
use corelog_remote_storage::ownership::{NotOwner, READ_ONLY, Standing};
use corelog_ring::runtime;
use futures_lite::future::or;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::time::Duration;

/// An unchecked start skips between so many leader epochs and twice as many. It stays far below a recovery's jump.
const UNCHECKED_EPOCHS: i32 = 1000;
const CATALOG_RETRY_PAUSE: Duration = Duration::from_secs(2);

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

/// Whether another partition or the catalog may still show that this node is from a snapshot, whose retention may be out of date.
pub(super) fn is_pending(shard: &Shard) -> bool {
    let has_ended = |logs: &Arc<RemoteLogs>| logs.snapshot_check.has_ended.load(Ordering::Relaxed);
    !shard.shared.remote_logs.get().is_some_and(has_ended) || shard.shared.is_catalog_uncompared.load(Ordering::Relaxed)
}

/// Whether the store's catalog is newer than the disk from which a standalone node has started.
pub struct CatalogCheck {
    logs: Arc<RemoteLogs>,
    generation: u32,
    subjects: Vec<Subject>,
    last_written: TimestampMs,
}

impl CatalogCheck {
    /// Retention waits from now on. `None` for a node that has never written a catalog.
    pub async fn begin(shard: &Shard, image: &MetadataImage) -> Option<Self> {
        let logs = shard.shared.remote_logs.get()?.clone();
        let generation = logs.ownership.generation().filter(|generation| *generation != READ_ONLY)?;
        let dir = shard.shared.config.metadata_log_dir.clone();
        let last_written = runtime::blocking(move || catalog_time::read(&dir)).await?;
        let mut subjects =
            vec![Subject::Cluster { cluster: catalog::escaped(&shard.shared.identity.cluster_id), generation }];
        subjects.extend(image.topic_by_name(SCHEMAS_TOPIC).map(|topic| Subject::Schemas { topic_id: topic.id }));
        shard.shared.is_catalog_uncompared.store(true, Ordering::Relaxed);
        Some(Self { logs, generation, subjects, last_written })
    }

    /// Once the node has registered, and so can record a hold.
    pub fn spawn(self, shard: &Rc<Shard>) {
        let shard = shard.clone();
        runtime::spawn(async move { or(shard.until_stopping(), self.run(&shard)).await }).detach();
    }

    async fn run(self, shard: &Rc<Shard>) {
        let written = loop {
            match self.read_written(shard).await {
                Ok(written) => break written,
                Err(error) => self.logs.set_retention_error(Some(format!(
                    "retention waits until the store's catalog shows that this disk is no older snapshot: {error}"
                ))),
            }
            runtime::sleep(CATALOG_RETRY_PAUSE).await;
        };
        self.logs.set_retention_error(None);
        if written > self.last_written {
            tracing::warn!(
                "the store's catalog may be newer than this disk, which is then a snapshot. {}",
                recovery::HOLD_ADVICE
            );
            while !record(shard, Finding::Snapshot).await {
                runtime::sleep(CATALOG_RETRY_PAUSE).await;
            }
            let dir = shard.shared.config.metadata_log_dir.clone();
            runtime::blocking(move || catalog_time::advance(&dir, written)).await;
        }
        shard.shared.is_catalog_uncompared.store(false, Ordering::Relaxed);
    }

    /// When this generation last wrote the catalog. A damaged version, and a later generation, count as newer than the disk.
    async fn read_written(&self, shard: &Rc<Shard>) -> Result<TimestampMs, String> {
        // Wrong credentials fail here. Below they would look like a missing catalog.
        let metadata = Metadata { shard: shard.clone(), logs: self.logs.clone() };
        let mut latest = self.last_written;
        match metadata.standing(CATALOG_RETRY_PAUSE).await? {
            Standing::ReadOnly(why @ NotOwner::OtherStore(_)) => return Err(why.to_string()),
            Standing::ReadOnly(NotOwner::Superseded { .. }) => return Ok(TimestampMs(latest.0.saturating_add(1))),
            _ => {}
        }
        for subject in &self.subjects {
            latest = match Series::new(subject.clone()).last_written_at(&self.logs.storage, self.generation).await {
                Ok(written) => written.map_or(latest, |written| latest.max(TimestampMs(written))),
                Err(error) if error.kind == ErrorKind::Corrupt => {
                    tracing::warn!("{error}");
                    TimestampMs(latest.0.saturating_add(1))
                }
                Err(error) => return Err(error.to_string()),
            };
        }
        Ok(latest)
    }
}

/// All partitions of a starting node have been checked, or have run out of time.
pub(in crate::shard) fn end_snapshot_checks(shard: &Shard) {
    shard.shared.remote_logs.get().inspect(|logs| logs.snapshot_check.has_ended.store(true, Ordering::Relaxed));
}

/// Whether the log ends before the store's segments. As in Kafka, a store that is down keeps no partition from its leader, so the
/// answer is `None` at `deadline`. It is `None` too beside another history, which suspends the uploads.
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

/// False if the metadata could not be written.
async fn record(shard: &Rc<Shard>, finding: Finding) -> bool {
    let Some(logs) = shard.shared.remote_logs.get().cloned() else { return false };
    let check = logs.clone();
    let change = change_metadata(shard, move |image, at| {
        let is_new = logs.snapshot_check.recorded.fetch_max(finding as u8, Ordering::Relaxed) < finding as u8;
        Decision { records: if is_new { records(image, finding, at.now.wall) } else { Vec::new() }, response: () }
    });
    let Err(error) = change.await else { return true };
    check.snapshot_check.recorded.store(0, Ordering::Relaxed);
    tracing::warn!(%error, "cannot skip the leader epochs that a lost history may have used");
    false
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
