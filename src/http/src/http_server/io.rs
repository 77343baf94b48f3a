//! A [`Transport`] as hyper's reader and writer.

use super::Connection;
use super::pool::Phase;
use bytes::{Buf, Bytes};
use corelog_ring::runtime;
use futures_lite::future::BoxedLocal;
use hyper::rt::{Read, ReadBufCursor, Write};
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll, ready};

/// The ring sends from memory that it owns, so a response is copied. Other tasks run between two pieces of this size.
const SEND_BYTES_MAX: usize = 128 << 10;

pub(super) struct Io {
    connection: Rc<Connection>,
    /// Received, and not yet taken by hyper.
    received: Bytes,
    sending: Option<BoxedLocal<io::Result<()>>>,
}

impl Io {
    pub fn new(connection: Rc<Connection>) -> Self {
        Self { connection, received: Bytes::new(), sending: None }
    }

    fn poll_sent(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Some(sending) = &mut self.sending else { return Poll::Ready(Ok(())) };
        let sent = ready!(sending.as_mut().poll(cx));
        self.sending = None;
        Poll::Ready(sent)
    }
}

impl Read for Io {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, mut buffer: ReadBufCursor<'_>) -> Poll<io::Result<()>> {
        let Self { connection, received, .. } = self.get_mut();
        if received.is_empty() {
            // A dropped receive loses nothing, and its waker stays registered.
            *received = ready!(pin!(connection.transport.recv()).poll(cx))?;
        }
        if connection.slot.phase() == Phase::Idle {
            connection.slot.enter(Phase::Head);
        }
        let len = received.len().min(buffer.remaining());
        buffer.put_slice(&received[..len]);
        received.advance(len);
        if received.is_empty() {
            // Even an empty slice would hold the ring's buffer.
            *received = Bytes::new();
        }
        Poll::Ready(Ok(()))
    }
}

impl Write for Io {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    /// Otherwise hyper would copy a whole response into its own buffer.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_sent(cx))?;
        let len = parts.iter().map(|part| part.len()).sum::<usize>().min(SEND_BYTES_MAX);
        let mut piece = Vec::with_capacity(len);
        for part in parts {
            piece.extend_from_slice(&part[..part.len().min(len - piece.len())]);
        }
        let connection = self.connection.clone();
        // hyper answers a malformed head by itself.
        if matches!(connection.slot.phase(), Phase::Idle | Phase::Head) {
            connection.slot.enter(Phase::Sending);
        }
        self.sending = Some(Box::pin(async move {
            connection.transport.send(vec![piece.into()]).await?;
            if len == SEND_BYTES_MAX {
                runtime::yield_now().await;
            }
            Ok(())
        }));
        Poll::Ready(Ok(len))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_sent(cx))?;
        if self.connection.slot.phase() == Phase::Sending {
            self.connection.slot.enter(Phase::Idle);
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_flush(cx)
    }
}
