//! From a request to an entry of the submission queue.

use super::buffer_ring::GROUP;
use crate::reactor::{FileCall, Request, SocketCall};
use io_uring::opcode;
use io_uring::squeue::{Entry, Flags};
use io_uring::types::{Fd, FsyncFlags};

/// `IORING_RECVSEND_POLL_FIRST`.
const POLL_FIRST: u16 = 1;

/// The operations the ring uses, with their names for messages.
pub(super) const OPERATIONS: [(u8, &str); 12] = [
    (opcode::AcceptMulti::CODE, "accept"),
    (opcode::RecvMulti::CODE, "recv"),
    (opcode::Send::CODE, "send"),
    (opcode::SendMsg::CODE, "sendmsg"),
    (opcode::Read::CODE, "read"),
    (opcode::Writev::CODE, "writev"),
    (opcode::Fsync::CODE, "fsync"),
    (opcode::Splice::CODE, "splice"),
    (opcode::PollAdd::CODE, "poll"),
    (opcode::Timeout::CODE, "timeout"),
    (opcode::AsyncCancel::CODE, "cancel"),
    (opcode::Connect::CODE, "connect"),
];

pub(super) fn of(request: Request) -> Entry {
    match request {
        Request::Socket(fd, call) => of_socket(Fd(fd), call),
        Request::File(fd, call, _) => of_file(Fd(fd), call),
    }
}

fn of_socket(fd: Fd, call: SocketCall) -> Entry {
    match call {
        SocketCall::Accept => opcode::AcceptMulti::new(fd).flags(SocketCall::ACCEPT_FLAGS).build(),
        SocketCall::Receive => opcode::RecvMulti::new(fd, GROUP).build(),
        SocketCall::ReceiveOnce { len } => {
            opcode::Recv::new(fd, std::ptr::null_mut(), len).buf_group(GROUP).build().flags(Flags::BUFFER_SELECT)
        }
        SocketCall::ReceiveInto { room, len } => opcode::Recv::new(fd, room, len).ioprio(POLL_FIRST).build(),
        SocketCall::Send { bytes, len, flags } => opcode::Send::new(fd, bytes, len).flags(flags).build(),
        SocketCall::SendMessage { header, flags } => opcode::SendMsg::new(fd, header).flags(flags as u32).build(),
        SocketCall::Readable => opcode::PollAdd::new(fd, libc::POLLIN as u32).build(),
        SocketCall::Writable => opcode::PollAdd::new(fd, libc::POLLOUT as u32).build(),
    }
}

fn of_file(fd: Fd, call: FileCall) -> Entry {
    match call {
        FileCall::Read { room, len, position, flags, off_core } => {
            let read = opcode::Read::new(fd, room, len).offset(position).rw_flags(flags).build();
            if off_core { read.flags(Flags::ASYNC) } else { read }
        }
        FileCall::Write { vectors, count, position, off_core } => {
            let write = opcode::Writev::new(fd, vectors, count).offset(position).build();
            if off_core { write.flags(Flags::ASYNC) } else { write }
        }
        FileCall::SyncData => opcode::Fsync::new(fd).flags(FsyncFlags::DATASYNC).build(),
        FileCall::Evict { position, len } => {
            opcode::Fadvise::new(fd, len, libc::POSIX_FADV_DONTNEED).offset(position).build().flags(Flags::ASYNC)
        }
        FileCall::Splice { position, to, len } => {
            opcode::Splice::new(fd, position.unwrap_or(-1), Fd(to), -1, len).build()
        }
    }
}
