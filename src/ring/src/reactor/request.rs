//! The operations that a driver performs. Descriptors and pointers stay valid until the last outcome is delivered: the
//! operation's slot owns what they refer to (see `op`).

use crate::runtime::Disk;
use std::os::fd::RawFd;

/// An operation on a descriptor.
#[derive(Clone, Copy)]
pub(crate) enum Request {
    /// Waits for readiness, and can be cancelled.
    Socket(RawFd, SocketCall),
    /// May block, so it needs a thread of the kernel or of ours.
    File(RawFd, FileCall, Disk),
}

#[derive(Clone, Copy)]
pub(crate) enum SocketCall {
    /// One outcome per connection, until it is cancelled or fails.
    Accept,
    /// One outcome per receive buffer, until it is cancelled, fails or the stream ends.
    Receive,
    /// Up to `len` bytes into one receive buffer.
    ReceiveOnce {
        len: u32,
    },
    /// Begins only when the socket is readable, which honours `SO_RCVLOWAT`.
    ReceiveInto {
        room: *mut u8,
        len: u32,
    },
    Send {
        bytes: *const u8,
        len: u32,
        flags: i32,
    },
    SendMessage {
        header: *const libc::msghdr,
        flags: i32,
    },
    Readable,
    Writable,
}

impl SocketCall {
    /// Accepted sockets are non-blocking because of `sendfile`, which has no flag for that.
    pub(crate) const ACCEPT_FLAGS: i32 = libc::SOCK_CLOEXEC | libc::SOCK_NONBLOCK;
}

#[derive(Clone, Copy)]
pub(crate) enum FileCall {
    /// `flags` are those of `preadv2`. With `off_core` no part of it is tried on the core's thread.
    Read {
        room: *mut u8,
        len: u32,
        position: u64,
        flags: i32,
        off_core: bool,
    },
    Write {
        vectors: *const libc::iovec,
        count: u32,
        position: u64,
        off_core: bool,
    },
    SyncData,
    /// Evicts clean pages from the page cache.
    Evict {
        position: u64,
        len: libc::off_t,
    },
    /// `position` is `None` when the source is a pipe.
    Splice {
        position: Option<i64>,
        to: RawFd,
        len: u32,
    },
}

// SAFETY: the slot keeps the memory alive, and the core does not touch it until the outcome is delivered.
unsafe impl Send for FileCall {}

/// What an operation, or one step of a repeating one, came to.
#[derive(Clone, Copy)]
pub(crate) struct Outcome {
    /// A count or a descriptor; a negative errno on failure.
    pub(crate) result: i32,
    /// Further outcomes follow.
    pub(crate) more: bool,
    /// The receive buffer that was used.
    pub(crate) buffer: Option<u16>,
}

impl Outcome {
    pub(crate) const fn last(result: i32) -> Self {
        Self { result, more: false, buffer: None }
    }
}
