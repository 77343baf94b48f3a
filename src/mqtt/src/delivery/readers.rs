//! A broker's one reader of a mapped topic, which runs while a core has subscribers for it.

use super::Fanout;
use crate::context::{Context, Unavailable};
use crate::log::{Chunk, Feed, Positions, Sink, Start};
use crate::publishing::Publishing;
use crate::stats::DropReason;
use crate::topics::TopicIndex;
use corelog_base::local::join_all;
use corelog_ring::runtime::{self, Task};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

/// The readers that run on one core.
pub struct Readers {
    publishing: Rc<Publishing>,
    running: RefCell<BTreeMap<TopicIndex, Reader>>,
}

struct Reader {
    feed: Rc<Feed>,
    cores: Rc<RefCell<BTreeSet<usize>>>,
    _task: Task<()>,
}

impl Readers {
    pub fn new(publishing: Rc<Publishing>) -> Rc<Self> {
        Rc::new(Self { publishing, running: RefCell::default() })
    }

    /// The core that reads a topic.
    pub(super) fn core_of(context: &Context, topic: TopicIndex) -> usize {
        topic.0 % context.node.core_count()
    }

    /// From now on `core` gets the topic's records.
    pub(super) fn add(&self, topic: TopicIndex, core: usize) {
        let mut running = self.running.borrow_mut();
        running
            .entry(topic)
            .or_insert_with(|| Reader::start(&self.publishing.context, topic))
            .cores
            .borrow_mut()
            .insert(core);
    }

    pub(super) fn remove(&self, topic: TopicIndex, core: usize) {
        let is_unused = self.running.borrow().get(&topic).is_some_and(|reader| {
            reader.cores.borrow_mut().remove(&core);
            reader.cores.borrow().is_empty()
        });
        if is_unused {
            let stopped = self.running.borrow_mut().remove(&topic);
            drop(stopped);
        }
    }

    /// Waits until the cores have all that was committed before this call, and returns where that
    /// ended and how far they are.
    pub(super) async fn sync(&self, topic: TopicIndex) -> Result<(Positions, Positions), Unavailable> {
        self.publishing.topics.create(self.publishing.context.shared.routing.name(topic)).await?;
        let feed = self.running.borrow().get(&topic).ok_or(Unavailable)?.feed.clone();
        feed.sync().await?;
        Ok((feed.ends(), feed.positions()))
    }
}

impl Reader {
    fn start(context: &Rc<Context>, topic: TopicIndex) -> Self {
        let feed = Feed::new(context.clone(), context.shared.routing.name(topic), Start::End);
        let cores = Rc::<RefCell<BTreeSet<usize>>>::default();
        let (context, receivers) = (context.clone(), cores.clone());
        let sink: Sink = Rc::new(move |chunks| {
            let records = chunks.iter().flat_map(Chunk::records);
            let invalid = records.filter(|(_, _, record)| context.shared.routing.name_in(topic, record.key).is_none());
            context.count_dropped(DropReason::InvalidRecord, invalid.count() as u64);
            let chunks = Arc::new(chunks);
            let dispatch = |core: &usize| {
                let chunks = chunks.clone();
                Box::pin(
                    context.ask(*core, move |fanout: Rc<Fanout>| async move { fanout.dispatch(topic, &chunks).await }),
                )
            };
            let calls = receivers.borrow().iter().map(dispatch).collect();
            Box::pin(async { drop(join_all(calls).await) })
        });
        Self { _task: runtime::spawn(feed.clone().run(sink)), feed, cores }
    }
}
