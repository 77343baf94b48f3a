//! Records the segments that are in the store and missing from `__remote_log_metadata`, by their manifests.

use super::metadata::Metadata;
use super::{on_owner, snapshot_check};
use crate::partition::RemoteStart;
use corelog_base::local::join_all;
use corelog_base::{Instant, Offset, TopicIdPartition};
use corelog_remote_log::{LogEnd, SegmentState, encode_segment, encode_update};
use corelog_remote_storage::{ErrorKind, ListedSegment, RemoteSegment, SegmentMetadata};
use corelog_ring::clock;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

const MANIFESTS_AT_ONCE: usize = 32;
/// A gap that the store could not fill is listed again after so long.
const REPEAT_AFTER: Duration = Duration::from_secs(3600);

/// On the first core: when each partition was listed, and for which missing offset.
#[derive(Default)]
pub(super) struct Rebuilds(RefCell<BTreeMap<TopicIdPartition, (Offset, Instant)>>);

impl Rebuilds {
    pub(super) fn is_due(&self, id: TopicIdPartition, missing: Offset) -> bool {
        self.0.borrow().get(&id).is_none_or(|(offset, _)| *offset != missing)
    }

    pub(super) fn forget(&self, id: &TopicIdPartition) {
        self.0.borrow_mut().remove(id);
    }

    pub(super) fn expire(&self) {
        self.0.borrow_mut().retain(|_, (_, at)| clock::mono().since(*at) < REPEAT_AFTER);
    }
}

/// What the store has of one partition.
#[derive(Default)]
pub(super) struct Listed {
    /// The start of its first complete segment.
    pub start: Option<Offset>,
    /// The [candidates](LogEnd::candidates) for the last of the segments that were unknown.
    pub last_unknown: Vec<(LogEnd, RemoteSegment)>,
    /// Why those could not all be recorded.
    pub unrecorded: Option<String>,
}

impl Metadata {
    /// For a partition of which no known segment has the offset `missing`. False if a listing has just found no object that
    /// starts there, not even without a manifest.
    pub(super) async fn fill_gap(
        &self,
        id: TopicIdPartition,
        topic: Arc<str>,
        missing: Offset,
        log_start: Offset,
    ) -> Result<bool, String> {
        if !self.shard.remote.rebuilds.is_due(id, missing) {
            return Ok(true);
        }
        self.catch_up(id).await?;
        let stored = self.logs.storage.list_segments(&topic, id).await.map_err(|error| error.to_string())?;
        let may_be_stored = stored.iter().any(|it| it.segment.start_offset == missing);
        self.rebuild(id, &topic, log_start, stored).await?.unrecorded.map_or(Ok(()), Err)?;
        self.shard.remote.rebuilds.0.borrow_mut().insert(id, (missing, clock::mono()));
        Ok(may_be_stored)
    }

    /// Segments before `log_start` stay unknown, so that nothing deletes them. Without a ready index nothing is recorded.
    pub(super) async fn rebuild(
        &self,
        id: TopicIdPartition,
        topic: &str,
        log_start: Offset,
        stored: Vec<ListedSegment>,
    ) -> Result<Listed, String> {
        let complete = Vec::from_iter(stored.into_iter().filter(|it| it.is_complete).map(|it| it.segment));
        let unrecorded = self.logs.index().segments(id).is_none().then(|| "the metadata has not been read".to_owned());
        let mut listed =
            Listed { start: complete.first().map(|it| it.start_offset), last_unknown: Vec::new(), unrecorded };
        let mut recorded = 0;
        for segments in complete.chunks(MANIFESTS_AT_ONCE) {
            let mut found = self.read_unknown(segments).await?;
            found.retain(|metadata| metadata.end_offset >= log_start);
            let ends = found.iter().map(|metadata| (LogEnd::of_manifest(metadata), metadata.segment.clone()));
            listed.last_unknown = LogEnd::candidates(listed.last_unknown.drain(..).chain(ends));
            if listed.unrecorded.is_none() && !found.is_empty() {
                listed.unrecorded = self.record_finished(id, &found).await.err();
                recorded += listed.unrecorded.as_ref().map_or(found.len(), |_| 0);
            }
        }
        if recorded > 0 {
            let name = format!("{topic}-{}", id.partition);
            tracing::warn!(%topic, partition = %name, "recorded {recorded} remote segments again from their manifests");
        }
        Ok(listed)
    }

    /// For a partition that could not be compared with the store at its start.
    pub(super) async fn compare_late(&self, id: TopicIdPartition) -> Result<(), String> {
        let Some(topic) = self.shard.with_image(|image| Some(image.topic_by_id(&id.topic_id)?.name.clone())) else {
            return Ok(());
        };
        self.catch_up(id).await?;
        self.check_history(id, &topic).await?;
        on_owner(&self.shard, id, |_, partition| async move { partition.note_compared_late() }).await;
        Ok(())
    }

    /// Fails if the store has unknown segments that are not of this log, as after a start from a snapshot of the disk.
    pub(super) async fn check_history(&self, id: TopicIdPartition, topic: &str) -> Result<(), String> {
        let stored = match self.logs.storage.list_segments(topic, id).await {
            Err(error) if error.kind == ErrorKind::Unlistable => Vec::new(),
            listed => listed.map_err(|error| error.to_string())?,
        };
        let log_start = on_owner(&self.shard, id, |_, partition| ready(partition.start_offset())).await;
        let is_unknown = |it: &ListedSegment| {
            it.is_complete && Some(it.segment.start_offset) >= log_start && self.state_of(&it.segment).is_none()
        };
        let unknown = Vec::from_iter(stored.into_iter().filter(is_unknown).map(|it| it.segment));
        for segments in unknown.chunks(MANIFESTS_AT_ONCE) {
            let ends = Vec::from_iter(self.read_unknown(segments).await?.iter().map(LogEnd::of_manifest));
            let find_other = on_owner(&self.shard, id, move |_, partition| {
                ready(partition.with_log(|log| {
                    let differs =
                        |end: &LogEnd| log.epoch_at(end.offset.plus(-1)).is_some_and(|it| Some(it) != end.epoch);
                    ends.into_iter().find(|end| end.offset > log.end_offset() || differs(end))
                }))
            });
            if let Some(end) = find_other.await.flatten() {
                let start = on_owner(&self.shard, id, |_, partition| ready(partition.remote_start())).await;
                if start.is_some_and(RemoteStart::is_uncompared) || self.logs.snapshot_check.was_delayed.load(Relaxed) {
                    snapshot_check::record_late_finding(&self.shard, &self.logs).await;
                }
                return Err(format!(
                    "the object store has other records before offset {} than this log, which may be from a snapshot of the \
                     disk. Both are kept until you choose: see docs/recover/TIERED_DISASTERS.md",
                    end.offset
                ));
            }
        }
        Ok(())
    }

    /// A manifest is written last, so it also finishes an upload of which only the start is on record.
    async fn read_unknown(&self, segments: &[RemoteSegment]) -> Result<Vec<SegmentMetadata>, String> {
        let unknown = Vec::from_iter(
            segments.iter().filter(|it| self.state_of(it).is_none_or(|state| state == SegmentState::CopyStarted)),
        );
        let reads =
            join_all(unknown.iter().map(|segment| self.logs.storage.read_metadata((*segment).clone())).collect());
        let mut found = Vec::new();
        for (segment, read) in unknown.iter().zip(reads.await) {
            match read {
                Ok(metadata) if metadata.segment == **segment && !metadata.leader_epochs.is_empty() => {
                    found.push(metadata)
                }
                Ok(_) => {}
                Err(error) if matches!(error.kind, ErrorKind::NotFound | ErrorKind::Corrupt) => {
                    tracing::warn!("skipping {segment}: {error}")
                }
                Err(error) => return Err(error.to_string()),
            }
        }
        Ok(found)
    }

    pub(super) fn state_of(&self, segment: &RemoteSegment) -> Option<SegmentState> {
        Some(self.logs.index().segments(segment.partition)?.get_at(segment.start_offset, segment.id)?.state)
    }

    async fn record_finished(&self, id: TopicIdPartition, segments: &[SegmentMetadata]) -> Result<(), String> {
        let (node, now, mut values) = (self.shard.shared.identity.node_id, self.shard.now().wall, Vec::new());
        for metadata in segments {
            values.extend(self.state_of(&metadata.segment).is_none().then(|| encode_segment(metadata)));
            values.push(encode_update(&metadata.segment, SegmentState::CopyFinished, node, now));
        }
        let values = values.into_iter().collect::<Result<Vec<_>, _>>().map_err(|error| error.to_string())?;
        self.append(id, &values).await
    }
}
