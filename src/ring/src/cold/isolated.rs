//! Which reads of an isolated disk may run on a core.
//!
//! Even a cached page can start a read-ahead, which sleeps while the device's queue is full, also with `RWF_NOWAIT`. So a core
//! reads only where the kernel would find nothing to read ahead.

use crate::file::File;
use crate::{clock, errno};
use corelog_base::Instant;
use std::ops::Range;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// The kernel's read-ahead stays within twice `read_ahead_kb`.
const READ_AHEAD_BYTES_MAX: u64 = 16 << 20;
/// How long pages that were seen in the page cache are believed to be there still.
const TRUSTED_FOR: Duration = Duration::from_millis(500);

/// The part of a file that was last found safe to read on a core, and when.
#[derive(Default)]
pub(crate) struct SafeRange(Mutex<(Range<u64>, Instant)>);

impl File {
    /// Whether a read of the range has to run on the disk's threads.
    pub(crate) fn needs_worker_to_read(&self, pos: u64, len: usize) -> bool {
        self.device().is_isolated() && !self.is_cached_ahead(pos..pos + len as u64)
    }

    /// The same for `sendfile`, which also waits for pages that are still on their way for another reader, such as a backup.
    pub(crate) fn needs_worker_to_send(&self, pos: u64, len: usize) -> bool {
        let has_both_ends = || self.has_byte(pos) && self.has_byte(pos + len.saturating_sub(1) as u64);
        self.needs_worker_to_read(pos, len) || self.unless_locked(has_both_ends) == Some(false)
    }

    fn is_cached_ahead(&self, range: Range<u64>) -> bool {
        let safe = || self.cold_chunks().safe.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (now, (known, found_at)) = (clock::mono(), safe().clone());
        if known.start <= range.start && range.end <= known.end && now.since(found_at) <= TRUSTED_FOR {
            return true;
        }
        let Ok(file_len) = self.len() else { return false };
        // Twice as far, so that the next reads need no look.
        let end = file_len.min(range.end + 2 * READ_AHEAD_BYTES_MAX);
        if end > range.start && !self.is_resident(range.start, (end - range.start) as usize) {
            return false;
        }
        *safe() = (range.start..if end == file_len { end } else { end - READ_AHEAD_BYTES_MAX }, now);
        true
    }

    /// True also where the file system cannot tell.
    fn has_byte(&self, pos: u64) -> bool {
        let mut byte = 0_u8;
        let iovec = libc::iovec { iov_base: (&raw mut byte).cast(), iov_len: 1 };
        // SAFETY: the one vector describes `byte`.
        let read = unsafe { libc::preadv2(self.fd(), &raw const iovec, 1, pos as i64, libc::RWF_NOWAIT) };
        !errno::of_call(read).is_err_and(|error| error.raw_os_error() == Some(libc::EAGAIN))
    }
}
