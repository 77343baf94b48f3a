//! Which aborted transactions a range that was read holds records of (`LogSegment.collectAbortedTxns`): a consumer of
//! committed records leaves those out by this list.

use crate::core::Log;
use crate::format::files::FileKind;
use crate::format::scan::Scanner;
use crate::format::txn_index;
use crate::reading::range::FileRange;
use crate::reading::read::ReadPlan;
use crate::segment::TxnIndexState;
use corelog_base::Offset;
use corelog_ring::runtime::Disk;
use std::io;
use std::path::PathBuf;

/// A longer list is worth reading the range for, to learn at which offset it ends.
const UNBOUNDED_LIST_MAX: usize = 32;

/// Transaction indexes to be looked into. It borrows nothing of the log.
#[derive(Debug)]
pub struct AbortedLookup {
    /// Path, base offset, and the entries that the log knows the file to have.
    indexes: Vec<(PathBuf, Offset, u32)>,
    /// The records, where they may end long before `upto`.
    range: Option<FileRange>,
    from: Offset,
    upto: Offset,
}

impl Log {
    /// What to look into for a plan made for `from`, of which nothing at or after `upto` is read; `None` where no
    /// transaction was aborted from there on. Markers may stand in later segments than their records.
    pub fn aborted(&self, plan: &ReadPlan, from: Offset, upto: Offset) -> Option<AbortedLookup> {
        plan.range.as_ref()?;
        let first = self.segment_index(plan.segment);
        // A range lies within one segment.
        let end = self.segments.get(first + 1).map_or(upto, |next| next.base.min(upto));
        let lookup = self.aborted_in(first, from, plan.next_offset.unwrap_or(end).min(end))?;
        Some(AbortedLookup { range: plan.range.clone().filter(|_| plan.next_offset.is_none()), ..lookup })
    }

    /// False where no transaction was aborted in the active segment.
    #[inline]
    pub fn may_have_recent_aborts(&self) -> bool {
        self.active().txn_index != TxnIndexState::Entries(0)
    }

    /// As [`Self::aborted`], for records from the remote tier, which end before `upto`, and the markers from `from` on.
    pub fn aborted_after(&self, from: Offset, upto: Offset) -> Option<AbortedLookup> {
        self.aborted_in(self.segment_index(from), from, upto)
    }

    fn aborted_in(&self, first: usize, from: Offset, upto: Offset) -> Option<AbortedLookup> {
        let indexes = Vec::from_iter(self.segments.range(first..).filter_map(|segment| {
            let entries = if let TxnIndexState::Entries(entries) = segment.txn_index { entries } else { 1 };
            (entries > 0).then(|| (FileKind::TxnIndex.path(&self.dir, segment.base), segment.base, entries))
        }));
        (!indexes.is_empty()).then_some(AbortedLookup { indexes, range: None, from, upto })
    }
}

impl AbortedLookup {
    /// Producer and first offset of each, in the order of their markers.
    ///
    /// # Errors
    /// The disk, or an index that is malformed, short or missing: what may be aborted must not be told as committed.
    pub async fn run(self) -> io::Result<Vec<(i64, i64)>> {
        let disk = self.indexes.first().map(|(path, ..)| Disk::of(path)).unwrap_or_default();
        disk.run_lookup(move || {
            let mut found = self.read()?;
            if let Some(FileRange { file, position, len, .. }) = self.range.filter(|_| found.len() > UNBOUNDED_LIST_MAX)
            {
                let last = Scanner::new(file, position, position + u64::from(len), false).last_offset()?;
                let end = last.map_or(Offset::ZERO, |last| last.plus(1));
                found.retain(|(_, first)| *first < end.0);
            }
            Ok(found)
        })
        .await
    }

    fn read(&self) -> io::Result<Vec<(i64, i64)>> {
        let mut found = Vec::new();
        for (path, base, entries) in &self.indexes {
            let transactions = txn_index::read(path, *base)?;
            if transactions.len() < *entries as usize {
                let why = format!("the transaction index {} is missing or short", path.display());
                return Err(io::Error::new(io::ErrorKind::InvalidData, why));
            }
            for txn in transactions {
                if txn.last >= self.from && txn.first < self.upto {
                    found.push((txn.producer.0, txn.first.0));
                }
                if txn.last_stable >= self.upto {
                    return Ok(found); // whatever was aborted later begins behind the range
                }
            }
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{LogConfig, Read, Recovery, UnrecoveredLog};
    use corelog_base::{Now, TopicPartition};
    use corelog_ring::runtime::block_on_test;

    /// Apache Kafka wrote: producer 5 committed up to offset 29, producer 6 aborted three times from 30 to 47,
    /// producer 7 has a transaction open.
    fn log(clean: bool) -> (tempfile::TempDir, Log) {
        let from = concat!(env!("CARGO_MANIFEST_DIR"), "/../cli/src/tools/dump/testdata/txn");
        let dir = tempfile::tempdir().unwrap();
        for file in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
            if clean || !file.file_name().to_str().unwrap().ends_with(".txnindex") {
                std::fs::copy(file.path(), dir.path().join(file.file_name())).unwrap();
            }
        }
        let partition = TopicPartition::new("txn", 0);
        let log = UnrecoveredLog::open(dir.path().to_owned(), partition, LogConfig::default()).unwrap();
        let recovery = Recovery { clean, recovery_point: Offset::ZERO, log_start: Offset::ZERO };
        (dir, log.recover(recovery, Now::default()).unwrap())
    }

    fn aborted(log: &Log, from: i64, max_bytes: u32) -> Vec<(i64, i64)> {
        let plan = match log.read(Offset(from), max_bytes, Offset(48), true).unwrap() {
            Read::Ready(plan) => plan,
            Read::Lookup(lookup) => block_on_test(lookup.run()).unwrap(),
        };
        let lookup = log.aborted(&plan, Offset(from), Offset(48));
        lookup.map_or_else(Vec::new, |lookup| block_on_test(lookup.run()).unwrap())
    }

    #[test]
    fn an_index_that_is_gone_or_short_is_an_error_and_not_a_shorter_list() {
        let (_dir, log) = log(false);
        let lookup = || log.aborted_after(Offset::ZERO, Offset(48)).unwrap();
        let path = lookup().indexes[0].0.clone();
        let bytes = std::fs::read(&path).unwrap();
        std::fs::write(&path, &bytes[..bytes.len() - txn_index::ENTRY_LEN]).unwrap();
        assert_eq!(lookup().read().unwrap_err().kind(), io::ErrorKind::InvalidData);
        std::fs::remove_file(path).unwrap();
        assert_eq!(lookup().read().unwrap_err().kind(), io::ErrorKind::InvalidData);
    }

    #[test]
    fn a_range_is_told_with_what_was_aborted_in_it() {
        for clean in [true, false] {
            let (_dir, log) = log(clean);
            assert_eq!(aborted(&log, 0, 1 << 20), [(6, 30), (6, 36), (6, 42)], "clean: {clean}");
            assert_eq!(aborted(&log, 37, 1 << 20), [(6, 36), (6, 42)], "from inside the second");
            assert_eq!(aborted(&log, 42, 1 << 20), [(6, 42)], "from after the second's marker");
            assert_eq!(aborted(&log, 48, 1 << 20), [], "nothing to read");
        }
    }
}
