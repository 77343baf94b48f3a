//! A device that publishes or subscribes, and moves to another broker at random or when it gets no answer.

use super::wire::{Connection, Message, PUBACK, PUBCOMP, PUBLISH, PUBREC, PUBREL, Payload, SUBACK};
use crate::cluster::Cluster;
use crate::coverage::count;
use crate::random::{millis, one_in, pause, pick};
use bytes::Buf;
use corelog::mqtt::codec::Frame;
use corelog::peer::before;
use corelog::ring::{clock, sim};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

/// The numbers in a status topic.
pub const OFFLINE: u32 = 0;
pub const ONLINE: u32 = 1;
/// All publishers write its retained message, at the same times.
pub const SETTING: &str = "status/setting";
const TICK_NANOS: u64 = 250_000_000;
/// So few packet ids make a stale one lose a message.
const WINDOW: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Publisher { qos: u8 },
    Subscriber { filter: &'static str },
}

pub struct Device {
    pub name: String,
    pub role: Role,
    pub is_persistent: bool,
    pub state: RefCell<State>,
}

#[derive(Default)]
pub struct State {
    attempts: u32,
    /// The attempts that got a CONNACK.
    pub accepted: Vec<u32>,
    pub is_connected: bool,
    pub has_session: bool,
    pub has_lost_session: bool,
    /// It has begun to publish the numbers below this.
    pub published: u32,
    /// By packet id, in order. `None` after PUBREC.
    pub in_flight: Vec<(u16, Option<Message>)>,
    /// Each with the attempt that received it.
    pub received: Vec<(Message, u32)>,
    unreleased: BTreeSet<u16>,
}

impl Device {
    pub fn topic(&self, kind: &str) -> String {
        format!("{kind}/{}", self.name)
    }

    /// Runs until it is dropped. Once the cluster has healed, it only finishes what it has begun.
    pub async fn run(self: Rc<Self>, cluster: Rc<Cluster>) {
        let mut _left_open = None;
        loop {
            self.state.borrow_mut().attempts += 1;
            let (broker, attempt, status) = (cluster.any_broker(), self.state.borrow().attempts, self.topic("status"));
            let will = matches!(self.role, Role::Publisher { .. })
                .then_some((&*status, Payload { number: OFFLINE, connection: attempt }));
            let patience_ms = if cluster.healed.get() { 10_000 } else { pick(&[600, 4000, 4000]) };
            tracing::info!("{} makes attempt {attempt} at broker {}", self.name, broker.id);
            let opened = before(
                clock::mono().plus_ms(patience_ms),
                Connection::open(
                    broker,
                    &self.name,
                    self.is_persistent,
                    will,
                    will.is_none().then_some(super::access::USER),
                ),
            )
            .await;
            if let Some((mut connection, is_present)) = opened.flatten() {
                tracing::info!("{} is connected", self.name);
                self.note_accepted(is_present);
                self.work(&cluster, &mut connection).await;
                self.state.borrow_mut().is_connected = false;
                _left_open = one_in(2).then_some(connection).inspect(|_| count("MQTT connections left for a takeover"));
            }
            pause(0..pick(&[20, 300, 1500])).await;
        }
    }

    fn note_accepted(&self, is_present: bool) {
        let state = &mut *self.state.borrow_mut();
        state.accepted.push(state.attempts);
        state.has_session &= self.is_persistent;
        state.has_lost_session |= state.has_session && !is_present;
        state.has_session |= self.is_persistent && matches!(self.role, Role::Publisher { .. });
    }

    async fn work(&self, cluster: &Cluster, connection: &mut Connection) -> Option<()> {
        self.begin(connection).await?;
        self.state.borrow_mut().is_connected = true;
        let (leaves_at, mut heard_at) = (clock::mono().plus(millis(300..8000)), clock::mono());
        loop {
            let tick = corelog::base::Instant((clock::mono().0 + 1).next_multiple_of(TICK_NANOS));
            while let Some(frame) = before(tick, connection.receive()).await {
                heard_at = clock::mono();
                self.handle(connection, frame?).await?;
            }
            if cluster.subscribers_stay.get() && matches!(self.role, Role::Subscriber { .. }) {
                continue;
            }
            // As by a Keep Alive, since a broker that has lost power closes nothing.
            if tick > heard_at.plus_ms(if cluster.healed.get() { 8000 } else { 1000 }) {
                return None;
            }
            if cluster.healed.get() {
                continue;
            }
            if tick > leaves_at {
                return None;
            }
            if let Role::Publisher { qos } = self.role
                && self.state.borrow().in_flight.len() < WINDOW
            {
                if one_in(3) {
                    self.publish(connection, SETTING.into(), sim::random(u32::MAX.into()) as u32, 1).await?;
                }
                let number = self.state.borrow().published;
                self.state.borrow_mut().published += 1;
                self.publish(connection, self.topic("data"), number, qos).await?;
            }
        }
    }

    async fn begin(&self, connection: &Connection) -> Option<()> {
        let (in_flight, attempt) = (self.state.borrow().in_flight.clone(), self.state.borrow().attempts);
        for (id, message) in in_flight {
            match message {
                Some(it) => {
                    connection
                        .publish(&Message { payload: Payload { connection: attempt, ..it.payload }, ..it }, id, true)
                        .await?
                }
                None => connection.acknowledge(PUBREL, id).await?,
            }
        }
        match self.role {
            Role::Publisher { .. } => self.publish(connection, self.topic("status"), ONLINE, 1).await,
            Role::Subscriber { .. } if self.state.borrow().has_session && !one_in(4) => Some(()),
            // A session that ends takes its QoS 2 messages along.
            Role::Subscriber { filter } => connection.subscribe(filter, 1 + u8::from(self.is_persistent)).await,
        }
    }

    async fn publish(&self, connection: &Connection, topic: String, number: u32, qos: u8) -> Option<()> {
        let payload = Payload { number, connection: self.state.borrow().attempts };
        let message = Message { retain: topic.starts_with("status/"), topic, payload, qos };
        let id = (1..u16::MAX).find(|id| self.state.borrow().in_flight.iter().all(|(it, _)| it != id))?;
        self.state.borrow_mut().in_flight.extend((qos > 0).then(|| (id, Some(message.clone()))));
        connection.publish(&message, id, false).await
    }

    async fn handle(&self, connection: &Connection, frame: Frame) -> Option<()> {
        tracing::debug!("{} gets {frame:?}", self.name);
        let answer = self.state.borrow_mut().apply(frame);
        match answer {
            Some((kind, id)) => connection.acknowledge(kind, id).await,
            None => Some(()),
        }
    }
}

impl State {
    /// Returns the answer.
    fn apply(&mut self, mut frame: Frame) -> Option<(u8, u16)> {
        if frame.first_byte & 0xf0 == PUBLISH {
            let (message, id) = Message::decode(frame);
            let answer = [None, Some((PUBACK, id)), Some((PUBREC, id))][usize::from(message.qos)];
            if message.qos < 2 || self.unreleased.insert(id) {
                count("MQTT messages delivered");
                self.received.push((message, self.attempts));
            }
            return answer;
        }
        let id = frame.body.get_u16();
        match frame.first_byte {
            PUBACK | PUBCOMP => self.in_flight.retain(|(it, _)| *it != id),
            PUBREC => {
                self.in_flight.iter_mut().find(|(it, _)| *it == id).expect("a PUBREC for a message in flight").1 = None;
                return Some((PUBREL, id));
            }
            PUBREL => {
                self.unreleased.remove(&id);
                return Some((PUBCOMP, id));
            }
            SUBACK => self.has_session |= frame.body[..] != [0x80],
            other => panic!("an MQTT packet that begins with {other:#x}"),
        }
        None
    }
}
