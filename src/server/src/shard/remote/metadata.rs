//! Keeps the index up to date with `__remote_log_metadata`, and saves it. All of it runs on the first core.
//!
//! Nothing polls the topic in between: it is read before each scan, before an upload, and after each write.

use super::{RemoteLogs, working_dirs};
use crate::partition::{EARLIEST, LATEST};
use crate::shard::hung_disks::unless_hung;
use crate::shard::leader_client::{LeaderClient, RequestError};
use crate::shard::{CONTROLLER, Shard};
use bytes::Bytes;
use corelog_base::local::join_all;
use corelog_base::topic::REMOTE_LOG_METADATA_TOPIC as TOPIC;
use corelog_base::{BrokerId, ErrorCode, Offset, TopicIdPartition};
use corelog_record::BatchBuilder;
use corelog_remote_log::{Position, RemoteIndex, SNAPSHOT_FILE, SegmentState, decode_batches, encode_update};
use corelog_remote_storage::RemoteSegment;
use corelog_ring::{fs, runtime};
use std::io;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The readers of the index get their turn after so many records.
const RECORDS_PER_LOCK: usize = 256;
/// A snapshot is due after so many records, or a twentieth of the segments if that is more.
const UNSAVED_RECORDS_MIN: usize = 200;
const UNSAVED_PART: usize = 20;
/// The pauses before further attempts to write an update, which may be repeated safely.
const RETRY_PAUSES_MS: [u64; 5] = [100, 200, 400, 800, 1600];

/// The metadata of remote segments.
#[derive(Clone)]
pub(super) struct Metadata {
    pub shard: Rc<Shard>,
    pub logs: Arc<RemoteLogs>,
}

/// Runs `work` with the metadata, for a caller on any core.
pub(super) async fn on_first_core<R: Send + 'static>(
    shard: &Rc<Shard>,
    logs: &Arc<RemoteLogs>,
    work: impl AsyncFnOnce(Metadata) -> Result<R, String> + Send + 'static,
) -> Result<R, String> {
    let logs = logs.clone();
    shard.call(CONTROLLER, move |shard| work(Metadata { shard, logs })).await.map_err(|_| "the broker is stopping")?
}

impl Metadata {
    /// Reads all partitions of the topic to their ends. One that fails does not stop the others.
    pub(super) async fn catch_up_all(&self) -> Result<(), String> {
        let sources = self.follow_topic().await?;
        let reads = sources.into_iter().map(|source| Box::pin(self.read_to_end(source)));
        join_all(reads.collect()).await.into_iter().collect()
    }

    /// Reads all that has been recorded about `id`.
    pub(super) async fn catch_up(&self, id: TopicIdPartition) -> Result<(), String> {
        self.read_to_end(self.source_of(id).await?).await
    }

    /// Writes `values` about `id` once, and reads them back.
    pub(super) async fn append(&self, id: TopicIdPartition, values: &[Bytes]) -> Result<(), String> {
        let (source, mut batch) = (self.source_of(id).await?, BatchBuilder::new(Offset::ZERO));
        values.iter().for_each(|value| batch.append(self.shard.now().wall, None, Some(value), &[]));
        let before = self.position(source).next;
        let append = async { LeaderClient::of(&self.shard, source)?.append(batch.build()).await };
        let base = append.await.map_err(|error| format!("cannot write to {TOPIC}-{}: {error}", source.partition))?;
        if base < before {
            self.read_again(source, base).await;
        }
        self.read_up_to(source, base.plus(values.len() as i64)).await
    }

    /// Puts segments of one partition into `state`.
    pub(super) async fn update(&self, segments: &[&RemoteSegment], state: SegmentState) -> Result<(), String> {
        let Some(id) = segments.first().map(|segment| segment.partition) else { return Ok(()) };
        let (node, now) = (self.shard.shared.identity.node_id, self.shard.now().wall);
        let values = segments.iter().map(|segment| encode_update(segment, state, node, now));
        let values = values.collect::<Result<Vec<_>, _>>().map_err(|error| error.to_string())?;
        for pause in RETRY_PAUSES_MS {
            if self.append(id, &values).await.is_ok() {
                return Ok(());
            }
            runtime::sleep(Duration::from_millis(pause)).await;
        }
        self.append(id, &values).await
    }

    async fn source_of(&self, id: TopicIdPartition) -> Result<TopicIdPartition, String> {
        self.follow_topic().await?;
        self.logs.index().source_of(id).ok_or_else(|| format!("{TOPIC} has no partitions"))
    }

    /// Returns the partitions of the topic.
    async fn follow_topic(&self) -> Result<Vec<TopicIdPartition>, String> {
        let topic = self.shard.with_image(|image| image.topic_by_name(TOPIC).map(|it| (it.id, it.partition_count())));
        let (topic_id, count) = topic.ok_or_else(|| format!("{TOPIC} does not exist yet"))?;
        self.load_snapshot().await;
        let followed = {
            let index = self.logs.index();
            (index.topic_id(), index.positions().len())
        };
        if followed != (topic_id, count as usize) {
            self.change(move |logs| logs.index_mut().follow(topic_id, count as usize)).await;
            if !followed.0.is_zero() && followed.0 != topic_id {
                tracing::error!("{TOPIC} was deleted: only {SNAPSHOT_FILE} still names the earlier remote segments");
                self.shard.remote.unsaved_records.set(usize::MAX);
            }
        }
        Ok((0..count).map(|partition| TopicIdPartition { topic_id, partition }).collect())
    }

    /// Changes the index off the core.
    async fn change<R: Send + 'static>(&self, change: impl FnOnce(&RemoteLogs) -> R + Send + 'static) -> R {
        let (_turn, logs) = (self.shard.remote.index_turn.lock().await, self.logs.clone());
        runtime::blocking(move || change(&logs)).await
    }

    fn position(&self, source: TopicIdPartition) -> Position {
        self.logs.index().positions().get(source.partition as usize).copied().unwrap_or_default()
    }

    async fn update_position(&self, source: TopicIdPartition, change: impl FnOnce(&mut Position) + Send + 'static) {
        self.change(move |logs| logs.index_mut().update_position(source, change)).await;
    }

    async fn read_to_end(&self, source: TopicIdPartition) -> Result<(), String> {
        let before = self.position(source).next;
        let end = self.list_offset(source, LATEST).await?;
        if end < before {
            self.read_again(source, end).await;
        }
        self.read_up_to(source, end).await?;
        if !self.position(source).is_ready {
            self.update_position(source, move |position| position.is_ready |= position.next >= end).await;
        }
        Ok(())
    }

    async fn read_again(&self, source: TopicIdPartition, end: Offset) {
        tracing::warn!("{TOPIC}-{} has lost its records from offset {end} on; reading it again", source.partition);
        self.update_position(source, |position| *position = Position::default()).await;
    }

    async fn list_offset(&self, source: TopicIdPartition, marker: i64) -> Result<Offset, String> {
        let ask = async { LeaderClient::of(&self.shard, source)?.list_offset(marker, BrokerId::NONE).await };
        ask.await.map_err(|error| unreadable(source, error))
    }

    async fn read_up_to(&self, source: TopicIdPartition, end: Offset) -> Result<(), String> {
        loop {
            let from = self.position(source).next;
            if from >= end {
                return Ok(());
            }
            match async { LeaderClient::of(&self.shard, source)?.fetch(from).await }.await {
                Ok(batches) => self.apply(source, from, batches).await?,
                Err(RequestError::Refused(ErrorCode::OffsetOutOfRange)) => self.skip_deleted(source, from).await?,
                Err(error) => return Err(unreadable(source, error)),
            }
            if self.position(source).next <= from {
                return Err(unreadable(source, format_args!("its leader has no records at offset {from} yet")));
            }
        }
    }

    async fn skip_deleted(&self, source: TopicIdPartition, from: Offset) -> Result<(), String> {
        let start = self.list_offset(source, EARLIEST).await?;
        if start > from {
            tracing::warn!(
                "the records of {TOPIC}-{} from offset {from} to {start} were deleted unread",
                source.partition
            );
            self.update_position(source, move |position| position.next = position.next.max(start)).await;
        }
        Ok(())
    }

    /// `batches` were fetched at `from`. Another task may have applied some of them meanwhile.
    async fn apply(&self, source: TopicIdPartition, from: Offset, batches: Bytes) -> Result<(), String> {
        let applied = self.change(move |logs| {
            if logs.index().positions().get(source.partition as usize).is_none_or(|position| position.next < from) {
                return Ok(0);
            }
            let (records, next) = decode_batches(batches).map_err(|error| unreadable(source, error))?;
            for records in records.chunks(RECORDS_PER_LOCK) {
                let mut index = logs.index_mut();
                records.iter().for_each(|(offset, record)| index.apply(source, *offset, record));
            }
            logs.index_mut().update_position(source, |position| position.next = position.next.max(next));
            Ok(records.len())
        });
        applied.await.map(|count| self.shard.remote.unsaved_records.update(|unsaved| unsaved.saturating_add(count)))
    }

    /// In the first log directory that works.
    fn snapshot_path(&self) -> Option<PathBuf> {
        Some(working_dirs(&self.shard).next()?.path().join(SNAPSHOT_FILE))
    }

    async fn load_snapshot(&self) {
        let remote = &self.shard.remote;
        if remote.is_snapshot_loaded.get() {
            return;
        }
        let (_turn, logs) = (remote.index_turn.lock().await, self.logs.clone());
        let Some(path) = self.snapshot_path().filter(|_| !remote.is_snapshot_loaded.get()) else { return };
        let load = move || match fs::read(&path).and_then(|bytes| RemoteIndex::decode(&bytes).map_err(io::Error::other))
        {
            Ok(index) => {
                tracing::info!("loaded {} remote segments from {}", index.segment_count(), path.display());
                *logs.index_mut() = index;
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                tracing::warn!(file = %path.display(), %error, "ignoring the snapshot; reading all of {TOPIC}")
            }
        };
        runtime::blocking(load).await;
        remote.is_snapshot_loaded.set(true);
    }

    /// Saves the index if the next start would otherwise have much to read.
    pub(super) async fn save_when_due(&self) {
        let due_after = UNSAVED_RECORDS_MIN.max(self.logs.index().segment_count() / UNSAVED_PART);
        let Some(dir) =
            working_dirs(&self.shard).next().filter(|_| self.shard.remote.unsaved_records.get() >= due_after)
        else {
            return;
        };
        self.shard.remote.unsaved_records.set(0);
        let image = self.shard.image();
        let encode = self.change(move |logs| {
            logs.index_mut().forget_deleted(|topic| image.topic_by_id(topic).is_some());
            logs.index().encode()
        });
        let bytes = encode.await;
        let path = dir.path().join(SNAPSHOT_FILE);
        let write = runtime::Disk::of(&path).run(move || fs::write_atomic(&path, &bytes));
        if let Some(Err(error)) = unless_hung(dir.health(), write).await {
            tracing::warn!(%error, "cannot write {SNAPSHOT_FILE}; the next start reads more of {TOPIC}");
        }
    }
}

fn unreadable(source: TopicIdPartition, cause: impl std::fmt::Display) -> String {
    format!("cannot read {TOPIC}-{}: {cause}", source.partition)
}
