//! A core's ring for appends. It is separate from the driver's, so that a batch is submitted and reaped in one call.

use io_uring::{IoUring, opcode, types};
use std::cell::RefCell;
use std::io::{ErrorKind, IoSlice};
use std::os::fd::RawFd;

/// The most writes of one batch.
pub const RING_APPENDS_MAX: usize = 128;

thread_local! {
    /// `None` if the kernel refuses a further ring.
    static RING: RefCell<Option<IoUring>> = RefCell::new(
        IoUring::builder().setup_single_issuer().setup_defer_taskrun().setup_submit_all().build(RING_APPENDS_MAX as u32).ok()
    );
}

/// Tries the writes with `RWF_NOWAIT`, which completes or refuses each at once. Returns how many bytes each has written.
pub(crate) fn write_without_waiting<'a>(writes: impl Iterator<Item = (RawFd, &'a [IoSlice<'a>], u64)>) -> Vec<usize> {
    RING.with_borrow_mut(|ring| {
        let Some(ring) = ring else { return Vec::new() };
        let mut count = 0;
        for (fd, parts, position) in writes.take(RING_APPENDS_MAX) {
            let write = opcode::Writev::new(types::Fd(fd), parts.as_ptr().cast(), parts.len() as u32);
            let entry = write.offset(position).rw_flags(libc::RWF_NOWAIT).build().user_data(count as u64);
            // SAFETY: an `IoSlice` has the layout of an `iovec`, and `parts` is borrowed until all entries are reaped below.
            count += usize::from(unsafe { ring.submission().push(&entry) }.is_ok());
        }
        while ring.completion().len() < count {
            // Queued entries point to the caller's memory, so this must not return without them.
            if let Err(error) = ring.submit_and_wait(count) {
                let passes = matches!(error.kind(), ErrorKind::Interrupted | ErrorKind::WouldBlock);
                assert!(passes, "cannot submit appends to io_uring: {error}");
            }
        }
        let mut written = vec![0; count];
        ring.completion().for_each(|done| written[done.user_data() as usize] = done.result().max(0) as usize);
        written
    })
}
