//! Frames of requests and replies, by corelog's own codec.

use bytes::Bytes;
use corelog::protocol::messages::RequestHeader;
use corelog::protocol::{ApiKey, Encoder, Message, Part, Str, decode_all};
use std::io;

/// A whole frame: size, header, body.
pub fn frame<M: Message>(key: ApiKey, version: i16, body: &M) -> io::Result<Vec<u8>> {
    Ok(frame_parts(key, version, body)?.concat())
}

/// The same in parts, without a copy of large batches.
pub fn frame_parts<M: Message>(key: ApiKey, version: i16, body: &M) -> io::Result<Vec<Bytes>> {
    let header = RequestHeader {
        request_api_key: M::KEY,
        request_api_version: version,
        correlation_id: 1,
        client_id: Some(Str::from("bench")),
    };
    let mut encoder = Encoder::with_capacity(512);
    header.encode(&mut encoder, key.request_header_version(version)).map_err(invalid)?;
    body.encode(&mut encoder, version).map_err(invalid)?;
    Ok(sized_parts(encoder))
}

/// The size of what was encoded, and then its parts.
pub fn sized_parts(encoder: Encoder) -> Vec<Bytes> {
    let mut parts = vec![Bytes::copy_from_slice(&(encoder.len() as u32).to_be_bytes())];
    parts.extend(encoder.finish().into_iter().filter_map(|part| match part {
        Part::Bytes(bytes) => Some(bytes),
        Part::Gap(_) => None,
    }));
    parts
}

/// An error of the codec as an I/O error.
pub fn invalid(error: impl std::fmt::Debug) -> io::Error {
    io::Error::other(format!("{error:?}"))
}

/// The body of a reply without its size.
pub fn parse<M: Message>(key: ApiKey, version: i16, reply: &[u8]) -> io::Result<M> {
    parse_owned(key, version, Bytes::copy_from_slice(reply))
}

/// The same without a copy.
pub fn parse_owned<M: Message>(key: ApiKey, version: i16, reply: Bytes) -> io::Result<M> {
    // Correlation id, and from header version 1 on an empty set of tagged fields.
    let header = if key.response_header_version(version) >= 1 { 5 } else { 4 };
    let body = reply.get(header..).ok_or_else(|| io::Error::other("the response is shorter than its header"))?;
    decode_all(reply.slice_ref(body), version).map_err(invalid)
}
