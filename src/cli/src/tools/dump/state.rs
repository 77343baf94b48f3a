//! Producer snapshots and transaction indexes.

use super::DumpError;
use super::lines::{Lines, int};
use crate::tools::FileError;
use corelog_log::format::snapshot;
use corelog_ring::fs;
use std::path::Path;

/// Prints a producer snapshot. One that is malformed is told of, and the dump goes on.
pub fn dump_producers(path: &Path, out: &mut Lines<'_>) -> Result<(), DumpError> {
    let bytes = fs::read(path).map_err(FileError::of(path))?;
    let Some(entries) = snapshot::entries(&bytes) else {
        return Ok(writeln!(
            out.err,
            "Snapshot {} is corrupt: its checksum, version or size is wrong",
            path.display()
        )?);
    };
    for (id, entry) in entries {
        let mut fields = vec![
            int("producerId", id.0),
            int("producerEpoch", entry.epoch.0),
            int("coordinatorEpoch", entry.coordinator_epoch),
            out.optional("currentTxnFirstOffset", entry.txn_first_offset.map(|offset| offset.0)),
            int("lastTimestamp", entry.last_timestamp.0),
        ];
        if let Some(batch) = entry.batches.first() {
            fields.extend([
                int("firstSequence", batch.first_sequence()),
                int("lastSequence", batch.last_sequence),
                int("lastOffset", batch.last_offset.0),
                int("offsetDelta", batch.offset_delta),
                int("timestamp", batch.timestamp.0),
            ]);
        }
        out.entry("producer", &fields)?;
    }
    Ok(())
}

/// Bytes of an entry of a transaction index: i16 version, then producer id, first, last and last stable offset.
const ABORTED_LEN: usize = 34;

/// Prints a transaction index.
pub fn dump_aborted(path: &Path, out: &mut Lines<'_>) -> Result<(), DumpError> {
    let bytes = fs::read(path).map_err(FileError::of(path))?;
    let (chunks, rest) = bytes.as_chunks::<ABORTED_LEN>();
    let left = rest.len();
    for chunk in chunks {
        let i64_at = |at: usize| chunk.get(at..at + 8).and_then(|b| b.try_into().ok()).map_or(0, i64::from_be_bytes);
        let version = chunk.get(..2).and_then(|b| b.try_into().ok()).map_or(0, i16::from_be_bytes);
        if version > 0 {
            return Err(FileError::new(path, format!("an aborted transaction of unknown version {version}")).into());
        }
        let fields = [
            int("version", version),
            int("producerId", i64_at(2)),
            int("firstOffset", i64_at(10)),
            int("lastOffset", i64_at(18)),
            int("lastStableOffset", i64_at(26)),
        ];
        out.entry("abortedTransaction", &fields)?;
    }
    match left {
        0 => Ok(()),
        left => Err(FileError::new(path, format!("{left} trailing bytes after the last complete entry")).into()),
    }
}
