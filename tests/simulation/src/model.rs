//! Every record that was sent to a keyed topic of one partition, and what a read_committed consumer may get of them.

use crate::coverage::count;
use crate::replica_log;
use crate::workload::{batches, visible_batches};
use corelog::protocol::messages::fetch_response::PartitionData;
use corelog::record::control::EndTxnMarker;
use corelog::record::{self, BatchView, Records};
use corelog::ring::clock;
use corelog::ring::sim::Machine;
use std::collections::{BTreeMap, BTreeSet};

/// The record header with [`Write::id`]. It survives compaction, and tombstones have it too.
pub const ID_HEADER: &str = "write-id";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// Its transaction is open or aborted.
    Uncommitted,
    /// The write or its commit was not acknowledged, or a fault has destroyed the last copy.
    Unknown,
    Committed,
    /// It was acknowledged, and an unclean election has left it only in a stray log.
    Truncated,
}

#[derive(Clone, Copy, Debug)]
pub struct Write {
    pub id: u64,
    pub key: u64,
    pub is_tombstone: bool,
    pub is_transactional: bool,
    pub timestamp_ms: i64,
    /// Known once it is acknowledged.
    pub offset: Option<i64>,
    pub state: State,
}

impl Write {
    fn may_be_visible(&self) -> bool {
        matches!(self.state, State::Unknown | State::Committed)
    }
}

#[derive(Default)]
pub struct Model {
    /// The writes to one key are in the order of their offsets.
    pub writes: Vec<Write>,
    /// `None` unless the topic is compacted.
    pub delete_retention_ms: Option<i64>,
    /// The highest log start offset that retention and DeleteRecords allow.
    pub log_start_max: i64,
    /// The aborted writes whose marker a replica has lost together with its transaction index. As in Kafka, it serves them.
    pub lost_aborts: BTreeSet<u64>,
}

/// A record of a model, as a log or a response has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StoredRecord {
    pub offset: i64,
    pub id: u64,
    pub key: u64,
    pub is_tombstone: bool,
}

pub fn records_of(batch: &BatchView<'_>) -> Vec<StoredRecord> {
    let number = |bytes: Option<&[u8]>| Some(u64::from_be_bytes(bytes?.try_into().ok()?));
    let body = batch.unpacked(1 << 20).unwrap_or_default();
    let records = Records::new(&body, batch.header().count()).map_while(Result::ok).filter_map(|record| {
        Some(StoredRecord {
            id: number(record.headers.iter().find(|(name, _)| *name == ID_HEADER.as_bytes())?.1)?,
            offset: batch.header().base_offset().0.wrapping_add(record.offset_delta.into()),
            key: number(record.key)?,
            is_tombstone: record.value.is_none(),
        })
    });
    records.collect()
}

/// `None` for data, and for a control batch that compaction has emptied.
pub fn marker_of(batch: &BatchView<'_>) -> Option<EndTxnMarker> {
    batch.header().is_control().then(|| EndTxnMarker::of(&batch.records().next()?.ok()?))?
}

impl Model {
    /// The offset after the last committed record.
    pub fn end_offset(&self) -> i64 {
        let committed = self.writes.iter().filter(|write| write.state == State::Committed);
        committed.filter_map(|write| write.offset).max().map_or(0, |last| last + 1)
    }

    /// Changes the state of the committed records at `offsets`.
    pub fn set_state(&mut self, offsets: std::ops::Range<i64>, state: State) {
        let committed = self.writes.iter_mut().filter(|write| write.state == State::Committed);
        committed.filter(|it| it.offset.is_some_and(|at| offsets.contains(&at))).for_each(|it| it.state = state);
    }

    /// The keys that were put and not deleted.
    pub fn live_keys(&self) -> Vec<u64> {
        let visible = self.writes.iter().filter(|write| write.may_be_visible());
        let last = BTreeMap::from_iter(visible.map(|write| (write.key, write.is_tombstone)));
        last.into_iter().filter(|(_, is_tombstone)| !is_tombstone).map(|(key, _)| key).collect()
    }

    /// The acknowledged values that no policy may remove.
    pub fn preserved(&self) -> impl Iterator<Item = &Write> {
        let mut later_keys = BTreeSet::new();
        self.writes.iter().rev().filter(move |write| {
            (later_keys.insert(write.key) || self.delete_retention_ms.is_none())
                && !write.is_tombstone
                && matches!(write.state, State::Committed | State::Truncated)
                && write.offset >= Some(self.log_start_max)
        })
    }

    fn may_be_compacted(&self, index: usize) -> bool {
        let write = &self.writes[index];
        self.delete_retention_ms.is_some_and(|retention_ms| {
            (write.is_tombstone && clock::now().wall.0 >= write.timestamp_ms + retention_ms)
                || self.writes[index + 1..].iter().any(|later| later.key == write.key && later.may_be_visible())
        })
    }

    /// Checks a read_committed response for `offset`, without relying on the last stable offset that it reports.
    pub fn check_fetch(&self, offset: i64, response: &PartitionData) -> Result<(), String> {
        if response.log_start_offset > self.log_start_max {
            return Err(format!("the log starts at {}, after {}", response.log_start_offset, self.log_start_max));
        }
        let visible = Vec::from_iter(visible_batches(response).iter().flat_map(records_of));
        for record in visible.iter().filter(|record| !self.lost_aborts.contains(&record.id)) {
            let write = self.writes.iter().find(|write| write.id == record.id).ok_or("a record that nobody sent")?;
            if !write.may_be_visible() || write.offset.is_some_and(|offset| offset != record.offset) {
                return Err(format!("read_committed gets {write:?} at offset {}", record.offset));
            }
            count(if write.is_tombstone { "tombstones read" } else { "keyed records read" });
        }
        let covered = offset.max(self.log_start_max)..next_offset(offset, response);
        let skipped = self.writes.iter().enumerate().find(|(index, write)| {
            write.state == State::Committed
                && write.offset.is_some_and(|offset| covered.contains(&offset))
                && !visible.iter().any(|record| record.id == write.id)
                && !self.may_be_compacted(*index)
        });
        skipped.map_or(Ok(()), |(_, write)| Err(format!("a fetch at {offset} skips {write:?}")))
    }

    /// Each key has its last committed value, or a later one whose outcome is unknown.
    pub fn check_table(&self, table: &Table) -> Result<(), String> {
        let mut allowed = BTreeMap::new();
        for write in &self.writes {
            let values = allowed.entry(write.key).or_insert_with(|| vec![None]);
            if write.state == State::Committed {
                values.clear();
            }
            values.extend(write.may_be_visible().then_some((!write.is_tombstone).then_some(write.id)));
        }
        match allowed.iter().find(|(key, values)| !values.contains(&table.values.get(key).copied())) {
            Some((key, _)) => {
                let writes = Vec::from_iter(self.writes.iter().filter(|write| write.key == *key));
                Err(format!("key {key} has the value {:?} after {writes:?}", table.values.get(key)))
            }
            None if table.open.is_empty() => Ok(()),
            None => Err(format!("transactions are open: {:?}", table.open)),
        }
    }
}

/// Where a consumer that fetched `offset` goes on.
pub fn next_offset(offset: i64, response: &PartitionData) -> i64 {
    batches(response).last().map_or(offset, |batch| batch.header().next_offset().0)
}

/// What a read_committed consumer would make of a replica's segments.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Table {
    /// The id of each key's last write.
    pub values: BTreeMap<u64, u64>,
    /// The records of transactions without a marker, by producer id.
    open: BTreeMap<i64, Vec<StoredRecord>>,
}

impl Table {
    pub fn read(machine: Machine, partition: &str) -> Self {
        let (mut table, mut committed) = (Self::default(), Vec::new());
        for batch in record::batches(&replica_log::bytes(machine, partition)).map_while(Result::ok) {
            let producer = batch.header().producer_id().0;
            if let Some(marker) = marker_of(&batch) {
                committed.extend(table.open.remove(&producer).into_iter().flatten().filter(|_| marker.commit));
            } else if batch.header().is_transactional() {
                records_of(&batch).into_iter().for_each(|record| table.open.entry(producer).or_default().push(record));
            } else {
                committed.extend(records_of(&batch));
            }
        }
        committed.sort();
        for StoredRecord { id, key, is_tombstone, .. } in committed {
            let _ = if is_tombstone { table.values.remove(&key) } else { table.values.insert(key, id) };
        }
        table
    }
}

/// All records of a model in a replica's segments, also the aborted and the overwritten ones.
pub fn stored_records(machine: Machine, partition: &str) -> Vec<StoredRecord> {
    let bytes = replica_log::bytes(machine, partition);
    record::batches(&bytes).map_while(Result::ok).flat_map(|batch| records_of(&batch)).collect()
}

/// The ids of the writes that a replica's markers at `offsets` abort.
pub fn aborted_by(machine: Machine, partition: &str, offsets: &std::ops::Range<i64>) -> Vec<u64> {
    let (mut open, mut aborted) = (BTreeMap::<i64, Vec<u64>>::new(), Vec::new());
    for batch in record::batches(&replica_log::bytes(machine, partition)).map_while(Result::ok) {
        let ids = open.entry(batch.header().producer_id().0).or_default();
        match marker_of(&batch) {
            Some(marker) if !marker.commit && offsets.contains(&batch.header().base_offset().0) => aborted.append(ids),
            Some(_) => ids.clear(),
            None => ids.extend(records_of(&batch).iter().map(|record| record.id)),
        }
    }
    aborted
}
