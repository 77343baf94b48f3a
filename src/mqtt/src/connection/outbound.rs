//! Messages for a client: their packet ids, flow control, and the steps of QoS 1 and 2.

use super::socket::Output;
use super::withheld::Withheld;
use super::{Connection, End};
use crate::buffers::Charge;
use crate::codec::encode::{self, PublishHead};
use crate::codec::{AckKind, Qos, Reason, Version};
use crate::context::Context;
use crate::delivery::{Delivery, Origin, Ticket};
use crate::sessions::{SAVED_MESSAGES_GUARANTEED, SavedDelivery};
use crate::shared::Groups;
use crate::stats::DropReason;
use corelog_base::TimestampMs;
use corelog_ring::clock;
use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;

/// Each message in flight is a part of every save of its session.
const IN_FLIGHT_MAX: usize = 1024;
/// MQTT 3.1.1 has no Receive Maximum. A Mosquitto bridge acknowledges and discards QoS 2 messages beyond this many.
const V3_EXACTLY_ONCE_WINDOW: usize = 20;
/// So much is encoded for one send.
const OUTPUT_BYTES_MAX: usize = 64 << 10;

/// Lifetimes are in whole seconds, and the way through the log must not use up one of 0.
const EXPIRY_GRACE_MS: i64 = 1000;

/// See the module.
pub(super) struct Outbound {
    /// In the order of sending.
    in_flight: VecDeque<InFlight>,
    /// Of the messages that are not sent yet.
    charge: Charge,
    /// Of `in_flight` itself.
    entries: Charge,
    /// Of all messages in flight.
    bytes: usize,
    /// How many of them have a packet to send.
    unsent: usize,
    last_id: u16,
    /// So many packet ids after `last_id` are known to be unused.
    free_ids: u16,
    /// Of shared subscriptions' messages that are finished.
    tickets: Vec<Ticket>,
}

struct InFlight {
    packet_id: u16,
    /// `None` after PUBREC.
    awaited: Option<Awaited>,
    /// Only until it is sent. The session's next connection reads it from the log.
    delivery: Option<Box<Delivery>>,
    /// Its PUBLISH or PUBREL is to be sent after the save with this number.
    send_after: Option<u64>,
    is_duplicate: bool,
}

/// What is kept of a message until the client has it.
struct Awaited {
    saved: SavedDelivery,
    ticket: Option<Ticket>,
    bytes: usize,
}

impl Awaited {
    fn is_exactly_once(&self) -> bool {
        self.saved.qos == Qos::ExactlyOnce
    }
}

impl Outbound {
    pub fn new(context: &Context) -> Self {
        Self {
            in_flight: VecDeque::new(),
            charge: context.outbound.charge(),
            entries: context.in_flight.charge(),
            bytes: 0,
            unsent: 0,
            last_id: 0,
            free_ids: 0,
            tickets: Vec::new(),
        }
    }

    pub fn count(&self) -> usize {
        self.in_flight.len()
    }

    /// A shared subscription deals its QoS 1 messages again by itself.
    pub fn saved(&self) -> Vec<(u16, Option<SavedDelivery>)> {
        let is_own = |it: &Awaited| it.ticket.is_none() || it.is_exactly_once();
        let own = self.in_flight.iter().filter(|it| it.awaited.as_ref().is_none_or(is_own));
        own.map(|it| (it.packet_id, it.awaited.as_ref().map(|it| it.saved.clone()))).collect()
    }

    /// Of the shared subscriptions' QoS 2 messages in flight.
    pub fn begun_tickets(&self) -> Vec<Ticket> {
        self.in_flight.iter().filter_map(|it| it.awaited.as_ref().filter(|it| it.is_exactly_once())?.ticket).collect()
    }

    /// The bytes of the messages that it keeps in memory, here or in the slice of a shared subscription.
    pub fn held_bytes(&self) -> usize {
        let held = self
            .in_flight
            .iter()
            .filter_map(|entry| entry.awaited.as_ref().filter(|it| it.ticket.is_some() || entry.delivery.is_some()));
        held.map(|it| it.bytes).sum()
    }

    fn push(&mut self, packet_id: u16, delivery: Option<Delivery>, send_after: Option<u64>, is_duplicate: bool) {
        let awaited = delivery.as_ref().map(|it| Awaited { saved: it.saved(), ticket: it.ticket(), bytes: it.bytes() });
        let delivery = delivery.filter(|_| send_after.is_some()).map(Box::new);
        self.bytes += awaited.as_ref().map_or(0, |it| it.bytes);
        self.charge.add(delivery.as_deref().map_or(0, Delivery::bytes));
        self.entries.add(size_of::<InFlight>());
        self.unsent += usize::from(send_after.is_some());
        self.in_flight.reserve_exact(usize::from(self.in_flight.is_empty()));
        self.in_flight.push_back(InFlight { packet_id, awaited, delivery, send_after, is_duplicate });
    }

    fn next_id(&mut self, withheld: &[Withheld]) -> u16 {
        if self.free_ids == 0 {
            let used = self.in_flight.iter().map(|it| it.packet_id).chain(withheld.iter().map(|it| it.packet_id));
            (self.last_id, self.free_ids) = next_free_ids(self.last_id, &used.collect());
        }
        (self.last_id, self.free_ids) = (self.last_id + 1, self.free_ids - 1);
        self.last_id
    }

    fn finish(&mut self, delivery: &Delivery) {
        self.tickets.extend(delivery.ticket());
    }
}

/// The next run of unused packet ids after `last`: the number before it, and its length.
fn next_free_ids(last: u16, used: &BTreeSet<u16>) -> (u16, u16) {
    let before = (last..u16::MAX).chain(0..last).find(|id| !used.contains(&(id + 1))).unwrap_or(0);
    (before, used.range(before + 1..).next().map_or(u16::MAX, |id| id - 1).saturating_sub(before).max(1))
}

fn exactly_once_ticket(delivery: &Delivery) -> Option<Ticket> {
    match delivery.origin {
        Origin::Shared(ticket) if delivery.qos == Qos::ExactlyOnce => Some(ticket),
        _ => None,
    }
}

fn head_of(delivery: &Delivery, packet_id: u16, is_duplicate: bool) -> PublishHead<'_> {
    let message = &delivery.message;
    PublishHead {
        topic: &message.topic,
        qos: delivery.qos,
        retain: delivery.retain,
        is_duplicate,
        packet_id,
        expiry_seconds: message.expires_at.and_then(|_| message.expiry_seconds(clock::now().wall)),
        subscription_ids: &delivery.subscription_ids,
        properties: &message.properties,
        payload_bytes: message.payload.len(),
    }
}

impl Connection {
    /// Takes up what a stored session had in flight: each packet id with what was stored, and what the log has for it.
    pub(super) fn resume_deliveries(
        self: &Rc<Self>,
        stored: impl Iterator<Item = (u16, Option<SavedDelivery>, Option<Delivery>)>,
    ) {
        let mut listed = Vec::new();
        for (packet_id, saved, mut delivery) in stored {
            if packet_id == 0 {
                listed.extend(delivery.map(Delivery::placed));
                continue;
            }
            self.outbound.borrow_mut().last_id = packet_id;
            match delivery.as_ref().and_then(|it| Some((self.obstacle(it)?, it))) {
                Some((DropReason::ReadDenied, it)) => {
                    self.withhold(packet_id, it.saved(), Some(it.message.route));
                    continue;
                }
                Some((reason, _)) => {
                    self.context().count_dropped(reason, 1);
                    delivery = None;
                }
                None => {}
            }
            // For a QoS 2 message that can no longer be sent, PUBREL frees its id. With QoS 1 the client keeps none.
            if delivery.is_some() || saved.is_none_or(|it| it.qos == Qos::ExactlyOnce) {
                self.outbound.borrow_mut().push(packet_id, delivery, Some(0), true);
            }
        }
        self.subscriber.merge(0, listed);
    }

    /// PUBACK, PUBREC or PUBCOMP. One that fits no message in flight is ignored.
    pub(super) fn acknowledged(self: &Rc<Self>, kind: AckKind, packet_id: u16, is_failure: bool) {
        let outbound = &mut *self.outbound.borrow_mut();
        let index = outbound.in_flight.iter().position(|it| it.packet_id == packet_id);
        let Some((index, entry)) = index.and_then(|index| Some((index, outbound.in_flight.get_mut(index)?))) else {
            let is_received = kind == AckKind::PubRec && !is_failure;
            if self.take_withheld(kind, packet_id) {
                let save = self.save_soon();
                if is_received {
                    outbound.push(packet_id, None, Some(save), false);
                }
            } else if is_received {
                let ready = &mut self.inbound.borrow_mut().ready;
                encode::ack(ready, self.version, AckKind::PubRel, packet_id, Reason::PacketIdentifierNotFound);
            }
            return;
        };
        let expected = match &entry.awaited {
            Some(it) if !it.is_exactly_once() => AckKind::PubAck,
            Some(_) => AckKind::PubRec,
            None => AckKind::PubComp,
        };
        if kind != expected {
            return;
        }
        let awaited = entry.awaited.take();
        outbound.charge.subtract(entry.delivery.take().map_or(0, |it| it.bytes()));
        outbound.unsent -= usize::from(entry.send_after.take().is_some());
        if kind == AckKind::PubRec && !is_failure {
            // After PUBREL the client would take the same PUBLISH for a new message.
            entry.send_after = Some(self.save_soon());
            outbound.unsent += 1;
        } else {
            outbound.in_flight.remove(index);
            outbound.entries.subtract(size_of::<InFlight>());
            self.save_later();
        }
        if let Some(Awaited { ticket, bytes, .. }) = awaited {
            outbound.bytes -= bytes;
            outbound.tickets.extend(ticket);
        }
        if outbound.in_flight.is_empty() {
            outbound.in_flight = VecDeque::new();
        }
    }

    /// Encodes what can be sent now.
    pub(super) fn write_deliveries(self: &Rc<Self>, out: &mut Output) {
        let (outbound, window) = (&mut *self.outbound.borrow_mut(), IN_FLIGHT_MAX.min(self.receive_maximum.into()));
        self.write_unsent(outbound, out, window);
        while out.len() < OUTPUT_BYTES_MAX {
            let has_room = || {
                let count = outbound.count();
                count < window
                    && outbound.bytes < self.context().config().queue_bytes_max
                    && outbound.charge.has_room(usize::MAX)
                    && outbound.entries.has_room(usize::MAX)
                    && (count < SAVED_MESSAGES_GUARANTEED
                        || !self.session.is_persistent()
                        || self.subscriber.may_save_more())
            };
            // QoS 0 cannot wait among the messages in flight, and must not overtake them.
            let fits = |it: &Delivery| match it.qos {
                Qos::AtMostOnce => outbound.unsent == 0,
                Qos::ExactlyOnce if self.version == Version::V3 => {
                    outbound.count() < V3_EXACTLY_ONCE_WINDOW && has_room()
                }
                _ => has_room(),
            };
            let is_ready = |it: &Delivery| fits(it) && !self.awaits_acl(it);
            let Some(delivery) = self.subscriber.pop_if(is_ready) else {
                if has_room() {
                    self.subscriber.ask_for_more();
                }
                return;
            };
            let grace_ms = if matches!(delivery.origin, Origin::Retained) { 0 } else { EXPIRY_GRACE_MS };
            let is_expired = delivery.message.expires_at.is_some()
                && delivery.message.is_expired(TimestampMs(clock::now().wall.0 - grace_ms));
            let unread = delivery.ticket().and_then(|it| it.unread);
            match self.obstacle(&delivery).or(is_expired.then_some(DropReason::Expired)) {
                // It would swallow its share of the group's messages.
                Some(DropReason::ReadDenied) if matches!(delivery.origin, Origin::Shared(_)) => {
                    return self.close(End::ByServer(Reason::NotAuthorized));
                }
                _ if exactly_once_ticket(&delivery).is_some_and(|ticket| !self.take_ticket(ticket)) => {}
                _ if unread.is_some() => {
                    self.withhold(0, SavedDelivery { fingerprint: unread.unwrap_or(0), ..delivery.saved() }, None);
                }
                Some(DropReason::ReadDenied) if self.keep_denied(&delivery) => {}
                Some(reason) => {
                    // A message without a topic is the placeholder for a lost one, which is already counted.
                    self.context().count_dropped(reason, (!delivery.message.topic.is_empty()).into());
                    outbound.finish(&delivery);
                }
                None if delivery.qos == Qos::AtMostOnce => {
                    self.write_publish(out, &delivery, 0, false);
                    outbound.finish(&delivery);
                }
                None => self.begin_delivery(outbound, out, delivery),
            }
        }
    }

    /// Notes that the session has a QoS 2 message of a shared subscription. False if it has had it before.
    fn take_ticket(self: &Rc<Self>, ticket: Ticket) -> bool {
        if ticket.is_orphaned {
            // Its slice learns of this only from the stored session.
            self.request_save();
        }
        let mut shares = self.shares.borrow_mut();
        let Some(share) = shares.iter_mut().find(|it| it.id == ticket.share_id) else { return !ticket.is_orphaned };
        let taken = &mut share.taken[usize::from(ticket.index)];
        // Another broker's slice may have moved meanwhile, and its orphans may have come first.
        let is_new = ticket.slice.process == self.context().shared.process_id || ticket.number >= *taken;
        *taken = if is_new { ticket.number + 1 } else { *taken };
        is_new
    }

    fn begin_delivery(self: &Rc<Self>, outbound: &mut Outbound, out: &mut Output, delivery: Delivery) {
        let packet_id = outbound.next_id(&self.withheld.borrow());
        let save = if delivery.qos == Qos::ExactlyOnce { self.save_soon() } else { 0 };
        let send_after = (save > 0 || outbound.unsent > 0).then_some(save);
        if send_after.is_none() {
            self.write_publish(out, &delivery, packet_id, false);
        }
        outbound.push(packet_id, Some(delivery), send_after, false);
    }

    /// A resumed session may have more in flight than its client now takes.
    fn write_unsent(&self, outbound: &mut Outbound, out: &mut Output, window: usize) {
        let unsent =
            outbound.in_flight.iter_mut().take(window).filter(|it| it.send_after.is_some()).take(outbound.unsent);
        for entry in unsent.take_while(|it| it.send_after <= Some(self.session.saved.get())) {
            match entry.delivery.take().inspect(|it| outbound.charge.subtract(it.bytes())) {
                Some(delivery) => self.write_publish(out, &delivery, entry.packet_id, entry.is_duplicate),
                None => encode::ack(&mut out.tail, self.version, AckKind::PubRel, entry.packet_id, Reason::Success),
            }
            entry.send_after = None;
            outbound.unsent -= 1;
        }
    }

    fn write_publish(&self, out: &mut Output, delivery: &Delivery, packet_id: u16, is_duplicate: bool) {
        let head = head_of(delivery, packet_id, is_duplicate);
        out.tail.reserve(head.packet_len(self.version).min(OUTPUT_BYTES_MAX / 16));
        head.write(&mut out.tail, self.version);
        out.push_payload(&delivery.message);
        self.socket.has_sent.set(true);
        self.context().counts().sent[delivery.qos as usize] += 1;
    }

    fn obstacle(&self, delivery: &Delivery) -> Option<DropReason> {
        if !self.clients.access.may_read(&self.user, delivery.message.route) {
            return Some(DropReason::ReadDenied);
        }
        (head_of(delivery, 0, false).packet_len(self.version) > self.packet_bytes_max as usize)
            .then_some(DropReason::TooLarge)
    }

    /// Tells the shared subscriptions which of their messages are finished.
    pub(super) fn return_tickets(&self) {
        let (context, tickets) = (self.context(), std::mem::take(&mut self.outbound.borrow_mut().tickets));
        if !tickets.is_empty() {
            context.tell(context.shared.home_core, move |groups: Rc<Groups>| groups.acknowledge(&tickets));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_of_free_packet_ids_has_no_used_one_and_wraps_around() {
        const MAX: u16 = u16::MAX;
        for (last, used, expected) in [
            (0, vec![], (0, MAX)),
            (2, vec![0, 1, 2, 3, 6], (3, 2)),
            (MAX - 1, vec![MAX, 1, 4], (1, 2)),
            (MAX, vec![3], (0, 2)),
        ] {
            assert_eq!(next_free_ids(last, &BTreeSet::from_iter(used)), expected);
        }
    }
}
