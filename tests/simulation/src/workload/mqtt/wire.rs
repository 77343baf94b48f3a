//! The client's side of MQTT 3.1.1, over a simulated socket.

use crate::node::{MQTT_PORT, Node};
use bytes::{Buf, Bytes};
use corelog::mqtt::codec::{Assembler, Frame};
use corelog::ring::net::{self, Stream};

/// First bytes, without the flags of PUBLISH.
pub const PUBLISH: u8 = 0x30;
pub const PUBACK: u8 = 0x40;
pub const PUBREC: u8 = 0x50;
pub const PUBREL: u8 = 0x62;
pub const PUBCOMP: u8 = 0x70;
pub const SUBACK: u8 = 0x90;
const CONNECT: u8 = 0x10;
const SUBSCRIBE: u8 = 0x82;

/// Every method returns `None` when the connection has ended.
pub struct Connection {
    stream: Stream,
    assembler: Assembler,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    pub topic: String,
    pub payload: Payload,
    pub qos: u8,
    pub retain: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Payload {
    pub number: u32,
    /// Which of its publisher's connections has sent it.
    pub connection: u32,
}

impl Payload {
    pub fn encode(self) -> Vec<u8> {
        [self.number, self.connection].map(u32::to_be_bytes).concat()
    }

    pub fn decode(mut bytes: &[u8]) -> Self {
        Self { number: bytes.get_u32(), connection: bytes.get_u32() }
    }
}

impl Message {
    /// With its packet id.
    pub fn decode(Frame { first_byte, mut body }: Frame) -> (Self, u16) {
        let (len, qos) = (body.get_u16().into(), first_byte >> 1 & 3);
        let topic = String::from_utf8(body.split_to(len).into()).expect("a topic name");
        let id = if qos > 0 { body.get_u16() } else { 0 };
        (Self { topic, payload: Payload::decode(&body), qos, retain: first_byte & 1 == 1 }, id)
    }
}

fn string(bytes: impl AsRef<[u8]>) -> Vec<u8> {
    [&(bytes.as_ref().len() as u16).to_be_bytes(), bytes.as_ref()].concat()
}

impl Connection {
    /// With Session Present. A will is retained, with QoS 1. A user's password is its name.
    pub async fn open(
        broker: &Node,
        client_id: &str,
        is_persistent: bool,
        will: Option<(&str, Payload)>,
        user: Option<&str>,
    ) -> Option<(Self, bool)> {
        let stream = net::connect(&broker.machine.address().to_string(), MQTT_PORT).await.ok()?;
        let mut this = Self { stream, assembler: Assembler::default() };
        let flags = u8::from(!is_persistent) << 1 | will.map_or(0, |_| 0x2c) | user.map_or(0, |_| 0xc0);
        let login = user.map(|user| string(user).repeat(2)).unwrap_or_default();
        let will = will.map(|(topic, payload)| [string(topic), string(payload.encode())].concat()).unwrap_or_default();
        this.send(CONNECT, &[&string("MQTT"), &[4, flags, 0, 0], &string(client_id), &will, &login]).await?;
        match this.receive().await?.body[..] {
            [is_present, 0] => Some((this, is_present == 1)),
            // Server unavailable, or not authorized.
            [0, 3 | 5] => None,
            ref other => panic!("CONNACK {other:?} for {client_id}"),
        }
    }

    pub async fn subscribe(&self, filter: &str, qos: u8) -> Option<()> {
        self.send(SUBSCRIBE, &[&[0xff; 2], &string(filter), &[qos]]).await
    }

    pub async fn publish(&self, message: &Message, id: u16, is_duplicate: bool) -> Option<()> {
        let id = if message.qos > 0 { &id.to_be_bytes()[..] } else { &[] };
        self.send(
            PUBLISH | u8::from(is_duplicate) << 3 | message.qos << 1 | u8::from(message.retain),
            &[&string(&message.topic), id, &message.payload.encode()],
        )
        .await
    }

    pub async fn acknowledge(&self, kind: u8, id: u16) -> Option<()> {
        self.send(kind, &[&id.to_be_bytes()]).await
    }

    async fn send(&self, first_byte: u8, parts: &[&[u8]]) -> Option<()> {
        let body = parts.concat();
        assert!(body.len() < 128, "a length of one byte");
        self.stream.send_one([&[first_byte, body.len() as u8], &body[..]].concat().into()).await.ok()
    }

    /// Nothing is lost when it is dropped.
    pub async fn receive(&mut self) -> Option<Frame> {
        loop {
            if let Some(frame) = self.assembler.next_frame(usize::MAX).expect("a packet") {
                return Some(frame);
            }
            self.assembler.push(Bytes::copy_from_slice(&self.stream.recv().await.ok().filter(|it| !it.is_empty())?));
        }
    }
}
