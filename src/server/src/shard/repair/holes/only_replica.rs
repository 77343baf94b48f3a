//! What a repair does for a partition's only replica, whose holes nobody can fill.

use super::{Repairer, resume_compaction};
use crate::partition::Partition;
use crate::shard::Shard;
use crate::shard::repair::decisions::Obstacle;
use crate::shard::replicas::{Job, WarningKind, report_loss};
use corelog_base::Offset;
use corelog_log::gaps::GapHistory;
use std::rc::Rc;

/// Writes the segments from `offset` on again whose files are missing or short. A read also needs the
/// transaction indexes of later segments. True if there were any, and that is done.
pub async fn rewrite_incomplete(shard: &Rc<Shard>, partition: &Partition, offset: Offset) -> bool {
    let (mut next, mut incomplete) = (offset, Vec::new());
    while next < partition.written_offset() && !shard.is_stopping() {
        let segment = partition.with_log(|log| log.repair_segment(next));
        let at = std::mem::replace(&mut next, segment.end());
        if partition.disk().run_read(move || segment.has_all_files()).await.is_ok_and(|has_all| !has_all) {
            incomplete.push(at);
        }
        next = next.max(at.plus(1));
    }
    !incomplete.is_empty() && set_damage_aside(shard, partition, incomplete).await
}

/// Keeps the intact batches of the segments with `offsets`, and moves the rest to a stray log. True if
/// that is done.
pub async fn set_damage_aside(shard: &Rc<Shard>, partition: &Partition, mut offsets: Vec<Offset>) -> bool {
    let Some(lease) = shard.replicas.leases.try_acquire(partition.id, Job::Repair) else { return false };
    let is_done = matches!(Repairer::new(shard, partition, lease).round(&mut offsets).await, Ok((None, _)));
    if is_done {
        shard.shared.log_warnings.clear(WarningKind::Repair, &partition.id);
        drop(partition.update_gaps(GapHistory::forget_sizes).await);
        resume_compaction(shard, &partition.id);
    }
    is_done
}

impl Repairer {
    /// The only replica stays as it is, and keeps its fault.
    pub(super) async fn serve_alone(&self) -> Result<(), Obstacle> {
        let (is_tier_unknown, empty) = self.partition()?.with_log(|log| {
            let empty =
                log.segment_sizes().filter(|(base, size)| *size == 0 && log.uploaded_through(*base).is_some()).last();
            (log.config().tiered.is_some() && log.tiered_offsets().is_none(), empty)
        });
        if let Some((base, _)) = empty
            && !self.drop_if_uploaded(base).await?
        {
            return Ok(());
        }
        if is_tier_unknown {
            return Ok(());
        }
        if empty.is_none() && !self.is_loss_accepted() {
            let (partition, cause) = (self.partition()?, self.shard.shared.replica_faults.cause(&self.id));
            report_loss(&self.shard, &partition, Some(partition.end_offset()), cause);
        }
        self.accept_as_it_is().await
    }
}
