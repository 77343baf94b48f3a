//! MQTT 3.1, 3.1.1 and 5 on the wire: decodes what clients send, and encodes what a server sends. Pure.

mod assembler;
mod decode;
pub(crate) mod encode;
pub(crate) mod properties;
pub(crate) mod proxy;
mod reader;
#[cfg(test)]
mod tests;

pub use assembler::{Assembler, Frame};
pub(crate) use decode::empty_publish;
pub use decode::{decode, decode_connect, version_of};
pub(crate) use reader::{Reader, is_text};

use bytes::Bytes;
use zeroize::Zeroizing;

/// The protocol version of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    /// MQTT 3.1.1, and 3.1.
    V3,
    /// MQTT 5.
    V5,
}

/// Quality of service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Qos {
    /// QoS 0.
    AtMostOnce,
    /// QoS 1.
    AtLeastOnce,
    /// QoS 2.
    ExactlyOnce,
}

impl Qos {
    pub(crate) fn from_number(number: u8) -> Result<Self, ProtocolError> {
        let all = [Self::AtMostOnce, Self::AtLeastOnce, Self::ExactlyOnce];
        all.get(usize::from(number)).copied().ok_or(ProtocolError::malformed("QoS 3"))
    }
}

/// The reason codes of MQTT 5 that this server sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Reason {
    Success = 0x00,
    NoSubscriptionExisted = 0x11,
    UnspecifiedError = 0x80,
    MalformedPacket = 0x81,
    ProtocolError = 0x82,
    UnsupportedProtocolVersion = 0x84,
    ClientIdentifierNotValid = 0x85,
    BadUserNameOrPassword = 0x86,
    NotAuthorized = 0x87,
    ServerUnavailable = 0x88,
    ServerBusy = 0x89,
    ServerShuttingDown = 0x8b,
    BadAuthenticationMethod = 0x8c,
    KeepAliveTimeout = 0x8d,
    SessionTakenOver = 0x8e,
    TopicFilterInvalid = 0x8f,
    TopicNameInvalid = 0x90,
    PacketIdentifierNotFound = 0x92,
    ReceiveMaximumExceeded = 0x93,
    TopicAliasInvalid = 0x94,
    PacketTooLarge = 0x95,
    QuotaExceeded = 0x97,
    MaximumConnectTime = 0xa0,
}

/// Why a connection is closed for what its client sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{cause}")]
pub struct ProtocolError {
    /// For a client of version 5.
    pub reason: Reason,
    /// For the log.
    pub cause: &'static str,
}

impl ProtocolError {
    pub(crate) const fn new(reason: Reason, cause: &'static str) -> Self {
        Self { reason, cause }
    }

    pub(crate) const fn malformed(cause: &'static str) -> Self {
        Self::new(Reason::MalformedPacket, cause)
    }

    pub(crate) const fn violation(cause: &'static str) -> Self {
        Self::new(Reason::ProtocolError, cause)
    }
}

/// What a client may send after CONNECT.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Packet {
    Publish(Publish),
    /// A reason code from 0x80 on makes `is_failure` true.
    Ack {
        kind: AckKind,
        packet_id: u16,
        is_failure: bool,
    },
    Subscribe {
        packet_id: u16,
        filters: Vec<(String, SubscriptionOptions)>,
    },
    Unsubscribe {
        packet_id: u16,
        filters: Vec<String>,
    },
    PingRequest,
    /// Every reason code but 0 keeps the will.
    Disconnect {
        keeps_will: bool,
        session_expiry_seconds: Option<u32>,
    },
}

/// The steps of QoS 1 and 2, with their packet types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AckKind {
    PubAck = 4,
    PubRec = 5,
    PubRel = 6,
    PubComp = 7,
}

/// CONNECT. It has no debug output, because of its password.
pub struct Connect {
    pub version: Version,
    /// MQTT 3.1 has no Session Present, and may set DUP in any packet that is acknowledged.
    pub is_3_1: bool,
    /// The top bit of its protocol level asks for No Local and Retain As Published in all subscriptions.
    pub is_bridge: bool,
    pub client_id: String,
    pub clean_start: bool,
    /// 0 turns the check off.
    pub keep_alive_seconds: u16,
    /// For version 3.1.1, 0 or the maximum, as Clean Session says.
    pub session_expiry_seconds: u32,
    pub receive_maximum: u16,
    pub packet_bytes_max: u32,
    pub has_authentication_method: bool,
    /// With its delay in seconds.
    pub will: Option<(Publish, u32)>,
    pub user: Option<String>,
    pub password: Option<Zeroizing<Vec<u8>>>,
}

/// PUBLISH from a client, or a will.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Publish {
    /// Empty where `alias` stands for it.
    pub topic: String,
    /// A slice of the packet.
    pub payload: Bytes,
    pub qos: Qos,
    pub retain: bool,
    /// 0 for QoS 0.
    pub packet_id: u16,
    /// The flag DUP.
    pub is_duplicate: bool,
    pub alias: Option<u16>,
    pub expiry_seconds: Option<u32>,
    /// The encoded properties that subscribers get unchanged.
    pub properties: Bytes,
}

/// The options of one subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SubscriptionOptions {
    pub qos: Qos,
    pub no_local: bool,
    pub retain_as_published: bool,
    pub retain_handling: RetainHandling,
    /// The Subscription Identifier; 0 for none.
    pub id: u32,
}

/// When a subscription gets the retained messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetainHandling {
    Always,
    IfNew,
    Never,
}

impl SubscriptionOptions {
    pub(crate) fn from_byte(byte: u8, id: u32) -> Result<Self, ProtocolError> {
        let retain_handling = match byte >> 4 {
            0 => RetainHandling::Always,
            1 => RetainHandling::IfNew,
            2 => RetainHandling::Never,
            3 => return Err(ProtocolError::violation("Retain Handling 3")),
            _ => return Err(ProtocolError::malformed("reserved bits in a subscription's options")),
        };
        let qos = Qos::from_number(byte & 3)?;
        Ok(Self { qos, no_local: byte & 4 != 0, retain_as_published: byte & 8 != 0, retain_handling, id })
    }

    pub(crate) fn to_byte(self) -> u8 {
        let flags = u8::from(self.no_local) << 2 | u8::from(self.retain_as_published) << 3;
        self.qos as u8 | flags | (self.retain_handling as u8) << 4
    }
}
