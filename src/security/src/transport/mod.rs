//! The bytes of a connection, plain or encrypted.

pub mod frame;
mod incoming;
mod kernel;
mod part;
mod session;
#[cfg(test)]
mod tests;
mod tls;

pub use part::Part;
pub use tls::TlsStream;

use bytes::Bytes;
use corelog_ring::net::{Detached, Stream};
use std::io;
use tls::DetachedSession;

/// One connection. Receiving and sending may go on at once; at most one of each at a time.
pub enum Transport {
    /// The socket's bytes as they are.
    Plain(Stream),
    /// Encrypted by rustls, or in the sending direction by the kernel.
    Tls(TlsStream),
}

/// A connection on its way to another core.
pub struct DetachedTransport {
    socket: Detached,
    tls: Option<DetachedSession>,
}

impl Transport {
    /// The next bytes; empty at the end of the stream. Nothing is lost when the future is dropped.
    pub async fn recv(&self) -> io::Result<Bytes> {
        match self {
            Self::Plain(stream) => stream.recv().await,
            Self::Tls(stream) => stream.recv().await,
        }
    }

    /// As [`Stream::recv_exact`].
    pub async fn recv_exact(&self, len: usize, already: Vec<Bytes>) -> io::Result<Bytes> {
        match self {
            Self::Plain(stream) => stream.recv_exact(len, already).await,
            Self::Tls(stream) => stream.recv_exact(len, already).await,
        }
    }

    /// Sends all of `parts`, one after the other.
    pub async fn send(&self, parts: Vec<Bytes>) -> io::Result<()> {
        match self {
            Self::Plain(stream) => stream.send(parts).await,
            Self::Tls(stream) => stream.send(parts.into_iter().map(Part::Bytes)).await,
        }
    }

    /// As [`Stream::send_small`].
    pub async fn send_small(&self, bytes: Vec<u8>) -> io::Result<()> {
        match self {
            Self::Plain(stream) => stream.send_small(bytes).await,
            Self::Tls(stream) => stream.send_small(bytes).await,
        }
    }

    /// Ends both directions at once.
    pub fn shutdown(&self) {
        match self {
            Self::Plain(stream) => stream.shutdown(),
            Self::Tls(stream) => stream.shutdown(),
        }
    }

    /// As [`Stream::detach`].
    pub async fn detach(&self, rest: Vec<Bytes>) -> io::Result<DetachedTransport> {
        Ok(match self {
            Self::Plain(stream) => DetachedTransport { socket: stream.detach(rest).await?, tls: None },
            Self::Tls(stream) => {
                let (socket, session) = stream.detach(rest).await?;
                DetachedTransport { socket, tls: Some(session) }
            }
        })
    }

    /// Goes on with a connection on the calling core.
    pub fn attach(detached: DetachedTransport) -> Self {
        let stream = Stream::attach(detached.socket);
        match detached.tls {
            Some(session) => Self::Tls(TlsStream::attach(stream, session)),
            None => Self::Plain(stream),
        }
    }
}
