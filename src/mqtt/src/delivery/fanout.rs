//! One core's subscriptions, and how far it has had their records.

use super::Readers;
use super::index::Owner;
use super::large_messages::LargeMessages;
use super::offer::Offer;
use super::subscriber::{Subscriber, Subscription};
use crate::context::{Context, Unavailable};
use crate::log::{Cache, Cursor, Cursors, Epochs, FeedState, Position};
use crate::topics::{TopicIndex, Trie};
use bytes::Bytes;
use corelog_base::local::Lock;
use corelog_base::{IdMap, LeaderEpoch, Offset, TopicIdPartition};
use corelog_record::records;
use corelog_ring::runtime;
use smallvec::SmallVec;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::sync::Arc;

/// After so many records and deliveries the subscribers get to send them.
const STEPS_AT_ONCE: usize = 20_000;
/// Each subscriber that reads the log holds fetched records meanwhile.
const CATCH_UPS_MAX: usize = 4;

/// See the module.
pub struct Fanout {
    pub(super) context: Rc<Context>,
    pub(super) cache: Arc<Cache>,
    pub(super) large_messages: Arc<LargeMessages>,
    pub(super) trie: RefCell<Trie<Rc<Subscription>>>,
    followed: RefCell<BTreeMap<TopicIndex, Weak<Followed>>>,
    catch_up_turns: [Lock; CATCH_UPS_MAX],
    /// The subscribers whose queues have more than the guaranteed memory.
    pub(super) holding: RefCell<Vec<Weak<Subscriber>>>,
    /// The subscribers that have joined a shared subscription, by the ids of their connections.
    pub members: RefCell<IdMap<u64, Rc<Subscriber>>>,
}

/// A topic of which this core gets records.
pub(super) struct Followed {
    pub topic: TopicIndex,
    /// The subscriptions have been offered their records before these, and will be offered all later ones.
    pub cursors: RefCell<Cursors>,
    /// Also for the partitions that have had no leader yet, and so have no cursor.
    pub epochs: RefCell<Epochs>,
    /// A log has lost records before its cursor. This no longer changes, so its subscribers store the epochs from before that.
    pub is_truncated: Cell<bool>,
}

/// A filter whose records this core gets, until it is dropped.
pub struct Interest {
    context: Rc<Context>,
    pub(super) filter: Arc<str>,
    pub(super) topics: SmallVec<Rc<Followed>, 1>,
}

/// Records of one partition for one core.
pub(super) struct Matches {
    pub partition: TopicIdPartition,
    pub epoch: Option<LeaderEpoch>,
    /// Each with its place, its own offset and its bytes.
    pub records: Vec<(Cursor, Offset, Bytes)>,
}

impl Interest {
    pub(super) fn is_truncated(&self) -> bool {
        self.topics.iter().any(|it| it.is_truncated.get())
    }
}

impl Drop for Interest {
    fn drop(&mut self) {
        Readers::remove(&self.context, &self.filter, &Owner::Core(self.context.node.core()));
    }
}

/// Each topic once.
pub(super) fn topics_of<'a>(interests: impl IntoIterator<Item = &'a Rc<Interest>>) -> Vec<Rc<Followed>> {
    let mut topics = BTreeMap::new();
    topics.extend(interests.into_iter().flat_map(|it| &it.topics).map(|it| (it.topic, it)));
    topics.into_values().cloned().collect()
}

impl Fanout {
    pub fn new(context: Rc<Context>, cache: Arc<Cache>, large_messages: Arc<LargeMessages>) -> Rc<Self> {
        let (trie, followed, catch_up_turns, holding, members) = Default::default();
        Rc::new(Self { context, cache, large_messages, trie, followed, catch_up_turns, holding, members })
    }

    /// Makes this core get the records that match `filters`.
    pub fn follow<'a>(&self, filters: impl Iterator<Item = &'a str>) -> Vec<Rc<Interest>> {
        let follow = |filter: Arc<str>| {
            let topics = self.context.shared.routing.sources_of(&filter).into_iter();
            let topics =
                topics.map(|topic| self.followed(topic).unwrap_or_else(|| self.start_following(topic))).collect();
            Readers::add(&self.context, &filter, &Owner::Core(self.context.node.core()));
            Rc::new(Interest { context: self.context.clone(), filter, topics })
        };
        filters.map(Arc::from).map(follow).collect()
    }

    /// Waits until this core is past everything that is committed now. A subscription that is then added gets nothing
    /// from before this call, and misses nothing after its return.
    pub async fn sync(&self, interests: &[Rc<Interest>]) -> Result<(), Unavailable> {
        for followed in topics_of(interests) {
            let topic = followed.topic;
            let latest = self.context.ask(Readers::core_of(&self.context, topic), move |it: Rc<Readers>| async move {
                it.sync(topic).await
            });
            self.advance(topic, &latest.await??);
            if followed.is_truncated.get() {
                return Err(Unavailable);
            }
        }
        Ok(())
    }

    pub(super) fn catch_up_turn(&self) -> &Lock {
        &self.catch_up_turns[self.context.next_id() as usize / self.context.node.core_count() % CATCH_UPS_MAX]
    }

    fn followed(&self, topic: TopicIndex) -> Option<Rc<Followed>> {
        self.followed.borrow().get(&topic)?.upgrade()
    }

    fn start_following(&self, topic: TopicIndex) -> Rc<Followed> {
        let followed = Rc::new(Followed {
            topic,
            cursors: RefCell::default(),
            epochs: RefCell::default(),
            is_truncated: false.into(),
        });
        self.followed.borrow_mut().insert(topic, Rc::downgrade(&followed));
        followed
    }

    /// The reader has nothing more for this core before the feed's positions.
    pub(super) fn advance(&self, topic: TopicIndex, FeedState { positions, epochs }: &FeedState) {
        let Some(followed) = self.followed(topic) else { return };
        let (mut cursors, mut known) = (followed.cursors.borrow_mut(), followed.epochs.borrow_mut());
        // What is left out belongs to a deleted topic.
        let exists = |id: &TopicIdPartition| epochs.keys().next().is_none_or(|it| it.topic_id == id.topic_id);
        cursors.retain(|id, _| exists(id));
        known.retain(|id, _| exists(id));
        for (partition, epoch) in epochs {
            known.entry(*partition).and_modify(|it| *it = (*epoch).max(*it)).or_insert(*epoch);
        }
        for (partition, offset) in positions {
            let cursor = cursors.entry(*partition).or_default();
            *cursor = Cursor::at(*offset).max(*cursor);
        }
    }

    /// Ends the topic's subscribers. Their sessions go back to the truncation when they resume.
    pub(super) fn truncate(&self, topic: TopicIndex) {
        let Some(followed) = self.followed.borrow_mut().remove(&topic).and_then(|it| it.upgrade()) else { return };
        followed.is_truncated.set(true);
        self.trie.borrow().for_each(&mut |subscription| {
            if subscription.interest.is_truncated() {
                subscription.subscriber.upgrade().into_iter().for_each(|it| it.set_stale());
            }
        });
    }

    /// Offers the records to the subscriptions. A record that comes again is skipped.
    pub(super) async fn dispatch(&self, topic: TopicIndex, all: Vec<Matches>) {
        let mut steps = 0;
        for Matches { partition, epoch, records } in all {
            if let Some((followed, epoch)) = self.followed(topic).zip(epoch) {
                followed.epochs.borrow_mut().insert(partition, epoch);
            }
            for (cursor, offset, bytes) in records {
                let Some((followed, (record, _))) = self.followed(topic).zip(records::first(&bytes).ok()) else {
                    return;
                };
                if followed.cursors.borrow().get(&partition) <= Some(&cursor) {
                    let offer = Offer::new(self, topic, Position { partition, offset }, cursor, record);
                    followed.cursors.borrow_mut().insert(partition, offer.next_cursor());
                    steps += 1 + offer.make(&self.trie.borrow(), Subscriber::take_live);
                }
                if steps >= STEPS_AT_ONCE {
                    steps = 0;
                    runtime::yield_now().await;
                }
            }
        }
    }
}
