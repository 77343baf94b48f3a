//! Large frames: received into one buffer of the frame's size, without a detour through provided buffers.

use super::budget::Ticket;
use super::chunk::{Chunk, ChunkMemory};
use super::stream::Stream;
use crate::buffer::{Buffer, POOLED_BYTES_MAX};
use crate::errno;
use crate::reactor::{Core, Keep, Op, Owner, Request, SocketCall};
use crate::runtime::sleep;
use bytes::Bytes;
use std::future::{Future, poll_fn};
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

/// A frame claimed to be larger gets room as its bytes arrive, doubling.
const ROOM_AT_ONCE_BYTES_MAX: usize = POOLED_BYTES_MAX;
/// The same when the budget is short, or many frames are incomplete.
const SCARCE_ROOM_AT_ONCE_BYTES_MAX: usize = 16 << 10;

/// How often a frame that is not arriving looks whether others wait for its memory.
const OVERDUE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// While a large frame arrives, the core is woken only for so much of it (or its end): a peer on this machine, or a fast
/// network, would else wake it for each 64 KiB.
const WOKEN_FOR_BYTES_MAX: usize = 512 << 10;
/// Up to this size the rest of a frame has often arrived with its head. A non-blocking `recv` then saves a wait in the
/// ring, and setting and resetting `SO_RCVLOWAT`.
const TRIED_AT_ONCE_BYTES_MAX: usize = 128 << 10;
/// An encrypted frame is received in pieces of this size, which stay in the CPU's cache until they are decrypted ...
const ENCRYPTED_PIECE_BYTES_MAX: usize = 256 << 10;
/// ... if it is at least this large. For less, stopping the multishot receive costs more than it saves.
const ENCRYPTED_IN_PIECES_BYTES_MIN: usize = 80 << 10;

/// What a receive takes after a large frame: the size, the header and the first fields of the next one ...
const HEAD_BYTES: u32 = 4096;
/// ... or its first TLS record.
const ENCRYPTED_HEAD_BYTES: u32 = (16 << 10) + 64;

/// A large frame whose bytes the caller puts in, because they arrive encrypted. Charged to the core's budget like one
/// of [`Stream::recv_exact`].
pub struct LargeFrame {
    buffer: Buffer,
    len: usize,
    ticket: Ticket,
}

impl LargeFrame {
    /// An empty frame of `stream` that will have `len` bytes.
    pub fn new(stream: &Stream, len: usize) -> Self {
        let mut ticket = Core::with(|core| core.budget.begin(len, stream.is_outbound()));
        let is_granted = ticket.try_reserve_room(len.min(ROOM_AT_ONCE_BYTES_MAX));
        let room = if is_granted { ROOM_AT_ONCE_BYTES_MAX } else { SCARCE_ROOM_AT_ONCE_BYTES_MAX };
        let mut buffer = Buffer::with_capacity(len.min(room));
        buffer.charge_to(ticket.charge());
        Self { buffer, len, ticket }
    }

    /// Bytes still to come.
    pub fn missing(&self) -> usize {
        self.len - self.buffer.len()
    }

    /// Its buffer, with room for `more` bytes or for all that are missing. The caller puts in no more than are missing.
    pub fn buffer_for(&mut self, more: usize) -> io::Result<&mut Buffer> {
        let more = more.min(self.missing());
        let doubled = self.buffer.len().clamp(more, self.missing());
        if self.buffer.spare_bytes() < more && !self.buffer.make_room_for(doubled) {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        Ok(&mut self.buffer)
    }

    /// Takes as many of `bytes` as are missing, and says how many.
    pub fn fill(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(self.missing());
        self.buffer_for(taken)?.extend(&bytes[..taken]);
        Ok(taken)
    }

    /// What was put in. `stream` goes back to receiving whatever comes.
    pub fn finish(self, stream: &Stream) -> Bytes {
        if self.arrives_in_pieces(stream) {
            stream.socket().readable_from(1);
            stream.receive().enter_large_mode(ENCRYPTED_HEAD_BYTES);
        }
        self.buffer.freeze()
    }

    fn arrives_in_pieces(&self, stream: &Stream) -> bool {
        self.len >= ENCRYPTED_IN_PIECES_BYTES_MIN && stream.simulated().is_none()
    }
}

impl Stream {
    /// The next bytes received, once the budget has room for more of `frame`. The peer has to send at least `owed`
    /// further bytes, so the core is not woken for a small part of them.
    ///
    /// # Errors
    /// As [`Self::recv_exact`].
    pub async fn recv_for(&self, frame: &LargeFrame, owed: usize) -> io::Result<Chunk> {
        if frame.arrives_in_pieces(self) {
            return self.recv_piece(frame, owed.max(1)).await;
        }
        if poll_fn(|cx| Poll::Ready(frame.ticket.poll_piece(cx).is_pending())).await {
            // A frame that waits must not hold the ring's buffers: the one that may go on needs them.
            self.receive().disarm().await;
            if let Some(chunk) = self.receive().take_chunk() {
                return Ok(chunk);
            }
            poll_fn(|cx| frame.ticket.poll_piece(cx)).await;
        }
        let chunk = match self.receive().take_chunk() {
            Some(chunk) => chunk,
            None => self.unless_stalled(self.recv_chunk(), &frame.ticket).await??,
        };
        if chunk.is_empty() { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(chunk) }
    }

    async fn recv_piece(&self, frame: &LargeFrame, owed: usize) -> io::Result<Chunk> {
        self.receive().disarm().await;
        if let Some(chunk) = self.receive().take_chunk() {
            return Ok(chunk);
        }
        let room = poll_fn(|cx| frame.ticket.poll_piece(cx)).await.min(ENCRYPTED_PIECE_BYTES_MAX);
        // A full record is 29 bytes longer than its plaintext at most. So the frame's last piece has little of the next frame.
        let want = room.min(owed + owed / 512 + 64);
        let (core, mut piece) = (Core::with(Clone::clone), Buffer::with_capacity(room));
        while piece.is_empty() {
            piece = self.recv_into(&core, &frame.ticket, piece, want, room.min(owed)).await?;
        }
        Ok(Chunk(ChunkMemory::Pooled(Box::new(piece))))
    }

    /// A frame of `len` bytes in one buffer. `already` is what of it has been received so far, in order; the rest
    /// is received straight into the buffer. What was received beyond the frame stays for [`Self::recv`].
    ///
    /// Bytes are charged to the core's budget as they arrive and released with the last clone of the frame.
    /// Dropping the future gives the frame up; the connection cannot be used further then.
    ///
    /// # Errors
    /// `UnexpectedEof` when the peer ends the stream within the frame, `TimedOut` when nothing of it arrives for
    /// [`RingConfig::large_frame_stalls_after`](crate::runtime::RingConfig) or it is incomplete after half of that
    /// time while others wait for memory, `OutOfMemory`, those of the
    /// connection. Close the connection after each.
    pub async fn recv_exact(&self, len: usize, already: Vec<Bytes>) -> io::Result<Bytes> {
        if self.simulated().is_some() {
            return self.recv_exact_by_copying(len, already).await;
        }
        let core = Core::with(Clone::clone);
        let LargeFrame { mut buffer, ticket, .. } = LargeFrame::new(self, len);
        self.receive().disarm().await;
        self.receive().enter_large_mode(HEAD_BYTES);
        for chunk in already {
            self.take_from(&mut buffer, chunk, len);
        }
        while buffer.len() < len {
            let Some(chunk) = self.receive().take_chunk() else { break };
            self.take_from(&mut buffer, chunk.freeze(), len);
        }
        let (mut tries_at_once, mut has_threshold) = (len - buffer.len() <= TRIED_AT_ONCE_BYTES_MAX, false);
        while buffer.len() < len {
            let piece = poll_fn(|cx| ticket.poll_piece(cx)).await;
            if !buffer.make_room(len) {
                return Err(io::ErrorKind::OutOfMemory.into());
            }
            let want = piece.min(buffer.spare().1).min(len - buffer.len());
            if std::mem::take(&mut tries_at_once) {
                self.recv_now(&mut buffer, want)?;
            } else {
                has_threshold = true;
                buffer = self.recv_into(&core, &ticket, buffer, want, want.min(WOKEN_FOR_BYTES_MAX)).await?;
            }
        }
        if has_threshold {
            self.socket().readable_from(1);
        }
        Ok(buffer.freeze())
    }

    /// Takes up to `want` of the bytes that have arrived. No receive may be in flight.
    fn recv_now(&self, buffer: &mut Buffer, want: usize) -> io::Result<()> {
        let (room, spare) = buffer.spare();
        // SAFETY: the kernel writes within the buffer's spare room, and during the call only.
        let result = unsafe { libc::recv(self.socket().fd(), room.cast(), want.min(spare), libc::MSG_DONTWAIT) };
        // SAFETY: the kernel has written as many bytes as the result says.
        unsafe { note_received(buffer, errno::of_call(result)) }
    }

    /// One receive of up to `want` bytes, which begins when `awaited` are there. The peer must still owe that many, and
    /// the caller sets the socket's threshold back afterwards.
    async fn recv_into(
        &self,
        core: &Rc<Core>,
        ticket: &Ticket,
        mut buffer: Buffer,
        want: usize,
        awaited: usize,
    ) -> io::Result<Buffer> {
        let (room, spare) = buffer.spare();
        self.socket().readable_from(awaited);
        let request =
            Request::Socket(self.socket().fd(), SocketCall::ReceiveInto { room, len: want.min(spare) as u32 });
        let receive = Op::new(core, request, Keep::Buffer(buffer), Owner::socket(self.socket().clone()));
        let (result, keep) = self.unless_stalled(receive, ticket).await?;
        let Keep::Buffer(mut buffer) = keep else { return Err(io::ErrorKind::Interrupted.into()) };
        // SAFETY: the kernel has written as many bytes as the result says.
        unsafe { note_received(&mut buffer, errno::of(result)) }?;
        Ok(buffer)
    }

    async fn recv_exact_by_copying(&self, len: usize, already: Vec<Bytes>) -> io::Result<Bytes> {
        let mut buffer = Buffer::with_capacity(0);
        already.into_iter().for_each(|chunk| self.take_from(&mut buffer, chunk, len));
        while buffer.len() < len {
            match self.recv().await? {
                chunk if chunk.is_empty() => return Err(io::ErrorKind::UnexpectedEof.into()),
                chunk => self.take_from(&mut buffer, chunk, len),
            }
        }
        Ok(buffer.freeze())
    }

    /// The operation's outcome, or `TimedOut` when nothing arrives for too long or the frame is overdue.
    async fn unless_stalled<T>(&self, receive: impl Future<Output = T>, ticket: &Ticket) -> io::Result<T> {
        let limit = Core::with(|core| core.config.large_frame_stalls_after);
        let (mut receive, mut waited) = (pin!(receive), Duration::ZERO);
        loop {
            if ticket.is_overdue(limit / 2) {
                let why = "a large request arrives too slowly while other requests wait for its memory";
                return Err(io::Error::new(io::ErrorKind::TimedOut, why));
            }
            let interval = OVERDUE_CHECK_INTERVAL.min(limit);
            let mut interval_passed = pin!(sleep(interval));
            let outcome = poll_fn(|cx| match receive.as_mut().poll(cx) {
                Poll::Ready(outcome) => Poll::Ready(Some(outcome)),
                Poll::Pending => interval_passed.as_mut().poll(cx).map(|()| None),
            });
            if let Some(outcome) = outcome.await {
                return Ok(outcome);
            }
            waited += interval;
            // Something may have arrived that is not yet as much as the receive waits for.
            if waited >= limit && self.silent_for() >= limit {
                return Err(io::ErrorKind::TimedOut.into());
            }
        }
    }

    /// Copies of `chunk` what belongs to the frame of `len` bytes; the rest waits for the next receive.
    fn take_from(&self, buffer: &mut Buffer, mut chunk: Bytes, len: usize) {
        let mine = chunk.len().min(len - buffer.len());
        if mine < chunk.len() {
            self.receive().put_back(chunk.split_off(mine));
        }
        // No memory for even this much: the caller's next step finds the room missing.
        if buffer.make_room_for(mine) {
            buffer.extend(&chunk);
        }
    }
}

/// # Safety
/// `result` is that of a receive into the spare room of `buffer`.
unsafe fn note_received(buffer: &mut Buffer, result: io::Result<usize>) -> io::Result<()> {
    match result {
        Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
        // SAFETY: the kernel wrote `n` bytes into the spare room.
        Ok(n) => unsafe { buffer.filled(n) },
        Err(e) if errno::is_passing(&e) => {}
        Err(e) => return Err(e),
    }
    Ok(())
}
