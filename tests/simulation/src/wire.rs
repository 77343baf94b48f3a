//! Kafka's framing over a simulated socket, for the model clients.

use bytes::{Buf, Bytes, BytesMut};
use corelog::base::ErrorCode;
use corelog::protocol::messages::{RequestHeader, ResponseHeader};
use corelog::protocol::{ApiKey, Decoder, Message, Request, encode_to_bytes};
use corelog::ring::net::Stream;

pub struct Connection {
    stream: Stream,
    received: BytesMut,
    /// The correlation ids of the last request and the last response.
    last_request: i32,
    last_response: i32,
    /// Sends the last versions before KIP-890.
    pub uses_old_transactions: bool,
}

impl Connection {
    pub fn new(stream: Stream) -> Self {
        Self { stream, received: BytesMut::new(), last_request: 0, last_response: 0, uses_old_transactions: false }
    }

    /// `None` when the connection has ended.
    pub async fn send_request<R: Request>(&mut self, request: &R) -> Option<()> {
        self.last_request += 1;
        let (version, correlation_id) = (version::<R>(self.uses_old_transactions), self.last_request);
        let header =
            RequestHeader { request_api_key: R::KEY, request_api_version: version, correlation_id, client_id: None };
        self.send([encode(&header, R::API.request_header_version(version)), encode(request, version)]).await
    }

    /// The response to the oldest request in flight; `None` when the connection has ended.
    pub async fn receive_response<R: Request>(&mut self) -> Option<R::Response> {
        let frame = &mut Decoder::new(self.receive().await?);
        self.last_response += 1;
        let header =
            ResponseHeader::decode(frame, R::API.response_header_version(version::<R>(self.uses_old_transactions)));
        assert_eq!(header, Ok(ResponseHeader { correlation_id: self.last_response }));
        Some(R::Response::decode(frame, version::<R>(self.uses_old_transactions)).expect("a well-formed response"))
    }

    pub async fn exchange<R: Request>(&mut self, request: &R) -> Option<R::Response> {
        self.send_request(request).await?;
        self.receive_response::<R>().await
    }

    /// The next frame without its length; `None` when the connection has ended.
    async fn receive(&mut self) -> Option<Bytes> {
        loop {
            if let Some((len, rest)) = self.received.split_first_chunk()
                && rest.len() >= u32::from_be_bytes(*len) as usize
            {
                let len = self.received.get_u32() as usize;
                return Some(self.received.split_to(len).freeze());
            }
            self.received.extend_from_slice(&self.stream.recv().await.ok().filter(|chunk| !chunk.is_empty())?);
        }
    }

    async fn send(&self, [header, body]: [Bytes; 2]) -> Option<()> {
        let len = ((header.len() + body.len()) as u32).to_be_bytes();
        self.stream.send_one([&len[..], &header, &body].concat().into()).await.ok()
    }
}

fn version<R: Request>(uses_old_transactions: bool) -> i16 {
    match R::API {
        // The last version in which a member gets its id without an error.
        ApiKey::JoinGroup | ApiKey::SyncGroup => 3,
        ApiKey::Produce if uses_old_transactions => 11,
        ApiKey::EndTxn | ApiKey::TxnOffsetCommit if uses_old_transactions => 4,
        // Later versions are for brokers.
        ApiKey::AddPartitionsToTxn => 3,
        ApiKey::InitProducerId | ApiKey::TxnOffsetCommit => 5,
        ApiKey::OffsetCommit | ApiKey::OffsetFetch => 9,
        _ => *R::VERSIONS.end(),
    }
}

pub fn encode(message: &impl Message, version: i16) -> Bytes {
    encode_to_bytes(message, version).expect("a message that fits its version")
}

/// `Ok` for error code 0.
pub fn status(code: i16) -> Result<(), ErrorCode> {
    if code == 0 { Ok(()) } else { Err(ErrorCode::from_code(code).expect("one of Kafka's error codes")) }
}
