//! Begins an epoch in a stopped controller's log without an election, for the recovery of a quorum that has lost its majority.

use super::batch::{self, ControlRecord, Stamp};
use super::bootstrap::{Voter, voters_control};
use super::{QuorumState, StoreConfig, StoreError, VoterLog, disk_marker};
use crate::{MetadataImage, MetadataRecord};
use corelog_base::{BrokerId, LeaderEpoch, Now, Offset, Uuid};
use corelog_log::format::files::FileKind;
use corelog_protocol::messages::{AbortTransactionRecord, LeaderChangeMessage, leader_change_message};
use corelog_ring::fs;

/// Appends an epoch that `config.node_id` leads, with `voter` as the only voter unless the quorum stays static, and the
/// records that `changes` makes of the metadata at the log's end. Returns the new end. Blocking.
///
/// The epoch is one new segment, so a crash leaves all of it or nothing. The files written after it only save time.
pub fn force_epoch(
    config: StoreConfig,
    epoch: LeaderEpoch,
    voter: Option<Voter>,
    changes: impl FnOnce(&MetadataImage) -> Vec<MetadataRecord>,
    now: Now,
) -> Result<Offset, StoreError> {
    let log = VoterLog::open(config.clone(), now, None)?;
    let (dir, base, node) = (log.dir().to_owned(), log.end_offset(), config.node_id);
    let only = || vec![leader_change_message::Voter { voter_id: node.0, ..Default::default() }];
    let change = LeaderChangeMessage { version: 0, leader_id: node.0, voters: only(), granting_voters: only() };
    let mut control = vec![ControlRecord::LeaderChange(change)];
    control.extend(voter.iter().flat_map(|voter| voters_control(std::slice::from_ref(voter))));
    let abort = AbortTransactionRecord { reason: Some("Quorum recovery".into()) };
    let mut records = Vec::from_iter(log.in_transaction().then(|| abort.into()));
    records.extend(changes(log.latest_image()));

    let stamp = Stamp { base, epoch, now: now.wall };
    let mut segment = batch::encode_control(&control, stamp)?.to_vec();
    let stamp = Stamp { base: base.plus(control.len() as i64), ..stamp };
    for (_, bytes) in batch::encode(&records, stamp, log.latest_image().metadata_version())? {
        segment.extend_from_slice(&bytes);
    }
    log.close()?;
    let path = FileKind::Log.path(&dir, base);
    fs::write_atomic(&path, &segment).map_err(|error| StoreError::io(&path, error))?;

    // Builds the segment's indexes and its entry in leader-epoch-checkpoint.
    let log = VoterLog::open(config, now, None)?;
    let end = log.end_offset();
    log.close()?;
    let voters = voter.is_none().then(|| vec![node]);
    QuorumState { leader: node, epoch, voted: BrokerId::NONE, voted_directory: Uuid::ZERO, voters }.write(&dir)?;
    disk_marker::write(&dir, end)?;
    Ok(end)
}
