//! The producers' last batches, read back from the end of the log at a start. Blocking.
//!
//! A producer snapshot holds one batch of each producer. Here up to five of a connection are written before the first is
//! answered, so after a stop a producer may retry one that the snapshot lacks. It would get
//! OUT_OF_ORDER_SEQUENCE_NUMBER, which is fatal to librdkafka.

use crate::format::files::FileKind;
use crate::format::index::{Entry, OffsetEntry};
use crate::format::scan::Scanner;
use crate::producers::Producers;
use crate::segment::Segment;
use corelog_base::TimestampMs;
use corelog_record::BatchHeader;
use corelog_ring::file::{File, OpenMode};
use corelog_ring::fs;
use std::io;
use std::path::Path;

/// Producers retry for 2 to 5 minutes by default. Segments that were last written before this are not read.
const WRITTEN_WITHIN_MS: i64 = 15 * 60_000;
/// What one log may cost a start.
const HEADERS_MAX: usize = 256;

/// Walks back, from one entry of the offset index to the one before, until no producer lacks a batch.
pub(crate) fn restore(dir: &Path, segments: &[Segment], producers: &mut Producers, now: TimestampMs) -> io::Result<()> {
    let mut headers_left = HEADERS_MAX;
    for segment in segments.iter().rev().filter(|segment| segment.written.size > 0) {
        let path = segment.path(dir);
        if !producers.lack_earlier_batches() || now.0 - fs::mtime_ms(&path)? > WRITTEN_WITHIN_MS {
            break;
        }
        let (file, mut end) = (File::open(&path, OpenMode::Read)?, u64::from(segment.written.size));
        for start in last_positions(&FileKind::OffsetIndex.path(dir, segment.base))?.into_iter().rev().chain([0]) {
            let headers = read_headers(&file, start, end, headers_left)?;
            headers.iter().rev().for_each(|header| producers.add_earlier(header));
            (end, headers_left) = (end.min(start), headers_left - headers.len());
            if headers_left == 0 || !producers.lack_earlier_batches() {
                return Ok(());
            }
        }
    }
    Ok(())
}

fn last_positions(index: &Path) -> io::Result<Vec<u64>> {
    if !fs::exists(index) {
        return Ok(Vec::new());
    }
    let (file, mut bytes) = (File::open(index, OpenMode::Read)?, [0; HEADERS_MAX * OffsetEntry::SIZE]);
    let from = file.len()?.saturating_sub(bytes.len() as u64);
    let read = file.read_at(&mut bytes, from)?;
    let positions =
        bytes[..read].as_chunks::<{ OffsetEntry::SIZE }>().0.iter().filter_map(|entry| entry.last_chunk::<4>());
    Ok(positions.map(|position| u64::from(u32::from_be_bytes(*position))).collect())
}

fn read_headers(file: &File, position: u64, end: u64, count_max: usize) -> io::Result<Vec<BatchHeader>> {
    let mut scanner = Scanner::new(file.clone(), position, end, false).without_read_ahead();
    let next = || scanner.next().map(|batch| batch?.ok()?.header).transpose();
    std::iter::from_fn(next).take(count_max).collect()
}
