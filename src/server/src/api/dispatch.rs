//! From a frame to a running handler.

use super::context::{ConnectionInfo, RequestContext};
use super::reply::Close;
use super::table::{self, ReplyFuture};
use super::timeline::Timeline;
use super::{limits, request_log, throttle};
use crate::shard::Shard;
use bytes::{BufMut, Bytes};
use corelog_protocol::messages::RequestHeader;
use corelog_protocol::{ApiKey, Decoder, Message};
use std::rc::Rc;

/// The header of an answer: the request's correlation id and, where flexible, the empty section of tags.
#[derive(Clone, Copy)]
pub struct ResponseHeader {
    correlation_id: Option<i32>,
    flexible: bool,
}

impl ResponseHeader {
    /// No header: for the raw SASL messages after SaslHandshake v0.
    pub const NONE: Self = Self { correlation_id: None, flexible: false };

    /// For the request of this id.
    pub const fn new(correlation_id: i32, flexible: bool) -> Self {
        Self { correlation_id: Some(correlation_id), flexible }
    }

    /// `None` without a header.
    pub fn correlation_id(self) -> Option<i32> {
        self.correlation_id
    }

    /// Bytes it takes.
    pub fn len(self) -> usize {
        self.correlation_id.map_or(0, |_| size_of::<i32>()) + usize::from(self.flexible)
    }

    /// Writes it behind what is in `out`.
    pub fn put(self, out: &mut impl BufMut) {
        if let Some(id) = self.correlation_id {
            out.put_i32(id);
        }
        if self.flexible {
            out.put_u8(0);
        }
    }
}

/// A request under way: what its answer's header needs, and the handler.
pub struct Started {
    /// What precedes the answer's body.
    pub response_header: ResponseHeader,
    /// Which API.
    pub key: ApiKey,
    /// When it entered each phase.
    pub timeline: Timeline,
    /// For the handler's marks. It holds the request's memory charge, so it is dropped as soon as the handler ends.
    pub context: Option<Rc<RequestContext>>,
    /// Polled once at once; its answer leaves in request order.
    pub reply: ReplyFuture,
}

/// Reads the header of `frame` (without its size) and starts the handler.
pub fn start(shard: &Rc<Shard>, connection: &Rc<ConnectionInfo>, frame: Bytes) -> Result<Started, Close> {
    let (key, version) = peek(&frame)?;
    let api = table::find_served(shard, key).ok_or(Close::UnknownApi(key))?;
    // ApiVersions of any version is answered (KIP-511): v0 tells the client what we speak.
    let supported = api.versions.contains(&version);
    if !supported && api.key != ApiKey::ApiVersions {
        return Err(Close::UnsupportedVersion { key, version });
    }
    let frame_bytes = frame.len();
    let mut decoder = Decoder::with_element_limit(frame, shard.shared.config.network.request_elements_max);
    let header_version = if supported { api.key.request_header_version(version) } else { 1 };
    let header = RequestHeader::decode(&mut decoder, header_version).map_err(Close::Malformed)?;
    let now = shard.now();
    let context = Rc::new(RequestContext {
        shard: shard.clone(),
        connection: connection.clone(),
        api_key: api.key,
        api_version: version,
        client_id: header.client_id.map(|id| connection.own_client_id(&id)),
        now,
        denials: Default::default(),
        charged_bytes: Default::default(),
        marks: Default::default(),
    });
    let flexible = supported && api.key.response_header_version(version) >= 1;
    let span = request_log::is_enabled().then(|| request_log::received(&context, header.correlation_id, frame_bytes));
    let request_time = throttle::begin(&context, frame_bytes);
    let kept = context.clone();
    let mut reply = if supported { limits::admit(api, context, decoder) } else { (api.handle)(context, Bytes::new()) };
    if let Some(bucket) = request_time {
        reply = throttle::timed(shard.clone(), bucket, reply);
    }
    if let Some(span) = span {
        reply = request_log::follow(span, reply);
    }
    Ok(Started {
        response_header: ResponseHeader::new(header.correlation_id, flexible),
        key: api.key,
        timeline: Timeline::new(api.key, now.mono),
        context: Some(kept),
        reply,
    })
}

/// API key and version of the request in `frame`.
pub fn peek(frame: &[u8]) -> Result<(i16, i16), Close> {
    match frame {
        [a, b, c, d, ..] => Ok((i16::from_be_bytes([*a, *b]), i16::from_be_bytes([*c, *d]))),
        _ => Err(Close::Malformed(corelog_protocol::DecodeError::Truncated)),
    }
}
