//! All log directories of a node: which partition is where, opening and creating logs. Blocking, shared by all cores.

use crate::config::LogConfig;
use crate::core::Log;
use crate::directories::dir::{CheckpointEntry, LogDir, random_id};
use crate::directories::log_copy::LogCopy;
use crate::directories::open::set_aside;
use crate::directories::opened_logs::OpenedLogs;
use crate::directories::places::Places;
use crate::format::files::{PARTITION_METADATA, read_partition_metadata};
use crate::format::names::{self, DirKind};
use crate::recovery::loss::Loss;
use crate::recovery::progress::Progress;
use crate::recovery::recover::load_epochs;
use crate::removal::stray::set_aside_log;
use crate::removal::{Cause, Reason, disk};
use corelog_base::{LeaderEpoch, Offset, TopicIdPartition, TopicPartition, Uuid};
use corelog_ring::runtime::Disk;
use corelog_ring::{errno, fs};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A log to open, as the metadata knows it.
#[derive(Clone, Debug)]
pub struct Wanted {
    /// Topic id and partition.
    pub id: TopicIdPartition,
    /// Topic name and partition.
    pub name: TopicPartition,
    /// The directory the metadata assigned; zero or a reserved id: none.
    pub directory: Uuid,
    /// The settings.
    pub config: Arc<LogConfig>,
    /// The partition has other replicas.
    pub is_replicated: bool,
}

/// The log directories of this node.
#[derive(Debug)]
pub struct LogDirs {
    dirs: Vec<LogDir>,
    /// Configured, and not usable since the start.
    offline: Vec<PathBuf>,
    /// In which directory each partition is. Partitions that are being opened are in it too.
    places: Mutex<Places>,
    /// Unfinished copies found at the start (`-future`), and in which directory.
    pub(crate) futures: Mutex<HashMap<TopicPartition, (usize, PathBuf)>>,
    /// Where replicas that do not exist yet are to be created.
    pub(crate) preferred: Mutex<BTreeMap<TopicPartition, usize>>,
    /// The other directories of partitions that are in two: the longer log counts.
    pub(crate) doubles: Mutex<HashMap<TopicPartition, usize>>,
    /// How far the recovery of this start has come.
    pub(crate) recovery: Mutex<Option<Arc<Progress>>>,
    /// See [`Self::interrupt`].
    pub(crate) interrupted: AtomicBool,
    /// Logs opened ahead of their being asked for.
    pub(crate) ready: Mutex<OpenedLogs>,
    /// Where logs ended that a start found after a crash, with their topics' ids.
    pub(crate) crash_ends: Mutex<HashMap<TopicPartition, (Uuid, Offset)>>,
    /// Partitions whose directory this start did not find. Their records may come back: they are not created.
    missing: Mutex<HashSet<TopicIdPartition>>,
    /// What logs lack that are about to be served.
    pub(crate) losses: Mutex<HashMap<TopicIdPartition, Loss>>,
    /// See [`Self::mark_damaged_logs`].
    pub(crate) marks_damage: AtomicBool,
    /// See [`Self::opened_or_deleted`].
    pub(crate) opened_or_deleted: AtomicU64,
}

pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl LogDirs {
    /// Lists what is in the directories; `offline` ones cannot be used.
    pub fn new(dirs: Vec<LogDir>, offline: Vec<PathBuf>) -> io::Result<Self> {
        let (mut places, mut futures, mut doubles) = (Places::new(dirs.len()), HashMap::new(), HashMap::new());
        for (i, dir) in dirs.iter().enumerate() {
            for found in dir.partitions()? {
                match found.kind {
                    DirKind::Live if places.get(&found.partition).is_some() => {
                        doubles.insert(found.partition, i);
                    }
                    DirKind::Live => places.insert(found.partition, i),
                    // A cancelled move may not have removed its copy before the next one began.
                    DirKind::Future if futures.contains_key(&found.partition) => {
                        // After an error the next start finds it again.
                        drop(LogCopy::new(found.partition, dir, Some(found.path)).set_aside());
                    }
                    DirKind::Future => drop(futures.insert(found.partition, (i, found.path))),
                    DirKind::Delete | DirKind::Stray => {}
                }
            }
        }
        Ok(Self {
            dirs,
            offline,
            places: Mutex::new(places),
            futures: Mutex::new(futures),
            preferred: Mutex::default(),
            doubles: Mutex::new(doubles),
            recovery: Mutex::default(),
            interrupted: AtomicBool::new(false),
            ready: Mutex::default(),
            crash_ends: Mutex::default(),
            missing: Mutex::default(),
            losses: Mutex::default(),
            marks_damage: AtomicBool::new(false),
            opened_or_deleted: AtomicU64::new(0),
        })
    }

    /// How many logs were opened or deleted since the start. It tells a long metadata change from a blocked one.
    pub fn opened_or_deleted(&self) -> u64 {
        self.opened_or_deleted.load(Ordering::Relaxed)
    }

    /// Logs and bytes that this start has left to recover; zeroes before and after.
    pub fn left_to_recover(&self) -> (usize, u64) {
        locked(&self.recovery).as_ref().map_or((0, 0), |progress| progress.left())
    }

    /// The directories.
    pub fn dirs(&self) -> &[LogDir] {
        &self.dirs
    }

    /// The directories that could not be used at the start.
    pub fn offline(&self) -> &[PathBuf] {
        &self.offline
    }

    /// True while every configured directory can be used.
    pub fn are_all_online(&self) -> bool {
        self.offline.is_empty() && !self.dirs.iter().any(|dir| dir.health().has_failed())
    }

    /// The ids of the directories that can be used.
    pub fn online_ids(&self) -> Vec<Uuid> {
        let online = self.dirs.iter().filter(|dir| !dir.health().has_failed());
        online.filter_map(|dir| dir.meta().directory_id).collect()
    }

    /// The directory in which `path`, of a partition, lies.
    pub fn dir_of(&self, path: &Path) -> Option<&LogDir> {
        let parent = path.parent()?;
        self.dirs.iter().find(|d| d.path() == parent)
    }

    /// The id of the directory that holds a partition.
    pub fn directory_id(&self, partition: &TopicPartition) -> Option<Uuid> {
        self.of_partition(partition)?.meta().directory_id
    }

    pub(crate) fn places(&self) -> MutexGuard<'_, Places> {
        locked(&self.places)
    }

    /// The number of the directory that holds a partition.
    pub fn number_of_partition(&self, partition: &TopicPartition) -> Option<usize> {
        locked(&self.places).get(partition)
    }

    /// Where the log of a partition ended when this start found it after a crash, with its topic's id. `None` after a
    /// clean stop, and for logs made since.
    pub fn end_after_crash(&self, partition: &TopicPartition) -> Option<(Uuid, Offset)> {
        locked(&self.crash_ends).get(partition).copied()
    }

    /// The partitions on disk.
    pub fn on_disk(&self) -> Vec<TopicPartition> {
        locked(&self.places).partitions().cloned().collect()
    }

    /// Whether the log of a partition is in one of the directories that can be used: of this topic, or of one that the
    /// directory does not name.
    pub fn holds(&self, partition: &TopicPartition, topic: Uuid) -> bool {
        let Some(dir) = self.of_partition(partition) else { return false };
        // A file that cannot be read is told when the log is opened.
        let found = read_partition_metadata(&dir.path().join(partition.to_string()));
        found.map_or(true, |found| found.is_none_or(|id| id == topic))
    }

    /// From now on these partitions are neither opened nor created: their logs may be in a directory that is not here.
    pub fn set_missing(&self, partitions: HashSet<TopicIdPartition>) {
        *locked(&self.missing) = partitions;
    }

    /// True for a partition whose log may be in a directory that this start did not find.
    pub fn is_missing(&self, id: &TopicIdPartition) -> bool {
        locked(&self.missing).contains(id)
    }

    /// Where a partition is or shall be. `None`: it must not be created, as its directory is offline or not here.
    pub(crate) fn place(&self, wanted: &Wanted) -> Option<usize> {
        if self.is_missing(&wanted.id) {
            return None;
        }
        let mut places = locked(&self.places);
        if let Some(at) = places.get(&wanted.name) {
            return Some(at);
        }
        let online = |at: &usize| !self.dirs[*at].health().has_failed();
        let assigned = self.dirs.iter().position(|d| d.meta().directory_id == Some(wanted.directory));
        let preferred =
            locked(&self.preferred).get(&wanted.name).copied().filter(|at| online(at) && !self.dirs[*at].is_cordoned());
        let at = match preferred.or(assigned) {
            Some(at) => Some(at).filter(online),
            None => {
                let open = |at: &usize| !self.dirs[*at].is_cordoned();
                // The metadata change waits until the log is created.
                let cost = |at: &usize| (self.dirs[*at].health().is_hung(), places.count_in(*at));
                let least = (0..self.dirs.len()).filter(online).filter(open).min_by_key(cost);
                // Where all are cordoned the first has to do.
                least.or_else(|| (0..self.dirs.len()).find(|at| online(at)))
            }
        }?;
        places.insert(wanted.name.clone(), at);
        Some(at)
    }

    /// Takes newer offsets of an open log, to be written with the next [`LogDir::write_checkpoints`].
    pub fn set_checkpoint(&self, log: &Log, high_watermark: Offset) {
        if let Some(dir) = self.dir_of(log.dir()) {
            if log.config().tiered.is_some() {
                dir.list_log_start(log.partition());
            }
            dir.set_checkpoint(CheckpointEntry {
                partition: log.partition().clone(),
                recovery_point: log.flushed_offset(),
                log_start: log.start_offset(),
                high_watermark,
            });
        }
    }

    /// The directory that holds a partition.
    pub fn of_partition(&self, partition: &TopicPartition) -> Option<&LogDir> {
        self.dirs.get(self.number_of_partition(partition)?)
    }

    /// The threads for blocking calls on a partition's files.
    pub fn disk_of(&self, partition: &TopicPartition) -> Disk {
        self.of_partition(partition).map(|dir| Disk::of(dir.path())).unwrap_or_default()
    }

    /// The same for a log that is about to be opened. Chooses the directory of a new one. Not blocking.
    pub fn choose_disk(&self, wanted: &Wanted) -> Disk {
        self.place(wanted).map(|at| Disk::of(self.dirs[at].path())).unwrap_or_default()
    }

    /// Renames the directory of a closed log for deletion, and frees its name. Returns the new path, for
    /// [`disk::delete_auxiliary_dir`]. The checkpoints must be written before another log takes the name.
    pub fn delete(&self, topic_id: Uuid, partition: &TopicPartition) -> io::Result<Option<PathBuf>> {
        let Some(dir) = self.of_partition(partition) else { return Ok(None) };
        let renamed = dir.path().join(names::suffixed(partition, random_id(), names::DELETE));
        let path = dir.path().join(partition.to_string());
        // An earlier attempt may have found no descriptor for the sync.
        if fs::exists(&path) {
            disk::mark_log_deleted(&path, &renamed, Reason::ReplicaDeleted(topic_id))?;
        }
        fs::sync_dir(dir.path())?;
        self.free_name(dir, partition);
        Ok(Some(renamed))
    }

    /// [`Self::delete`] for an offline replica. Records are deleted only under the replica's topic id: without an id they
    /// are kept as a stray, as in Apache Kafka. A directory on a failed disk stays there, and the next log of its name goes to
    /// another log dir.
    pub fn delete_unopened(&self, id: &TopicIdPartition, partition: &TopicPartition) -> io::Result<Option<PathBuf>> {
        locked(&self.missing).remove(id);
        self.take_loss(id);
        let Some(dir) = self.of_partition(partition) else { return Ok(None) };
        let path = dir.path().join(partition.to_string());
        if !dir.health().has_failed() && fs::exists(&path) {
            match read_partition_metadata(&path) {
                Ok(found) if found == Some(id.topic_id) => return self.delete(id.topic_id, partition),
                Ok(None) if is_unfinished(&path)? => return self.delete(id.topic_id, partition),
                // Opening the next log of this name deals with it.
                Ok(Some(_)) => return Ok(None),
                Err(error) if errno::is_lack_of_resources(&error) => return Err(error),
                Ok(None) | Err(_) => set_aside(dir, &path, partition, None)?,
            }
        }
        self.free_name(dir, partition);
        Ok(None)
    }

    /// In place of [`Self::delete`], for a reassigned replica that may have the only copy of records. Returns the stray log.
    pub fn keep_reassigned(&self, partition: &TopicPartition) -> io::Result<Option<PathBuf>> {
        let Some(dir) = self.of_partition(partition) else { return Ok(None) };
        let path = dir.path().join(partition.to_string());
        // An earlier attempt may have found no descriptor for the sync.
        let stray = fs::exists(&path).then(|| set_aside_log(&path, partition, Cause::Reassignment)).transpose()?;
        fs::sync_dir(dir.path())?;
        self.free_name(dir, partition);
        Ok(stray)
    }

    /// The last leader epoch of a closed log: 0 if it has none, and `None` if it has no records or its disk has failed.
    pub fn last_epoch_on_disk(&self, partition: &TopicPartition) -> io::Result<Option<LeaderEpoch>> {
        let dir = self.of_partition(partition).filter(|dir| !dir.health().has_failed());
        let Some(path) = dir.map(|dir| dir.path().join(partition.to_string())).filter(|path| fs::exists(path)) else {
            return Ok(None);
        };
        let latest = load_epochs(&path)?.and_then(|epochs| epochs.latest()).map_or(LeaderEpoch(0), |it| it.epoch);
        Ok((disk::log_bytes(&path)? > 0).then_some(latest))
    }

    fn free_name(&self, dir: &LogDir, partition: &TopicPartition) {
        dir.forget(partition);
        self.remove_place(partition);
        self.opened_or_deleted.fetch_add(1, Ordering::Relaxed);
    }
}

/// Whether the creation of a log has failed, as on a full disk. It may have left a part of the temporary `partition.metadata`.
fn is_unfinished(path: &Path) -> io::Result<bool> {
    Ok(fs::read_dir(path)?.iter().all(|entry| entry.len == 0 || entry.name.starts_with(PARTITION_METADATA)))
}
