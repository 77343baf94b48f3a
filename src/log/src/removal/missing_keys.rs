//! Compares a stray log of a compacted topic by key: compaction rewrites batches, and removes superseded records. Pure.

use crate::cleaner::{Marker, records_of};
use corelog_base::{LeaderEpoch, Offset, TimestampMs};
use corelog_record::{BatchHeader, BatchView};
use std::collections::HashMap;

/// Bounds the memory of a comparison. Records that do not fit count as missing.
const BYTES_MAX: usize = 64 << 20;
const BYTES_PER_KEY: usize = 96;

#[derive(Clone, Copy, Debug)]
struct Version {
    offset: Offset,
    timestamp: TimestampMs,
    leader_epoch: LeaderEpoch,
    is_tombstone: bool,
}

type Records = Vec<(Box<[u8]>, Version)>;

/// Takes the stray log's batches first, and then the partition's.
#[derive(Debug, Default)]
pub struct MissingKeys {
    /// The last version of each key in the stray log, and in the partition.
    keys: HashMap<Box<[u8]>, (Version, Option<Version>)>,
    /// The records of open transactions, by producer id.
    open: HashMap<i64, Records>,
    bytes: usize,
    first: Option<(Offset, LeaderEpoch)>,
    /// The logs diverge no earlier. Compaction may have removed the stray log's records between here and `first`.
    common_end: Offset,
    is_unlimited: bool,
    scratch: Vec<u8>,
}

impl MissingKeys {
    /// For a command, which has to know every key.
    pub fn lift_memory_limit(&mut self) {
        self.is_unlimited = true;
    }

    /// Adds a marker of the stray log, or a batch that the partition lacks. False if it cannot be compared by key.
    pub(super) fn add_stray(&mut self, batch: &[u8]) -> bool {
        self.committed(batch, true).map(|records| self.insert(records)).is_some()
    }

    /// Open transactions may have been committed later. True if the partition has to be read.
    pub(super) fn end_stray(&mut self) -> bool {
        std::mem::take(&mut self.open).into_values().for_each(|records| self.insert(records));
        self.bytes = 0;
        !self.keys.is_empty()
    }

    fn insert(&mut self, records: Records) {
        for (key, version) in records {
            let place = (version.offset, version.leader_epoch);
            self.first = Some(self.first.map_or(place, |first| first.min(place)));
            self.bytes += if self.keys.contains_key(&key) { 0 } else { key.len() + BYTES_PER_KEY };
            let (last, _) = self.keys.entry(key).or_insert((version, None));
            *last = if version.offset > last.offset { version } else { *last };
        }
    }

    /// Adds a batch of the partition. True if it commits a version of one of the keys.
    pub(super) fn add_current(&mut self, batch: &[u8]) -> bool {
        if let Some((header, (first, epoch))) = BatchHeader::of(batch).zip(self.first)
            && header.next_offset() <= first
            && header.leader_epoch() <= epoch
        {
            self.common_end = self.common_end.max(header.next_offset());
        }
        let records = self.committed(batch, false).unwrap_or_default();
        for (key, version) in &records {
            if let Some((_, current)) = self.keys.get_mut(key) {
                *current = current.filter(|it| it.offset > version.offset).or(Some(*version));
            }
        }
        !records.is_empty()
    }

    /// For a restore, after the partition's last batch. A transaction may still commit, and must then win.
    pub fn forget_keys_of_open_transactions(&mut self) {
        self.open.values().flatten().for_each(|(key, _)| _ = self.keys.remove(key));
    }

    /// The records that `batch` commits.
    fn committed(&mut self, batch: &[u8], is_stray: bool) -> Option<Records> {
        let size = |records: &Records| records.iter().map(|(key, _)| key.len() + BYTES_PER_KEY).sum::<usize>();
        let batch = BatchView::parse(batch).ok()?;
        let (header, mut records) = (batch.header(), Records::new());
        if header.is_control() {
            let ended = self.open.remove(&header.producer_id().0).unwrap_or_default();
            self.bytes -= size(&ended);
            return Some(if Marker::of(&batch) == Marker::Commit { ended } else { records });
        }
        for record in
            records_of(&batch, &mut self.scratch).ok().filter(|_| self.is_unlimited || self.bytes < BYTES_MAX)?
        {
            let record = record.ok()?;
            if is_stray || record.key.is_some_and(|key| self.keys.contains_key(key)) {
                let offset = header.base_offset().plus(record.offset_delta.into());
                let version = Version {
                    offset,
                    timestamp: header.max_timestamp(),
                    leader_epoch: header.leader_epoch(),
                    is_tombstone: record.value.is_none(),
                };
                records.push((record.key?.into(), version));
            }
        }
        if header.is_transactional() {
            self.bytes += size(&records);
            self.open.entry(header.producer_id().0).or_default().append(&mut records);
        }
        Some(records)
    }

    /// The offset after the last record that the partition lacks and has not superseded.
    pub(super) fn needed_until(&self) -> Option<Offset> {
        self.keys.values().filter(|(stray, current)| is_missing(stray, *current)).map(|(it, _)| it.offset.plus(1)).max()
    }

    /// Whether the partition's last record of `key` is a tombstone that may be newer than the stray log's records.
    pub fn is_deleted(&self, key: &[u8]) -> bool {
        let Some(((stray, Some(last)), (first, _))) = self.keys.get(key).zip(self.first) else { return false };
        last.is_tombstone && (last.leader_epoch > stray.leader_epoch || last.offset >= first)
    }

    /// Whether the stray record at `offset` is still the latest of its key. Producing it again then overwrites no newer value and
    /// undoes no deletion.
    pub fn is_latest(&self, key: &[u8], offset: Offset, tombstones_removed_before: Offset) -> bool {
        let Some((stray, current)) = self.keys.get(key) else { return false };
        // The partition may have used the stray log's offsets again, so a newer record can have a lower one.
        let first = self.first.map_or(Offset::ZERO, |(offset, _)| offset);
        let may_be_outdated = match current {
            // Producers choose the timestamps.
            Some(current) if current.leader_epoch > stray.leader_epoch => true,
            Some(current) => current.offset >= first && (current.is_tombstone || current.timestamp >= stray.timestamp),
            None => tombstones_removed_before > self.common_end,
        };
        stray.offset == offset && is_missing(stray, *current) && !may_be_outdated
    }
}

fn is_missing(stray: &Version, current: Option<Version>) -> bool {
    let are_both_deleted = stray.is_tombstone && current.is_none_or(|it| it.is_tombstone);
    current.is_none_or(|it| it.offset < stray.offset) && !are_both_deleted
}
