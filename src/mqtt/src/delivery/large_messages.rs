//! Bounds the memory of large messages. A connection may always hold one message, so its own limit cannot do that.
//!
//! All subscribers share one copy of a record, which is charged until its last send has ended.

use crate::buffers::GUARANTEED_BYTES;
use crate::log::Position;
use crate::message::Message;
use crate::topics::TopicIndex;
use crate::usage::lock;
use corelog_base::state_budget::Budget;
use corelog_record::Record;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};

/// Above half of the budget, a message may take one such part of the rest. So the largest ones cannot stop all others.
const REST_PARTS: usize = 8;

/// The copies of one broker.
pub struct LargeMessages {
    budget: Budget,
    copies: Mutex<Copies>,
}

#[derive(Default)]
struct Copies {
    by_position: BTreeMap<Position, Weak<Message>>,
    /// How many were alive when the others were last removed.
    alive_count: usize,
}

/// A message has to stay in the log until others are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NoRoom {
    pub bytes: usize,
}

impl LargeMessages {
    pub fn new(budget: Budget) -> Self {
        Self { budget, copies: Mutex::default() }
    }

    pub fn is_short(&self) -> bool {
        self.budget.used() > self.budget.limit() / 2
    }

    /// As [`Self::admit`], without copying a payload that is already in memory.
    pub fn admit_record(
        &self,
        position: Position,
        (name, route): (&str, TopicIndex),
        record: &Record<'_>,
        held: usize,
    ) -> Result<Arc<Message>, NoRoom> {
        let payload = record.value.filter(|it| it.len() > GUARANTEED_BYTES);
        let copy =
            payload.and_then(|payload| self.copy_at(position).filter(|it| it.topic == name && it.payload == payload));
        copy.map_or_else(|| self.admit(position, Message::from_record(name, route, record), held), Ok)
    }

    /// The message at `position`, for a subscriber to hold. One that needs several at once gives the bytes that it has
    /// so far as `held`, so that it does not wait for itself.
    pub fn admit(&self, position: Position, mut message: Message, held: usize) -> Result<Arc<Message>, NoRoom> {
        let bytes = message.bytes();
        if bytes <= GUARANTEED_BYTES {
            return Ok(Arc::new(message));
        }
        let copies = &mut *lock(&self.copies);
        // After a truncation, another record has the same position.
        if let Some(copy) = copies.by_position.get(&position).and_then(Weak::upgrade).filter(|copy| **copy == message) {
            return Ok(copy);
        }
        if !self.has_room(bytes, held) {
            self.budget.add_refusal();
            return Err(NoRoom { bytes });
        }
        message.payload = self.budget.charge(bytes).attach(message.payload);
        let message = Arc::new(message);
        if copies.by_position.len() > 2 * copies.alive_count {
            copies.by_position.retain(|_, copy| copy.strong_count() > 0);
            copies.alive_count = copies.by_position.len();
        }
        copies.by_position.insert(position, Arc::downgrade(&message));
        Ok(message)
    }

    /// Whether a refused message is worth reading again.
    pub fn would_admit(&self, position: Position, refused: NoRoom) -> bool {
        let fits = self.has_room(refused.bytes, 0) || self.copy_at(position).is_some();
        if !fits {
            self.budget.add_refusal();
        }
        fits
    }

    fn copy_at(&self, position: Position) -> Option<Arc<Message>> {
        lock(&self.copies).by_position.get(&position)?.upgrade()
    }

    fn has_room(&self, bytes: usize, held: usize) -> bool {
        self.budget.used().saturating_sub(held) <= self.budget.limit() / 2 || self.budget.has_room(bytes * REST_PARTS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::Qos;
    use corelog_base::{Offset, TopicIdPartition, Uuid};

    fn admit(messages: &LargeMessages, offset: i64, bytes: usize, held: usize) -> Result<Arc<Message>, NoRoom> {
        let partition = TopicIdPartition { topic_id: Uuid::ONE, partition: 0 };
        let message = Message {
            topic: "a".into(),
            route: TopicIndex(0),
            payload: vec![0; bytes].into(),
            properties: Default::default(),
            qos: Qos::AtLeastOnce,
            retain: false,
            needs_checksum: false,
            expires_at: None,
            follows: None,
        };
        messages.admit(Position { partition, offset: Offset(offset) }, message, held)
    }

    #[test]
    fn a_full_budget_refuses_only_further_copies_of_large_messages() {
        let messages = LargeMessages::new(Budget::default().part("large", 1_000_000));
        let first = admit(&messages, 0, 600_000, 0).unwrap();
        assert!(Arc::ptr_eq(&first, &admit(&messages, 0, 600_000, 0).unwrap()));
        assert!(admit(&messages, 0, 600_001, 0).is_err(), "another record at that position");
        assert_eq!([60_000, 40_000].map(|bytes| admit(&messages, 1, bytes, 0).is_ok()), [false, true]);
        let second = admit(&messages, 2, 600_000, first.bytes()).unwrap();
        assert_eq!([5_000, 3_000].map(|bytes| admit(&messages, 3, bytes, 0).is_ok()), [false, true]);
        let being_sent = first.payload.clone();
        drop((first, second));
        assert!(admit(&messages, 4, 600_000, 0).is_err());
        drop(being_sent);
        assert!((4..100).all(|offset| admit(&messages, offset, 2_000_000, 0).is_ok()));
        assert!(lock(&messages.copies).by_position.len() < 10);
    }
}
