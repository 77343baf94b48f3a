//! A request's body, which is received only if the handler asks for it.

use super::Connection;
use super::pool::Phase;
use http::StatusCode;
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use std::rc::Rc;
use zeroize::Zeroizing;

/// If it is not read to its end, the response closes the connection.
pub struct RequestBody {
    incoming: Incoming,
    connection: Rc<Connection>,
}

impl RequestBody {
    pub(super) fn new(incoming: Incoming, connection: Rc<Connection>) -> Self {
        connection.has_unread_body.set(!incoming.is_end_stream());
        Self { incoming, connection }
    }

    /// Whether the head announces no body.
    pub fn is_empty(&self) -> bool {
        self.incoming.is_end_stream()
    }

    /// The length that the head announces; `None` for a chunked body.
    pub fn announced_bytes(&self) -> Option<u64> {
        self.incoming.size_hint().exact()
    }

    /// The whole body. It is wiped when dropped, because it may hold a password.
    ///
    /// # Errors
    /// The status to answer with: 413 beyond the limit, 400 for a body that is malformed or cut short.
    pub async fn read(mut self) -> Result<Zeroizing<Vec<u8>>, StatusCode> {
        self.connection.slot.enter(Phase::Body);
        let body = self.collect_bounded().await;
        self.connection.slot.enter(Phase::Handler);
        self.connection.has_unread_body.set(body.is_err());
        body
    }

    async fn collect_bounded(&mut self) -> Result<Zeroizing<Vec<u8>>, StatusCode> {
        let bytes_max = self.connection.limits.body_bytes_max;
        let announced = usize::try_from(self.incoming.size_hint().lower()).ok().filter(|len| *len <= bytes_max);
        let mut body = Zeroizing::new(Vec::with_capacity(announced.ok_or(StatusCode::PAYLOAD_TOO_LARGE)?));
        while let Some(frame) = self.incoming.frame().await {
            let data = frame.map_err(|_| StatusCode::BAD_REQUEST)?.into_data().unwrap_or_default();
            if body.len() + data.len() > bytes_max {
                return Err(StatusCode::PAYLOAD_TOO_LARGE);
            }
            body.extend_from_slice(&data);
        }
        Ok(body)
    }
}
