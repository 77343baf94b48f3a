//! Damage to the files beside the segments. It destroys no record, so it excuses no loss.

use crate::cluster::Cluster;
use crate::coverage::count;
use crate::node::Node;
use crate::random::{one_in, pick};
use crate::replica_log;
use corelog::base::Offset;
use corelog::log::format::checkpoint::{
    CLEANED, HIGH_WATERMARKS, LOG_STARTS, LOG_STARTS_COPY, OffsetCheckpoint, RECOVERY_POINTS,
};
use corelog::log::format::files::LEADER_EPOCH_CHECKPOINT;
use corelog::log::format::names;
use corelog::ring::fs;
use std::io;
use std::path::Path;

const TIME_ENTRY_BYTES: usize = 12;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileDamage {
    /// The usual way to make Kafka recover a segment.
    IndexesRemoved,
    /// Each index ends inside an entry.
    IndexesTorn,
    /// KAFKA-10207.
    TimeIndexesPadded,
    /// Their entries are in order, and years too old.
    TimeIndexesBackdated,
    ProducerSnapshotsCorrupt,
    CheckpointRemoved,
    /// The checkpoint names the active segment.
    LogStartRaised,
    LogStartBeyondEnd,
    HighWatermarkBeyondEnd,
    EpochCheckpointRemoved,
    /// It gives the last batch an epoch that no batch has.
    EpochCheckpointWrong,
}

impl FileDamage {
    const OF_INDEXES: [Self; 4] =
        [Self::IndexesRemoved, Self::IndexesTorn, Self::TimeIndexesPadded, Self::TimeIndexesBackdated];

    pub fn choose() -> Self {
        use FileDamage::*;
        if one_in(2) {
            return pick(&Self::OF_INDEXES);
        }
        pick(&[
            ProducerSnapshotsCorrupt,
            CheckpointRemoved,
            LogStartRaised,
            LogStartBeyondEnd,
            HighWatermarkBeyondEnd,
            EpochCheckpointRemoved,
            EpochCheckpointWrong,
        ])
    }

    /// Damages the log `name` of a stopped broker.
    pub fn apply(self, node: &Node, name: &str) {
        tracing::info!("FAULT {self:?}, {name} of broker {}", node.id);
        node.has_had_disk_fault.set(true);
        node.machine.with_disk(|| self.change_files(name)).expect("a healthy disk");
        count(if Self::OF_INDEXES.contains(&self) { "indexes damaged" } else { "checkpoints damaged" });
    }

    fn change_files(self, name: &str) -> io::Result<()> {
        let segments = replica_log::segments(name);
        let Some(((active_base, active), closed)) = segments.split_last() else { return Ok(()) };
        let dir = active.parent().expect("the log's directory");
        let log_dir = dir.parent().expect("a log dir");
        let indexes = |extension| closed.iter().map(move |(_, path)| path.with_extension(extension));
        let raise_checkpoint = |file, offset| {
            let mut checkpoint = OffsetCheckpoint::read(log_dir, file)?;
            checkpoint.set(names::parse(name).expect("a log's name").1, Offset(offset));
            checkpoint.write(log_dir, file)
        };
        match self {
            Self::IndexesRemoved => indexes(pick(&["index", "timeindex"])).try_for_each(|it| fs::remove_file(&it)),
            Self::IndexesTorn => {
                indexes(pick(&["index", "timeindex"])).try_for_each(|it| edit(&it, |bytes| _ = bytes.pop()))
            }
            Self::TimeIndexesPadded => {
                indexes("timeindex").try_for_each(|it| edit(&it, |bytes| bytes.extend([0; 3 * TIME_ENTRY_BYTES])))
            }
            Self::TimeIndexesBackdated => indexes("timeindex").try_for_each(|it| {
                edit(&it, |bytes| bytes.iter_mut().skip(3).step_by(TIME_ENTRY_BYTES).for_each(|byte| *byte &= 0x7f))
            }),
            Self::ProducerSnapshotsCorrupt => {
                let mut snapshots = fs::read_dir(dir)?.into_iter().filter(|it| it.name.ends_with(".snapshot"));
                snapshots
                    .try_for_each(|it| edit(&dir.join(it.name), |bytes| bytes.iter_mut().skip(8).for_each(|b| *b ^= 1)))
            }
            Self::CheckpointRemoved => fs::remove_file(&log_dir.join(pick(&[
                RECOVERY_POINTS,
                LOG_STARTS,
                LOG_STARTS_COPY,
                HIGH_WATERMARKS,
                CLEANED,
            ]))),
            Self::LogStartBeyondEnd => raise_checkpoint(LOG_STARTS, 1 << 20),
            Self::LogStartRaised => raise_checkpoint(LOG_STARTS, *active_base),
            Self::HighWatermarkBeyondEnd => raise_checkpoint(HIGH_WATERMARKS, 1 << 20),
            Self::EpochCheckpointRemoved => fs::remove_file(&dir.join(LEADER_EPOCH_CHECKPOINT)),
            Self::EpochCheckpointWrong => {
                let Some((last, epoch)) = replica_log::read_segment(active).pop() else { return Ok(()) };
                let text = format!("0\n2\n{epoch} 0\n{} {}\n", epoch + 1, last.offset);
                fs::write_atomic(&dir.join(LEADER_EPOCH_CHECKPOINT), text.as_bytes())
            }
        }?;
        fs::sync_dir(dir)
    }
}

/// Changes a file durably, if it is there.
pub fn edit(path: &Path, change: impl FnOnce(&mut Vec<u8>)) -> io::Result<()> {
    let Ok(mut bytes) = fs::read(path) else { return Ok(()) };
    change(&mut bytes);
    fs::write_atomic(path, &bytes)
}

/// Among the random faults: damages the indexes of most logs of a stopped broker.
pub fn damage_indexes(cluster: &Cluster, node: &Node) {
    let logs = replica_log::directories(node.machine);
    let is_full = node.log_dirs().iter().any(|mount| crate::disks::is_limited(node.machine, mount));
    // The indexes are the only evidence that a compacted segment was cut, so a seed does not lose both.
    if !logs.is_empty() && !is_full && !cluster.has_lost_files.replace(true) {
        let damage = pick(&FileDamage::OF_INDEXES);
        logs.iter().filter(|_| !one_in(3)).for_each(|(name, _)| damage.apply(node, name));
    }
}
