//! `corelog storage recover-quorum`: makes a stopped controller the only voter, after a majority is lost for good
//! (docs/recover/LOST_QUORUM.md).
//!
//! The lost voters may have committed changes that this log lacks. So no number that they could have handed out is used
//! again, and no ISR is believed.

use super::format::this_voter;
use super::metadata_info::{MetadataInfo, MetadataInfoError};
use super::permissions;
use corelog_base::{BrokerId, LeaderEpoch, Now};
use corelog_cluster::raft::RECOVERY_EPOCH_STEP;
use corelog_config::Config;
use corelog_metadata::recovery;
use corelog_metadata::store::{self, METADATA_PARTITION_DIR, StoreConfig, StoreError, Voter};
use corelog_ring::fs;
use std::io;
use std::path::PathBuf;

/// 3.9-IV0, the first `metadata.version` that allows `kraft.version` 1.
const METADATA_VERSION_DYNAMIC_QUORUM: i16 = 21;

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
    let end =
        store::force_epoch(StoreConfig::of(config), epoch, voter, |image| recovery::records(image, now.wall), now);
    let warning = permissions::give_to_owner(root, &[".lock", METADATA_PARTITION_DIR]);
    let end = end.map_err(RecoveryError::Write)?;
    let plan = plan + &warning.map(|warning| format!("\n{warning}")).unwrap_or_default();
    Ok(format!(
        "{plan}\nDone: the log ends at offset {end}. Start this node, and run this command on no other.\n{}",
        recovery::HOLD_ADVICE
    ))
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
