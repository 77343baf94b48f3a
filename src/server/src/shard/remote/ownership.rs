//! Whether this broker may change the object store. It uploads, deletes objects and deletes uploaded local segments only as
//! the owner. `corelog_remote_storage::ownership` has the rules.

use super::metadata::Metadata;
use crate::shard::hung_disks::unless_hung;
use corelog_base::topic::REMOTE_LOG_METADATA_TOPIC;
use corelog_base::{Instant, Uuid};
use corelog_log_dirs::remote_owner::OwnerFile;
use corelog_log_dirs::tiered;
use corelog_metadata::features::REMOTE_GENERATION;
use corelog_metadata::{FeatureRange, MetadataImage, recovery};
use corelog_remote_storage::ownership::{self, Claim, NotOwner, READ_ONLY, Standing};
use corelog_remote_storage::{ErrorKind, ReadBack, StorageError};
use corelog_ring::{clock, fs, runtime};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The task interval counts within these limits. A restore waits for two checks.
const CHECK_INTERVALS: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(15));
const FAILURES_BEFORE_ERROR: u32 = 3;
/// One of so many known segments has to be in a store that is claimed.
const SAMPLES_MAX: usize = 8;
/// Kafka creates it in a log directory when it starts with tiered storage.
const KAFKA_INDEX_CACHE: &str = "remote-log-index-cache";

/// Shared by the cores. Only the first one checks.
pub struct Ownership(Mutex<State>);

struct State {
    /// `None` on new disks, until another broker or the store has told the generation.
    file: Option<OwnerFile>,
    /// Every log directory has that file. Until then a disk may be new, and `__remote_log_metadata` may have lost records.
    is_saved: bool,
    /// Apache Kafka has used these disks for tiered storage, and corelog has not.
    is_from_kafka: bool,
    last: Option<Check>,
    /// The id of `__remote_log_metadata` with which this process was the owner.
    incarnation: Option<Uuid>,
    /// In a row, while tiered storage is in use.
    failures: u32,
}

struct Check {
    began: Instant,
    ended: Instant,
    result: Result<Standing, String>,
}

impl Ownership {
    pub(super) async fn load(dirs: Vec<PathBuf>) -> Self {
        let read = |dir: &PathBuf| {
            OwnerFile::read(dir).unwrap_or_else(|error| {
                tracing::error!(dir = %dir.display(), %error, "cannot tell who owns the object store");
                Some(OwnerFile { generation: READ_ONLY, ..OwnerFile::default() })
            })
        };
        let has_cache = |dir: &PathBuf| fs::exists(&dir.join(KAFKA_INDEX_CACHE));
        let (files, has_cache) =
            runtime::blocking(move || (Vec::from_iter(dirs.iter().map(read)), dirs.iter().any(has_cache))).await;
        let file = files.iter().flatten().max_by_key(|file| (file.generation, file.is_restored)).cloned();
        let (is_saved, is_from_kafka) = (files.iter().all(Option::is_some), has_cache && file.is_none());
        Self(Mutex::new(State { file, is_saved, is_from_kafka, last: None, incarnation: None, failures: 0 }))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// That of this broker's disks.
    pub fn generation(&self) -> Option<u32> {
        self.state().file.as_ref().map(|file| file.generation)
    }

    pub fn is_restored(&self) -> bool {
        self.state().file.as_ref().is_some_and(|file| file.is_restored)
    }

    /// False while a new leader must not rely on `__remote_log_metadata` alone.
    pub(super) fn is_settled(&self) -> bool {
        !self.is_restored() && self.state().is_saved
    }

    /// Whether a disk may have been replaced, so that its logs are empty although the store has their records.
    pub(in crate::shard) fn may_be_new(&self) -> bool {
        let state = self.state();
        !state.is_saved && !state.is_from_kafka
    }

    /// As of the last check.
    pub fn owned_generation(&self) -> Option<u32> {
        match self.state().last.as_ref()?.result {
            Ok(Standing::Owner { generation }) => Some(generation),
            _ => None,
        }
    }

    /// As of the last check.
    pub(super) fn is_read_only(&self) -> bool {
        self.state().last.as_ref().is_some_and(|last| matches!(last.result, Ok(Standing::ReadOnly(_))))
    }

    /// Whether deletions in this cluster are no orders for the store. They would take effect if it became the owner.
    pub(super) fn is_owned_elsewhere(&self) -> bool {
        self.generation() == Some(READ_ONLY) || self.is_read_only()
    }

    /// Whether it was restored without the ownership, as of the last check.
    pub(super) fn is_copy(&self) -> bool {
        self.state().last.as_ref().is_some_and(|last| last.result == Ok(Standing::ReadOnly(NotOwner::Copy)))
    }

    pub(super) fn error(&self) -> Option<String> {
        let state = self.state();
        match &state.last.as_ref()?.result {
            Ok(Standing::ReadOnly(why)) => Some(read_only(why)),
            Err(error) if state.failures >= FAILURES_BEFORE_ERROR => Some(error.clone()),
            _ => None,
        }
    }

    fn recent(&self, called: Instant, age_max: Duration) -> Option<Result<Standing, String>> {
        let is_recent = |last: &&Check| match last.result {
            Ok(Standing::Owner { .. } | Standing::ReadOnly(_)) => last.began.plus(age_max) >= called,
            Ok(Standing::Unclaimed) | Err(_) => last.ended > called,
        };
        self.state().last.as_ref().filter(is_recent).map(|last| last.result.clone())
    }

    fn record(&self, check: Check, is_in_use: bool) {
        let mut state = self.state();
        let has_changed = state.last.as_ref().is_none_or(|last| last.result != check.result);
        match &check.result {
            Ok(Standing::Owner { generation }) => {
                _ = state.file.get_or_insert(OwnerFile { generation: *generation, ..Default::default() })
            }
            Ok(Standing::ReadOnly(why)) if has_changed => tracing::error!("{}", read_only(why)),
            _ => {}
        }
        state.failures = if check.result.is_err() && is_in_use { state.failures.saturating_add(1) } else { 0 };
        state.last = Some(check);
    }
}

fn read_only(why: &NotOwner) -> String {
    format!(
        "this broker only reads the object store, because {why}. It uploads and deletes nothing, so its disks fill: \
         see docs/recover/TIERED_DISASTERS.md"
    )
}

/// What the cluster's other brokers have on their disks. A new broker of a copy must not take the original's from the store.
fn generation_of_peers(image: &MetadataImage) -> Option<u32> {
    let generation = |features: &[FeatureRange]| {
        u32::try_from(features.iter().find(|it| &*it.name == REMOTE_GENERATION)?.max).ok()?.checked_sub(1)
    };
    let is_copy = || image.brokers().any(|broker| generation(&broker.features) == Some(READ_ONLY));
    let of_live = image.live_brokers().filter_map(|broker| generation(&broker.features)).max();
    of_live.or_else(|| is_copy().then_some(READ_ONLY))
}

impl Metadata {
    pub(super) fn check_interval(&self) -> Duration {
        let configured = self.shard.shared.config.remote_log.as_ref().map(|config| config.task_interval);
        configured.unwrap_or_default().clamp(CHECK_INTERVALS.0, CHECK_INTERVALS.1)
    }

    /// Also an idle broker has to answer a restore that asks whether it runs.
    pub(super) async fn check_ownership_periodically(self) {
        loop {
            let standing = self.standing(self.check_interval() / 2).await;
            let has_metadata = self.shard.with_image(|image| image.topic_by_name(REMOTE_LOG_METADATA_TOPIC).is_some());
            runtime::sleep(if has_metadata || standing.is_err() { self.check_interval() } else { CHECK_INTERVALS.0 })
                .await;
        }
    }

    /// By a read of the store that began at most `age_max` ago.
    pub(super) async fn require_owner(&self, age_max: Duration) -> Result<(), String> {
        match self.standing(age_max).await? {
            Standing::Owner { .. } => Ok(()),
            Standing::ReadOnly(why) => Err(read_only(&why)),
            Standing::Unclaimed => {
                Err(format!("the store cannot be claimed before {REMOTE_LOG_METADATA_TOPIC} has been read"))
            }
        }
    }

    /// Callers that wait together share one read.
    pub(super) async fn standing(&self, age_max: Duration) -> Result<Standing, String> {
        let (called, ownership) = (clock::mono(), &self.logs.ownership);
        let _turn = self.shard.remote.owner_turn.lock().await;
        if let Some(result) = ownership.recent(called, age_max) {
            return result;
        }
        let is_in_use =
            self.logs.index().segment_count() > 0 || self.shard.with_image(|it| tiered::topics(it).next().is_some());
        let began = clock::mono();
        let result =
            self.check(is_in_use).await.map_err(|error| format!("cannot check who owns the object store: {error}"));
        ownership.record(Check { began, ended: clock::mono(), result: result.clone() }, is_in_use);
        result
    }

    async fn check(&self, is_in_use: bool) -> Result<Standing, StorageError> {
        let (storage, ownership) = (&self.logs.storage, &self.logs.ownership);
        let incarnation = self.shard.with_image(|image| image.topic_by_name(REMOTE_LOG_METADATA_TOPIC).map(|it| it.id));
        let cluster_id = &self.shard.shared.identity.cluster_id;
        let deleted = ownership.state().incarnation.filter(|owned| Some(*owned) != incarnation);
        if let Some((deleted, generation)) = deleted.zip(ownership.generation()) {
            ownership::end_incarnation(storage, cluster_id, generation, deleted).await?;
            ownership.state().incarnation = None;
        }
        let Some(incarnation) = incarnation else { return Ok(Standing::Unclaimed) };
        if ownership.generation().is_none() {
            let generation = self.shard.with_image(generation_of_peers);
            ownership.state().file = generation.map(|generation| OwnerFile { generation, ..Default::default() });
        }
        let is_copy = match ownership.generation() {
            Some(generation) => generation == READ_ONLY,
            None => self.shard.with_image(recovery::is_read_only_copy),
        };
        storage.set_read_only(is_copy);
        if is_copy {
            return Ok(Standing::ReadOnly(NotOwner::Copy));
        }
        let claim = Claim {
            cluster_id,
            incarnation,
            generation: ownership.generation(),
            check_interval: self.check_interval(),
        };
        let standing = self.check_claim(claim, is_in_use).await?;
        if matches!(standing, Standing::Owner { .. }) {
            ownership.state().incarnation = Some(incarnation);
        }
        Ok(standing)
    }

    async fn check_claim(&self, claim: Claim<'_>, is_in_use: bool) -> Result<Standing, StorageError> {
        let storage = &self.logs.storage;
        let standing = ownership::check(storage, claim, false).await?;
        if standing != Standing::Unclaimed || !is_in_use {
            return Ok(standing);
        }
        let (samples, is_ready) = {
            let index = self.logs.index();
            (Vec::from_iter(index.last_segments().take(SAMPLES_MAX)), index.is_ready())
        };
        let mut absence = None;
        for sample in samples {
            match storage.verify_segment(sample, ReadBack::Ends).await {
                Ok(()) => return ownership::check(storage, claim, true).await,
                Err(error) if matches!(error.kind, ErrorKind::NotFound | ErrorKind::Corrupt) => absence = Some(error),
                Err(error) => return Err(error),
            }
        }
        match absence {
            Some(error) => Ok(Standing::ReadOnly(NotOwner::OtherStore(error.to_string()))),
            None if is_ready => ownership::check(storage, claim, true).await,
            None => Ok(Standing::Unclaimed),
        }
    }

    /// Writes the generation to all log directories, once `settled` is the number of this broker's tiered replicas. That many lead,
    /// or have matched a leader's log.
    pub(super) async fn save_ownership(&self, settled: usize) {
        let (ownership, node) = (&self.logs.ownership, self.shard.shared.identity.node_id);
        let Some(file) = ownership.state().file.clone() else { return };
        let replicas = |image: &MetadataImage| {
            let partitions = tiered::topics(image).flat_map(|topic| topic.partitions.values());
            partitions.filter(|partition| partition.replicas.contains(&node)).count()
        };
        // After a restart, only the missing file shows that groups may have lost their offsets.
        let awaits_offsets = Arc::strong_count(&self.logs.restoring_offsets) > 1;
        if ownership.is_settled() || awaits_offsets || settled < self.shard.with_image(replicas) {
            return;
        }
        let file = OwnerFile { is_restored: false, ..file };
        for dir in self.shard.shared.log_dirs.dirs().iter().filter(|dir| !dir.health().has_failed()) {
            if dir.health().is_hung() {
                return;
            }
            let (path, file) = (dir.path().to_owned(), file.clone());
            let write = runtime::Disk::of(&path).run(move || file.write(&path));
            let Some(written) = unless_hung(dir.health(), write).await else { return };
            if let Err(error) = written {
                return tracing::warn!(%error, "cannot record the object store's owner in the log directories; retrying");
            }
        }
        let mut state = ownership.state();
        (state.file, state.is_saved) = (Some(file), true);
    }
}
