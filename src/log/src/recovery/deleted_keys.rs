//! Keeps a repair from a less compacted replica from bringing back keys whose tombstones are gone from this log. Pure.
//!
//! Invariant: a record is left out only for a committed tombstone of its key at a later offset, as in a compaction.

use crate::cleaner::{Marker, records_of};
use corelog_base::{Offset, ProducerId};
use corelog_record::{BatchView, rewrite};
use std::collections::{HashMap, HashSet};

const BYTES_MAX: usize = 64 << 20;
const BYTES_PER_KEY: usize = 64;

/// The tombstones that the source has after a hole.
#[derive(Debug, Default)]
pub struct DeletedKeys {
    /// This log still has the later ones.
    before: Offset,
    keys: HashSet<Box<[u8]>>,
    /// Those of open transactions.
    open: HashMap<ProducerId, Vec<Box<[u8]>>>,
    bytes: usize,
}

impl DeletedKeys {
    pub fn before(before: Offset) -> Self {
        Self { before, ..Self::default() }
    }

    /// Whether the source's batches from `offset` on matter.
    pub fn needs(&self, offset: Offset) -> bool {
        offset < self.before || !self.open.is_empty()
    }

    /// Takes the source's next batches. `None` if one cannot be read, or the keys take too much memory.
    pub fn read(mut self, mut batches: &[u8]) -> Option<Self> {
        let mut scratch = Vec::new();
        while !batches.is_empty() {
            let batch = BatchView::parse(batches).ok()?;
            let (header, producer) = (batch.header(), batch.header().producer_id());
            batches = &batches[batch.size()..];
            if header.is_control() {
                let committed = self.open.remove(&producer).filter(|_| Marker::of(&batch) == Marker::Commit);
                self.keys.extend(committed.unwrap_or_default());
            } else if header.base_offset() < self.before {
                for record in records_of(&batch, &mut scratch).ok()? {
                    let record = record.ok()?;
                    let (Some(key), None) = (record.key, record.value) else { continue };
                    self.bytes = Some(self.bytes + key.len() + BYTES_PER_KEY).filter(|bytes| *bytes <= BYTES_MAX)?;
                    if header.is_transactional() {
                        self.open.entry(producer).or_default().push(key.into());
                    } else {
                        self.keys.insert(key.into());
                    }
                }
            }
        }
        Some(self)
    }

    /// The hole's `batches` without the deleted keys. Each keeps its header. `None` if one cannot be read.
    pub fn filter(&self, mut batches: &[u8]) -> Option<Vec<u8>> {
        let (mut out, mut decompressed, mut scratch) = (Vec::new(), Vec::new(), Vec::new());
        while !batches.is_empty() {
            let batch = BatchView::parse(batches).ok()?;
            let header = batch.header();
            batches = &batches[batch.size()..];
            let mut kept = records_of(&batch, &mut decompressed).ok()?.collect::<Result<Vec<_>, _>>().ok()?;
            kept.retain(|record| header.is_control() || record.key.is_none_or(|key| !self.keys.contains(key)));
            if kept.len() == header.count() as usize {
                out.extend(batch.bytes());
            } else if kept.is_empty() {
                rewrite::empty(header, &mut out);
            } else {
                let horizon = header.has_delete_horizon().then(|| header.base_timestamp());
                rewrite::rewrite(&batch, &kept, horizon, &mut scratch, &mut out).ok()?;
            }
        }
        Some(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::{ProducerEpoch, TimestampMs};
    use corelog_record::control::EndTxnMarker;
    use corelog_record::{BatchBuilder, batches};

    fn builder(offset: i64, is_transactional: bool) -> BatchBuilder {
        let batch = BatchBuilder::new(Offset(offset)).producer(ProducerId(1), ProducerEpoch(0), 0);
        if is_transactional { batch.transactional() } else { batch }
    }

    fn records(mut batch: BatchBuilder, keys: &[&str], value: Option<&[u8]>) -> Vec<u8> {
        for key in keys {
            batch.append(TimestampMs(1), Some(key.as_bytes()), value, &[]);
        }
        batch.build().to_vec()
    }

    fn marker(offset: i64, commit: bool) -> Vec<u8> {
        let (mut batch, marker) = (builder(offset, true), EndTxnMarker { commit, coordinator_epoch: 0 });
        batch.append_control(TimestampMs(1), marker.control_type(), &marker.value());
        batch.build().to_vec()
    }

    #[test]
    fn only_committed_tombstones_that_this_log_has_removed_delete_a_key() {
        let later = [
            records(builder(10, false), &["deleted"], None),
            records(builder(11, false), &["updated"], Some(b"v")),
            records(builder(12, true), &["aborted"], None),
            marker(13, false),
            records(builder(14, true), &["committed"], None),
            records(builder(15, false), &["late"], None),
        ];
        let keys = DeletedKeys::before(Offset(15)).read(&later.concat()).unwrap();
        assert!(keys.needs(Offset(16)));
        let keys = keys.read(&marker(16, true)).unwrap();
        assert!(!keys.needs(Offset(17)));
        let hole = [
            records(builder(0, false), &["updated", "committed", "aborted", "late"], Some(b"v")),
            records(builder(4, false), &["deleted"], Some(b"v")),
        ];
        let filtered = keys.filter(&hole.concat()).unwrap();
        let deltas = |batch: BatchView<'_>| Vec::from_iter(batch.records().map(|record| record.unwrap().offset_delta));
        assert_eq!(Vec::from_iter(batches(&filtered).map(Result::unwrap).map(deltas)), [vec![0, 2, 3], vec![]]);
    }

    #[test]
    fn the_memory_for_keys_is_bounded() {
        let tombstone = records(builder(0, false), &[&"k".repeat((1 << 20) - BYTES_PER_KEY)], None);
        let full = (0..64).try_fold(DeletedKeys::before(Offset(1)), |keys, _| keys.read(&tombstone));
        assert!(full.unwrap().read(&tombstone).is_none());
    }
}
