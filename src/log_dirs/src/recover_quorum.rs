//! `corelog storage recover-quorum`: makes a stopped controller the only voter, after a majority is lost for good
//! (docs/cluster/CONTROLLERS.md).
//!
//! The lost voters may have committed changes that this log lacks. So no number that they could have handed out is used
//! again, and no ISR is believed.

use super::format::this_voter;
use super::metadata_info::{MetadataInfo, MetadataInfoError};
use super::permissions;
use corelog_base::{BrokerId, LeaderEpoch, Now, PartitionEpoch};
use corelog_cluster::raft::RECOVERY_EPOCH_STEP;
use corelog_config::Config;
use corelog_metadata::features::ELR_VERSION;
use corelog_metadata::store::{self, METADATA_PARTITION_DIR, StoreConfig, StoreError, Voter};
use corelog_metadata::{LeaderRecoveryState, MetadataImage, MetadataRecord, PartitionRegistration};
use corelog_protocol::messages::{BrokerRegistrationChangeRecord, ProducerIdsRecord};
use corelog_ring::fs;
use std::io;
use std::path::PathBuf;

/// 3.9-IV0, the first `metadata.version` that allows `kraft.version` 1.
const METADATA_VERSION_DYNAMIC_QUORUM: i16 = 21;
/// Added to each partition's leader epoch and partition epoch. Replicas and clients may have seen later ones than this log.
const PARTITION_EPOCH_STEP: i32 = 100_000;
/// A producer id that was handed out twice would get its records dropped as duplicates.
const PRODUCER_ID_STEP: i64 = 1_000_000_000;

/// Why a node was not made the only voter.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    #[error(transparent)]
    Read(#[from] MetadataInfoError),
    #[error("Node {node} is no controller of a quorum. To use a broker's log, copy {dir} to a controller")]
    NoController { node: i32, dir: PathBuf },
    #[error("Node {node} is running: stop it first")]
    Running { node: i32 },
    #[error("Another quorum has replaced the one in {dir}: use the log of one of its nodes")]
    Superseded { dir: PathBuf },
    #[error("{dir} holds no metadata: copy the longest log of a surviving node there first")]
    NoMetadata { dir: PathBuf },
    #[error("Cannot lock {0}: {1}")]
    Lock(PathBuf, #[source] io::Error),
    #[error("Before metadata.version 3.9 voters are static: name only node {node} in controller.quorum.voters")]
    StaticVoters { node: i32 },
    #[error("meta.properties has no directory.id: start the node once, and stop it")]
    NoDirectoryId,
    #[error("Epoch {0} is too high to be raised")]
    EpochTooHigh(LeaderEpoch),
    #[error("{0}. Remove the cause and run the command again")]
    Write(#[source] StoreError),
}

/// What the command prints. Without `execute` it changes nothing. Blocking.
pub fn recover_quorum(config: &Config, execute: bool, now: Now) -> Result<String, RecoveryError> {
    let root = &config.metadata_log_dir;
    let mut info = MetadataInfo::read(config)?;
    check(config, &info)?;
    let lock = execute.then(|| fs::lock(&root.join(".lock"))).transpose();
    let lock = lock.map_err(|error| RecoveryError::Lock(root.clone(), error))?;
    if lock.is_some() {
        // The node may have run in between.
        info = MetadataInfo { is_running: false, ..MetadataInfo::read(config)? };
    }
    let (node, image) = (config.node.node_id, info.log.image());
    let voter = new_voter(config, &info)?;
    let epoch = info.quorum_epoch.0.checked_add(RECOVERY_EPOCH_STEP).filter(|epoch| *epoch < i32::MAX / 2);
    let epoch = LeaderEpoch(epoch.ok_or(RecoveryError::EpochTooHigh(info.quorum_epoch))?);
    let kraft_version = match &voter {
        Some(_) if info.log.voters().is_empty() => ", and kraft.version becomes 1",
        _ => "",
    };
    let plan = format!(
        "{info}\nNode {node} becomes the only voter in epoch {epoch}{kraft_version}. Changes beyond this log are lost.\n\
         {} brokers are fenced until their next heartbeat, and {} partitions elect their leaders again.",
        image.live_brokers().count(),
        image.partition_count()
    );
    if !execute {
        return Ok(format!("{plan}\nNothing was changed."));
    }
    let end = store::force_epoch(StoreConfig::of(config), epoch, voter, changes, now);
    let warning = permissions::give_to_owner(root, &[".lock", METADATA_PARTITION_DIR]);
    let end = end.map_err(RecoveryError::Write)?;
    let plan = plan + &warning.map(|warning| format!("\n{warning}")).unwrap_or_default();
    Ok(format!("{plan}\nDone: the log ends at offset {end}. Start this node, and run this command on no other."))
}

fn check(config: &Config, info: &MetadataInfo) -> Result<(), RecoveryError> {
    let (node, dir) = (config.node.node_id, info.dir.clone());
    if !config.role.has_controller() {
        Err(RecoveryError::NoController { node, dir })
    } else if info.is_running {
        Err(RecoveryError::Running { node })
    } else if info.is_superseded {
        Err(RecoveryError::Superseded { dir })
    } else if info.log.image().metadata_version() == 0 || info.log.log_end().offset.0 == 0 {
        Err(RecoveryError::NoMetadata { dir })
    } else {
        Ok(())
    }
}

/// Static voters become dynamic where they can, because only then can others be added. `None` where they cannot.
fn new_voter(config: &Config, info: &MetadataInfo) -> Result<Option<Voter>, RecoveryError> {
    let node = config.node.node_id;
    if info.log.voters().is_empty() && info.log.image().metadata_version() < METADATA_VERSION_DYNAMIC_QUORUM {
        let is_alone = StoreConfig::of(config).static_voters == [BrokerId(node)];
        return if is_alone { Ok(None) } else { Err(RecoveryError::StaticVoters { node }) };
    }
    let directory = info.meta.directory_id.ok_or(RecoveryError::NoDirectoryId)?;
    Ok(Some(this_voter(config, directory)))
}

fn changes(image: &MetadataImage) -> Vec<MetadataRecord> {
    let (version, has_elr) = (image.metadata_version(), image.feature(ELR_VERSION) > 0);
    let partitions = image.partitions().map(|(id, current)| {
        MetadataRecord::from(without_leader(current, has_elr).record(id.topic_id, id.partition, version))
    });
    let fencings = image.live_brokers().map(|broker| {
        let (broker_id, broker_epoch) = (broker.id.0, broker.epoch);
        MetadataRecord::from(BrokerRegistrationChangeRecord {
            broker_id,
            broker_epoch,
            fenced: 1,
            ..Default::default()
        })
    });
    let next_producer_id = image.producer_ids().map_or(0, |block| block.next.0).saturating_add(PRODUCER_ID_STEP);
    let producer_ids = ProducerIdsRecord { broker_id: -1, broker_epoch: -1, next_producer_id };
    partitions.chain(fencings).chain([producer_ids.into()]).collect()
}

/// The partition as it is after all its replicas have crashed, when their logs decide the next election.
fn without_leader(current: &PartitionRegistration, has_elr: bool) -> PartitionRegistration {
    let mut complete = Vec::new();
    for id in [&current.leader].into_iter().chain(&current.last_known_elr).chain(&current.isr).chain(&current.elr) {
        if current.replicas.contains(id) && !complete.contains(id) {
            complete.push(*id);
        }
    }
    let mut next = PartitionRegistration {
        leader: BrokerId::NONE,
        leader_epoch: LeaderEpoch(current.leader_epoch.0.saturating_add(PARTITION_EPOCH_STEP)),
        partition_epoch: PartitionEpoch(current.partition_epoch.0.saturating_add(PARTITION_EPOCH_STEP)),
        ..current.clone()
    };
    let is_replicated = current.replicas.len() > 1;
    if has_elr {
        next.elr = if is_replicated { Vec::new() } else { complete.clone() };
        (next.isr, next.last_known_elr) = (Vec::new(), complete);
    } else if is_replicated && !current.isr.is_empty() {
        complete.retain(|id| current.isr.contains(id));
        complete.truncate(1);
        (next.isr, next.recovery) = (complete, LeaderRecoveryState::Recovering);
    }
    next
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_protocol::messages::PartitionRecord;

    #[test]
    fn a_partition_remembers_who_was_complete_also_after_a_second_recovery() {
        // Replicas, whether eligible leader replicas are on; then ISR, ELR and last known ELR.
        for (replicas, has_elr, expected) in [
            (vec![1, 2, 3], true, [vec![], vec![], vec![2, 1]]),
            (vec![1, 2, 3], false, [vec![2], vec![], vec![]]),
            (vec![2], true, [vec![], vec![2], vec![2]]),
            (vec![2], false, [vec![2], vec![], vec![]]),
        ] {
            let isr = replicas.iter().copied().filter(|id| *id != 3).collect();
            let mut state =
                PartitionRegistration::of(&PartitionRecord { replicas, isr, leader: 2, ..Default::default() });
            for _ in 0..2 {
                let next = without_leader(&state, has_elr);
                assert!(next.leader == BrokerId::NONE && next.leader_epoch.0 > state.leader_epoch.0 + 1000);
                let lists = [&next.isr, &next.elr, &next.last_known_elr];
                assert_eq!(lists.map(|ids| Vec::from_iter(ids.iter().map(|id| id.0))), expected);
                state = next;
            }
        }
    }
}
