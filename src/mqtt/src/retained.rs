//! The cluster's retained messages, in the memory of the home core.

use crate::context::{Context, Unavailable};
use crate::log::{Chunk, Feed, Position, Sink, Start};
use crate::message::Message;
use crate::topics::{covers, is_name, literal_prefix};
use corelog_base::Uuid;
use corelog_base::local::Lock;
use corelog_base::topic::MQTT_RETAINED_TOPIC;
use corelog_ring::{clock, runtime};
use futures_lite::future::{or, ready};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// What an entry takes beside its message and its key.
const ENTRY_BYTES: usize = 160;
/// So many entries are looked at before others have their turn on the core.
const SCANNED_AT_ONCE: usize = 1000;
const EXPIRY_INTERVAL: Duration = Duration::from_secs(60);

/// A retained message, and where its record is.
pub type Entry = (Arc<Message>, Position);

/// See the module.
pub struct Retained {
    context: Rc<Context>,
    pub feed: Rc<Feed>,
    topic_id: Cell<Uuid>,
    /// One search with wildcards at a time, since its result may be as long as the index.
    searching: Lock,
    messages: RefCell<BTreeMap<Box<str>, Entry>>,
}

/// What a retained message is charged.
pub fn charge_of(message: &Message) -> usize {
    ENTRY_BYTES + message.topic.len() + message.bytes()
}

impl Retained {
    pub fn new(context: Rc<Context>) -> Rc<Self> {
        let feed = Feed::new(context.clone(), MQTT_RETAINED_TOPIC, Start::State);
        Rc::new(Self {
            context,
            feed,
            topic_id: Cell::default(),
            searching: Lock::default(),
            messages: RefCell::default(),
        })
    }

    /// Follows the topic until it is dropped.
    pub async fn run(self: Rc<Self>) {
        let this = self.clone();
        let sink: Sink = Rc::new(move |chunks| {
            chunks.iter().for_each(|chunk| this.apply(chunk));
            Box::pin(ready(()))
        });
        or(self.feed.clone().run(sink), self.forget_expired()).await;
    }

    pub fn count(&self) -> usize {
        self.messages.borrow().len()
    }

    /// What the message of this topic is charged; 0 without one.
    pub fn charge_for(&self, topic: &str) -> usize {
        self.messages.borrow().get(topic).map_or(0, |(message, _)| charge_of(message))
    }

    /// For each filter its messages, with all that were committed before this call. `None` for a filter with which they
    /// would be more than `count_max`.
    pub async fn find(
        &self,
        filters: Vec<String>,
        mut count_max: usize,
    ) -> Result<Vec<Option<Vec<Entry>>>, Unavailable> {
        self.feed.sync().await?;
        let mut all = Vec::new();
        for filter in filters {
            let mut found = Vec::new();
            if filter.contains(['+', '#']) {
                let _turn = self.searching.lock().await;
                let take = |entry: &Entry| {
                    found.extend(covers(&filter, &entry.0.topic).then(|| entry.clone()));
                    found.len() <= count_max
                };
                self.scan(literal_prefix(&filter), take).await;
            } else {
                found.extend(self.messages.borrow().get(&*filter).cloned());
            }
            let left = count_max.checked_sub(found.len());
            count_max = left.unwrap_or(count_max);
            all.push(left.map(|_| found));
        }
        Ok(all)
    }

    /// Stops when `visit` returns false.
    async fn scan(&self, prefix: &str, mut visit: impl FnMut(&Entry) -> bool) {
        let mut from = Some(Box::<str>::from(prefix));
        while let Some(first) = from {
            from = {
                let messages = self.messages.borrow();
                let range = messages.range::<str, _>((Bound::Included(&*first), Bound::Unbounded));
                let mut entries = range.take_while(|(name, _)| name.starts_with(prefix));
                let goes_on = entries.by_ref().take(SCANNED_AT_ONCE).all(|(_, entry)| visit(entry));
                entries.next().filter(|_| goes_on).map(|(name, _)| name.clone())
            };
            if from.is_some() {
                runtime::yield_now().await;
            }
        }
    }

    fn apply(&self, chunk: &Chunk) {
        if self.topic_id.replace(chunk.partition.topic_id) != chunk.partition.topic_id || chunk.next < chunk.from {
            self.context.shared.retained.replace(self.context.shared.retained.used_and_limit().0, 0);
            self.messages.take();
        }
        let now = clock::now().wall;
        for (offset, _, record) in chunk.records() {
            let Some(name) = record.key.filter(|key| is_name(key)).and_then(|key| std::str::from_utf8(key).ok()) else {
                continue;
            };
            let route = self.context.shared.routing.route(name).filter(|_| record.value.is_some());
            let position = Position { partition: chunk.partition, offset };
            let message = route.map(|route| Message::from_record(name, route, &record));
            self.set(name, message.filter(|it| !it.is_expired(now)).map(|it| (Arc::new(it), position)));
        }
    }

    fn set(&self, name: &str, entry: Option<Entry>) {
        let new_bytes = entry.as_ref().map_or(0, |(message, _)| charge_of(message));
        self.context.shared.retained.replace(self.charge_for(name), new_bytes);
        match entry {
            Some(entry) => self.messages.borrow_mut().insert(name.into(), entry),
            None => self.messages.borrow_mut().remove(name),
        };
    }

    /// Their records stay: a tombstone could overtake a new message of the same topic.
    async fn forget_expired(&self) {
        loop {
            runtime::sleep(EXPIRY_INTERVAL).await;
            let (now, mut expired) = (clock::now().wall, Vec::new());
            let take = |entry: &Entry| {
                expired.extend(entry.0.is_expired(now).then(|| entry.clone()));
                true
            };
            self.scan("", take).await;
            for (message, position) in expired {
                if self.messages.borrow().get(&*message.topic).is_some_and(|(_, current)| *current == position) {
                    self.set(&message.topic, None);
                }
            }
        }
    }
}
