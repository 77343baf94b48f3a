//! TLS over a stream of the ring.

use super::Part;
use crate::Principal;
use crate::tls::{ServerTls, TlsError};
use bytes::{Buf, Bytes};
use corelog_base::local::Lock;
use corelog_ring::net::{Detached, FileChunks, LargeFrame, Stream};
use corelog_ring::runtime;
use futures_lite::future;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, Connection};
use std::cell::{Cell, RefCell, RefMut};
use std::io::{self, BufRead, ErrorKind, Write};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// So much is encrypted before it is sent: it stays in the CPU's cache, and bounds what a slow reader holds.
const ENCRYPTED_AT_ONCE_BYTES: usize = 128 << 10;
/// Up to this size, records are copied together and sent by the ring, which needs no system call of its own.
const SENT_BY_RING_BYTES_MAX: usize = 8 << 10;
/// One receive stops decrypting here, so that little of a large frame is copied twice.
const DECRYPTED_AT_ONCE_BYTES: usize = 8 << 10;
/// RFC 8446, section 5.1.
const RECORD_PLAINTEXT_BYTES_MAX: usize = 16 << 10;

thread_local! {
    /// Signing takes up to milliseconds. Handshakes take turns, and requests are served between any two.
    static HANDSHAKE_TURN: Rc<Lock> = Rc::default();
}

/// An encrypted connection.
pub struct TlsStream {
    stream: Stream,
    /// `None` once it has left for another core.
    session: RefCell<Option<Box<Connection>>>,
    /// Received, and not yet given to the session.
    encrypted: RefCell<Bytes>,
    /// Decrypted on the core that it came from.
    decrypted: Cell<Bytes>,
    /// A record may be half sent.
    is_sending: Cell<bool>,
}

impl TlsStream {
    pub(super) fn new(stream: Stream, mut session: Box<Connection>, decrypted: Bytes) -> Self {
        session.set_buffer_limit(None);
        let (session, decrypted) = (RefCell::new(Some(session)), Cell::new(decrypted));
        Self { stream, session, encrypted: RefCell::default(), decrypted, is_sending: Cell::new(false) }
    }

    /// Does the server's side of the handshake.
    ///
    /// # Errors
    /// `InvalidData` where TLS fails, `TimedOut` after `timeout`, `UnexpectedEof` where the client leaves.
    pub async fn accept(stream: Stream, tls: &ServerTls, timeout: Duration) -> io::Result<Self> {
        let this = Self::new(stream, Box::new(tls.session().map_err(io::Error::other)?.into()), Bytes::new());
        let expires = async {
            runtime::sleep(timeout).await;
            Err(io::Error::new(ErrorKind::TimedOut, format!("timed out after {} ms", timeout.as_millis())))
        };
        let turns = HANDSHAKE_TURN.with(Rc::clone);
        match future::or(this.handshake(&turns), expires).await {
            Ok(()) => Ok(this),
            Err(e) => {
                this.refuse(&e).await;
                Err(e)
            }
        }
    }

    /// Does the client's side of the handshake with the server on `host`.
    ///
    /// # Errors
    /// `InvalidData` with a [`TlsError`] where TLS fails, `UnexpectedEof` where the server leaves.
    pub async fn connect(stream: Stream, config: Arc<ClientConfig>, host: &str) -> io::Result<Self> {
        let name = ServerName::try_from(host.to_owned()).map_err(|e| io::Error::new(ErrorKind::InvalidData, e))?;
        let session = ClientConnection::new(config, name).map_err(TlsError::of_client)?;
        let this = Self::new(stream, Box::new(session.into()), Bytes::new());
        this.send_by_ring(0).await?;
        // A heartbeat must not queue behind the handshakes of clients.
        this.handshake(&Lock::default()).await.inspect_err(|_| this.shutdown())?;
        Ok(this)
    }

    async fn handshake(&self, turns: &Lock) -> io::Result<()> {
        while self.session()?.is_handshaking() {
            // A copy: the ring's buffer is not held while it waits for its turn.
            let mut received = Bytes::copy_from_slice(&self.stream.recv().await?);
            if received.is_empty() {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            let turn = turns.lock().await;
            runtime::yield_now().await;
            while !received.is_empty() && self.session()?.is_handshaking() {
                feed(&mut *self.session()?, &mut received)?;
            }
            drop(turn);
            self.encrypted.replace(received);
            self.send_by_ring(0).await?;
        }
        Ok(())
    }

    /// Sends the alert and gives the client a moment to read it. Closing at once would answer its first request with a
    /// reset, and it would retry instead of reporting the failed authentication.
    async fn refuse(&self, why: &io::Error) {
        const LINGER: Duration = Duration::from_millis(500);
        if why.kind() == ErrorKind::InvalidData {
            self.send_last_records();
            let client_leaves = async { while self.stream.recv().await.is_ok_and(|chunk| !chunk.is_empty()) {} };
            future::or(runtime::sleep(LINGER), client_leaves).await;
        }
        self.stream.shutdown();
    }

    /// Who the client's certificate says it is.
    pub fn principal(&self, tls: &ServerTls) -> io::Result<Principal> {
        tls.principal(&*self.session()?).map_err(|why| io::Error::new(ErrorKind::InvalidData, why))
    }

    fn session(&self) -> io::Result<RefMut<'_, Connection>> {
        RefMut::filter_map(self.session.borrow_mut(), Option::as_deref_mut).map_err(|_| ErrorKind::NotConnected.into())
    }

    /// Offers `take` the plaintext of what was received, until it takes none or there is no more. False once the peer
    /// has closed the session.
    fn decrypt(&self, mut take: impl FnMut(&[u8]) -> io::Result<usize>) -> io::Result<bool> {
        let (mut session, mut encrypted) = (self.session()?, self.encrypted.borrow_mut());
        loop {
            let mut reader = session.reader();
            match reader.fill_buf() {
                Ok([]) => return Ok(false),
                Ok(plaintext) => match take(plaintext)? {
                    0 => return Ok(true),
                    taken => reader.consume(taken),
                },
                Err(e) if e.kind() != ErrorKind::WouldBlock => return Err(e),
                Err(_) if encrypted.is_empty() => return Ok(true),
                Err(_) => feed(&mut session, &mut encrypted)?,
            }
        }
    }

    pub(super) async fn recv(&self) -> io::Result<Bytes> {
        let carried = self.decrypted.take();
        if !carried.is_empty() {
            return Ok(carried);
        }
        loop {
            let mut out = Vec::new();
            let is_open =
                self.decrypt(|plain| if out.len() < DECRYPTED_AT_ONCE_BYTES { out.write(plain) } else { Ok(0) })?;
            if !out.is_empty() || !is_open {
                return Ok(out.into());
            }
            let received = self.stream.recv().await?;
            if received.is_empty() {
                return Ok(received);
            }
            self.encrypted.replace(received);
        }
    }

    pub(super) async fn recv_exact(&self, len: usize, already: Vec<Bytes>) -> io::Result<Bytes> {
        let mut frame = LargeFrame::new(&self.stream, len);
        already.into_iter().try_for_each(|chunk| frame.fill(&chunk).map(drop))?;
        loop {
            let is_open = self.decrypt(|plaintext| frame.fill(plaintext))?;
            if frame.missing() == 0 {
                return Ok(frame.finish());
            }
            if !is_open {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            // The session holds at most one incomplete record, and no record is shorter than its plaintext.
            let owed = frame.missing().saturating_sub(RECORD_PLAINTEXT_BYTES_MAX);
            let received = self.stream.recv_for(&frame, owed).await?;
            self.encrypted.replace(received);
        }
    }

    /// Encrypts and sends `parts`, one after the other.
    pub async fn send(&self, parts: impl IntoIterator<Item = Part>) -> io::Result<()> {
        let mut unsent = 0;
        for part in parts {
            match part {
                Part::Bytes(bytes) => self.encrypt(&bytes, &mut unsent).await?,
                Part::File { file, position, len } => {
                    let mut chunks = FileChunks::new(&file, position, len.into());
                    while let Some(chunk) = chunks.next(ENCRYPTED_AT_ONCE_BYTES).await? {
                        self.encrypt(&chunk, &mut unsent).await?;
                    }
                }
            }
        }
        if unsent <= SENT_BY_RING_BYTES_MAX { self.send_by_ring(unsent).await } else { self.send_directly().await }
    }

    async fn encrypt(&self, plaintext: &[u8], unsent: &mut usize) -> io::Result<()> {
        for piece in plaintext.chunks(ENCRYPTED_AT_ONCE_BYTES) {
            if *unsent >= ENCRYPTED_AT_ONCE_BYTES {
                self.send_directly().await?;
                *unsent = 0;
                runtime::yield_now().await;
            }
            self.session()?.writer().write_all(piece)?;
            *unsent += piece.len();
        }
        Ok(())
    }

    async fn send_by_ring(&self, plaintext_bytes: usize) -> io::Result<()> {
        const RECORD_OVERHEAD_BYTES: usize = 29;
        let mut records = Vec::with_capacity(plaintext_bytes + RECORD_OVERHEAD_BYTES);
        while self.session()?.wants_write() {
            self.session()?.write_tls(&mut records)?;
        }
        if !records.is_empty() {
            self.is_sending.set(true);
            self.stream.send_one(records.into()).await?;
            self.is_sending.set(false);
        }
        Ok(())
    }

    /// From the session's own buffers, without a copy.
    async fn send_directly(&self) -> io::Result<()> {
        while self.session()?.wants_write() {
            let sent = self.session()?.write_tls(&mut self.stream.direct())?;
            if sent == 0 {
                self.stream.writable().await?;
            }
        }
        Ok(())
    }

    /// The alert that ends the session, if the socket takes it at once.
    fn send_last_records(&self) {
        if let Ok(mut session) = self.session()
            && !self.is_sending.get()
        {
            session.send_close_notify();
            // The connection ends either way.
            let _ = session.write_tls(&mut self.stream.direct());
        }
    }

    pub(super) fn shutdown(&self) {
        self.send_last_records();
        self.stream.shutdown();
    }

    /// The socket, the session, and the plaintext `rest` in one piece.
    pub(super) async fn detach(&self, mut rest: Vec<Bytes>) -> io::Result<(Detached, Box<Connection>, Bytes)> {
        let encrypted = Some(self.encrypted.take()).filter(|bytes| !bytes.is_empty());
        let socket = self.stream.detach(encrypted.into_iter().collect()).await?;
        rest.push(self.decrypted.take());
        Ok((socket, self.session.take().ok_or(ErrorKind::NotConnected)?, rest.concat().into()))
    }
}

/// Gives the session as much of `received` as it takes at once.
fn feed(session: &mut Connection, received: &mut Bytes) -> io::Result<()> {
    match session.read_tls(&mut &received[..])? {
        0 => return Err(ErrorKind::UnexpectedEof.into()),
        // Even an empty slice would hold the ring's buffer.
        taken if taken == received.len() => *received = Bytes::new(),
        taken => received.advance(taken),
    }
    session.process_new_packets().map(drop).map_err(|error| TlsError::of(session, error).into())
}
