//! Writes the abort markers again that a repaired segment lacks. Blocking.
//!
//! A consumer skips a producer's batches from the start of an aborted transaction up to its marker. So an index entry without
//! its marker would hide the producer's later, committed batches. Without the entry, aborted records would show.

use super::txn_rebuild;
use crate::format::epochs::Epochs;
use crate::format::files::{FileKind, offsets_of};
use crate::format::snapshot;
use crate::reading::walk::place_of;
use bytes::Bytes;
use corelog_base::{LeaderEpoch, Offset, ProducerEpoch, TimestampMs};
use corelog_record::BatchBuilder;
use corelog_record::control::EndTxnMarker;
use corelog_ring::fs;
use std::borrow::Cow;
use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::path::Path;

/// The markers that were in the holes of one segment, by ascending offset, until the new segment has passed them.
pub(super) struct LostAborts(VecDeque<(Offset, Bytes)>);

impl LostAborts {
    /// `offsets` are those of the segment.
    pub fn find(
        dir: &Path,
        offsets: Range<Offset>,
        epochs: &Epochs,
        is_in_hole: impl Fn(Offset) -> bool,
    ) -> io::Result<Self> {
        let mut aborted = txn_rebuild::read_or_empty(dir, offsets.start)?;
        aborted.retain(|txn| is_in_hole(txn.last));
        if aborted.is_empty() {
            return Ok(Self(VecDeque::new()));
        }
        // A marker's epochs matter only if it is the producer's last batch, and then the next snapshot has them.
        let next = offsets_of(dir, FileKind::Snapshot)?.into_iter().find(|offset| *offset >= offsets.end);
        let bytes = next.map(|offset| fs::read(&FileKind::Snapshot.path(dir, offset))).transpose()?;
        let producers = bytes.and_then(|bytes| snapshot::decode(&bytes)).unwrap_or_default();
        let markers = aborted.into_iter().map(|txn| {
            let known = producers.get(txn.producer).map(|it| (it.epoch, it.coordinator_epoch, it.last_timestamp));
            let (epoch, coordinator_epoch, timestamp) = known.unwrap_or((ProducerEpoch(0), 0, TimestampMs(0)));
            let marker = EndTxnMarker { commit: false, coordinator_epoch };
            let leader_epoch = epochs.epoch_at(txn.last).unwrap_or(LeaderEpoch(0));
            let batch = BatchBuilder::marker(txn.producer, epoch, marker, timestamp);
            (txn.last, batch.base_offset(txn.last).leader_epoch(leader_epoch).build())
        });
        Ok(Self(markers.collect()))
    }

    /// The next `batches` of the new segment, with the markers that belong before or between them.
    pub fn merge<'a>(&mut self, batches: &'a [u8]) -> Cow<'a, [u8]> {
        if self.0.is_empty() {
            return batches.into();
        }
        let (mut merged, mut rest) = (Vec::new(), batches);
        while let Some(place) = place_of(rest, 0) {
            merged.extend(self.take_before(place.base));
            self.take_before(place.last.plus(1));
            let (batch, later) = rest.split_at(rest.len().min(place.size as usize));
            merged.extend(batch);
            rest = later;
        }
        merged.into()
    }

    pub fn take_before(&mut self, end: Offset) -> Vec<u8> {
        let count = self.0.partition_point(|(offset, _)| *offset < end);
        self.0.drain(..count).flat_map(|(_, marker)| marker).collect()
    }
}
