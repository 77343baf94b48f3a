//! Sending a range of a file: from the page cache where it is, without stalling the core where it is not.

use super::stream::Stream;
use crate::buffer::Buffer;
use crate::clock;
use crate::cold::ahead;
use crate::errno;
use crate::file::{ColdBytes, File};
use crate::process::limits;
use crate::reactor::{Core, FileCall, Keep, Op, Owner, Request, SocketCall};
use crate::runtime::yield_now;
use bytes::Bytes;
use corelog_base::Instant;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::ptr::null_mut;
use std::time::Duration;

/// How the bytes of a fetch leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum FetchPath {
    /// The cheaper one for this size, as measured (docs/internals/FAST_PATHS.md).
    #[default]
    Auto,
    /// `sendfile(2)` for what is in the page cache, read and send for the rest.
    Sendfile,
    /// Read into a buffer and send that.
    ReadSend,
    /// `splice(2)` through a pipe.
    Splice,
}

impl FetchPath {
    /// Whether a cached range of `len` bytes is copied into the send of the bytes around it.
    pub fn copies(self, len: u32) -> bool {
        len <= COPIED_BYTES_MAX && matches!(self, Self::Auto | Self::ReadSend)
    }

    /// `Auto` resolved: sendfile took a half to a third of the CPU of read and send from 64 KiB on, over loopback
    /// too (where the copy moves to the receiver).
    fn resolve(self, len: u64) -> Self {
        match self {
            Self::Auto if len < SENDFILE_BYTES_MIN => Self::ReadSend,
            Self::Auto => Self::Sendfile,
            other => other,
        }
    }
}

/// Up to this size one read and one send cost less than the six calls around a `sendfile`.
const COPIED_BYTES_MAX: u32 = 20 << 10;
/// Ranges below this are copied: the calls cost more than the bytes.
const SENDFILE_BYTES_MIN: u64 = 8 << 10;
/// A response lets the core's other tasks run after so many bytes. A producer gets as much per turn, so with less, consumers
/// would fall behind on a saturated core.
pub const SENT_PER_TURN_BYTES: usize = 1 << 20;
/// Bytes of one call.
const CHUNK_BYTES: usize = ahead::CHUNK_BYTES;

/// How long pages that were seen in the page cache are believed to be there still.
const SEEN_FOR: Duration = Duration::from_millis(50);

/// The part of a file whose pages were last seen in the page cache: a socket takes it in several steps.
#[derive(Default)]
struct Seen {
    until: u64,
    at: Instant,
}

impl Seen {
    /// How many of the `left` bytes from `position` on may be sent now; `None` where some have to bypass the page cache.
    async fn resident(&mut self, file: &File, position: u64, left: u64) -> Option<usize> {
        let now = clock::mono();
        if position >= self.until || now.since(self.at) > SEEN_FOR {
            let chunk = left.min(CHUNK_BYTES as u64);
            let is_ready = match file.is_hot(position, chunk as usize) {
                true => !file.device().is_isolated() || Box::pin(file.prepare_to_send(position, chunk as usize)).await,
                false => Box::pin(file.warm(position)).await,
            };
            is_ready.then_some(())?;
            *self = Self { until: position + chunk, at: now };
        }
        Some(left.min(self.until - position) as usize)
    }
}

/// A range of a file in memory, piece by piece: for a sender that has to encrypt it.
pub struct FileChunks<'a> {
    file: &'a File,
    position: u64,
    left: u64,
    seen: Seen,
}

impl<'a> FileChunks<'a> {
    /// `len` bytes of `file` from `position`.
    pub fn new(file: &'a File, position: u64, len: u64) -> Self {
        Self { file, position, left: len, seen: Seen::default() }
    }

    /// The next piece: up to `cached_max` bytes from the page cache, or what was read ahead from the disk.
    ///
    /// # Errors
    /// As [`Stream::send_file`].
    pub async fn next(&mut self, cached_max: usize) -> io::Result<Option<Bytes>> {
        let Self { file, position, left, .. } = *self;
        let cached = match left {
            0 => return Ok(None),
            1..SENDFILE_BYTES_MIN => Some(left as usize),
            _ => self.seen.resident(file, position, left).await,
        };
        let read = if let Some(len) = cached.map(|len| len.min(cached_max)) {
            file.read_into(Buffer::with_capacity(len), position, len, ColdBytes::PassThrough).await.map(Buffer::freeze)
        } else {
            ahead::read(file, position, left.min(CHUNK_BYTES as u64) as usize, left > CHUNK_BYTES as u64).await
        };
        let bytes = read.map_err(|e| unreadable(file, &e))?;
        if bytes.is_empty() {
            return Err(file.too_short());
        }
        self.position += bytes.len() as u64;
        self.left -= bytes.len() as u64;
        Ok(Some(bytes))
    }
}

impl Stream {
    /// Sends `len` bytes of `file` from `position`. The shard never waits for the disk.
    ///
    /// # Errors
    /// `UnexpectedEof` when the file is shorter than promised (close the connection: the peer was told a length);
    /// those of the connection and the file. A file that cannot be read is looked at from then on before it is promised
    /// ([`File::check_readable`]).
    pub async fn send_file(&self, file: &File, position: u64, len: u64, path: FetchPath) -> io::Result<()> {
        let path = if self.simulated().is_some() { FetchPath::ReadSend } else { path };
        match path.resolve(len) {
            FetchPath::Sendfile => self.send_file_pages(file, position, len).await,
            FetchPath::Splice if !file.device().is_isolated() && !limits::is_limited_by_cgroup_v1() => {
                self.splice(file, position, len).await
            }
            FetchPath::Splice | FetchPath::ReadSend | FetchPath::Auto => self.read_and_send(file, position, len).await,
        }
    }

    async fn read_and_send(&self, file: &File, mut position: u64, mut left: u64) -> io::Result<()> {
        while left > 0 {
            let chunk = left.min(CHUNK_BYTES as u64) as usize;
            let room = Buffer::with_capacity(chunk);
            let read = file.read_into(room, position, chunk, ColdBytes::PassThrough).await;
            let buffer = read.map_err(|e| unreadable(file, &e))?;
            if buffer.len() < chunk {
                return Err(file.too_short());
            }
            left -= chunk as u64;
            position += chunk as u64;
            let more = if left > 0 { libc::MSG_MORE } else { 0 };
            self.send_buffer(buffer.freeze(), more).await?;
        }
        Ok(())
    }

    async fn send_file_pages(&self, file: &File, mut position: u64, mut left: u64) -> io::Result<()> {
        let (mut seen, mut since_yield) = (Seen::default(), 0);
        while left > 0 {
            let Some(chunk) = seen.resident(file, position, left).await else {
                let chunk = left.min(CHUNK_BYTES as u64) as usize;
                let read = ahead::read(file, position, chunk, left > chunk as u64).await;
                let bytes = read.map_err(|e| unreadable(file, &e))?;
                if bytes.is_empty() {
                    return Err(file.too_short());
                }
                position += bytes.len() as u64;
                left -= bytes.len() as u64;
                self.send_buffer(bytes, if left > 0 { libc::MSG_MORE } else { 0 }).await?;
                continue;
            };
            let Some(sent) = file.unless_locked(|| self.sendfile_now(file, position, chunk)) else {
                return Box::pin(self.read_and_send(file, position, left)).await;
            };
            match sent {
                Ok(0) => return Err(file.too_short()),
                Ok(sent) => {
                    position += sent as u64;
                    left -= sent as u64;
                    since_yield += sent;
                    if left > 0 && (sent < chunk || since_yield >= SENT_PER_TURN_BYTES) {
                        since_yield = 0;
                        yield_now().await;
                    }
                }
                Err(e) if e.raw_os_error() == Some(libc::EAGAIN) => self.writable().await?,
                Err(e) if e.raw_os_error() == Some(libc::EINTR) => {}
                Err(e) if e.raw_os_error() == Some(libc::EIO) => return Err(unreadable(file, &e)),
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }

    /// One `sendfile(2)`. It does not block: the socket is non-blocking, the pages are there, and no slow write has the file's lock.
    fn sendfile_now(&self, file: &File, position: u64, len: usize) -> io::Result<usize> {
        let mut offset = position as libc::off_t;
        // SAFETY: both descriptors are open as long as `self` and `file` live; `offset` is ours.
        let n = unsafe { libc::sendfile(self.socket().fd(), file.fd(), &raw mut offset, len) };
        errno::of_call(n)
    }

    /// Waits until the socket takes more.
    pub async fn writable(&self) -> io::Result<()> {
        let core = Core::with(Clone::clone);
        let request = Request::Socket(self.socket().fd(), SocketCall::Writable);
        let owner = Owner::socket(self.socket().clone());
        let (result, _) = Op::new(&core, request, Keep::Nothing, owner).await;
        errno::of(result).map(drop)
    }

    async fn splice(&self, file: &File, mut position: u64, mut left: u64) -> io::Result<()> {
        let pipe = std::rc::Rc::new(nix::unistd::pipe2(nix::fcntl::OFlag::O_CLOEXEC)?);
        let (read_end, write_end) = (pipe.0.as_raw_fd(), pipe.1.as_raw_fd());
        let core = Core::with(Clone::clone);
        while left > 0 {
            // A pipe holds 64 KiB unless told otherwise; what is in it must leave before more goes in.
            let chunk = left.min(64 << 10) as u32;
            let from_file = Request::File(
                file.fd(),
                FileCall::Splice { position: Some(position as i64), to: write_end, len: chunk },
                file.disk(),
            );
            let owner = Owner::socket(pipe.clone());
            let into_pipe = core.run_on_worker(from_file, Keep::File(file.clone()), owner).await.0;
            let mut in_pipe = match errno::of(into_pipe) {
                Err(e) if errno::is_without_worker(&e) => return self.read_and_send(file, position, left).await,
                in_pipe => in_pipe.map_err(|e| unreadable(file, &e))?,
            };
            if in_pipe == 0 {
                return Err(file.too_short());
            }
            position += in_pipe as u64;
            left -= in_pipe as u64;
            while in_pipe > 0 {
                let to_socket = Request::File(
                    read_end,
                    FileCall::Splice { position: None, to: self.socket().fd(), len: in_pipe as u32 },
                    Default::default(),
                );
                let keep = Keep::Pipe(pipe.clone());
                let result = core.run_on_worker(to_socket, keep, Owner::socket(self.socket().clone())).await.0;
                let result = match errno::of(result) {
                    Err(e) if errno::is_without_worker(&e) => self.splice_now(&pipe.0, in_pipe),
                    result => result,
                };
                match result {
                    Ok(n) => in_pipe -= n,
                    Err(e) if e.raw_os_error() == Some(libc::EAGAIN) => self.writable().await?,
                    Err(e) => return Err(e),
                }
            }
        }
        Ok(())
    }

    /// One `splice(2)` out of a pipe. It does not block: the socket is non-blocking.
    fn splice_now(&self, pipe: &OwnedFd, len: usize) -> io::Result<usize> {
        // SAFETY: both descriptors are open as long as `self` and `pipe` live; no offsets are given.
        let n = unsafe {
            libc::splice(pipe.as_raw_fd(), null_mut(), self.socket().fd(), null_mut(), len, libc::SPLICE_F_NONBLOCK)
        };
        errno::of_call(n)
    }
}

fn unreadable(file: &File, why: &io::Error) -> io::Error {
    file.record_read_failure();
    io::Error::other(format!("cannot read the records to send: {why}"))
}
