//! Between the replica's types and what is stored or sent.

use crate::peer::Node;
use crate::raft::replica::{
    BatchSummary, ControlBatch, Election, Endpoint, Fetched, LastBatch, LeaderHint, LogIndex, LogPosition,
    LoggedVoters, Peer, Replica, ReplicaKey, Voter, VoterSet,
};
use bytes::Bytes;
use corelog_base::{BrokerId, LeaderEpoch, Offset, Uuid};
use corelog_metadata::image::Provenance;
use corelog_metadata::store::{ControlRecord, QuorumState, SnapshotId, VoterLog, decode_batches};
use corelog_protocol::messages::{
    KRaftVersionRecord, LeaderChangeMessage, VotersRecord, leader_change_message, voters_record,
};
use corelog_record::{BatchError, batches};

/// Every message has a struct of its own for name, host and port. This reads a list of any of them.
macro_rules! read_endpoints {
    ($list:expr) => {
        $list.iter().map(|it| Endpoint::new(&it.name, &it.host, it.port)).collect()
    };
}

/// The reverse of [`read_endpoints`].
macro_rules! write_endpoints {
    ($module:ident::$name:ident, $list:expr) => {
        $list
            .iter()
            .map(|it| $module::$name { name: (&*it.listener).into(), host: (&*it.host).into(), port: it.port })
            .collect()
    };
}

pub(super) use {read_endpoints, write_endpoints};

pub fn key(id: i32, directory: Uuid) -> ReplicaKey {
    ReplicaKey { id: BrokerId(id), directory }
}

pub fn position(epoch: i32, offset: i64) -> LogPosition {
    LogPosition { epoch: LeaderEpoch(epoch), offset: Offset(offset) }
}

pub fn hint(id: i32, epoch: i32, endpoints: Vec<Endpoint>) -> LeaderHint {
    LeaderHint { epoch: LeaderEpoch(epoch), id: (id >= 0).then_some(BrokerId(id)), endpoints }
}

/// Leader id and epoch as they are sent.
pub fn id_and_epoch(hint: &LeaderHint) -> (i32, i32) {
    (hint.id.unwrap_or(BrokerId::NONE).0, hint.epoch.0)
}

pub fn node(peer: &Peer) -> Node {
    Node { id: peer.id, host: peer.endpoint.host.clone(), port: peer.endpoint.port }
}

pub fn snapshot_id(end: LogPosition) -> SnapshotId {
    SnapshotId { end_offset: end.offset, epoch: end.epoch }
}

pub fn snapshot_end(id: SnapshotId) -> LogPosition {
    LogPosition { epoch: id.epoch, offset: id.end_offset }
}

pub fn last_batch(last: Provenance) -> LastBatch {
    LastBatch { end: LogPosition { epoch: last.epoch, offset: last.offset.plus(1) }, timestamp: last.timestamp }
}

pub fn election(state: QuorumState) -> Election {
    Election {
        epoch: state.epoch,
        leader: Some(state.leader).filter(|id| id.0 >= 0),
        vote: Some(key(state.voted.0, state.voted_directory)).filter(|key| key.id.0 >= 0),
    }
}

pub fn quorum_state(election: Election, replica: &Replica) -> QuorumState {
    let vote = election.vote.unwrap_or(ReplicaKey::ANONYMOUS);
    QuorumState {
        leader: election.leader.unwrap_or(BrokerId::NONE),
        epoch: election.epoch,
        voted: vote.id,
        voted_directory: vote.directory,
        voters: replica.log().voters.is_none().then(|| replica.voters().iter().map(|voter| voter.key.id).collect()),
    }
}

fn voter_set(record: &VotersRecord) -> VoterSet {
    let voter = |voter: &voters_record::Voter| {
        let versions = &voter.kraft_version_feature;
        Voter {
            key: key(voter.voter_id, voter.voter_directory_id),
            endpoints: read_endpoints!(voter.endpoints),
            kraft_versions: (versions.min_supported_version, versions.max_supported_version),
        }
    };
    record.voters.iter().map(voter).collect()
}

/// The records of a batch that `leader` appends.
pub fn control_records(batch: ControlBatch, leader: BrokerId, voters: &VoterSet) -> Vec<ControlRecord> {
    let by_id = |id: BrokerId| leader_change_message::Voter { voter_id: id.0, ..Default::default() };
    let change = batch.elected_by.map(|granting| LeaderChangeMessage {
        version: 0,
        leader_id: leader.0,
        voters: voters.iter().map(|voter| by_id(voter.key.id)).collect(),
        granting_voters: granting.into_iter().map(by_id).collect(),
    });
    let version = batch.kraft_version.map(|kraft_version| KRaftVersionRecord { version: 0, kraft_version });
    let entry = |voter: &Voter| voters_record::Voter {
        voter_id: voter.key.id.0,
        voter_directory_id: voter.key.directory,
        endpoints: write_endpoints!(voters_record::Endpoint, voter.endpoints),
        kraft_version_feature: voters_record::KRaftVersionFeature {
            min_supported_version: voter.kraft_versions.0,
            max_supported_version: voter.kraft_versions.1,
        },
    };
    let voters = batch.voters.map(|voters| VotersRecord { version: 0, voters: voters.iter().map(entry).collect() });
    let records = change.map(ControlRecord::LeaderChange).into_iter();
    records.chain(version.map(ControlRecord::KRaftVersion)).chain(voters.map(ControlRecord::Voters)).collect()
}

/// The index of a log that was just opened.
pub fn log_index(log: &VoterLog) -> LogIndex {
    let (start, kraft) = (snapshot_end(log.start()), log.kraft());
    let ends = log.epoch_ends().into_iter().map(|end| LogPosition { epoch: end.epoch, offset: end.offset });
    LogIndex {
        start,
        epoch_ends: ends.filter(|end| end.offset > start.offset).collect(),
        snapshot: log.snapshots().last().map(|file| snapshot_end(file.id)).filter(|end| end.offset > Offset::ZERO),
        voters: kraft.voters.as_ref().map(|latest| LoggedVoters {
            latest: voter_set(latest),
            end: kraft.voters_end,
            previous: kraft.previous_voters.as_ref().map(voter_set).unwrap_or_default(),
        }),
    }
}

/// Checks the records of a fetch response, and leaves out a last batch that is cut short.
pub(crate) fn fetched_records(records: &Bytes) -> Result<Fetched, String> {
    let (mut summaries, mut len) = (Vec::new(), 0);
    for view in batches(records) {
        let view = match view {
            Err(BatchError::Truncated { .. }) if len > 0 => break,
            view => view.map_err(|error| error.to_string())?,
        };
        view.check_crc().map_err(|error| error.to_string())?;
        let (header, mut voters) = (view.header(), None);
        if header.is_control() {
            for batch in decode_batches(view.bytes()) {
                for record in batch.map_err(|error| error.to_string())?.control {
                    if let ControlRecord::Voters(record) = record {
                        voters = Some(voter_set(&record));
                    }
                }
            }
        }
        let end = LogPosition { epoch: header.leader_epoch(), offset: header.next_offset() };
        summaries.push(BatchSummary { base: header.base_offset(), end, timestamp: header.max_timestamp(), voters });
        len += view.bytes().len();
    }
    Ok(Fetched::Records(summaries, records.slice(..len)))
}
