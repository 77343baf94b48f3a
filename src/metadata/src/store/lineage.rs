//! What a metadata log's content says about its history. Logs with the same cluster id can have been begun independently,
//! by formatting a voter again.

use super::SnapshotFile;
use super::batch::ControlRecord;
use super::checkpoint::Content;
use super::voters::KRaftState;
use crate::image::Provenance;
use crate::{MetadataImage, MetadataRecord};
use corelog_base::Offset;
use corelog_protocol::messages::voters_record::Voter;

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

/// Whether `snapshot` has no voter and no topic in common with a log. Static voters have no directory ids to tell by.
pub fn is_unrelated(snapshot: &Content, image: &MetadataImage, kraft: &KRaftState) -> bool {
    let Some(ours) = &kraft.voters else { return false };
    let key = |voter: &Voter| (voter.voter_id, voter.voter_directory_id);
    let is_known_voter = |theirs: &Voter| ours.voters.iter().any(|voter| key(voter) == key(theirs));
    let shares_voter = |record: &ControlRecord| matches!(record, ControlRecord::Voters(theirs) if theirs.voters.iter().any(is_known_voter));
    let shares_topic = |record: &MetadataRecord| matches!(record, MetadataRecord::Topic(topic) if image.topic_by_id(&topic.topic_id).is_some());
    !snapshot.control.iter().any(shares_voter) && !snapshot.records.iter().any(shares_topic)
}
