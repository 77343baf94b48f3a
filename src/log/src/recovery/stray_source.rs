//! Stray logs as a source for repairs. A rebuilt replica's old log may have the only copy of what its leader has lost. Blocking.

use crate::format::epochs::Epochs;
use crate::format::intact::IntactBatch;
use crate::removal::Cause;
use crate::removal::comparison::LogBatches;
use crate::removal::stray::StrayLog;
use corelog_base::{Offset, TopicPartition, Uuid};
use std::io;
use std::ops::Range;
use std::path::Path;

/// A search for the batches that a partition's log lacks.
pub struct StraySearch {
    pub partition: TopicPartition,
    pub topic_id: Uuid,
    /// The first batch has to end after its start, and begin before its end.
    pub offsets: Range<Offset>,
    /// The log's leader epochs and end offset. Before that end, a batch of another epoch has diverged.
    pub epochs: Epochs,
    pub log_end: Offset,
}

impl StraySearch {
    /// About `max_bytes` of intact batches from the stray log that has the earliest. Empty if none has any.
    pub fn run<'a>(mut self, log_dirs: impl Iterator<Item = &'a Path>, max_bytes: usize) -> io::Result<Vec<u8>> {
        let mut found = Vec::new();
        for log_dir in log_dirs {
            for stray in StrayLog::list_where(log_dir, |partition| *partition == self.partition)? {
                // The others have records that diverged or were deleted.
                let is_source = matches!(stray.cause, Cause::Damage | Cause::Rebuild | Cause::Move);
                if is_source
                    && stray.topic_id == Some(self.topic_id)
                    && let Some((start, bytes)) = self.read(&stray.files, max_bytes)?
                {
                    (self.offsets.end, found) = (start, bytes);
                }
            }
        }
        Ok(found)
    }

    fn read(&self, stray: &Path, max_bytes: usize) -> io::Result<Option<(Offset, Vec<u8>)>> {
        let mut batches = LogBatches::open(stray)?;
        let first = batches.next_from(self.offsets.start)?;
        let Some(first) = first.filter(|it| it.offsets.start < self.offsets.end && self.belongs(it)) else {
            return Ok(None);
        };
        let mut bytes = batches.read(&first)?;
        while bytes.len() < max_bytes
            && let Some(batch) = batches.next_from(self.offsets.start)?
        {
            bytes.extend(batches.read(&batch)?);
        }
        Ok(Some((first.offsets.start, bytes)))
    }

    fn belongs(&self, batch: &IntactBatch) -> bool {
        let last = batch.offsets.end.plus(-1);
        batch.offsets.start >= self.log_end || batch.header.is_none_or(|it| self.epochs.admits(it.leader_epoch(), last))
    }
}
