//! What the kernel's error numbers mean to us.

use std::io;
use std::sync::Once;

/// A result as io_uring gives it: a count, or a negative errno.
pub(crate) fn of(result: i32) -> io::Result<usize> {
    if result < 0 { Err(io::Error::from_raw_os_error(-result)) } else { Ok(result as usize) }
}

/// A result as the C library gives it: a count, or -1 and `errno`. To be asked right after the call.
pub(crate) fn of_call(result: isize) -> io::Result<usize> {
    usize::try_from(result).map_err(|_| io::Error::last_os_error())
}

/// Interrupted or busy: the same call again is right.
pub(crate) fn is_passing(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EINTR | libc::EAGAIN))
}

/// io_uring needed a worker thread and the kernel could make none (the limit of processes: `pids.max` of a container,
/// RLIMIT_NPROC). Nothing was done: the same call is to be made plainly. Told once.
pub(crate) fn is_without_worker(error: &io::Error) -> bool {
    static TOLD: Once = Once::new();
    let without = error.raw_os_error() == Some(libc::ECANCELED);
    if without {
        TOLD.call_once(|| {
            tracing::warn!(
                "cannot create more io_uring worker threads; file I/O falls back to ordinary system calls, which \
                 is slower; raise the process limit (pids.max of the container, TasksMax= in systemd, `ulimit -u`)"
            );
        });
    }
    without
}

/// The call, or its flag, is not known here.
pub(crate) fn is_unsupported(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EOPNOTSUPP | libc::ENOSYS | libc::EINVAL))
}

/// The error of a write that finds no space.
pub fn disk_full() -> io::Error {
    io::Error::from_raw_os_error(libc::ENOSPC)
}

/// The disk or the quota is used up: a write that fails so takes no log dir offline.
pub fn is_disk_full(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::ENOSPC | libc::EDQUOT))
}

/// The device has failed the request.
pub fn is_io_error(error: &io::Error) -> bool {
    error.raw_os_error() == Some(libc::EIO)
}

/// What a sync says. A full disk is what a *write* says: a sync that fails tells of bytes that were taken and are lost,
/// whatever its reason, and the kernel tells it once. So [`is_lack_of_resources`] is never true of it.
pub(crate) fn of_sync(result: io::Result<()>) -> io::Result<()> {
    result.map_err(|e| if is_lack_of_resources(&e) { io::Error::other(format!("fsync failed: {e}")) } else { e })
}

/// No descriptor or memory left for another connection: accepting waits a while.
pub fn is_out_of_descriptors(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE | libc::ENOBUFS | libc::ENOMEM))
}

/// Space, descriptors or memory are used up: the same call may succeed later.
pub fn is_lack_of_resources(error: &io::Error) -> bool {
    is_disk_full(error) || is_out_of_descriptors(error)
}

/// False for a missing or malformed file, and for a lack of resources: the disk has not failed.
pub fn is_of_disk(error: &io::Error) -> bool {
    !is_of_one_file(error) && !is_lack_of_resources(error)
}

/// A file is missing or malformed, which says nothing about its disk.
pub fn is_of_one_file(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof)
}
