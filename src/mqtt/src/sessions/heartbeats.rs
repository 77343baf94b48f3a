//! Which live brokers cannot serve shared subscriptions, because their link to one leader is down.
//!
//! A broker with members writes a heartbeat to the sessions' partition while it reaches the leaders that it reads from. Invariants:
//! - A broker's own heartbeats are its clock. So it judges nobody while it is cut off itself, or while a leader fails for all.
//! - A broker that has written none in its epoch, such as an older release, is never stalled.
//! - A verdict only moves slices, by the usual claims. A wrong one repeats QoS 1 messages, and loses none.

use super::Sessions;
use super::record::{Holder, Key};
use corelog_base::BrokerId;
use std::collections::BTreeMap;
use std::time::Duration;

pub const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);
const MISSED_MAX: u64 = 5;
/// A heartbeat is a tombstone for this slice of no subscription, which older releases ignore.
const SLICE_INDEX: u8 = 1;

#[derive(Default)]
pub(super) struct Heartbeats {
    own_count: u64,
    /// Each other broker's epoch, and `own_count` at its last heartbeat.
    last: BTreeMap<BrokerId, (i64, u64)>,
}

impl Heartbeats {
    fn note(&mut self, own: BrokerId, broker: BrokerId, epoch: i64) {
        if broker == own {
            self.own_count += 1;
        } else {
            self.last.insert(broker, (epoch, self.own_count));
        }
    }

    fn is_stalled(&self, broker: BrokerId, epoch: i64) -> bool {
        self.last.get(&broker).is_some_and(|(known, count)| *known == epoch && self.own_count - count >= MISSED_MAX)
    }
}

impl Sessions {
    /// Returns when the heartbeat is committed or has failed, so that none queue up behind a link that is down.
    pub async fn write_heartbeat(&self) {
        let broker = self.context.broker_id();
        if let Some(epoch) = self.registration(broker).filter(|_| self.context.shared.reaches_all_leaders()) {
            let holder = Holder { process: broker.0.unsigned_abs().into(), id: epoch.cast_unsigned() };
            let _ =
                self.read_back(self.write(&Key::Slice { group: "".into(), index: SLICE_INDEX }, holder, None)).await;
        }
    }

    /// False if the record with this key is no heartbeat.
    pub(super) fn apply_heartbeat(&self, key: &Key, holder: Holder) -> bool {
        if !matches!(key, Key::Slice { group, index: SLICE_INDEX } if group.is_empty()) {
            return false;
        }
        let broker = BrokerId(holder.process as i32);
        self.heartbeats.borrow_mut().note(self.context.broker_id(), broker, holder.id.cast_signed());
        let heartbeats = self.heartbeats.borrow();
        let missed = heartbeats.last.iter().filter(|(_, (_, count))| heartbeats.own_count - count == MISSED_MAX);
        for (other, _) in missed.filter(|(id, _)| broker == self.context.broker_id() && self.is_stalled(**id)) {
            if self.table.borrow().has_members_on(*other) {
                tracing::warn!(broker = %other, "a broker does not reach one of its leaders; taking over its part of MQTT's shared subscriptions");
            }
        }
        true
    }

    pub(super) fn is_stalled(&self, broker: BrokerId) -> bool {
        self.registration(broker).is_some_and(|epoch| self.heartbeats.borrow().is_stalled(broker, epoch))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_is_stalled_from_its_missed_heartbeats_until_its_next_one_or_its_restart() {
        let (mut heartbeats, [own, other, silent]) = (Heartbeats::default(), [1, 2, 3].map(BrokerId));
        heartbeats.note(own, other, 7);
        for _ in 0..MISSED_MAX {
            assert!(!heartbeats.is_stalled(other, 7));
            heartbeats.note(own, own, 5);
        }
        assert!(
            heartbeats.is_stalled(other, 7) && !heartbeats.is_stalled(other, 8) && !heartbeats.is_stalled(silent, 7)
        );
        heartbeats.note(own, other, 7);
        assert!(!heartbeats.is_stalled(other, 7));
    }
}
