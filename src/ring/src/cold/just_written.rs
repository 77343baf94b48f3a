//! The end of a file that was appended a moment ago. It is in the page cache, so readers at the end of a log need not ask
//! the kernel. Before Linux 6.5 that question maps the file, under a lock that all cores share.

use corelog_base::Instant;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Far less than the kernel takes to write a page back and reclaim it.
const TRUSTED_FOR: Duration = Duration::from_millis(100);

/// All bytes from `position` on were written after `trusted_until` less [`TRUSTED_FOR`].
#[derive(Default)]
pub(crate) struct JustWritten {
    position: AtomicU64,
    trusted_until: AtomicU64,
}

impl JustWritten {
    /// For the one thread that appends.
    #[inline]
    pub(crate) fn note_append(&self, position: u64, now: Instant) {
        if now.plus(TRUSTED_FOR / 2).0 >= self.trusted_until.load(Ordering::Relaxed) {
            self.position.store(position, Ordering::Relaxed);
            self.trusted_until.store(now.plus(TRUSTED_FOR).0, Ordering::Release);
        }
    }

    pub(super) fn contains(&self, position: u64, now: Instant) -> bool {
        now.0 < self.trusted_until.load(Ordering::Acquire) && position >= self.position.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_recent_appends_are_trusted_however_long_the_file_is_written() {
        let (written, at) = (JustWritten::default(), |ms: u64| Instant((1000 + ms) * 1_000_000));
        assert!(!written.contains(0, at(0)));
        for ms in 0..1000 {
            written.note_append(ms, at(ms));
            assert!(written.contains(ms, at(ms + 49)) && !written.contains(ms, at(ms + 100)));
            assert!(ms < 100 || !written.contains(ms - 100, at(ms)));
        }
    }
}
