//! Corrects a leader epoch that differs from both its neighbours'. No checksum covers the field, and epochs do not fall,
//! so the neighbours determine it. Blocking.

use crate::backup::unshare;
use crate::format::scan::{Scanned, Scanner};
use corelog_base::LeaderEpoch;
use corelog_record::header::LOG_OVERHEAD;
use corelog_ring::file::{File, OpenMode};
use std::io;
use std::path::Path;

/// `previous` is the epoch of the batch before `batch`, in the segment at `path` with `size` bytes.
pub(super) fn correct(batch: &mut Scanned<'_>, previous: LeaderEpoch, path: &Path, size: u64) -> io::Result<()> {
    let Some(header) = batch.header.as_mut().filter(|it| it.leader_epoch() != previous) else { return Ok(()) };
    let mut rest = Scanner::new(File::open(path, OpenMode::Read)?, batch.position + u64::from(batch.size), size, true);
    let next = rest.next()?.and_then(Result::ok).filter(|next| next.meta.base > batch.meta.last);
    if next.and_then(|next| next.header).is_none_or(|next| next.leader_epoch() != previous) {
        return Ok(());
    }
    tracing::warn!(
        file = %path.display(),
        "the batch at offset {} has the leader epoch {} between two with {previous}; correcting it",
        batch.meta.base, header.leader_epoch()
    );
    header.assign(header.base_offset(), previous);
    unshare(path)?;
    let file = File::open(path, OpenMode::ReadWrite)?;
    file.write_at(&previous.0.to_be_bytes(), batch.position + LOG_OVERHEAD as u64)?;
    file.sync_data()
}
