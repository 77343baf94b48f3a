//! Writes the commit markers again that damaged bytes may have held. Blocking.
//!
//! A replica that copied the hole would keep such a transaction open, and the producer's next abort would hide its records.
//!
//! Invariant: a transaction gets a marker only if it has ended in the log's own state, and no transaction index names it.

use super::txn_rebuild;
use crate::format::epochs::Epochs;
use crate::format::files::{FileKind, offsets_of};
use crate::producers::Producers;
use corelog_base::{LeaderEpoch, Offset, ProducerId};
use corelog_record::BatchBuilder;
use corelog_record::control::EndTxnMarker;
use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::path::Path;

/// Damaged bytes whose batches no replica has.
pub(super) struct LostBatches {
    pub offsets: Range<Offset>,
    pub bytes: u64,
    /// What their first header says, which may be wrong.
    pub first_producer: Option<ProducerId>,
}

/// The markers for `lost`, in the segment `base`. `before` are the producers at its start, and `still_open` the first offsets of
/// the transactions that are open at the log end.
pub(super) fn markers(
    (dir, base): (&Path, Offset),
    lost: &LostBatches,
    before: &Producers,
    still_open: &BTreeSet<Offset>,
    epochs: &Epochs,
) -> io::Result<Vec<u8>> {
    let mut ended = Vec::from_iter(
        before.iter().filter_map(|(id, it)| Some((id, it, it.txn_first_offset.filter(|it| !still_open.contains(it))?))),
    );
    let is_single = lost.offsets.end == lost.offsets.start.plus(1);
    // Of several offsets, the last may be needed to mark the log end.
    let (free, mut taken) = (lost.offsets.start.0..lost.offsets.end.0 - i64::from(!is_single), BTreeSet::new());
    for index in offsets_of(dir, FileKind::TxnIndex)?.into_iter().filter(|it| *it >= base) {
        if ended.is_empty() {
            break;
        }
        for txn in txn_rebuild::read_or_empty(dir, index)? {
            ended.retain(|(id, _, first)| txn.producer != *id || txn.first > *first);
            taken.extend(lost.offsets.contains(&txn.last).then_some(txn.last.0));
        }
    }
    ended.sort_by_key(|(id, _, first)| (Some(*id) != lost.first_producer, *first));
    let markers = ended.into_iter().zip(free.filter(|it| !taken.contains(it))).map(|((id, entry, _), offset)| {
        let marker = EndTxnMarker { commit: true, coordinator_epoch: entry.coordinator_epoch };
        let batch = BatchBuilder::marker(id, entry.epoch, marker, entry.last_timestamp).base_offset(Offset(offset));
        batch.leader_epoch(epochs.epoch_at(Offset(offset)).unwrap_or(LeaderEpoch(0))).build()
    });
    // All markers have one size, so a single batch of another size was none.
    Ok(markers.filter(|marker| !is_single || marker.len() as u64 == lost.bytes).flatten().collect())
}
