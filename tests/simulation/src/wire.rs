//! Kafka's framing over a simulated socket, for the model clients.

use bytes::{Buf, Bytes, BytesMut};
use corelog::base::ErrorCode;
use corelog::protocol::{Message, encode_to_bytes};
use corelog::ring::net::Stream;

pub struct Connection {
    stream: Stream,
    received: BytesMut,
}

impl Connection {
    pub fn new(stream: Stream) -> Self {
        Self { stream, received: BytesMut::new() }
    }

    /// The next frame without its length; `None` when the connection has ended.
    pub async fn receive(&mut self) -> Option<Bytes> {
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

    pub async fn send(&self, [header, body]: [Bytes; 2]) -> Option<()> {
        let len = ((header.len() + body.len()) as u32).to_be_bytes();
        self.stream.send_one([&len[..], &header, &body].concat().into()).await.ok()
    }
}

pub fn encode(message: &impl Message, version: i16) -> Bytes {
    encode_to_bytes(message, version).expect("a message that fits its version")
}

/// `Ok` for error code 0.
pub fn status(code: i16) -> Result<(), ErrorCode> {
    if code == 0 { Ok(()) } else { Err(ErrorCode::from_code(code).expect("one of Kafka's error codes")) }
}
