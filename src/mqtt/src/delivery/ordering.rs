//! Messages that do not come in the order of the log: the retained ones for a new subscription, and those that were
//! committed while it was set up. Each gets a position, so that no older message of its MQTT topic follows it.

use super::{Delivery, Origin, Subscriber};
use crate::codec::Qos;
use crate::context::Unavailable;
use crate::log::{Cursor, Position, Positions, Walk};
use crate::message::Publisher;
use crate::sessions::{SAVED_MESSAGES_GUARANTEED, SavedDelivery};
use crate::topics::Trie;
use corelog_base::{Offset, TopicIdPartition};
use corelog_record::Record;
use std::cell::Cell;
use std::collections::{BTreeSet, VecDeque};

/// So many of the retained messages that wait are stored with a session.
const RETAINED_SAVED_MAX: usize = 1000;

/// A delivery that follows the records before a position, and precedes the others of that partition. Without a position
/// it goes first.
pub type Placed = (Option<Position>, Delivery);

impl Delivery {
    /// At the position that it has by itself.
    pub fn placed(self) -> Placed {
        let follows = self.message.follows.as_deref().map(|&(partition, offset)| Position { partition, offset });
        (if self.origin == Origin::Retained { follows } else { Some(self.position) }, self)
    }
}

impl Subscriber {
    /// How far the core is in a partition that the subscriber follows.
    pub fn live_offset(&self, partition: &TopicIdPartition) -> Option<Offset> {
        Some(self.live_position(partition)?.1.rounded_up())
    }

    /// The messages from `starts` up to `ends` that only the `added` filters match. Beyond the limit of the queue, the
    /// subscriptions begin later. It also fails if there is no memory for one of them.
    pub async fn read_missed(
        &self,
        added: &BTreeSet<&str>,
        starts: &Positions,
        ends: &Positions,
    ) -> Result<VecDeque<Delivery>, Unavailable> {
        let (context, mut trie) = (&self.fanout.context, Trie::default());
        self.for_each_subscription(|filter, options| _ = trie.insert(filter, (added.contains(filter), options)));
        let (charge, mut missed) = (context.outbound.charge(), VecDeque::<Delivery>::new());
        let has_room = Cell::new(true);
        for (&partition, &start) in starts {
            let Some((&end, (topic, _))) = ends.get(&partition).zip(self.live_position(&partition)) else { continue };
            let delivery_of = |offset, record: Record<'_>| {
                let (name, mut matches) =
                    (context.shared.routing.name_in(topic, (partition, offset), record.key)?, Vec::new());
                trie.for_each_match(name, &mut |it| matches.push(*it));
                let is_new = matches.iter().all(|(is_added, _)| *is_added);
                matches.retain(|(_, it)| {
                    is_new && (!it.no_local || Publisher::verified(&record, false) != self.key.publisher())
                });
                let route = matches.first().and_then(|_| context.shared.routing.route(name))?;
                let position = Position { partition, offset };
                let admitted = self.fanout.large_messages.admit_record(position, (name, route), &record, 0);
                let message = admitted.inspect_err(|_| has_room.set(false)).ok()?;
                let mut delivery = Delivery::new(message, position, Origin::Listed);
                matches.into_iter().for_each(|(_, options)| delivery.add_subscription(options));
                Some(delivery)
            };
            let mut take = |delivery: Delivery| {
                while !charge.has_room(context.config().queue_bytes_max)
                    && let Some(oldest) = missed.pop_front()
                {
                    charge.subtract(oldest.bytes());
                }
                charge.add(delivery.bytes());
                missed.push_back(delivery);
            };
            let mut walk = Walk::new(context, &self.fanout.cache, partition, Cursor::at(start));
            while let Some(run) = walk.next_run(end).await? {
                run.records().filter_map(|(_, offset, record, _)| delivery_of(offset, record)).for_each(&mut take);
            }
        }
        if has_room.get() { Ok(missed) } else { Err(Unavailable) }
    }

    /// Queues deliveries, whatever the limit, behind the first `index` ones. The core must not be before a position.
    pub fn merge(&self, index: usize, mut placed: Vec<Placed>) {
        placed.sort_by_key(|(position, _)| *position);
        let (behind, mut ready) = (self.behind.borrow(), Vec::with_capacity(placed.len()));
        for (position, delivery) in placed {
            match position.filter(|it| behind.get(&it.partition).is_some_and(|lag| lag.next.offset < it.offset)) {
                Some(position) => {
                    self.queued_retained.add(delivery.bytes());
                    self.held.borrow_mut().insert((position, self.fanout.context.next_id()), delivery);
                }
                None => {
                    self.charge_for(&delivery).add(delivery.bytes());
                    ready.push((position, delivery));
                }
            }
        }
        let mut queue = self.queue.borrow_mut();
        let index = index.min(queue.len());
        let later = queue
            .split_off(index)
            .into_iter()
            .map(|it| (it.cursor().map(|at| Position { offset: at.offset, ..it.position }), it));
        let merged = interleave(later.collect(), ready);
        queue.extend(merged);
        self.wakeup.wake();
    }

    /// The waiting deliveries that a session does not find again by its positions.
    pub(super) fn saved_deliveries(&self) -> Vec<SavedDelivery> {
        let (queue, held) = (self.queue.borrow(), self.held.borrow());
        let mut retained = 0..if self.may_save_more() { RETAINED_SAVED_MAX } else { SAVED_MESSAGES_GUARANTEED };
        let (mut saved, mut passed) = (Vec::new(), Positions::new());
        let held = held.iter().map(|((position, _), delivery)| (Some(*position), delivery));
        for (held_for, delivery) in queue.iter().map(|delivery| (None, delivery)).chain(held) {
            match delivery.origin {
                Origin::Log(cursor) => _ = passed.insert(delivery.position.partition, cursor.offset.plus(1)),
                _ if delivery.qos == Qos::AtMostOnce => {}
                Origin::Listed => saved.push(delivery.saved()),
                Origin::Retained if retained.next().is_some() => {
                    let partition = delivery.message.follows.as_deref().map(|(partition, _)| *partition);
                    let queued_after =
                        partition.and_then(|partition| Some(Position { partition, offset: *passed.get(&partition)? }));
                    saved.push(SavedDelivery { follows: held_for.or(queued_after), ..delivery.saved() });
                }
                Origin::Retained | Origin::Shared(_) => {}
            }
        }
        saved
    }

    /// Queues the deliveries that were held for the records before `offset`.
    pub(super) fn release_held(&self, partition: TopicIdPartition, offset: Offset) {
        let (first, last) = (Position { partition, offset: Offset(i64::MIN) }, Position { partition, offset });
        let mut held = self.held.borrow_mut();
        while let Some(key) = held.range((first, 0)..=(last, u64::MAX)).next().map(|(key, _)| *key)
            && let Some(delivery) = held.remove(&key)
        {
            self.queued_retained.subtract(delivery.bytes());
            self.push(delivery);
        }
    }
}

/// Puts each of `placed` behind the last of `queued` that is before it in its partition, or else at the front.
fn interleave<T>(queued: Vec<(Option<Position>, T)>, placed: Vec<(Option<Position>, T)>) -> impl Iterator<Item = T> {
    let mut positions = Vec::from_iter(queued.iter().enumerate().filter_map(|(index, it)| Some((it.0?, index))));
    positions.sort_unstable();
    let place_of = |position: Option<Position>| {
        let position = position?;
        let (before, index) = positions[..positions.partition_point(|(it, _)| *it < position)].last()?;
        (before.partition == position.partition).then_some(*index)
    };
    let mut all = Vec::from_iter(placed.into_iter().map(|(position, it)| ((place_of(position), true), it)));
    all.extend(queued.into_iter().enumerate().map(|(index, (_, it))| ((Some(index), false), it)));
    all.sort_by_key(|(place, _)| *place);
    all.into_iter().map(|(_, it)| it)
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::Uuid;

    #[test]
    fn a_placed_delivery_follows_the_older_records_of_its_partition_and_no_newer_one() {
        let at = |partition, offset| {
            Some(Position { partition: TopicIdPartition { topic_id: Uuid::ONE, partition }, offset: Offset(offset) })
        };
        let queued = vec![(at(1, 5), "b5"), (at(0, 3), "a3"), (None, "shared"), (at(0, 4), "a4"), (at(1, 6), "b6")];
        let placed = vec![(None, "first"), (at(0, 4), "A4"), (at(0, 9), "A9"), (at(1, 5), "B5"), (at(2, 9), "C9")];
        let merged = Vec::from_iter(interleave(queued, placed));
        assert_eq!(merged, ["first", "B5", "C9", "b5", "a3", "A4", "shared", "a4", "A9", "b6"]);
    }
}
