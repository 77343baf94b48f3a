//! The bytes of a connection, in plain text or through TLS.

use corelog_base::Instant;
use corelog_ring::clock;
use corelog_ring::plain::Socket;
use corelog_security::tls::TlsError;
pub(super) use corelog_security::tls::advice;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection};
use std::io::{self, ErrorKind, Read, Write};
use std::sync::Arc;

/// A socket and its TLS session. A failure of TLS is an `io::Error` of the kind `InvalidData`.
#[derive(Debug)]
pub(super) struct Transport {
    socket: Socket,
    tls: Option<Box<ClientConnection>>,
}

/// The socket as rustls reads and writes it: reads never wait, writes wait until the deadline.
struct SocketIo<'a>(&'a Socket, Instant);

impl Read for SocketIo<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.0.read(into)?.ok_or_else(|| ErrorKind::WouldBlock.into())
    }
}

impl Write for SocketIo<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write_all(bytes, self.1).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Transport {
    /// The TLS handshake starts with the first write, which the session holds back, and proceeds in the reads after it.
    pub fn new(socket: Socket, host: &str, config: Option<&Arc<ClientConfig>>) -> Result<Self, String> {
        let Some(config) = config else { return Ok(Self { socket, tls: None }) };
        let name = ServerName::try_from(host.to_owned()).map_err(|_| format!("{host} is not a valid name for TLS"))?;
        let session = ClientConnection::new(config.clone(), name).map_err(|error| error.to_string())?;
        Ok(Self { socket, tls: Some(Box::new(session)) })
    }

    /// To wait for only after [`Self::read`] has returned `None`: until then the session may hold data.
    pub fn socket(&self) -> &Socket {
        &self.socket
    }

    /// True while a TLS handshake is incomplete.
    pub fn is_handshaking(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.is_handshaking())
    }

    /// What has arrived: `None` when nothing has, zero when the peer has closed.
    pub fn read(&mut self, into: &mut [u8]) -> io::Result<Option<usize>> {
        let Some(tls) = &mut self.tls else { return self.socket.read(into) };
        // Handshake messages and alerts are small enough for the socket's buffer.
        let mut socket = SocketIo(&self.socket, clock::mono().plus_ms(1000));
        loop {
            match tls.reader().read(into) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                // Frames carry their length, so a missing close_notify hides nothing.
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(Some(0)),
                read => return read.map(Some),
            }
            match tls.read_tls(&mut socket) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(None),
                read => read?,
            };
            let processed = tls.process_new_packets();
            let flushed = flush(tls, &mut socket);
            processed.map_err(TlsError::of_client)?;
            match flushed {
                // The peer has closed. Its alert, which says why, can still be read.
                Err(error) if matches!(error.kind(), ErrorKind::BrokenPipe | ErrorKind::ConnectionReset) => {}
                flushed => flushed?,
            }
        }
    }

    /// Sends all of `bytes`; `TimedOut` when the peer did not take them until then.
    pub fn write_all(&mut self, mut bytes: &[u8], until: Instant) -> io::Result<()> {
        let Some(tls) = &mut self.tls else { return self.socket.write_all(bytes, until) };
        while !bytes.is_empty() {
            match tls.writer().write(bytes)? {
                0 => return Err(ErrorKind::WriteZero.into()),
                taken => bytes = bytes.get(taken..).unwrap_or_default(),
            }
            flush(tls, &mut SocketIo(&self.socket, until))?;
        }
        Ok(())
    }
}

fn flush(tls: &mut ClientConnection, socket: &mut SocketIo<'_>) -> io::Result<()> {
    while tls.wants_write() {
        tls.write_tls(socket)?;
    }
    Ok(())
}

impl Drop for Transport {
    fn drop(&mut self) {
        if let Some(tls) = &mut self.tls {
            tls.send_close_notify();
            // A courtesy that is neither waited for nor missed.
            let _ = flush(tls, &mut SocketIo(&self.socket, Instant::default()));
        }
    }
}
