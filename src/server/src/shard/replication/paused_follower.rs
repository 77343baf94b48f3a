//! A follower that does not fetch for lack of room still follows its leader's log start offset: retention and DeleteRecords are
//! what makes room.

use super::repair_fetch;
use crate::partition::Partition;
use crate::shard::Shard;
use crate::shard::maintenance::stray_room;
use corelog_base::{ErrorCode, Offset, TopicIdPartition};
use corelog_ring::runtime;
use std::rc::Rc;

/// Whether a follower that is behind has to skip this fetch.
pub(super) fn skips_fetch(shard: &Rc<Shard>, partition: &Partition) -> bool {
    let is_paused = stray_room::must_pause(shard, partition);
    if is_paused && shard.shared.stray_logs.room.start_log_start_query(&partition.id, shard.now().mono) {
        runtime::spawn_background(follow_log_start(shard.clone(), partition.id, partition.end_offset())).detach();
    }
    is_paused
}

async fn follow_log_start(shard: Rc<Shard>, id: TopicIdPartition, end: Offset) {
    let Some(leader) = shard.with_image(|image| image.partition(&id).map(|it| it.leader)) else { return };
    let Some(answer) = repair_fetch::fetch(&shard, leader, id, end).await else { return };
    let still_leads = shard.with_image(|image| image.partition(&id).is_some_and(|it| it.leader == leader));
    let Some(partition) = shard.partition(&id).filter(|it| still_leads && it.follows().is_some()) else { return };
    let start = Offset(answer.log_start_offset);
    if start > end || answer.error_code == ErrorCode::OffsetOutOfRange.code() {
        shard.shared.stray_logs.room.note_out_of_range(id);
    } else if answer.error_code == 0 && partition.raise_start_offset(start) {
        shard.maintenance.checkpoints.schedule(&shard, &partition);
    }
}
