//! A member's log directories against its cluster's metadata. Other brokers have copies, so what is missing starts empty.

use super::absent::replicas_of;
use super::takeover::{self, StartRefusal};
use corelog_base::{BrokerId, Offset, TopicIdPartition, TopicPartition, Uuid};
use corelog_config::Config;
use corelog_log::directories::dir::LogDir;
use corelog_log::directories::dirs::LogDirs;
use corelog_log::format::files::read_partition_metadata;
use corelog_log::recovery::loss::{Loss, has_emptied_topic_id};
use corelog_log::removal::stray::{Cause, set_aside_log};
use corelog_metadata::MetadataImage;
use corelog_metadata::features::METADATA_VERSION_DIRECTORIES;
use corelog_metadata::store::{METADATA_PARTITION_DIR, StoreError};
use corelog_ring::parallel;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::io;

pub use super::tiered::{TIERED_CAUSE, is_tiered};

/// The broker epoch of the last shutdown if it was clean and no disk has gone missing since; else -1, by which the controller
/// stops trusting this broker's replicas (KIP-966). `image` is the local copy of the metadata.
pub fn previous_broker_epoch(node: BrokerId, image: Option<&MetadataImage>, dirs: &LogDirs) -> i64 {
    let epoch = dirs.dirs().first().and_then(LogDir::clean_broker_epoch);
    let agreed = dirs.are_all_online() && dirs.dirs().iter().all(|dir| dir.clean_broker_epoch() == epoch);
    let online = dirs.online_ids();
    // A single missing log then goes offline as incomplete, and the others stay eligible.
    let can_report_replica = image.is_some_and(|image| image.metadata_version() >= METADATA_VERSION_DIRECTORIES);
    let is_lost = |(_, name, directory): (TopicIdPartition, TopicPartition, Uuid)| {
        let disk_is_gone = !directory.is_reserved() && !online.contains(&directory);
        dirs.of_partition(&name).is_none() && (disk_is_gone || (!can_report_replica && had_records(dirs, &name)))
    };
    epoch.filter(|_| agreed && !image.is_some_and(|image| replicas_of(image, node).any(is_lost))).unwrap_or(-1)
}

fn had_records(dirs: &LogDirs, name: &TopicPartition) -> bool {
    dirs.dirs().iter().any(|dir| dir.checkpoint(name).end_reached() > Offset::ZERO)
}

/// What [`reconcile`] leaves to do before any log is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Checkpoints {
    /// Nothing.
    Current,
    /// The files have offsets of logs that are gone. A new log of the same name must not get them after a crash.
    MustBeWritten,
}

/// Why this broker must not serve.
#[derive(Debug, thiserror::Error)]
pub enum ReconcileError {
    #[error(transparent)]
    Refused(#[from] StartRefusal),
    /// The cluster's `metadata.version` allows only one log directory.
    #[error("{reason}")]
    SeveralDirs { reason: String },
    #[error("the stray log of {0} in log.dirs cannot be renamed: {1}")]
    StrayLog(TopicPartition, #[source] io::Error),
}

/// Prepares the directories for opening the replicas of `image`, which is up to date. Blocking.
pub fn reconcile(config: &Config, image: &MetadataImage, dirs: &LogDirs) -> Result<Checkpoints, ReconcileError> {
    takeover::check_acls(config, image)?.iter().for_each(|warning| tracing::warn!("{warning}"));
    check_several_dirs(config.log_dirs.len(), image).map_err(|reason| ReconcileError::SeveralDirs { reason })?;
    let node = BrokerId(config.node.node_id);
    let assigned: BTreeMap<_, _> = replicas_of(image, node).map(|(id, name, _)| (name, id.topic_id)).collect();
    dirs.mark_damaged_logs();
    let mut on_disk = dirs.on_disk();
    on_disk.sort();
    let threads = config.log.recovery_threads_per_dir * dirs.dirs().len();
    let is_suspect = |name: &TopicPartition| !assigned.get(name).is_some_and(|id| has_topic_id(dirs, name, *id));
    let suspects = parallel::for_each(threads, on_disk.iter().collect(), |name| is_suspect(name).then_some(name));
    let suspects: BTreeSet<&TopicPartition> = suspects.into_iter().flatten().collect();
    note_lost_logs(image, node, dirs, &suspects);
    for name in suspects {
        set_aside_if_stray(dirs, name, assigned.get(name).copied())
            .map_err(|error| ReconcileError::StrayLog(name.clone(), error))?;
    }
    let online = dirs.online_ids();
    let (mut offline, mut empty) = (HashSet::new(), 0);
    for (id, name, directory) in replicas_of(image, node).filter(|(_, name, _)| dirs.of_partition(name).is_none()) {
        // A move may have ended in the offline directory before the controller heard of it.
        let may_have_moved =
            || image.partition(&id).is_some_and(|it| it.replicas.len() == 1) && !had_records(dirs, &name);
        if dirs.are_all_online() || (online.contains(&directory) && !may_have_moved()) {
            dirs.dirs().iter().for_each(|dir| dir.forget(&name));
            empty += 1;
        } else {
            offline.insert(id);
        }
    }
    if empty > 0 {
        tracing::warn!("{empty} replicas have no log in log.dirs: they start empty and are copied from their leaders");
    }
    if !offline.is_empty() {
        tracing::error!("{} replicas are offline until the broker starts with all of log.dirs usable", offline.len());
    }
    dirs.set_missing(offline);
    let are_logs_gone = empty > 0 || dirs.on_disk().len() < on_disk.len();
    Ok(if are_logs_gone { Checkpoints::MustBeWritten } else { Checkpoints::Current })
}

/// True where the partition's directory names this topic, as nearly all do.
fn has_topic_id(dirs: &LogDirs, name: &TopicPartition, topic_id: Uuid) -> bool {
    let path = dirs.of_partition(name).map(|dir| dir.path().join(name.to_string()));
    path.is_some_and(|path| read_partition_metadata(&path).is_ok_and(|found| found == Some(topic_id)))
}

/// Notes the replicas that had records and start empty, where the controller might still elect them. Only the `suspects`
/// can lack a topic id.
fn note_lost_logs(image: &MetadataImage, node: BrokerId, dirs: &LogDirs, suspects: &BTreeSet<&TopicPartition>) {
    let online = dirs.online_ids();
    let is_electable = |id: &TopicIdPartition| image.partition(id).is_some_and(|it| it.is_electable(node));
    for (id, name, directory) in replicas_of(image, node).filter(|(id, ..)| is_electable(id)) {
        let is_lost = match dirs.of_partition(&name) {
            Some(dir) => {
                suspects.contains(&name)
                    && had_records(dirs, &name)
                    && matches!(read_partition_metadata(&dir.path().join(name.to_string())), Ok(None))
                    && !has_emptied_topic_id(&dir.path().join(name.to_string()))
            }
            None => had_records(dirs, &name) || (!directory.is_reserved() && !online.contains(&directory)),
        };
        if is_lost {
            dirs.note_loss(id, Loss::All);
        }
    }
}

/// Renames the log of a topic that was deleted, or of a replica that was reassigned, while the broker was away.
fn set_aside_if_stray(dirs: &LogDirs, name: &TopicPartition, assigned: Option<Uuid>) -> io::Result<()> {
    let Some(dir) = dirs.of_partition(name) else { return Ok(()) };
    let path = dir.path().join(name.to_string());
    // A file that cannot be read is reported when the log is opened.
    if assigned.is_some()
        && read_partition_metadata(&path).map_or(true, |found| found == assigned || has_emptied_topic_id(&path))
    {
        return Ok(());
    }
    let stray = set_aside_log(&path, name, Cause::Unknown)?;
    tracing::warn!(
        topic = %name.topic, partition = %name,
        "the log of {name} is not a replica of this broker: kept as {}",
        stray.display()
    );
    dir.forget(name);
    dirs.remove_place(name);
    // An interrupted move may have left a second log of that name.
    set_aside_if_stray(dirs, name, assigned)
}

/// Without directories in the metadata, a failed disk would leave its partitions without a working leader.
pub(super) fn check_several_dirs(count: usize, image: &MetadataImage) -> Result<(), String> {
    match image.metadata_version() {
        version @ 1..METADATA_VERSION_DIRECTORIES if count > 1 => Err(format!(
            "log.dirs names {count} directories, which needs metadata.version {METADATA_VERSION_DIRECTORIES} (3.7-IV2), but \
             the cluster has {version}: raise it with kafka-features.sh upgrade"
        )),
        _ => Ok(()),
    }
}

/// What to do about a local metadata log that cannot be opened.
pub fn unusable_metadata(config: &Config, error: &StoreError) -> String {
    if config.role.has_controller() || matches!(error, StoreError::MetadataVersion(_) | StoreError::Io(..)) {
        return error.to_string();
    }
    let dir = config.metadata_log_dir.join(METADATA_PARTITION_DIR);
    format!(
        "{error}. A broker's metadata log is a copy: remove {} to fetch it from the controllers again",
        dir.display()
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_config::meta_properties::MetaProperties;
    use corelog_log::directories::dir::{CheckpointEntry, format};
    use corelog_metadata::loader::Loader;
    use corelog_protocol::messages::{ConfigRecord, FeatureLevelRecord, PartitionRecord, TopicRecord};

    #[test]
    fn without_directory_ids_a_shutdown_is_not_clean_if_a_log_is_gone_that_had_records() {
        let (topic_id, partition) = (Uuid([7; 16]), TopicPartition::new("t", 0));
        let records = [
            FeatureLevelRecord { name: "metadata.version".into(), feature_level: METADATA_VERSION_DIRECTORIES - 1 }
                .into(),
            TopicRecord { name: "t".into(), topic_id }.into(),
            PartitionRecord { topic_id, partition_id: 0, replicas: vec![1], ..Default::default() }.into(),
        ];
        let mut loader = Loader::default();
        loader.apply(&records, Default::default()).unwrap();
        for (recovery_point, epoch) in [(Offset(0), 9), (Offset(1), -1)] {
            let path = tempfile::tempdir().unwrap();
            let meta = MetaProperties { cluster_id: "c".into(), node_id: 1, directory_id: Some(Uuid([5; 16])) };
            format(path.path(), &meta).unwrap();
            let (dir, partition) = (LogDir::open(path.path()).unwrap(), partition.clone());
            dir.set_checkpoint(CheckpointEntry {
                partition,
                recovery_point,
                log_start: Offset(0),
                high_watermark: Offset(0),
            });
            dir.write_checkpoints().and_then(|()| dir.write_clean_shutdown(9)).unwrap();
            drop(dir);
            let dirs = LogDirs::new(vec![LogDir::open(path.path()).unwrap()], Vec::new()).unwrap();
            assert_eq!(previous_broker_epoch(BrokerId(1), Some(loader.image()), &dirs), epoch);
        }
    }

    #[test]
    fn tiered_topics_are_recognized_and_unrecorded_directories_are_refused_by_key() {
        let (topic_id, key) = (Uuid([7; 16]), "remote.storage.enable");
        let records = [
            FeatureLevelRecord { name: "metadata.version".into(), feature_level: METADATA_VERSION_DIRECTORIES - 1 }
                .into(),
            TopicRecord { name: "t".into(), topic_id }.into(),
            PartitionRecord { topic_id, replicas: vec![1], ..Default::default() }.into(),
            ConfigRecord { resource_type: 2, resource_name: "t".into(), name: key.into(), value: Some("TRUE".into()) }
                .into(),
        ];
        let mut loader = Loader::default();
        loader.apply(&records, Default::default()).unwrap();
        let image = loader.image();
        assert!(is_tiered(image, "t") && !is_tiered(image, "other"));
        assert!(check_several_dirs(2, image).unwrap_err().contains("log.dirs"));
        assert_eq!(check_several_dirs(1, image), Ok(()));
    }
}
