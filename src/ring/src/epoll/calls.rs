//! Requests as ordinary system calls, with results in io_uring's form: a count or a negative errno.

use crate::reactor::{Core, FileCall, Outcome, SocketCall};
use libc::MSG_DONTWAIT;
use nix::errno::Errno;
use std::os::fd::RawFd;
use std::ptr::{from_mut, null_mut};

/// Makes the call once. `None` if it would block.
pub(super) fn attempt(core: &Core, fd: RawFd, call: SocketCall) -> Option<Outcome> {
    let returned = match call {
        SocketCall::Receive => return receive(core, fd, core.config.receive_buffer_bytes, true),
        SocketCall::ReceiveOnce { len } => return receive(core, fd, len.min(core.config.receive_buffer_bytes), false),
        // SAFETY: no address is asked for.
        SocketCall::Accept => unsafe { libc::accept4(fd, null_mut(), null_mut(), SocketCall::ACCEPT_FLAGS) as isize },
        // SAFETY: the operation's slot owns the memory until the outcome is delivered.
        SocketCall::ReceiveInto { room, len } => unsafe { libc::recv(fd, room.cast(), len as usize, MSG_DONTWAIT) },
        // SAFETY: as above.
        SocketCall::Send { bytes, len, flags } => unsafe {
            libc::send(fd, bytes.cast(), len as usize, flags | MSG_DONTWAIT)
        },
        // SAFETY: as above.
        SocketCall::SendMessage { header, flags } => unsafe { libc::sendmsg(fd, header, flags | MSG_DONTWAIT) },
        SocketCall::Readable | SocketCall::Writable => 0,
    };
    let result = result_of(returned);
    let more = result >= 0 && matches!(call, SocketCall::Accept);
    (result != -libc::EAGAIN).then_some(Outcome { result, more, buffer: None })
}

fn receive(core: &Core, fd: RawFd, len: u32, more: bool) -> Option<Outcome> {
    let Some((id, room)) = core.buffers.pick() else { return Some(Outcome::last(-libc::ENOBUFS)) };
    // SAFETY: nobody else refers to a picked buffer, and `len` is at most its size.
    let result = result_of(unsafe { libc::recv(fd, room.as_ptr().cast(), len as usize, MSG_DONTWAIT) });
    if result > 0 {
        return Some(Outcome { result, more, buffer: Some(id) });
    }
    core.buffers.unused(id);
    (result != -libc::EAGAIN).then_some(Outcome::last(result))
}

/// `accept4` has no flag for this.
pub(super) fn set_nonblocking(listener: RawFd) {
    // SAFETY: takes plain numbers, and cannot fail on an open socket.
    unsafe { libc::fcntl(listener, libc::F_SETFL, libc::O_NONBLOCK) };
}

/// Blocking.
pub(super) fn perform(fd: RawFd, call: FileCall) -> i32 {
    // SAFETY: the operation's slot owns the memory and the descriptors until the outcome is delivered, or leaks them.
    result_of(unsafe {
        match call {
            // preadv2 needs Linux 4.6.
            FileCall::Read { room, len, position, flags: 0, .. } => {
                libc::pread(fd, room.cast(), len as usize, position as i64)
            }
            FileCall::Read { room, len, position, flags, .. } => {
                let vector = libc::iovec { iov_base: room.cast(), iov_len: len as usize };
                libc::preadv2(fd, &raw const vector, 1, position as i64, flags)
            }
            FileCall::Write { vectors, count, position, .. } => {
                libc::pwritev(fd, vectors, count as i32, position as i64)
            }
            FileCall::SyncData => libc::fdatasync(fd) as isize,
            FileCall::Evict { position, len } => {
                return -libc::posix_fadvise(fd, position as i64, len, libc::POSIX_FADV_DONTNEED);
            }
            FileCall::Splice { mut position, to, len } => {
                libc::splice(fd, position.as_mut().map_or(null_mut(), from_mut), to, null_mut(), len as usize, 0)
            }
        }
    })
}

/// Linux transfers less than 2 GiB in one call, so the count fits.
fn result_of(returned: isize) -> i32 {
    if returned < 0 { -Errno::last_raw() } else { returned as i32 }
}
