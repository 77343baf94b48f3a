//! The server's side of WebSocket (RFC 6455), as far as MQTT needs it: binary data without extensions. Pure.

mod frames;
mod handshake;

pub use frames::{CLOSE_FRAME, Decoded, Decoder, binary_header};
pub use handshake::{HEAD_BYTES_MAX, Refusal, upgrade};
