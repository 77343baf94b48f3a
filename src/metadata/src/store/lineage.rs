//! What a metadata log's content says about its history. Logs with the same cluster id can have been begun independently,
//! by formatting a voter again.

use super::SnapshotFile;
use super::batch::ControlRecord;
use super::checkpoint::Content;
use super::voters::KRaftState;
use crate::image::Provenance;
use crate::{MetadataImage, MetadataRecord};
use corelog_base::{BrokerId, Offset};
use corelog_protocol::messages::voters_record::Voter;
use std::collections::HashSet;

/// The last batch of a log that ends at `end`, if `image` was read from it. A snapshot's header may have another timestamp.
pub fn last_batch(image: &MetadataImage, end: Offset, snapshots: &[SnapshotFile]) -> Option<Provenance> {
    let in_snapshot = snapshots.last().map_or(Offset::ZERO, |file| file.id.end_offset);
    Some(image.provenance()).filter(|last| last.offset.plus(1) == end && end > in_snapshot)
}

/// No node can register before a record is committed. This protects the first record of a log without a disk marker, which
/// is enough against a leader that shares no epoch with it.
pub fn evidently_committed(image: &MetadataImage) -> Offset {
    Offset(i64::from(image.brokers().next().is_some() || image.controllers().next().is_some()))
}

/// Whether `snapshot` comes from other nodes than this log, and has no topic in common with it.
pub fn is_unrelated(snapshot: &Content, image: &MetadataImage, kraft: &KRaftState) -> bool {
    let shares_topic = |record: &MetadataRecord| matches!(record, MetadataRecord::Topic(topic) if image.topic_by_id(&topic.topic_id).is_some());
    let is_of_other_nodes = match &kraft.voters {
        Some(ours) => !shares_voter(snapshot, &ours.voters),
        None => image.topic_count() > 0 && has_other_nodes(&snapshot.records, image),
    };
    is_of_other_nodes && !snapshot.records.iter().any(shares_topic)
}

/// Static voters have no directory ids, so registrations are compared. A known directory is not enough: a broker
/// may register with another quorum before it refuses that one's log. False before `metadata.version` 3.7.
fn has_other_nodes(snapshot: &[MetadataRecord], image: &MetadataImage) -> bool {
    let ours = HashSet::<_>::from_iter(image.brokers().flat_map(|broker| &broker.log_dirs));
    let (mut has_known_broker, mut has_unknown_node) = (false, false);
    for record in snapshot {
        match record {
            MetadataRecord::RegisterBroker(theirs) => {
                let known = image.broker(BrokerId(theirs.broker_id));
                if known.is_some_and(|it| (it.epoch, it.incarnation_id) == (theirs.broker_epoch, theirs.incarnation_id))
                {
                    return false;
                }
                let is_known = theirs.log_dirs.iter().any(|id| ours.contains(id));
                has_known_broker |= is_known;
                has_unknown_node |= !is_known;
            }
            MetadataRecord::RegisterController(theirs) => {
                has_unknown_node |= image.controllers().all(|known| known.controller_id != theirs.controller_id);
            }
            _ => {}
        }
    }
    !ours.is_empty() && (has_unknown_node || !has_known_broker)
}

fn shares_voter(snapshot: &Content, ours: &[Voter]) -> bool {
    let key = |voter: &Voter| (voter.voter_id, voter.voter_directory_id);
    let is_known = |theirs: &Voter| ours.iter().any(|voter| key(voter) == key(theirs));
    let names_one =
        |record: &ControlRecord| matches!(record, ControlRecord::Voters(theirs) if theirs.voters.iter().any(is_known));
    snapshot.control.iter().any(names_one)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::loader::Loader;
    use corelog_base::{LeaderEpoch, TimestampMs, Uuid};
    use corelog_protocol::messages::RegisterBrokerRecord;

    fn broker(id: u8, epoch: u8) -> MetadataRecord {
        let (incarnation_id, log_dirs) = (Uuid([epoch; 16]), vec![Uuid([id; 16])]);
        let (broker_id, broker_epoch) = (id.into(), epoch.into());
        RegisterBrokerRecord { broker_id, broker_epoch, incarnation_id, log_dirs, ..Default::default() }.into()
    }

    #[test]
    fn a_broker_that_registers_with_other_nodes_does_not_make_them_its_own() {
        let mut loader = Loader::default();
        let last = Provenance { offset: Offset(5), epoch: LeaderEpoch(1), timestamp: TimestampMs(0) };
        loader.apply(&[broker(1, 5)], last).unwrap();
        let is_other = |snapshot: &[MetadataRecord]| has_other_nodes(snapshot, loader.image());
        assert!(is_other(&[]) && is_other(&[broker(2, 5)]) && is_other(&[broker(1, 9), broker(2, 7)]));
        assert!(!is_other(&[broker(1, 9)]), "restarted");
        assert!(!is_other(&[broker(2, 7), broker(1, 5)]), "grown");
    }
}
