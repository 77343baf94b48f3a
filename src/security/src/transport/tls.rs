//! TLS over a stream of the ring.

use super::Part;
use super::kernel::{self, KernelKey};
use super::session::{Connection, Message, Session};
use crate::Principal;
use crate::tls::{ServerTls, TlsError};
use bytes::Bytes;
use corelog_base::local::Lock;
use corelog_ring::buffer::Buffer;
use corelog_ring::net::{Detached, FetchPath, FileChunks, KernelTls, LargeFrame, SENT_PER_TURN_BYTES, Stream};
use corelog_ring::runtime;
use futures_lite::future;
use rustls::ClientConfig;
use rustls::client::UnbufferedClientConnection;
use rustls::pki_types::ServerName;
use std::cell::{Cell, RefCell, RefMut};
use std::io::{self, ErrorKind, Write};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// So much is encrypted before it is sent: it stays in the CPU's cache, and bounds what a slow reader holds.
const ENCRYPTED_AT_ONCE_BYTES: usize = 128 << 10;
/// Up to this size, records are sent by the ring, which needs no system call of its own.
const SENT_BY_RING_BYTES_MAX: usize = 8 << 10;
/// Bytes in memory up to this size are copied next to their neighbours: that costs less than a record of their own.
const GATHERED_PART_BYTES_MAX: usize = 2048;
/// Those, and small ranges of files, are encrypted together up to this size.
const GATHERED_BYTES_MAX: usize = 64 << 10;
/// So little behind a large frame does not keep the buffer that it arrived in, for the connection may be paused.
const COPIED_REST_BYTES_MAX: usize = 1024;

thread_local! {
    /// Signing takes up to milliseconds. Handshakes take turns, and requests are served between any two.
    static HANDSHAKE_TURN: Rc<Lock> = Rc::default();
}

/// An encrypted connection.
pub struct TlsStream {
    stream: Stream,
    /// `None` once it has left for another core.
    session: RefCell<Option<Box<Session>>>,
    /// Where the kernel encrypts.
    kernel_key: Cell<Option<KernelKey>>,
    /// A record may be half sent.
    is_sending: Cell<bool>,
}

/// The TLS state of a connection on its way to another core.
pub(super) struct DetachedSession {
    session: Box<Session>,
    kernel_key: Option<KernelKey>,
}

impl TlsStream {
    fn new(stream: Stream, connection: Connection) -> Self {
        Self::attach(stream, DetachedSession { session: Session::new(connection), kernel_key: None })
    }

    pub(super) fn attach(stream: Stream, DetachedSession { session, kernel_key }: DetachedSession) -> Self {
        Self { stream, session: Some(session).into(), kernel_key: kernel_key.into(), is_sending: false.into() }
    }

    /// Does the server's side of the handshake.
    ///
    /// # Errors
    /// `InvalidData` where TLS fails, `TimedOut` after `timeout`, `UnexpectedEof` where the client leaves.
    pub async fn accept(stream: Stream, tls: &ServerTls, timeout: Duration) -> io::Result<Self> {
        Self::accept_with_kernel(stream, tls, timeout, None).await
    }

    /// [`Self::accept`], after which `kernel` encrypts what is sent, if it has the session's cipher.
    ///
    /// # Errors
    /// As that.
    pub async fn accept_with_kernel(
        stream: Stream,
        tls: &ServerTls,
        timeout: Duration,
        kernel: Option<KernelTls>,
    ) -> io::Result<Self> {
        let this = Self::new(stream, Connection::Server(tls.unbuffered_session().map_err(io::Error::other)?));
        let expires = async {
            runtime::sleep(timeout).await;
            Err(io::Error::new(ErrorKind::TimedOut, format!("timed out after {} ms", timeout.as_millis())))
        };
        let turns = HANDSHAKE_TURN.with(Rc::clone);
        match future::or(this.handshake(&turns, kernel), expires).await {
            Ok(()) => Ok(this),
            Err(e) => {
                this.refuse(&e).await;
                Err(e)
            }
        }
    }

    /// Does the client's side of the handshake with the server on `host`. `config` is from [`crate::tls::client_config`].
    ///
    /// # Errors
    /// `InvalidData` with a [`TlsError`] where TLS fails, `UnexpectedEof` where the server leaves.
    pub async fn connect(stream: Stream, config: Arc<ClientConfig>, host: &str) -> io::Result<Self> {
        let name = ServerName::try_from(host.to_owned()).map_err(|e| io::Error::new(ErrorKind::InvalidData, e))?;
        let connection = UnbufferedClientConnection::new(config, name).map_err(TlsError::of_client)?;
        let this = Self::new(stream, Connection::Client(connection));
        this.session()?.handshake()?;
        this.flush().await?;
        // A heartbeat must not queue behind the handshakes of clients.
        this.handshake(&Lock::default(), None).await.inspect_err(|_| this.shutdown())?;
        Ok(this)
    }

    async fn handshake(&self, turns: &Lock, kernel: Option<KernelTls>) -> io::Result<()> {
        while self.session()?.state().is_handshaking() {
            // A copy: the ring's buffer is not held while it waits for its turn.
            let received = self.stream.recv_chunk().await?.as_ref().to_vec();
            if received.is_empty() {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            let turn = turns.lock().await;
            runtime::yield_now().await;
            self.session()?.incoming.push(received.into());
            self.session()?.handshake()?;
            drop(turn);
            self.flush().await?;
        }
        self.session()?.establish(|key| {
            self.kernel_key.set(kernel.and_then(|kernel| KernelKey::install(kernel, &self.stream, key)));
            self.is_encrypted_by_kernel()
        })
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
        tls.principal(self.session()?.state()).map_err(|why| io::Error::new(ErrorKind::InvalidData, why))
    }

    /// Whether [`Self::send_by_kernel`] may be used.
    #[inline]
    pub fn is_encrypted_by_kernel(&self) -> bool {
        self.kernel_key.get().is_some()
    }

    fn session(&self) -> io::Result<RefMut<'_, Session>> {
        RefMut::filter_map(self.session.borrow_mut(), Option::as_deref_mut).map_err(|_| ErrorKind::NotConnected.into())
    }

    pub(super) async fn recv(&self) -> io::Result<Bytes> {
        let mut received = None;
        loop {
            {
                let mut session = self.session()?;
                if let Some(chunk) = received {
                    session.incoming.push(chunk);
                }
                let plaintext = session.read()?;
                if !plaintext.is_empty() || session.is_closed_by_peer() {
                    return Ok(plaintext);
                }
            }
            received = match self.stream.recv_chunk().await? {
                chunk if chunk.is_empty() => return Ok(Bytes::new()),
                chunk => Some(chunk),
            };
        }
    }

    pub(super) async fn recv_exact(&self, len: usize, already: Vec<Bytes>) -> io::Result<Bytes> {
        let mut frame = LargeFrame::new(&self.stream, len);
        already.into_iter().try_for_each(|chunk| frame.fill(&chunk).map(drop))?;
        while let Some(owed) = self.decrypt_into(&mut frame)? {
            let chunk = self.stream.recv_for(&frame, owed).await?;
            self.session()?.incoming.push(chunk);
        }
        Ok(frame.finish(&self.stream))
    }

    /// The least that the peer still has to send for `frame`; `None` when that is complete.
    fn decrypt_into(&self, frame: &mut LargeFrame) -> io::Result<Option<usize>> {
        let mut session = self.session()?;
        session.read_into(frame)?;
        if frame.missing() == 0 {
            if session.incoming.unseen_bytes() <= COPIED_REST_BYTES_MAX {
                session.incoming.release_buffer();
            }
            return Ok(None);
        }
        if session.is_closed_by_peer() {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        // No record is shorter than its plaintext.
        let incoming = &session.incoming;
        Ok(Some(frame.missing().saturating_sub(incoming.held_bytes()).max(incoming.missing_bytes())))
    }

    /// Encrypts and sends a small response, as [`Stream::send_small`] does.
    pub async fn send_small(&self, plaintext: Vec<u8>) -> io::Result<()> {
        if self.is_encrypted_by_kernel() {
            let bytes = plaintext.len();
            return Box::pin(self.send_by_kernel(bytes, async |stream| stream.send_small(plaintext).await)).await;
        }
        let records = {
            let mut session = self.session()?;
            session.reserve(plaintext.len());
            session.write(Message::Data(&plaintext))?;
            session.take_records().into_vec()
        };
        drop(plaintext);
        self.is_sending.set(true);
        self.stream.send_small(records).await.inspect(|()| self.is_sending.set(false))
    }

    /// Lets `send` write `bytes` of plaintext to the socket, where [`Self::is_encrypted_by_kernel`].
    pub async fn send_by_kernel(
        &self,
        bytes: usize,
        send: impl AsyncFnOnce(&Stream) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut key = self.kernel_key.get().ok_or(ErrorKind::Unsupported)?;
        let steps = key.steps_before(bytes, &mut *self.session()?, &self.stream)?;
        self.kernel_key.set(Some(key));
        self.is_sending.set(true);
        kernel::perform(steps, &self.stream).await?;
        send(&self.stream).await.inspect(|()| self.is_sending.set(false))
    }

    /// Encrypts and sends `parts`, one after the other.
    pub async fn send(&self, parts: impl IntoIterator<Item = Part>) -> io::Result<()> {
        let parts: Vec<Part> = parts.into_iter().collect();
        let bytes = parts.iter().map(Part::len).sum();
        if self.is_encrypted_by_kernel() {
            return Box::pin(self.send_by_kernel(bytes, async |stream| send_each(stream, parts).await)).await;
        }
        let is_small = |part: &Part| match part {
            Part::Bytes(bytes) => bytes.len() <= GATHERED_PART_BYTES_MAX,
            Part::File { len, .. } => FetchPath::Auto.copies(*len),
        };
        let capacity = parts.iter().filter(|part| is_small(part)).map(Part::len).sum::<usize>().min(GATHERED_BYTES_MAX);
        let (mut gathered, mut writer) =
            (Buffer::with_capacity(capacity), Writer { tls: self, left: bytes, room: 0, since_yield: 0 });
        for part in parts {
            let gathers = is_small(&part);
            if !gathers || gathered.len() + part.len() > capacity {
                writer.drain(&mut gathered).await?;
            }
            match part {
                Part::Bytes(bytes) if gathers => gathered.extend(&bytes),
                Part::Bytes(bytes) => writer.write(&bytes).await?,
                Part::File { file, position, len } => {
                    if !(gathers && file.read_if_cached(&mut gathered, position, len as usize)) {
                        writer.drain(&mut gathered).await?;
                        let mut chunks = FileChunks::new(&file, position, len.into());
                        while let Some(chunk) = chunks.next(ENCRYPTED_AT_ONCE_BYTES).await? {
                            writer.write(&chunk).await?;
                        }
                    }
                }
            }
        }
        writer.drain(&mut gathered).await?;
        drop(gathered);
        self.flush().await
    }

    /// Sends the records that wait.
    async fn flush(&self) -> io::Result<()> {
        let records = self.session()?.take_records();
        self.is_sending.set(true);
        if (1..=SENT_BY_RING_BYTES_MAX).contains(&records.len()) {
            self.stream.send_one(records.freeze()).await?;
        } else {
            let mut unsent = records.as_ref();
            while !unsent.is_empty() {
                match self.stream.direct().write(unsent)? {
                    0 => self.stream.writable().await?,
                    sent => unsent = &unsent[sent..],
                }
            }
        }
        self.is_sending.set(false);
        Ok(())
    }

    /// The alert that ends the session, if the socket takes it at once.
    fn send_last_records(&self) {
        if let Ok(mut session) = self.session()
            && !self.is_sending.get()
        {
            // The connection ends either way. After a failure, rustls's alert waits instead of this one.
            if !session.state().is_handshaking() {
                let _ = session.write(Message::CloseNotify);
            }
            kernel::send_alerts(session.take_kernel_steps(), &self.stream);
            let records = session.take_records();
            if !records.is_empty() {
                let _ = self.stream.direct().write(records.as_ref());
            }
        }
    }

    pub(super) fn shutdown(&self) {
        self.send_last_records();
        self.stream.shutdown();
    }

    /// The socket, and the session with the plaintext `rest`.
    pub(super) async fn detach(&self, rest: Vec<Bytes>) -> io::Result<(Detached, DetachedSession)> {
        let socket = self.stream.detach(Vec::new()).await?;
        let mut session = self.session.take().ok_or(ErrorKind::NotConnected)?;
        session.put_back(rest.concat());
        session.incoming.release_buffer();
        Ok((socket, DetachedSession { session, kernel_key: self.kernel_key.get() }))
    }
}

/// Encrypts one message of many parts into buffers of bounded size, and sends each when it is full.
struct Writer<'a> {
    tls: &'a TlsStream,
    /// Of the message.
    left: usize,
    /// The plaintext that the present buffer still takes.
    room: usize,
    since_yield: usize,
}

impl Writer<'_> {
    /// A header and the chunk of a file behind it share a buffer.
    const BUFFER_BYTES: usize = ENCRYPTED_AT_ONCE_BYTES + GATHERED_PART_BYTES_MAX;
    /// Each piece may end in a short record, with a header and a tag of its own.
    const PIECE_COST_BYTES: usize = crate::tls::cipher::OVERHEAD_BYTES_MAX;

    async fn write(&mut self, plaintext: &[u8]) -> io::Result<()> {
        for piece in plaintext.chunks(ENCRYPTED_AT_ONCE_BYTES) {
            if piece.len() + Self::PIECE_COST_BYTES > self.room {
                self.next_buffer().await?;
            }
            self.tls.session()?.write(Message::Data(piece))?;
            self.room = self.room.saturating_sub(piece.len() + Self::PIECE_COST_BYTES);
            self.left = self.left.saturating_sub(piece.len());
            self.since_yield += piece.len();
        }
        Ok(())
    }

    async fn drain(&mut self, gathered: &mut Buffer) -> io::Result<()> {
        self.write(Buffer::as_ref(gathered)).await.inspect(|()| gathered.truncate(0))
    }

    async fn next_buffer(&mut self) -> io::Result<()> {
        if self.tls.session()?.has_records() {
            self.tls.flush().await?;
        }
        if self.since_yield >= SENT_PER_TURN_BYTES {
            self.since_yield = 0;
            runtime::yield_now().await;
        }
        // A piece that is not gathered is larger than its cost by far.
        self.room = Self::BUFFER_BYTES.min(self.left + self.left / 32 + Self::PIECE_COST_BYTES);
        self.tls.session()?.reserve(self.room);
        Ok(())
    }
}

async fn send_each(stream: &Stream, parts: Vec<Part>) -> io::Result<()> {
    for part in parts {
        match part {
            Part::Bytes(bytes) => stream.send_one(bytes).await?,
            Part::File { file, position, len } => {
                stream.send_file(&file, position, len.into(), FetchPath::Auto).await?
            }
        }
    }
    Ok(())
}
