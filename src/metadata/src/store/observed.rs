//! A member's copy of the controllers' metadata log.
//!
//! Fetched batches stay in memory until they are committed; then they are applied and written. The copy is flushed only when
//! it rolls or closes, because what a crash loses is fetched again. Apache Kafka also writes uncommitted batches, so a log
//! found at start counts as committed only once the leader's high watermark has passed its end.

use super::batch::{self, Batch};
use super::checkpoint::{self, SnapshotId};
use super::quorum_state::{QUORUM_STATE, QuorumState};
use super::{
    MetadataLog, Peeked, Shortening, SnapshotFile, SnapshotJob, StoreConfig, StoreError, disk_marker, lineage, peek,
};
use crate::features::METADATA_VERSION_LATEST;
use crate::image::Provenance;
use crate::{MetadataImage, MetadataRecord};
use bytes::Bytes;
use corelog_base::{BrokerId, LeaderEpoch, Now, Offset, Uuid};
use corelog_log::{AppendError, FlushJob, WriteError, WriteJob};
use corelog_record::{BatchError, batches};
use corelog_ring::fs;
use std::collections::VecDeque;
use std::io;
use std::path::Path;

/// The most that is held in memory: uncommitted batches, and committed ones while the disk is full or stalled.
const BUFFERED_BYTES_MAX: usize = 64 << 20;

/// The offset after a log's last record, and that record's epoch (0 in an empty log).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogEnd {
    /// The next offset.
    pub offset: Offset,
    /// The last epoch.
    pub epoch: LeaderEpoch,
}

impl LogEnd {
    fn after(batch: &Batch) -> Self {
        Self { offset: batch.end.offset.plus(1), epoch: batch.end.epoch }
    }
}

/// One step of writing the copy. It borrows nothing, so the observer can go on meanwhile.
pub enum DiskJob {
    Write(Box<WriteJob>, Result<(), WriteError>),
    Flush(Box<FlushJob>, io::Result<()>),
}

impl DiskJob {
    /// Stores the result, for [`ObservedLog::complete`].
    pub async fn run(mut self) -> Self {
        match &mut self {
            Self::Write(job, result) => *result = job.run().await,
            Self::Flush(job, result) => *result = job.run().await,
        }
        self
    }
}

/// See the module. One owner: the observer of the quorum.
pub struct ObservedLog {
    store: MetadataLog,
    applied: LogEnd,
    /// Everything below is known to be committed.
    committed: Offset,
    /// The same, as far as an earlier process knew. It only forbids truncations.
    committed_at_start: Offset,
    /// The image whose offset this process has last written into the disk marker.
    marked: Option<MetadataImage>,
    uncommitted: VecDeque<(Batch, Bytes)>,
    /// Applied batches by base offset.
    unwritten: VecDeque<(Offset, Bytes)>,
    /// Bytes of `uncommitted` and `unwritten`.
    buffered_bytes: usize,
    has_write_failed: bool,
    /// A segment was closed since the last flush.
    has_rolled: bool,
}

impl ObservedLog {
    /// Recovers and replays the copy; `peeked` is what the checks before the start read. Blocking.
    pub fn open(config: StoreConfig, now: Now, peeked: Option<Peeked>) -> Result<Self, StoreError> {
        let peeked = match peeked {
            Some(peeked) => Some(peeked),
            None => peek(&config.dir)?,
        };
        let gap = peeked.as_ref().and_then(|peeked| peeked.gap);
        let store = MetadataLog::replay(config, now, peeked)?.into_log(LeaderEpoch::UNKNOWN, now);
        let snapshot = store.snapshots.last().map_or(SnapshotId::BOOTSTRAP, |snapshot| snapshot.id);
        let offset = store.log.end_offset();
        let logged = store.log.epoch_at(offset.plus(-1)).filter(|_| offset > snapshot.end_offset);
        let log = Self {
            applied: LogEnd { offset, epoch: logged.unwrap_or(snapshot.epoch) },
            committed: snapshot.end_offset,
            committed_at_start: disk_marker::committed(&store.dir)?
                .max(lineage::evidently_committed(store.image()))
                .min(offset),
            marked: None,
            store,
            uncommitted: VecDeque::new(),
            unwritten: VecDeque::new(),
            buffered_bytes: 0,
            has_write_failed: false,
            has_rolled: false,
        };
        match gap.filter(|gap| *gap < offset) {
            Some(gap) => log.cut(gap, now),
            None => Ok(log),
        }
    }

    pub(super) fn into_store(self) -> MetadataLog {
        self.store
    }

    /// The directory of the copy.
    pub fn dir(&self) -> &Path {
        &self.store.dir
    }

    /// Where the next fetch begins.
    pub fn end(&self) -> LogEnd {
        self.uncommitted.back().map_or(self.applied, |(batch, _)| LogEnd::after(batch))
    }

    /// The newest metadata, unless some of it may be uncommitted.
    pub fn committed_image(&self) -> Option<&MetadataImage> {
        (self.committed >= self.applied.offset).then(|| self.store.image())
    }

    /// The last applied batch, unless only a snapshot has it or it is part of an open transaction.
    pub fn last_batch(&self) -> Option<Provenance> {
        lineage::last_batch(self.store.image(), self.applied.offset, &self.store.snapshots)
    }

    /// Whether a fetched record other than a NoOp waits for the high watermark.
    pub fn awaits_commit(&self) -> bool {
        let mut records = self.uncommitted.iter().flat_map(|(batch, _)| &batch.records);
        records.any(|record| !matches!(record, MetadataRecord::NoOp(_)))
    }

    /// Id, host and port of the voters that the log names (KIP-853).
    pub fn voters<'a>(&'a self, listener: &'a str) -> impl Iterator<Item = (BrokerId, &'a str, u16)> {
        self.store.kraft.voters.iter().flat_map(|record| &record.voters).filter_map(move |voter| {
            let endpoint = voter.endpoints.iter().find(|endpoint| endpoint.name.eq_ignore_ascii_case(listener))?;
            Some((BrokerId(voter.voter_id), endpoint.host.as_str(), endpoint.port))
        })
    }

    /// Takes the records of a fetch response, whose last batch may be cut short, and applies what is committed.
    pub fn append(&mut self, records: &[u8], high_watermark: Offset) -> Result<(), StoreError> {
        for view in batches(records) {
            let bytes = match view {
                // Copied, so that no receive buffer is held.
                Ok(view) => Bytes::copy_from_slice(view.bytes()),
                Err(BatchError::Truncated { .. }) => break,
                Err(error) => return Err(AppendError::from(error).into()),
            };
            let Some(batch) = batch::decode(&bytes).next().transpose()? else { break };
            let expected = self.end().offset;
            if batch.base != expected || batch.end.offset < expected {
                return Err(AppendError::UnexpectedOffset { first: batch.base, expected }.into());
            }
            self.buffered_bytes += bytes.len();
            self.uncommitted.push_back((batch, bytes));
            // At once: an unknown metadata.version should be reported, not the unknown records after it.
            self.commit(high_watermark)?;
        }
        if self.buffered_bytes > BUFFERED_BYTES_MAX {
            return Err(self.error(format!("over {BUFFERED_BYTES_MAX} bytes are uncommitted or wait for the disk")));
        }
        self.commit(high_watermark)
    }

    fn commit(&mut self, high_watermark: Offset) -> Result<(), StoreError> {
        self.committed = self.committed.max(high_watermark.min(self.end().offset));
        let count = self.uncommitted.partition_point(|(batch, _)| batch.end.offset < self.committed);
        for (batch, bytes) in self.uncommitted.drain(..count) {
            self.store.loader.apply(&batch.records, batch.end)?;
            self.applied = LogEnd::after(&batch);
            self.store.bytes_since_snapshot += batch.size;
            self.unwritten.push_back((batch.base, bytes));
            self.store.kraft.note(batch.control, batch.end.offset.plus(1));
        }
        match self.store.image().metadata_version() {
            ..=METADATA_VERSION_LATEST => Ok(()),
            newer => Err(StoreError::MetadataVersion(newer)),
        }
    }

    /// The next step of writing what was applied. The one before must be complete.
    pub fn next_job(&mut self, now: Now) -> Result<Option<DiskJob>, StoreError> {
        let log = &mut self.store.log;
        if std::mem::take(&mut self.has_rolled)
            && let Some(job) = log.begin_flush()
        {
            return Ok(Some(DiskJob::Flush(Box::new(job), Ok(()))));
        }
        let accepted = self.unwritten.partition_point(|(base, _)| *base < log.end_offset());
        // One batch, so that an attempt on a full disk is cheap.
        for (_, bytes) in self.unwritten.range(accepted..).take(if self.has_write_failed { 1 } else { usize::MAX }) {
            log.append_as_follower(bytes.clone(), now)?;
        }
        Ok(log.take_write().map(|job| DiskJob::Write(Box::new(job), Ok(()))))
    }

    /// Takes back a job that has run. After [`StoreError::is_disk_full`] the next one tries again.
    pub fn complete(&mut self, job: DiskJob) -> Result<(), StoreError> {
        let MetadataLog { log, dir, .. } = &mut self.store;
        match job {
            DiskJob::Flush(job, result) => {
                log.complete_flush(*job, result).map(drop).map_err(|error| StoreError::io(dir, error))
            }
            DiskJob::Write(job, result) => {
                let segments = log.segment_count();
                let failed = log.complete_write(*job, result).failed;
                (self.has_rolled, self.has_write_failed) = (log.segment_count() > segments, failed.is_some());
                let written = self.unwritten.partition_point(|(base, _)| *base < log.written_offset());
                self.buffered_bytes -= self.unwritten.drain(..written).map(|(_, bytes)| bytes.len()).sum::<usize>();
                failed.map_or(Ok(()), |error| Err(error.into()))
            }
        }
    }

    /// Whether more may be fetched while the disk is stalled.
    pub fn has_room(&self) -> bool {
        self.buffered_bytes < BUFFERED_BYTES_MAX / 2
    }

    /// A job that notes in the disk marker how far the metadata is committed, if more than NoOp records were. So the next
    /// process does not give it up either. The job blocks.
    pub fn due_marker(&mut self) -> Option<impl FnOnce() -> Result<(), StoreError> + use<>> {
        let is_new = |image: &&MetadataImage| !self.marked.as_ref().is_some_and(|it| it.shares_content_with(image));
        let image = self.committed_image().filter(is_new).filter(|_| self.unwritten.is_empty())?.clone();
        let (dir, committed) = (self.store.dir.clone(), image.offset().plus(1));
        let is_first = self.marked.replace(image).is_none();
        Some(move || if is_first { disk_marker::write(&dir, committed) } else { disk_marker::advance(&dir, committed) })
    }

    /// Where the applied records would end after [`Self::truncate`]; `None` if they all stay.
    fn truncation_target(&self, diverging: LogEnd) -> Option<Offset> {
        let later = self.store.log.epochs().entries().iter().find(|entry| entry.epoch > diverging.epoch);
        let target = later.map_or(self.applied.offset.plus(-1), |entry| entry.start).min(diverging.offset);
        (self.applied.epoch > diverging.epoch || self.applied.offset > diverging.offset).then_some(target)
    }

    /// Fails if [`Self::truncate`] would drop committed records.
    pub fn check_truncation(&self, diverging: LogEnd) -> Result<(), StoreError> {
        self.truncation_target(diverging).map_or(Ok(()), |target| self.check_keeps_committed(target))
    }

    /// Fails if [`Self::install`] would drop committed records. Blocking.
    pub fn check_snapshot(&self, id: SnapshotId, bytes: &[u8]) -> Result<(), StoreError> {
        self.check_keeps_committed(id.end_offset)?;
        let (content, image) = (checkpoint::decode(bytes)?, self.store.image());
        // Without topics a broker has nothing to lose, and all voters may have been replaced while it was away.
        if image.topic_count() > 0 && lineage::is_unrelated(&content, image, &self.store.kraft) {
            return Err(StoreError::UnrelatedSnapshot);
        }
        Ok(())
    }

    /// Drops what the leader does not have; `diverging` is where its log ends in the last common epoch. Blocking.
    pub fn truncate(mut self, diverging: LogEnd, now: Now) -> Result<Self, StoreError> {
        let diverges = |end: LogEnd| end.epoch > diverging.epoch || end.offset > diverging.offset;
        let common = self.uncommitted.partition_point(|(batch, _)| !diverges(LogEnd::after(batch)));
        self.buffered_bytes -= self.uncommitted.drain(common..).map(|(_, bytes)| bytes.len()).sum::<usize>();
        let Some(target) = self.truncation_target(diverging) else { return Ok(self) };
        self.check_keeps_committed(target)?;
        self.cut(target, now)
    }

    fn cut(mut self, end: Offset, now: Now) -> Result<Self, StoreError> {
        tracing::info!("truncating the local metadata log to offset {end}");
        self.store.log.truncate_to(end).map_err(|error| StoreError::io(&self.store.dir, error))?;
        self.reopen(now)
    }

    /// Replaces the copy by the leader's snapshot. Blocking.
    pub fn install(mut self, id: SnapshotId, bytes: &[u8], now: Now) -> Result<Self, StoreError> {
        self.check_snapshot(id, bytes)?;
        let MetadataLog { log, dir, .. } = &mut self.store;
        // Cut first: after a crash in between, no diverged record may follow the snapshot.
        log.truncate_to(self.committed)
            .and_then(|_| fs::write_atomic(&dir.join(id.file_name()), bytes))
            .and_then(|()| log.truncate_fully_and_start_at(id.end_offset))
            .map_err(|error| StoreError::io(dir, error))?;
        self.reopen(now)
    }

    /// What the copy was opened with.
    pub fn config(&self) -> &StoreConfig {
        &self.store.config
    }

    fn reopen(self, now: Now) -> Result<Self, StoreError> {
        let config = self.store.config.clone();
        self.store.close()?;
        Self::open(config, now, None)
    }

    fn check_keeps_committed(&self, end: Offset) -> Result<(), StoreError> {
        let committed = self.committed.max(self.committed_at_start);
        if end >= committed {
            return Ok(());
        }
        Err(self.error(format!(
            "this copy is committed up to offset {committed}, but the controllers' log differs from offset {end} on"
        )))
    }

    fn error(&self, why: String) -> StoreError {
        StoreError::Damaged(self.store.dir.clone(), why)
    }

    /// As [`MetadataLog::due_snapshot`], of committed and written records only.
    pub fn due_snapshot(&mut self, now: Now) -> Option<SnapshotJob> {
        self.committed_image().filter(|image| image.metadata_version() > 0 && self.unwritten.is_empty())?;
        self.store.due_snapshot(now)
    }

    /// Records the outcome of a snapshot, and returns what retention can delete now.
    pub fn snapshot_ended(&mut self, outcome: Result<SnapshotFile, StoreError>, now: Now) -> Option<Shortening> {
        self.store.snapshot_ended(outcome);
        self.store.shorten(now)
    }

    /// Flushes the copy and writes `quorum-state`. An observer casts no vote, so an older file does no harm. Blocking.
    pub fn close(self, epoch: LeaderEpoch) -> Result<(), StoreError> {
        let voters = (self.store.kraft.version == 0).then(|| self.store.config.static_voters.clone());
        let state =
            QuorumState { leader: BrokerId::NONE, epoch, voted: BrokerId::NONE, voted_directory: Uuid::ZERO, voters };
        let (path, text) = (self.store.dir.join(QUORUM_STATE), state.text());
        self.store.close()?;
        if fs::read(&path).is_ok_and(|stored| stored == text.as_bytes()) {
            return Ok(());
        }
        fs::write_atomic(&path, text.as_bytes()).map_err(|error| StoreError::io(&path, error))
    }
}

#[cfg(test)]
mod tests;
