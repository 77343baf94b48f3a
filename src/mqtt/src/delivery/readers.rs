//! A broker's one reader of a mapped topic. It runs while a subscription or a stored session has a filter for the topic,
//! matches each record once, and gives each core its matches.

use super::fanout::{Fanout, Matches};
use super::index::{Index, Owner, Plan};
use crate::context::{Context, Unavailable, back_off, within};
use crate::log::{
    Cache, Chunk, Cursor, Feed, FeedState, OpenTransactions, Position, Positions, RECORDS_AT_ONCE, Run, Sink, Start,
    Walk,
};
use crate::publishing::Publishing;
use crate::stats::DropReason;
use crate::topics::TopicIndex;
use corelog_base::local::{Lock, join_all};
use corelog_base::{Offset, TopicIdPartition};
use corelog_ring::runtime::{self, Task};
use futures_lite::future::or;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How often a core without matches hears how far the reader is.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// So much of the log is added to the index for one plan.
const SCANNED_OFFSETS_MAX: i64 = 16_384;
const SCANNED_BYTES_MAX: usize = 8 << 20;

/// The readers that run on one core.
pub struct Readers {
    publishing: Rc<Publishing>,
    running: RefCell<BTreeMap<TopicIndex, Running>>,
}

type Running = (Rc<Reader>, Task<()>);

/// What a subscriber that is behind asks of one reader.
#[derive(Default)]
pub(super) struct Query {
    /// With the offsets at which their subscriptions began.
    pub filters: Vec<(Arc<str>, Positions)>,
    pub wanted: Vec<(TopicIdPartition, Range<Offset>)>,
}

struct Reader {
    context: Rc<Context>,
    cache: Arc<Cache>,
    topic: TopicIndex,
    feed: Rc<Feed>,
    index: RefCell<Index>,
    /// With the number of subscriptions on each.
    cores: RefCell<BTreeMap<usize, usize>>,
    transactions: RefCell<BTreeMap<TopicIdPartition, OpenTransactions>>,
    /// One scan of a partition at a time, since it serves all who wait.
    scanning: RefCell<BTreeMap<TopicIdPartition, Rc<Lock>>>,
}

/// By core.
type Outbox = BTreeMap<usize, Vec<Matches>>;

impl Readers {
    pub fn new(publishing: Rc<Publishing>) -> Rc<Self> {
        Rc::new(Self { publishing, running: RefCell::default() })
    }

    /// The core that reads a topic.
    pub(super) fn core_of(context: &Context, topic: TopicIndex) -> usize {
        topic.0 % context.node.core_count()
    }

    /// From any core: the readers match `filter` from now on.
    pub(super) fn add(context: &Context, filter: &Arc<str>, owner: &Owner) {
        Self::tell_all(context, filter, owner, Self::add_here);
    }

    pub(super) fn remove(context: &Context, filter: &Arc<str>, owner: &Owner) {
        Self::tell_all(context, filter, owner, Self::remove_here);
    }

    fn tell_all(context: &Context, filter: &Arc<str>, owner: &Owner, job: fn(&Self, TopicIndex, &str, &Owner)) {
        for topic in context.shared.routing.sources_of(filter) {
            let (filter, owner) = (filter.clone(), owner.clone());
            context.tell(Self::core_of(context, topic), move |it: Rc<Self>| job(&it, topic, &filter, &owner));
        }
    }

    fn add_here(&self, topic: TopicIndex, filter: &str, owner: &Owner) {
        let mut running = self.running.borrow_mut();
        let (reader, _) = running.entry(topic).or_insert_with(|| Reader::start(self, topic));
        reader.index.borrow_mut().add(filter, owner);
        if let Owner::Core(core) = owner {
            *reader.cores.borrow_mut().entry(*core).or_default() += 1;
        }
    }

    fn remove_here(&self, topic: TopicIndex, filter: &str, owner: &Owner) {
        let Ok(reader) = self.reader(topic) else { return };
        reader.index.borrow_mut().remove(filter, owner);
        if let Owner::Core(core) = owner {
            reader.cores.borrow_mut().entry(*core).and_modify(|count| *count -= 1);
        }
        if reader.index.borrow().is_empty() {
            let stopped = self.running.borrow_mut().remove(&topic);
            drop(stopped);
        }
    }

    fn reader(&self, topic: TopicIndex) -> Result<Rc<Reader>, Unavailable> {
        Ok(self.running.borrow().get(&topic).ok_or(Unavailable)?.0.clone())
    }

    /// Waits until the cores have all that was committed before this call, and returns how far they are.
    pub(super) async fn sync(&self, topic: TopicIndex) -> Result<FeedState, Unavailable> {
        let (context, feed) = (&self.publishing.context, self.reader(topic)?.feed.clone());
        let name = context.shared.routing.name(topic);
        if topic.0 < context.shared.routing.topic_count() {
            self.publishing.topics.create(name).await?;
        } else if context.node.with_image(|image| image.topic_by_name(name).is_none()) {
            return Ok(FeedState::default());
        }
        feed.sync().await?;
        Ok(feed.state())
    }

    /// For each wanted partition. `timeout` is for each read of records that the index does not cover yet.
    pub(super) async fn plan(
        &self,
        topic: TopicIndex,
        query: Query,
        timeout: Duration,
    ) -> Vec<Result<Plan, Unavailable>> {
        let mut plans = Vec::new();
        for (partition, offsets) in query.wanted {
            plans.push(async { self.reader(topic)?.plan(partition, offsets, &query.filters, timeout).await }.await);
        }
        plans
    }
}

impl Reader {
    fn start(readers: &Readers, topic: TopicIndex) -> Running {
        let (context, (cores, transactions, scanning)) = (readers.publishing.context.clone(), Default::default());
        let feed = Feed::new(context.clone(), context.shared.routing.name(topic), Start::End);
        let index = RefCell::new(Index::new(context.shared.index.total.clone()));
        let this = Rc::new(Self {
            context,
            cache: readers.publishing.cache.clone(),
            topic,
            feed,
            index,
            cores,
            transactions,
            scanning,
        });
        let reader = this.clone();
        let sink: Sink = Rc::new(move |chunks| Box::pin(reader.clone().dispatch(chunks)));
        let task = runtime::spawn(or(this.feed.clone().run(sink), this.clone().report_progress()));
        (this, task)
    }

    fn cores(&self) -> Vec<usize> {
        self.cores.borrow().iter().filter(|(_, count)| **count > 0).map(|(core, _)| *core).collect()
    }

    /// Also starts the feed if only stored sessions need it.
    async fn report_progress(self: Rc<Self>) {
        let mut reported = Arc::new(FeedState::default());
        loop {
            runtime::sleep(PROGRESS_INTERVAL).await;
            if !self.feed.has_synced() && self.feed.sync().await.is_err() || *reported == self.feed.state() {
                continue;
            }
            reported = Arc::new(self.feed.state());
            for core in self.cores() {
                let (topic, state) = (self.topic, reported.clone());
                self.context.tell(core, move |fanout: Rc<Fanout>| fanout.advance(topic, &state));
            }
        }
    }

    async fn dispatch(self: Rc<Self>, chunks: Vec<Chunk>) {
        let (charge, mut outbox, mut steps) = (self.context.fetched.charge(), Outbox::new(), 0);
        charge.set(chunks.iter().map(|chunk| chunk.bytes).sum());
        for chunk in chunks {
            let (&Chunk { partition, from, next, removed, .. }, generation) =
                (&chunk, self.index.borrow().generation());
            if next < from {
                self.truncate(partition, next);
            }
            self.transactions.borrow_mut().entry(partition).or_default().observe(&chunk, &self.cache);
            let mut walk = Walk::new(&self.context, &self.cache, partition, Cursor::at(from)).with_chunk(chunk.into());
            while let Some(run) = walk.next_run(next).await.transpose() {
                let Ok(run) = run else {
                    back_off().await;
                    continue;
                };
                steps += self.match_run(partition, &run, &mut outbox);
                // Each part of a transaction may keep another fetch in memory.
                if steps >= RECORDS_AT_ONCE || run.is_transactional() {
                    steps = 0;
                    self.send(std::mem::take(&mut outbox)).await;
                    runtime::yield_now().await;
                }
            }
            if removed == 0 {
                self.index.borrow_mut().cover(partition, from..next, generation);
            }
        }
        self.send(outbox).await;
    }

    /// Returns the number of records.
    fn match_run(&self, partition: TopicIdPartition, run: &Run, outbox: &mut Outbox) -> usize {
        let (index, mut count) = (self.index.borrow(), 0);
        for (cursor, offset, record, bytes) in run.records() {
            count += 1;
            let Some(name) = self.context.shared.routing.name_in(self.topic, (partition, offset), record.key) else {
                self.context.count_dropped(DropReason::InvalidRecord, 1);
                continue;
            };
            index.insert(name, Position { partition, offset: cursor.offset }, |core| {
                let all = outbox.entry(core).or_default();
                if all.last().is_none_or(|it| it.partition != partition) {
                    all.push(Matches { partition, epoch: self.feed.epoch(&partition), records: Vec::new() });
                }
                if let Some(matches) = all.last_mut().filter(|it| it.records.last().is_none_or(|last| last.0 < cursor))
                {
                    matches.records.push((cursor, offset, run.share(bytes)));
                }
            });
        }
        count
    }

    async fn send(&self, outbox: Outbox) {
        let topic = self.topic;
        let call = |(core, matches)| {
            Box::pin(
                self.context.ask(core, move |fanout: Rc<Fanout>| async move { fanout.dispatch(topic, matches).await }),
            )
        };
        join_all(outbox.into_iter().map(call).collect()).await;
    }

    fn truncate(&self, partition: TopicIdPartition, end: Offset) {
        let (topic, name) = (self.topic, self.context.shared.routing.name(self.topic));
        tracing::warn!(
            topic = name,
            "{name}-{} was truncated to offset {end}; closing its MQTT subscribers",
            partition.partition
        );
        self.cache.clear();
        self.index.borrow_mut().uncover(partition);
        for core in self.cores() {
            self.context.tell(core, move |fanout: Rc<Fanout>| fanout.truncate(topic));
        }
    }

    async fn plan(
        &self,
        partition: TopicIdPartition,
        wanted: Range<Offset>,
        filters: &[(Arc<str>, Positions)],
        timeout: Duration,
    ) -> Result<Plan, Unavailable> {
        let filters =
            filters.iter().map(|(text, starts)| (&**text, starts.get(&partition).copied().unwrap_or_default()));
        let look_up = || self.index.borrow().plan(partition, wanted.clone(), filters.clone());
        if let Ok(plan) = look_up() {
            return Ok(plan);
        }
        let turn = self.scanning.borrow_mut().entry(partition).or_default().clone();
        let _turn = within(timeout, turn.lock()).await?;
        let Err(gap) = look_up() else { return look_up().map_err(|_| Unavailable) };
        let from = Position { partition, offset: gap.start };
        match within(timeout, self.cache.read(&self.context, from, usize::MAX)).await?? {
            Some(chunk) if chunk.removed == 0 => self.scan(partition, gap, timeout).await?,
            // Nobody knows what was there. The subscriber finds it gone, and counts it.
            chunk => return Ok(Plan::all_of(gap.start..chunk.map_or(gap.end, |it| it.next.min(gap.end)))),
        }
        look_up().map_err(|_| Unavailable)
    }

    /// Matches the first records of `gap` against all filters.
    async fn scan(
        &self,
        partition: TopicIdPartition,
        gap: Range<Offset>,
        timeout: Duration,
    ) -> Result<(), Unavailable> {
        let (generation, end) = (self.index.borrow().generation(), gap.end.min(gap.start.plus(SCANNED_OFFSETS_MAX)));
        let (mut walk, mut bytes) = (Walk::new(&self.context, &self.cache, partition, Cursor::at(gap.start)), 0);
        while (bytes < SCANNED_BYTES_MAX || walk.cursor.offset == gap.start)
            && let Some(run) = within(timeout, walk.next_run(end)).await??
        {
            for (cursor, offset, record, encoded) in run.records() {
                bytes += encoded.len();
                if let Some(name) = self.context.shared.routing.name_in(self.topic, (partition, offset), record.key) {
                    self.index.borrow().insert(name, Position { partition, offset: cursor.offset }, |_| {});
                }
            }
        }
        self.index.borrow_mut().cover(partition, gap.start..walk.cursor.offset, generation);
        Ok(())
    }
}
