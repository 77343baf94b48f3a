//! One core's subscriptions, and how far the records of each topic have been matched against them.

use super::Readers;
use super::large_messages::LargeMessages;
use super::subscriber::{Offer, Subscriber, Subscription};
use crate::context::{Context, Unavailable};
use crate::log::{Chunk, Positions};
use crate::topics::{TopicIndex, Trie};
use corelog_base::local::Lock;
use corelog_base::{IdMap, Offset, ProducerId};
use corelog_record::Record;
use corelog_ring::runtime;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::iter::Peekable;
use std::rc::{Rc, Weak};

/// After so many records and deliveries the subscribers get to send them.
const STEPS_AT_ONCE: usize = 20_000;
/// Each subscriber that catches up reads everyone's records.
const CATCH_UPS_MAX: usize = 4;

/// See the module.
pub struct Fanout {
    pub(super) context: Rc<Context>,
    pub(super) large_messages: LargeMessages,
    pub(super) trie: RefCell<Trie<Rc<Subscription>>>,
    followed: RefCell<BTreeMap<TopicIndex, Weak<Followed>>>,
    pub(super) catch_up_turns: [Lock; CATCH_UPS_MAX],
    /// The subscribers that have joined a shared subscription, by the ids of their connections.
    pub members: RefCell<IdMap<u64, Rc<Subscriber>>>,
}

/// A topic whose records this core gets, for as long as a subscription holds this.
pub struct Followed {
    context: Rc<Context>,
    pub(super) topic: TopicIndex,
    /// The records before these have been offered to the subscriptions.
    pub(super) positions: RefCell<Positions>,
}

impl Drop for Followed {
    fn drop(&mut self) {
        let (topic, core) = (self.topic, self.context.node.core());
        self.context.tell(Readers::core_of(&self.context, topic), move |it: Rc<Readers>| it.remove(topic, core));
    }
}

impl Fanout {
    pub fn new(context: Rc<Context>) -> Rc<Self> {
        let (trie, followed, catch_up_turns, members) = Default::default();
        Rc::new(Self {
            large_messages: LargeMessages::new(context.shared.large_messages.clone()),
            context,
            trie,
            followed,
            catch_up_turns,
            members,
        })
    }

    /// Makes this core get the records that may match `filters`.
    pub fn follow<'a>(&self, filters: impl Iterator<Item = &'a str>) -> Vec<Rc<Followed>> {
        let topics: BTreeSet<_> = filters.flat_map(|filter| self.context.shared.routing.topics_of(filter)).collect();
        topics.into_iter().map(|topic| self.followed(topic).unwrap_or_else(|| self.start_following(topic))).collect()
    }

    /// Waits until this core is past everything that is committed now. A subscription that is then added gets nothing
    /// from before this call, and misses nothing after its return.
    pub async fn sync(&self, topics: &[Rc<Followed>]) -> Result<(), Unavailable> {
        for followed in topics {
            let (topic, core) = (followed.topic, Readers::core_of(&self.context, followed.topic));
            let mut latest =
                self.context.ask(core, move |it: Rc<Readers>| async move { it.sync(topic).await }).await??;
            let mut positions = followed.positions.borrow_mut();
            // What is left out belongs to a deleted topic.
            positions.retain(|id, _| latest.keys().next().is_none_or(|it| it.topic_id == id.topic_id));
            latest.retain(|id, offset| positions.get(id).is_none_or(|known| known < offset));
            positions.append(&mut latest);
        }
        Ok(())
    }

    pub(super) fn followed(&self, topic: TopicIndex) -> Option<Rc<Followed>> {
        self.followed.borrow().get(&topic)?.upgrade()
    }

    fn start_following(&self, topic: TopicIndex) -> Rc<Followed> {
        let followed = Rc::new(Followed { context: self.context.clone(), topic, positions: RefCell::default() });
        self.followed.borrow_mut().insert(topic, Rc::downgrade(&followed));
        let core = self.context.node.core();
        self.context.tell(Readers::core_of(&self.context, topic), move |it: Rc<Readers>| it.add(topic, core));
        followed
    }

    /// Offers the records to the subscriptions. A record that comes again is skipped.
    pub(super) async fn dispatch(&self, topic: TopicIndex, chunks: &[Chunk]) {
        for chunk in chunks {
            let mut records = chunk.records().peekable();
            while self.followed(topic).is_some_and(|followed| !self.dispatch_some(&followed, chunk, &mut records)) {
                runtime::yield_now().await;
            }
        }
    }

    /// Returns whether the chunk is finished.
    fn dispatch_some<'a>(
        &self,
        followed: &Followed,
        chunk: &Chunk,
        records: &mut Peekable<impl Iterator<Item = (Offset, ProducerId, Record<'a>)>>,
    ) -> bool {
        let (trie, mut steps) = (self.trie.borrow(), 0);
        let from = followed.positions.borrow().get(&chunk.partition).copied().unwrap_or(Offset::ZERO);
        while let Some((offset, _, record)) = records.next_if(|_| steps < STEPS_AT_ONCE) {
            let offer = Offer::new(self, followed.topic, chunk.partition, offset, record);
            steps += 1 + if offset >= from { offer.make(&trie, Subscriber::take_live) } else { 0 };
        }
        let next = records.peek().map_or(chunk.next, |(offset, ..)| *offset);
        followed.positions.borrow_mut().insert(chunk.partition, if next < chunk.from { next } else { next.max(from) });
        records.peek().is_none()
    }
}
