//! An MQTT 3.1, 3.1.1 and 5 broker whose messages are ordinary records (docs/build/MQTT.md).
//!
//! Brokers tell each other nothing directly: sessions and retained messages are records of two compacted topics, which
//! every broker follows. docs/internals/MQTT.md has the design and the formats.

mod access;
mod buffers;
pub mod codec;
mod connection;
mod context;
mod delivery;
mod kafka_retained;
mod log;
mod message;
mod publishing;
mod retained;
mod service;
mod sessions;
mod shared;
mod stats;
mod subscribing;
mod topics;
mod usage;
pub mod websocket;

pub use connection::{ClientInfo, ClientPage, SubscriptionInfo};
pub use service::{EvictError, Mqtt};
pub use sessions::{SessionInfo, SessionPage};
pub use stats::{Counts, DropReason, Metrics};
