//! Planned changes of leader: preferred elections, reassignments that remove the leader, and moves away from a damaged log.
//!
//! The controller asks with a PartitionChangeRecord that changes nothing. The leader answers with an AlterPartition that changes
//! nothing, once its followers have all that it has acknowledged. Only then is another replica elected.
//!
//! Invariant: a leader that could go on is replaced only in the partition epoch for which it has answered.

use super::change::Election;
use crate::controller::draft::Draft;
use corelog_base::{BrokerId, TopicIdPartition};
use corelog_metadata::MetadataImage;
use corelog_protocol::messages::PartitionChangeRecord;
use std::time::Duration;

/// Each request lets the leader hold its appends once.
pub const REPEAT_INTERVAL: Duration = Duration::from_secs(10);
const REPEATS_PER_RUN_MAX: usize = 1000;

/// False for Apache Kafka and older releases, which are replaced at once.
pub fn hands_over(image: &MetadataImage, id: BrokerId) -> bool {
    image.broker(id).is_some_and(|broker| broker.hands_over())
}

impl Draft {
    pub(super) fn request_handover(&mut self, id: TopicIdPartition) {
        self.push(PartitionChangeRecord { topic_id: id.topic_id, partition_id: id.partition, ..Default::default() });
    }
}

/// Asks the leaders again that have not answered, and those whose request a snapshot has dropped. The partitions take turns,
/// from the position `next` among those that wait, so that leaders that never answer hold up no others.
pub fn repeat_requests(draft: &mut Draft, next: &mut usize) {
    if draft.image().imbalanced_partition_count() == 0 && !draft.avoided_leaders.has_logs() {
        return;
    }
    let before = draft.image().clone();
    let waiting =
        before.partitions().filter(|(_, it)| it.handover_requested.0 || it.removing_replicas.contains(&it.leader));
    let mut waiting = Vec::from_iter(waiting);
    *next = next.checked_rem(waiting.len()).unwrap_or(0);
    waiting.rotate_left(*next);
    let limit = draft.record_count() + REPEATS_PER_RUN_MAX;
    for (id, partition) in waiting {
        if draft.record_count() >= limit {
            break;
        }
        *next += 1;
        let is_changed = draft.change_partition(id, |change| change.election = Election::Clean);
        if !is_changed && partition.handover_requested.0 && hands_over(&before, partition.leader) {
            draft.request_handover(id);
        }
    }
}
