//! Decides which subscriptions take a record.

use super::fanout::Fanout;
use super::large_messages::NoRoom;
use super::subscriber::{Subscriber, Subscription};
use crate::codec::SubscriptionOptions;
use crate::log::{Cursor, Position};
use crate::message::{Message, Publisher, is_retained};
use crate::sessions::{Key, SLICES};
use crate::topics::{TopicIndex, Trie};
use corelog_base::java_hash::partition_of_key;
use corelog_record::Record;
use std::cell::OnceCell;
use std::rc::Rc;
use std::sync::Arc;

/// A record that is offered to subscriptions. It becomes a message only if one takes it.
pub(super) struct Offer<'a> {
    fanout: &'a Fanout,
    topic: TopicIndex,
    pub position: Position,
    pub cursor: Cursor,
    /// It may be from a release that wrote no checksums.
    pub may_lack_checksum: bool,
    record: Record<'a>,
    message: OnceCell<Option<Admitted>>,
}

type Admitted = Result<Arc<Message>, NoRoom>;

impl<'a> Offer<'a> {
    pub fn new(fanout: &'a Fanout, topic: TopicIndex, position: Position, cursor: Cursor, record: Record<'a>) -> Self {
        Self { fanout, topic, position, cursor, may_lack_checksum: false, record, message: OnceCell::new() }
    }

    pub fn next_cursor(&self) -> Cursor {
        self.cursor.after(self.position.offset)
    }

    /// Calls `take` for each subscription that wants the record. Returns how many filters match.
    pub fn make(
        &self,
        trie: &Trie<Rc<Subscription>>,
        mut take: impl FnMut(&Rc<Subscriber>, &Self, SubscriptionOptions),
    ) -> usize {
        let Some(name) = self.record.key.and_then(|key| std::str::from_utf8(key).ok()) else { return 0 };
        let mut count = 0;
        trie.for_each_match(name, &mut |subscription| {
            count += 1;
            if let Some(subscriber) = subscription.subscriber.upgrade().filter(|it| self.is_for(it, subscription)) {
                take(&subscriber, self, subscription.options.get());
            }
        });
        count
    }

    fn publisher(&self) -> Option<Publisher<'a>> {
        Publisher::verified(&self.record, self.may_lack_checksum)
    }

    fn is_for(&self, subscriber: &Subscriber, subscription: &Subscription) -> bool {
        let is_wanted = match &subscriber.key {
            Key::Slice { index, .. } => {
                partition_of_key(self.record.key.unwrap_or_default(), SLICES.into()) == usize::from(*index)
            }
            key if !key.is_client() => is_retained(&self.record) && self.publisher().is_none(),
            client => !subscription.options.get().no_local || self.publisher() != client.publisher(),
        };
        is_wanted && subscription.starts.get(&self.position.partition).is_none_or(|start| *start <= self.cursor.offset)
    }

    /// `None` if the record's key does not belong in its topic.
    pub fn message(&self) -> Option<&Admitted> {
        let admit = || {
            let (routing, Position { partition, offset }) = (&self.fanout.context.shared.routing, self.position);
            let name = routing.name_in(self.topic, (partition, offset), self.record.key)?;
            Some(self.fanout.large_messages.admit_record(self.position, (name, routing.route(name)?), &self.record, 0))
        };
        self.message.get_or_init(admit).as_ref()
    }
}
