//! What a repair does for a partition's only replica, whose holes nobody can fill.

use super::{RETRY_FACTOR, Repairer, resume_compaction};
use crate::partition::Partition;
use crate::shard::Shard;
use crate::shard::repair::decisions::Obstacle;
use crate::shard::replicas::{Job, WarningKind, report_loss};
use corelog_base::{Offset, TopicIdPartition};
use corelog_ring::{fs, runtime};
use std::rc::Rc;
use std::time::Duration;

const PUT_BACK_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// An active segment has to roll first. Giving up at once would report a bad index as lost records.
const ROLL_CHECK_INTERVAL: Duration = Duration::from_millis(200);
const ROLL_CHECKS_MAX: u32 = 10;
const COPY_PAUSE_MAX_MS: u64 = 5000;

/// Whether the closed segment with `offset` is short and has just been written to. A rewrite would take the file from under `cp`.
pub async fn is_being_copied(shard: &Shard, partition: &Partition, offset: Offset) -> bool {
    let (known, is_closed) = partition.with_log(|log| (log.repair_segment(offset).known, offset < log.active_base()));
    let file = partition.file_of(offset);
    let found = partition.disk().run_read(move || fs::len(&file).ok().zip(fs::mtime_ms(&file).ok())).await;
    let is_recent = |mtime_ms: i64| shard.now().wall.0.abs_diff(mtime_ms) < COPY_PAUSE_MAX_MS;
    is_closed && found.is_some_and(|(len, mtime_ms)| len < u64::from(known.size) && is_recent(mtime_ms))
}

/// Writes the segments from `offset` on again whose files are missing or short. A read also needs the
/// transaction indexes of later segments. True if there were any, and that is done.
pub async fn rewrite_incomplete(shard: &Rc<Shard>, partition: &Partition, offset: Offset) -> bool {
    let (mut next, mut incomplete) = (offset, Vec::new());
    while next < partition.written_offset() && !shard.is_stopping() {
        let segment = partition.with_log(|log| log.repair_segment(next));
        let (at, known) = (std::mem::replace(&mut next, segment.end()), (segment.known.base, segment.known.size));
        if partition.disk().run_read(move || segment.has_all_files()).await.is_ok_and(|has_all| !has_all) {
            incomplete.push(known);
        }
        next = next.max(at.plus(1));
    }
    let bases = Vec::from_iter(incomplete.iter().map(|(base, _)| *base));
    let is_done = !bases.is_empty() && rewrite(shard, partition, bases, None).await;
    let (id, compacted_before) = (partition.id, partition.with_log(|log| log.gaps().compacted_before));
    for (shard, segment) in incomplete.into_iter().filter(|_| is_done).map(|it| (shard.clone(), it)) {
        runtime::spawn_background(async move {
            let check = move |owner| load_if_put_back(owner, id, segment, compacted_before);
            while let (begun, Ok(true)) = (shard.now().mono, shard.call(shard.placement.owner_of(&id), check).await) {
                runtime::sleep(PUT_BACK_CHECK_INTERVAL.max(shard.now().mono.since(begun) * RETRY_FACTOR)).await;
            }
        })
        .detach();
    }
    is_done
}

/// Loads a lost segment once its file has the old `size` again, so that no unfinished copy is replaced. False once it is loaded,
/// has expired, or a compaction may have removed the tombstones of its keys.
async fn load_if_put_back(
    shard: Rc<Shard>,
    id: TopicIdPartition,
    (base, size): (Offset, u32),
    compacted_before: Offset,
) -> bool {
    let Some(partition) = shard.partition(&id).filter(|_| !shard.is_stopping()) else { return false };
    let is_lost = partition.with_log(|log| {
        let known = log.repair_segment(base).known;
        known.base == base && known.size < size && log.gaps().compacted_before == compacted_before
    });
    let file = partition.file_of(base);
    if is_lost && partition.disk().run(move || fs::len(&file)).await.is_ok_and(|len| len == u64::from(size)) {
        rewrite(&shard, &partition, vec![base], Some(size)).await;
    }
    is_lost
}

/// Keeps the intact batches of the segments with `offsets`, and moves the rest to a stray log. True if that is done.
pub async fn rewrite(
    shard: &Rc<Shard>,
    partition: &Partition,
    mut offsets: Vec<Offset>,
    put_back_size: Option<u32>,
) -> bool {
    let Some(lease) = shard.replicas.leases.try_acquire(partition.id, Job::Repair) else { return false };
    let repairer = Repairer { put_back_size, ..Repairer::new(shard, partition, lease) };
    let mut outcome = repairer.round(&mut offsets).await;
    for _ in 0..ROLL_CHECKS_MAX {
        let Ok((Some(Obstacle::Temporary), _)) = outcome else { break };
        runtime::sleep(ROLL_CHECK_INTERVAL).await;
        outcome = repairer.round(&mut offsets).await;
    }
    let is_done = matches!(outcome, Ok((None, _)));
    if is_done {
        shard.shared.log_warnings.clear(WarningKind::Repair, &partition.id);
        drop(partition.update_gaps(|gaps| partition.with_log(|log| gaps.update_sizes(log))).await);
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
