//! Sending: one vectored send of all parts, continued until everything is out.

use super::stream::Stream;
use crate::errno;
use crate::reactor::{Core, Keep, Op, Owner, Request, SendParts, SocketCall};
use bytes::Bytes;
use std::io;

/// The most that [`Stream::send_prefix`] holds back. More could fill the smallest socket buffer, and the rest would wait for
/// room that nothing frees.
const HELD_BYTES_MAX: usize = 2048;

impl Stream {
    /// Sends all of `parts`, one behind the other, straight from their memory. One send at a time per connection.
    ///
    /// # Errors
    /// Of the connection; some of the bytes may have gone out.
    pub async fn send(&self, mut parts: Vec<Bytes>) -> io::Result<()> {
        parts.retain(|part| !part.is_empty());
        if parts.len() > 1 {
            return self.send_vectored(parts).await;
        }
        match parts.pop() {
            Some(part) => self.send_one(part).await,
            None => Ok(()),
        }
    }

    /// [`Self::send`] of one buffer.
    ///
    /// # Errors
    /// As that.
    pub async fn send_one(&self, bytes: Bytes) -> io::Result<()> {
        self.send_buffer(bytes, 0).await
    }

    /// Sends with a plain call, without waiting for the core's next turn. Only what the socket does not take at once is
    /// copied and goes through the ring.
    ///
    /// # Errors
    /// As [`Self::send`].
    pub async fn send_slice(&self, bytes: &[u8]) -> io::Result<()> {
        self.send_slice_with(bytes, 0).await
    }

    /// [`Self::send_slice`] of bytes that share a packet with the next send, which must follow.
    ///
    /// This is `MSG_MORE` and not `TCP_CORK`: under BBR, a cork around 192 KiB or more made the kernel pace responses at a
    /// hundredth of the bandwidth.
    ///
    /// # Errors
    /// As [`Self::send`].
    pub async fn send_prefix(&self, bytes: &[u8]) -> io::Result<()> {
        self.send_slice_with(bytes, if bytes.len() <= HELD_BYTES_MAX { libc::MSG_MORE } else { 0 }).await
    }

    async fn send_slice_with(&self, bytes: &[u8], flags: i32) -> io::Result<()> {
        let sent = if bytes.is_empty() { 0 } else { self.send_now(bytes, flags)? };
        if sent == bytes.len() { Ok(()) } else { self.send_one(Bytes::copy_from_slice(&bytes[sent..])).await }
    }

    /// Sends a small response. Under load it shares a system call with the others of this turn. On a core that has only just woken
    /// it would be alone, and a plain call saves a completion and a turn.
    ///
    /// # Errors
    /// As [`Self::send`].
    pub async fn send_small(&self, bytes: Vec<u8>) -> io::Result<()> {
        if bytes.is_empty() || Core::try_with(|core| core.has_just_woken()) == Some(true) {
            self.send_slice(&bytes).await
        } else {
            self.send_one(bytes.into()).await
        }
    }

    /// Sends by plain calls, from memory that the ring cannot own. A write returns 0 while the socket is full: wait
    /// for [`Self::writable`] then.
    pub fn direct(&self) -> impl io::Write {
        Direct(self)
    }

    /// What the socket takes of `bytes` at once.
    fn send_now(&self, bytes: &[u8], flags: i32) -> io::Result<usize> {
        if let Some(socket) = self.simulated() {
            return socket.send_now(Bytes::copy_from_slice(bytes));
        }
        let flags = flags | libc::MSG_NOSIGNAL | libc::MSG_DONTWAIT;
        // SAFETY: the kernel reads `bytes` during the call only; the socket is open as long as `self`.
        let sent = unsafe { libc::send(self.socket().fd(), bytes.as_ptr().cast(), bytes.len(), flags) };
        unless_passing(errno::of_call(sent))
    }

    /// With `MSG_WAITALL` io_uring itself continues after a short send. Kernel TLS refuses that flag.
    fn ring_flags(&self) -> i32 {
        libc::MSG_NOSIGNAL | if self.has_kernel_tls() { 0 } else { libc::MSG_WAITALL }
    }

    /// Sends one buffer; `flags` are added to the send's.
    pub(super) async fn send_buffer(&self, mut part: Bytes, flags: i32) -> io::Result<()> {
        if let Some(socket) = self.simulated() {
            return socket.send(part).await;
        }
        let core = Core::with(Clone::clone);
        loop {
            let send =
                SocketCall::Send { bytes: part.as_ptr(), len: part.len() as u32, flags: flags | self.ring_flags() };
            let request = Request::Socket(self.socket().fd(), send);
            let owner = Owner::socket(self.socket().clone());
            let (result, keep) = Op::new(&core, request, Keep::Bytes(part), owner).await;
            let Keep::Bytes(returned) = keep else { return Err(io::ErrorKind::Interrupted.into()) };
            part = returned;
            let sent = unless_passing(errno::of(result))?;
            if sent >= part.len() {
                return Ok(());
            }
            part = part.slice(sent..);
        }
    }

    async fn send_vectored(&self, mut parts: Vec<Bytes>) -> io::Result<()> {
        if let Some(socket) = self.simulated() {
            return socket.send(parts.concat().into()).await;
        }
        let core = Core::with(Clone::clone);
        while !parts.is_empty() {
            let vectors = SendParts::new(parts);
            let send = SocketCall::SendMessage { header: vectors.header(), flags: self.ring_flags() };
            let request = Request::Socket(self.socket().fd(), send);
            let owner = Owner::socket(self.socket().clone());
            let (result, keep) = Op::new(&core, request, Keep::Parts(vectors), owner).await;
            let Keep::Parts(vectors) = keep else { return Err(io::ErrorKind::Interrupted.into()) };
            parts = vectors.rest(unless_passing(errno::of(result))?);
        }
        Ok(())
    }
}

struct Direct<'a>(&'a Stream);

impl io::Write for Direct<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.send_now(bytes, 0)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// What was sent: nothing yet, where the same send again is right.
pub(super) fn unless_passing(sent: io::Result<usize>) -> io::Result<usize> {
    match sent {
        Err(e) if errno::is_passing(&e) => Ok(0),
        other => other,
    }
}
