//! Corrects a batch's leader epoch or base offset where both its neighbours determine it. No checksum covers these fields. Blocking.

use crate::backup::unshare;
use crate::format::scan::{Scanned, Scanner};
use corelog_base::{LeaderEpoch, Offset};
use corelog_record::BatchHeader;
use corelog_record::header::LOG_OVERHEAD;
use corelog_ring::file::{File, OpenMode};
use std::io;
use std::path::Path;

/// `previous` is the epoch of the batch before `batch`, in the segment at `path` with `size` bytes.
pub(super) fn correct_epoch(batch: &mut Scanned<'_>, previous: LeaderEpoch, path: &Path, size: u64) -> io::Result<()> {
    let Some(header) = batch.header.as_mut().filter(|it| it.leader_epoch() != previous) else { return Ok(()) };
    let next = header_at(path, batch.position + u64::from(batch.size), size)?;
    if next.is_none_or(|next| next.base_offset() <= batch.meta.last || next.leader_epoch() != previous) {
        return Ok(());
    }
    tracing::warn!(
        file = %path.display(),
        "the batch at offset {} has the leader epoch {} between two with {previous}; correcting it",
        batch.meta.base, header.leader_epoch()
    );
    header.assign(header.base_offset(), previous);
    overwrite(path, &previous.0.to_be_bytes(), batch.position + LOG_OVERHEAD as u64)
}

/// `expected` is where the batch before `batch` ends. More than one wrong bit may mean that the batch belongs elsewhere.
pub(super) fn correct_offset(batch: &mut Scanned<'_>, expected: Offset, path: &Path, size: u64) -> io::Result<()> {
    let Some(header) = batch.header.as_mut().filter(|it| (it.base_offset().0 ^ expected.0).count_ones() == 1) else {
        return Ok(());
    };
    let last = expected.plus(header.last_offset_delta().into());
    let next = header_at(path, batch.position + u64::from(batch.size), size)?;
    if next.is_none_or(|next| next.base_offset() != last.plus(1)) {
        return Ok(());
    }
    tracing::warn!(file = %path.display(), "the batch at offset {expected} has the base offset {}; correcting it", batch.meta.base);
    header.assign(expected, header.leader_epoch());
    (batch.meta.base, batch.meta.last) = (expected, last);
    overwrite(path, &expected.0.to_be_bytes(), batch.position)
}

/// That of an intact batch.
fn header_at(path: &Path, position: u64, size: u64) -> io::Result<Option<BatchHeader>> {
    let mut rest = Scanner::new(File::open(path, OpenMode::Read)?, position, size, true);
    Ok(rest.next()?.and_then(Result::ok).and_then(|next| next.header))
}

fn overwrite(path: &Path, bytes: &[u8], position: u64) -> io::Result<()> {
    unshare(path)?;
    let file = File::open(path, OpenMode::ReadWrite)?;
    file.write_at(bytes, position)?;
    file.sync_data()
}
