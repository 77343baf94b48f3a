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

    /// Waits until the cores have all that was committed before this call, and returns how far they are.
    pub(super) async fn sync(&self, topic: TopicIndex) -> Result<Positions, Unavailable> {
        self.publishing.topics.create(self.publishing.context.shared.routing.name(topic)).await?;
        let feed = self.running.borrow().get(&topic).ok_or(Unavailable)?.feed.clone();
        feed.sync().await?;
        Ok(feed.positions())
    }
}

impl Reader {
    fn start(context: &Rc<Context>, topic: TopicIndex) -> Self {
        let feed = Feed::new(context.clone(), context.shared.routing.name(topic), Start::End);
        let cores = Rc::<RefCell<BTreeSet<usize>>>::default();
        let (context, receivers) = (context.clone(), cores.clone());
        let sink: Sink = Rc::new(move |chunks| Box::pin(dispatch(context.clone(), topic, receivers.clone(), chunks)));
        Self { _task: runtime::spawn(feed.clone().run(sink)), feed, cores }
    }
}

async fn dispatch(context: Rc<Context>, topic: TopicIndex, cores: Rc<RefCell<BTreeSet<usize>>>, chunks: Vec<Chunk>) {
    let (charge, chunks, mut invalid) = (context.fetched.charge(), Arc::new(chunks), 0);
    charge.set(chunks.iter().map(|chunk| chunk.bytes).sum());
    for chunk in chunks.iter() {
        let routing = &context.shared.routing;
        chunk.for_each(|_, _, record| invalid += u64::from(routing.name_in(topic, record.key).is_none())).await;
    }
    context.count_dropped(DropReason::InvalidRecord, invalid);
    let call = |core: &usize| {
        let chunks = chunks.clone();
        Box::pin(context.ask(*core, move |fanout: Rc<Fanout>| async move { fanout.dispatch(topic, &chunks).await }))
    };
    let calls = cores.borrow().iter().map(call).collect();
    join_all(calls).await;
}
