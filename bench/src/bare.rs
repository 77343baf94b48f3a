//! The floors' servers: one io_uring loop each, with nothing that is not needed. `unsafe` here is the bench's own.

use crate::bare_broker::{BareBroker, Response};
use crate::bare_logs::Logs;
use crate::interrupt;
use crate::page_cache::unlinked_file;
use crate::serve_args::{Kind, ServeArgs};
use bytes::BytesMut;
use io_uring::types::{BufRingEntry, Fd, Timespec};
use io_uring::{IoUring, cqueue, opcode, squeue};
use std::fs::File;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::fd::{AsRawFd, BorrowedFd, IntoRawFd, RawFd};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicU16, Ordering};

const BUFFERS: u16 = 1024;
const BUFFER_BYTES: usize = 4096;
const REPLY_BYTES: usize = 64;
/// The size of a request for a range.
pub const FETCH_REQUEST_BYTES: usize = 100;
/// The bytes in front of a range.
const HEAD_BYTES: usize = 64;
/// A file is given up for a new one at this size, so that appends go to new blocks and memory is not filled.
const FILE_BYTES_MAX: u64 = 1 << 30;
/// ext4 gains from blocks reserved ahead.
const PREALLOCATE_BYTES: u64 = 64 << 20;
/// Room for one receive of the bare broker: a whole produce request, as a rule.
const REQUEST_BYTES: usize = 256 << 10;
/// A consumer's default `fetch.max.wait.ms`. One timer for all fetches costs less than one for each.
static FETCH_WAIT_MAX: Timespec = Timespec::new().nsec(500_000_000);

const ACCEPT: u64 = 1;
const RECEIVE: u64 = 2;
const SEND: u64 = 3;
const WRITE: u64 = 4;
const WRITABLE: u64 = 5;
const FETCH_TIMER: u64 = 6;

#[derive(Default)]
struct Connection {
    /// The frame being received, or the range being sent.
    buffer: Vec<u8>,
    position: u64,
    /// Unsent bytes of the current range and its head.
    left: usize,
    /// Received bytes of a request that is not complete yet.
    partial_request: usize,
    /// Ranges that were requested and are not completely sent.
    pending_ranges: usize,
    /// Received bytes that the bare broker has not been given yet.
    requests: BytesMut,
}

impl Connection {
    /// How many requests `len` more bytes complete. An open loop sends the next request without waiting for the reply.
    fn count_requests(&mut self, len: usize, request_bytes: usize) -> usize {
        let received = self.partial_request + len;
        self.partial_request = received % request_bytes;
        received / request_bytes
    }
}

struct Server {
    ring: IoUring,
    kind: Kind,
    size: usize,
    memory: Vec<u8>,
    entries: *mut BufRingEntry,
    tail: u16,
    connections: Vec<Option<Connection>>,
    file: File,
    append: Append,
    file_position: u64,
    preallocated: u64,
    dir: std::path::PathBuf,
    reply: Vec<u8>,
    /// The chunks of this turn: connection, buffer id, length.
    turn: Vec<(RawFd, u16, usize)>,
    /// Without partitions unless the kind is `Broker`.
    broker: BareBroker,
}

/// The better way to append on the file system at hand.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Append {
    Plain,
    Ring,
}

pub fn serve(args: &ServeArgs) -> io::Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    // SAFETY: the descriptor is open; nodelay is inherited by accepted sockets.
    unsafe {
        let on = 1_i32;
        libc::setsockopt(listener.as_raw_fd(), libc::IPPROTO_TCP, libc::TCP_NODELAY, (&raw const on).cast(), 4);
        libc::listen(listener.as_raw_fd(), 1024);
    }
    println!("{}", listener.local_addr()?);
    let parse = |line: io::Result<String>| line?.parse::<SocketAddr>().map_err(io::Error::other);
    let peers = if args.kind == Kind::Broker { io::stdin().lines().map(parse).collect() } else { Ok(Vec::new()) };
    serve_on(&listener, args, &peers?)
}

/// Serves the connections of `listener` until an error occurs. A bare broker and its `peers` replicate each other.
pub fn serve_on(listener: &TcpListener, args: &ServeArgs, peers: &[SocketAddr]) -> io::Result<()> {
    let mut server = Server::new(args)?;
    for peer in peers {
        let socket = TcpStream::connect(peer)?;
        socket.set_nodelay(true)?;
        let fd = socket.into_raw_fd();
        send_response(&server.broker.add_peer(fd, new_logs(args)?)?);
        server.accepted(fd);
    }
    // The bare broker sends with blocking calls, so it needs no queue of responses.
    let flags = if args.kind == Kind::Broker { 0 } else { libc::SOCK_NONBLOCK };
    server.push(&opcode::AcceptMulti::new(Fd(listener.as_raw_fd())).flags(flags).build().user_data(ACCEPT << 56));
    if args.kind == Kind::Broker {
        server.start_fetch_timer();
    }
    loop {
        match server.ring.submit_and_wait(1) {
            Ok(_) => {}
            // Stopping and continuing the process interrupts the wait too.
            Err(error) if error.kind() == io::ErrorKind::Interrupted => interrupt::check()?,
            Err(error) => return Err(error),
        }
        loop {
            let next = server.ring.completion().next();
            let Some(cqe) = next else { break };
            server.completed(cqe.user_data(), cqe.result(), cqe.flags())?;
        }
        server.end_of_turn()?;
    }
}

fn new_logs(args: &ServeArgs) -> io::Result<Logs> {
    Logs::create(&args.dir, if args.kind == Kind::Broker { args.size } else { 0 })
}

fn new_file(dir: &Path, kind: Kind, size: usize) -> io::Result<File> {
    if !matches!(kind, Kind::Sendfile | Kind::ReadSend) {
        return unlinked_file(dir, 0);
    }
    // A file to fetch from, resident in the page cache.
    let file = unlinked_file(dir, size.max(64 << 20))?;
    file.sync_all().map(|()| file)
}

impl Server {
    fn new(args: &ServeArgs) -> io::Result<Self> {
        let ring: IoUring = IoUring::builder()
            .setup_single_issuer()
            .setup_defer_taskrun()
            .setup_coop_taskrun()
            .setup_cqsize(4096)
            .build(1024)?;
        let layout = std::alloc::Layout::from_size_align(usize::from(BUFFERS) * 16, 4096).map_err(io::Error::other)?;
        // SAFETY: the layout has a size; the memory is never freed.
        let entries = unsafe { std::alloc::alloc_zeroed(layout) }.cast::<BufRingEntry>();
        // SAFETY: page aligned, large enough, never freed.
        unsafe { ring.submitter().register_buf_ring_with_flags(entries as u64, BUFFERS, 0, 0)? };
        let xfs = nix::sys::statfs::statfs(&args.dir)?.filesystem_type() == nix::sys::statfs::XFS_SUPER_MAGIC;
        let mut reply = vec![0; REPLY_BYTES];
        reply[..4].copy_from_slice(&(REPLY_BYTES as u32 - 4).to_be_bytes());
        let mut server = Self {
            ring,
            kind: args.kind,
            size: args.size,
            memory: vec![0; usize::from(BUFFERS) * BUFFER_BYTES],
            entries,
            tail: 0,
            connections: Vec::new(),
            file: new_file(&args.dir, args.kind, args.size)?,
            append: if xfs { Append::Ring } else { Append::Plain },
            file_position: 0,
            preallocated: 0,
            dir: args.dir.clone(),
            reply,
            turn: Vec::new(),
            broker: BareBroker::new(new_logs(args)?),
        };
        (0..BUFFERS).for_each(|id| server.provide(id));
        Ok(server)
    }

    fn push(&mut self, entry: &squeue::Entry) {
        // SAFETY: all memory entries point to lives as long as the server.
        while unsafe { self.ring.submission().push(entry) }.is_err() {
            let _ = self.ring.submit();
        }
    }

    fn provide(&mut self, id: u16) {
        // SAFETY: the index lies within the ring, the buffer within `memory`, which is never moved.
        unsafe {
            let entry = &mut *self.entries.add(usize::from(self.tail & (BUFFERS - 1)));
            entry.set_addr(self.memory.as_ptr().add(usize::from(id) * BUFFER_BYTES) as u64);
            entry.set_len(BUFFER_BYTES as u32);
            entry.set_bid(id);
            self.tail = self.tail.wrapping_add(1);
            AtomicU16::from_ptr(BufRingEntry::tail(self.entries).cast_mut()).store(self.tail, Ordering::Release);
        }
    }

    fn chunk(&self, id: u16, len: usize) -> &[u8] {
        let start = usize::from(id) * BUFFER_BYTES;
        &self.memory[start..start + len]
    }

    fn completed(&mut self, data: u64, result: i32, flags: u32) -> io::Result<()> {
        let (op, id, fd) = (data >> 56, (data >> 32) as u16, data as u32 as RawFd);
        match op {
            ACCEPT => self.accepted(result),
            RECEIVE if result <= 0 => {
                // SAFETY: the descriptor was accepted by us and is closed once, here.
                unsafe { libc::close(fd) };
                self.connections[fd as usize] = None;
                self.broker.disconnect(fd);
            }
            RECEIVE if self.kind == Kind::Broker => return self.requests_received(fd, result as usize),
            RECEIVE if self.kind == Kind::Produce => return self.frame_received(fd, result as usize),
            RECEIVE => self.chunk_received(fd, cqueue::buffer_select(flags).unwrap_or(0), result as usize, flags),
            SEND if self.kind == Kind::BareEcho => self.provide(id),
            SEND if self.kind == Kind::ReadSend => self.range_sent(fd),
            WRITABLE => self.continue_range(fd),
            WRITE if result < 0 => return Err(io::Error::from_raw_os_error(-result)),
            WRITE => self.frame_written(fd),
            FETCH_TIMER => {
                self.broker.expire_fetches()?.iter().for_each(send_response);
                self.start_fetch_timer();
            }
            _ => {}
        }
        Ok(())
    }

    fn accepted(&mut self, fd: i32) {
        if fd < 0 {
            return;
        }
        let index = fd as usize;
        if self.connections.len() <= index {
            self.connections.resize_with(index + 1, || None);
        }
        let buffer =
            if matches!(self.kind, Kind::Produce | Kind::ReadSend) { vec![0; self.size + 4096] } else { Vec::new() };
        self.connections[index] = Some(Connection { buffer, ..Connection::default() });
        self.receive(fd);
    }

    fn receive(&mut self, fd: RawFd) {
        let entry = if self.kind == Kind::Produce {
            let size = self.size;
            let Some(connection) = &mut self.connections[fd as usize] else { return };
            opcode::Recv::new(Fd(fd), connection.buffer.as_mut_ptr(), size as u32).flags(libc::MSG_WAITALL).build()
        } else if self.kind == Kind::Broker {
            let Some(connection) = &mut self.connections[fd as usize] else { return };
            connection.requests.reserve(REQUEST_BYTES);
            let room = connection.requests.spare_capacity_mut();
            opcode::Recv::new(Fd(fd), room.as_mut_ptr().cast(), room.len() as u32).build()
        } else {
            opcode::RecvMulti::new(Fd(fd), 0).build()
        };
        self.push(&entry.user_data(RECEIVE << 56 | fd as u64));
    }

    fn requests_received(&mut self, fd: RawFd, len: usize) -> io::Result<()> {
        let Some(Connection { requests, .. }) = &mut self.connections[fd as usize] else { return Ok(()) };
        // SAFETY: the kernel has written `len` bytes to the spare capacity.
        unsafe { requests.set_len(requests.len() + len) };
        self.broker.handle_requests(fd, requests)?.iter().for_each(send_response);
        self.receive(fd);
        Ok(())
    }

    fn start_fetch_timer(&mut self) {
        self.push(&opcode::Timeout::new(&raw const FETCH_WAIT_MAX).build().user_data(FETCH_TIMER << 56));
    }

    fn chunk_received(&mut self, fd: RawFd, id: u16, len: usize, flags: u32) {
        match self.kind {
            Kind::BareEcho => {
                let at = self.chunk(id, len).as_ptr();
                let entry = opcode::Send::new(Fd(fd), at, len as u32).build();
                self.push(&entry.user_data(SEND << 56 | u64::from(id) << 32 | fd as u64));
            }
            Kind::Sendfile | Kind::ReadSend => {
                self.provide(id);
                self.ranges_requested(fd, len);
            }
            _ => self.turn.push((fd, id, len)),
        }
        if !cqueue::more(flags) {
            self.receive(fd);
        }
    }

    /// Small requests: crc of each, one append of all, a reply to each.
    fn end_of_turn(&mut self) -> io::Result<()> {
        if self.turn.is_empty() {
            return Ok(());
        }
        let turn = std::mem::take(&mut self.turn);
        let mut sum = 0;
        for &(_, id, len) in &turn {
            sum ^= crc32c::crc32c(self.chunk(id, len));
        }
        std::hint::black_box(sum);
        if self.kind == Kind::SmallAppend {
            let slices: Vec<_> = turn.iter().map(|&(_, id, len)| io::IoSlice::new(self.chunk(id, len))).collect();
            let written = nix::sys::uio::pwritev(&self.file, &slices, self.file_position as i64)?;
            drop(slices);
            self.advance(written as u64)?;
        }
        for (fd, id, len) in turn {
            if self.kind == Kind::SmallSync {
                self.file.write_all_at(self.chunk(id, len), self.file_position)?;
                self.file.sync_data()?;
                self.advance(len as u64)?;
            }
            self.provide(id);
            let requests = self.connections[fd as usize].as_mut().map_or(0, |c| c.count_requests(len, self.size));
            (0..requests).for_each(|_| self.send_reply(fd));
        }
        Ok(())
    }

    fn send_reply(&mut self, fd: RawFd) {
        let entry = opcode::Send::new(Fd(fd), self.reply.as_ptr(), self.reply.len() as u32).build();
        self.push(&entry.user_data(SEND << 56 | fd as u64));
    }

    fn frame_received(&mut self, fd: RawFd, len: usize) -> io::Result<()> {
        let Some(connection) = &self.connections[fd as usize] else { return Ok(()) };
        std::hint::black_box(crc32c::crc32c(&connection.buffer[..len]));
        if self.append == Append::Ring {
            let entry = opcode::Write::new(Fd(self.file.as_raw_fd()), connection.buffer.as_ptr(), len as u32);
            let entry = entry.offset(self.file_position).build().user_data(WRITE << 56 | fd as u64);
            self.push(&entry);
            return self.advance(len as u64);
        }
        self.file.write_all_at(&connection.buffer[..len], self.file_position)?;
        self.advance(len as u64)?;
        self.frame_written(fd);
        Ok(())
    }

    fn frame_written(&mut self, fd: RawFd) {
        self.send_reply(fd);
        self.receive(fd);
    }

    /// The append position moves; now and then blocks are reserved, or a new file is begun.
    fn advance(&mut self, len: u64) -> io::Result<()> {
        self.file_position += len;
        if self.file_position > FILE_BYTES_MAX && self.append == Append::Plain {
            self.file = new_file(&self.dir, self.kind, self.size)?;
            (self.file_position, self.preallocated) = (0, 0);
        }
        if self.append == Append::Plain && self.file_position + (self.size as u64) > self.preallocated {
            let keep = nix::fcntl::FallocateFlags::FALLOC_FL_KEEP_SIZE;
            nix::fcntl::fallocate(&self.file, keep, self.preallocated as i64, PREALLOCATE_BYTES as i64)?;
            self.preallocated += PREALLOCATE_BYTES;
        }
        Ok(())
    }

    fn ranges_requested(&mut self, fd: RawFd, len: usize) {
        let Some(connection) = &mut self.connections[fd as usize] else { return };
        let was_idle = connection.pending_ranges == 0;
        connection.pending_ranges += connection.count_requests(len, FETCH_REQUEST_BYTES);
        if was_idle && connection.pending_ranges > 0 {
            self.begin_range(fd);
        }
    }

    fn range_sent(&mut self, fd: RawFd) {
        if self.finish_range(fd) {
            self.begin_range(fd);
        }
    }

    /// Counts a range as sent. True if another one is pending.
    fn finish_range(&mut self, fd: RawFd) -> bool {
        let Some(connection) = &mut self.connections[fd as usize] else { return false };
        connection.pending_ranges = connection.pending_ranges.saturating_sub(1);
        connection.pending_ranges > 0
    }

    fn select_range(&mut self, fd: RawFd) {
        let size = self.size;
        let position = self.file_position;
        self.file_position = (self.file_position + size as u64) % (64 << 20);
        let Some(connection) = &mut self.connections[fd as usize] else { return };
        connection.position = if position + size as u64 > 64 << 20 { 0 } else { position };
        if self.kind == Kind::Sendfile {
            connection.left = HEAD_BYTES + size;
        }
    }

    /// The head with the size goes first, then the bytes.
    fn begin_range(&mut self, fd: RawFd) {
        self.select_range(fd);
        if self.kind == Kind::Sendfile {
            return self.continue_range(fd);
        }
        let size = self.size;
        let Some(connection) = &mut self.connections[fd as usize] else { return };
        connection.buffer[..HEAD_BYTES].copy_from_slice(&head_of(size));
        let read = self.file.read_at(&mut connection.buffer[HEAD_BYTES..][..size], connection.position).unwrap_or(0);
        let entry = opcode::Send::new(Fd(fd), connection.buffer.as_ptr(), (HEAD_BYTES + read) as u32);
        self.push(&entry.flags(libc::MSG_WAITALL).build().user_data(SEND << 56 | fd as u64));
    }

    fn continue_range(&mut self, fd: RawFd) {
        while self.send_range(fd) && self.finish_range(fd) {
            self.select_range(fd);
        }
    }

    /// True when the range is out; false when the socket is full and will be polled.
    fn send_range(&mut self, fd: RawFd) -> bool {
        let Some(connection) = &mut self.connections[fd as usize] else { return false };
        while connection.left > 0 {
            let sent = if connection.left > self.size {
                let head = &head_of(self.size)[HEAD_BYTES + self.size - connection.left..];
                // SAFETY: the descriptor is open, and the kernel reads `head` during the call only.
                unsafe { libc::send(fd, head.as_ptr().cast(), head.len(), libc::MSG_MORE) }
            } else {
                let mut offset = (connection.position + (self.size - connection.left) as u64) as i64;
                // SAFETY: both descriptors are open, the offset is ours.
                unsafe { libc::sendfile(fd, self.file.as_raw_fd(), &raw mut offset, connection.left) }
            };
            if sent <= 0 {
                let entry = opcode::PollAdd::new(Fd(fd), libc::POLLOUT as u32).build();
                self.push(&entry.user_data(WRITABLE << 56 | fd as u64));
                return false;
            }
            connection.left -= sent as usize;
        }
        true
    }
}

/// A failed send is ignored: the connection's receive fails too, and closes it.
fn send_response(response: &Response) {
    // SAFETY: the broker forgets a connection when its descriptor is closed.
    let socket = unsafe { BorrowedFd::borrow_raw(response.connection) };
    let _ = crate::socket::write_vectored(socket, &response.parts);
}

fn head_of(range_bytes: usize) -> [u8; HEAD_BYTES] {
    let mut head = [0; HEAD_BYTES];
    head[..4].copy_from_slice(&((HEAD_BYTES - 4 + range_bytes) as u32).to_be_bytes());
    head
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};
    use std::time::Duration;

    #[test]
    fn requests_that_arrive_together_each_get_a_reply() {
        const REQUESTS: usize = 50;
        for (kind, size) in [(Kind::SmallAppend, 100), (Kind::Sendfile, 1 << 20), (Kind::ReadSend, 1 << 20)] {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
            let mut client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            let args = ServeArgs { kind, core: 0, size, dir: std::env::temp_dir() };
            std::thread::spawn(move || serve_on(&listener, &args, &[]));
            client.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
            client.write_all(&[0; FETCH_REQUEST_BYTES * REQUESTS]).unwrap();
            let mut reply = vec![0; if kind == Kind::SmallAppend { REPLY_BYTES } else { HEAD_BYTES + size }];
            for number in 0..REQUESTS {
                client.read_exact(&mut reply).unwrap();
                assert_eq!(reply[..4], (reply.len() as u32 - 4).to_be_bytes(), "{kind:?}, reply {number}");
            }
        }
    }
}
