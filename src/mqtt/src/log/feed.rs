//! Follows all partitions of a topic, with one long poll for each leader.
//!
//! As a Kafka consumer does, it checks its position with each new leader before it fetches.

use super::requests::{Awaited, FETCH, chunk_of, high_watermarks, report};
use super::{Chunk, Epochs, Position, Positions};
use crate::context::{Context, OPERATION_TIMEOUT, Unavailable, back_off, within};
use crate::stats::DropReason;
use corelog_base::local::{Event, Lock, Sender, oneshot};
use corelog_base::services::{Failure, ServiceKind};
use corelog_base::{BrokerId, ErrorCode, LeaderEpoch, Offset, TopicIdPartition, Uuid};
use corelog_cluster::peer::leader::{FetchOptions, Fetched, Leader, fetch_request};
use corelog_metadata::TopicImage;
use corelog_protocol::Str;
use corelog_ring::{clock, runtime};
use corelog_server::local::{BrokerConnection, REQUEST_TIMEOUT};
use futures_lite::future::{BoxedLocal, or};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

const FETCH_WAIT: Duration = Duration::from_secs(5);
/// The same while another partition of the leader waits for its check.
const SHORT_FETCH_WAIT: Duration = Duration::from_millis(50);
/// How often waiters that have given up are forgotten.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(5);

/// Takes chunks in the order of each partition. If its future is dropped, it gets the same records again.
pub type Sink = Rc<dyn Fn(Vec<Chunk>) -> BoxedLocal<()>>;

/// What a feed reads.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Start {
    /// All of partition 0, and all of it again after a truncation.
    State,
    /// What is committed after the first [`Feed::sync`].
    End,
}

/// How far a feed is. A partition with only an epoch has had no leader yet, and is read from the end of that epoch.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct FeedState {
    pub positions: Positions,
    pub epochs: Epochs,
}

/// See the module.
pub struct Feed {
    context: Rc<Context>,
    topic: Str,
    start: Start,
    /// The sink has taken everything before these. A partition without an epoch is read from its beginning.
    positions: RefCell<Positions>,
    epochs: RefCell<Epochs>,
    waiting: RefCell<Vec<(Position, Sender<()>)>>,
    syncing: Lock,
    syncs_begun: Cell<u64>,
    /// The number of the last one that succeeded.
    last_sync: Cell<u64>,
    synced: Event,
}

impl Feed {
    pub fn new(context: Rc<Context>, topic: &str, start: Start) -> Rc<Self> {
        let (positions, epochs, waiting, syncing, syncs_begun, last_sync, synced) = Default::default();
        Rc::new(Self {
            context,
            topic: topic.into(),
            start,
            positions,
            epochs,
            waiting,
            syncing,
            syncs_begun,
            last_sync,
            synced,
        })
    }

    pub fn state(&self) -> FeedState {
        FeedState { positions: self.positions.borrow().clone(), epochs: self.epochs.borrow().clone() }
    }

    pub fn epoch(&self, partition: &TopicIdPartition) -> Option<LeaderEpoch> {
        self.epochs.borrow().get(partition).copied()
    }

    /// Whether a call of [`Self::sync`] has succeeded.
    pub fn has_synced(&self) -> bool {
        self.last_sync.get() > 0
    }

    pub fn position(&self, partition: &TopicIdPartition) -> Offset {
        self.positions.borrow().get(partition).copied().unwrap_or_default()
    }

    /// Returns when the sink has taken everything that was committed before this call. Concurrent calls share a
    /// request. A feed from the end does not wait for partitions that have no leader, and only briefly for those that do not answer.
    pub async fn sync(&self) -> Result<(), Unavailable> {
        let begun_before = self.syncs_begun.get();
        let in_turn = async {
            let _turn = self.syncing.lock().await;
            if self.last_sync.get() > begun_before {
                return Ok(());
            }
            self.syncs_begun.set(self.syncs_begun.get() + 1);
            let image = self.topic_image().ok_or(Unavailable)?;
            let partitions = Vec::from_iter(self.partitions(&image).map(|it| it.id));
            let awaited = match self.start {
                Start::State => Awaited::All,
                Start::End if self.has_synced() => Awaited::Responsive,
                Start::End => Awaited::WithLeader,
            };
            let ends = high_watermarks(&self.context, &partitions, awaited).await?;
            let known = Vec::from_iter(ends.iter().filter_map(|(id, (offset, epoch))| Some((*id, (*offset)?, *epoch))));
            if awaited == Awaited::WithLeader {
                let epoch_of = |it: &Leader| match ends.get(&it.id) {
                    Some((Some(_), epoch)) => *epoch,
                    // Its leader has committed nothing yet.
                    Some((None, epoch)) => LeaderEpoch(epoch.0 - 1),
                    None => it.epoch,
                };
                self.epochs.replace(self.partitions(&image).map(|it| (it.id, epoch_of(&it))).collect());
                self.positions.replace(known.iter().map(|(id, offset, _)| (*id, *offset)).collect());
            }
            for (partition, offset, epoch) in known {
                self.add_if_new(partition, epoch);
                self.reach(Position { partition, offset }).await;
            }
            self.last_sync.set(self.syncs_begun.get());
            self.synced.notify();
            Ok(())
        };
        within(OPERATION_TIMEOUT, Box::pin(in_turn)).await?
    }

    fn add_if_new(&self, partition: TopicIdPartition, epoch: LeaderEpoch) {
        if self.epoch(&partition).is_none() {
            self.epochs.borrow_mut().insert(partition, epoch);
            self.positions.borrow_mut().entry(partition).or_default();
        }
    }

    /// Returns when the sink has taken everything before `position`. The caller sets a deadline.
    pub async fn reach(&self, position: Position) {
        if self.position(&position.partition) < position.offset {
            let (sender, reached) = oneshot();
            self.waiting.borrow_mut().push((position, sender));
            let _ = reached.await;
        }
    }

    /// Reads until it is dropped.
    pub async fn run(self: Rc<Self>, sink: Sink) {
        while self.start == Start::End && self.last_sync.get() == 0 {
            self.synced.listen().await;
        }
        let mut failure = None;
        loop {
            let image = self.topic_image();
            if self.start == Start::State && image.is_some() {
                self.warn_unless_compacted();
            }
            let mut by_leader: BTreeMap<BrokerId, Vec<Leader>> = BTreeMap::new();
            for leader in image.iter().flat_map(|image| self.partitions(image)) {
                by_leader.entry(leader.broker).or_default().push(leader);
            }
            let leaderless = by_leader.remove(&BrokerId::NONE);
            self.update_health(&mut failure, leaderless.map(|_| ErrorCode::LeaderNotAvailable));
            let exists = |id: &TopicIdPartition| image.as_ref().is_some_and(|image| image.id == id.topic_id);
            let deleted = self.positions.borrow().keys().find(|id| !exists(id)).map(|id| id.topic_id);
            deleted.filter(|_| self.start == Start::End).into_iter().for_each(warn_of_deleted_topic);
            self.positions.borrow_mut().retain(|id, _| exists(id));
            self.epochs.borrow_mut().retain(|id, _| exists(id));
            let follow = |(broker, led)| runtime::spawn(self.clone().follow(broker, led, sink.clone()));
            let _tasks: Vec<_> = by_leader.into_iter().map(follow).collect();
            while self.topic_image().as_ref().map(Arc::as_ptr) == image.as_ref().map(Arc::as_ptr) {
                or(self.context.node.image_changed(), runtime::sleep(CLEANUP_INTERVAL)).await;
                self.wake_waiters();
            }
        }
    }

    fn update_health(&self, failure: &mut Option<Failure>, error: Option<ErrorCode>) {
        *failure = error.map(|error| {
            let (health, reason) =
                (&self.context.node.shared().service_health, format!("{} cannot be read: {error}", self.topic));
            health.report_retriable(ServiceKind::Mqtt, reason, failure.take(), clock::mono())
        });
    }

    /// Someone else may have created the topic.
    fn warn_unless_compacted(&self) {
        let is_compacted = |config: (&str, &str)| config == ("cleanup.policy", "compact");
        if !self.context.node.with_image(|image| image.topic_overrides(&self.topic).any(is_compacted)) {
            tracing::warn!(
                topic = %self.topic,
                "set cleanup.policy=compact on this topic, or retention deletes MQTT sessions or retained messages"
            );
        }
    }

    fn topic_image(&self) -> Option<Arc<TopicImage>> {
        self.context.node.with_image(|image| image.topic_by_name(&self.topic).cloned())
    }

    fn partitions<'a>(&self, image: &'a TopicImage) -> impl Iterator<Item = Leader> + use<'a> {
        let partitions = image.partitions.iter().take(if self.start == Start::State { 1 } else { usize::MAX });
        Leader::all_in_topic(image, partitions.map(|(index, _)| *index))
    }

    async fn follow(self: Rc<Self>, broker: BrokerId, mut led: Vec<Leader>, sink: Sink) {
        let (mut connection, mut failure) = (BrokerConnection::default(), None);
        let (partitions, mut unreachable) = (Vec::from_iter(led.iter().map(|it| it.id)), None);
        let mut set_reached = |is_reached: bool| {
            if is_reached {
                unreachable = None;
            } else {
                unreachable.get_or_insert_with(|| self.context.shared.report_unreachable(partitions.clone()));
            }
        };
        led.iter().for_each(|it| self.add_if_new(it.id, it.epoch));
        let mut unchecked = Vec::from_iter(led.extract_if(.., |it| self.epoch(&it.id) != Some(it.epoch)));
        loop {
            if !unchecked.is_empty() {
                self.check_positions(&unchecked, &sink).await;
                led.extend(unchecked.extract_if(.., |it| self.epoch(&it.id) == Some(it.epoch)));
            }
            if led.is_empty() {
                self.update_health(&mut failure, Some(ErrorCode::NetworkException));
                set_reached(false);
                back_off().await;
                continue;
            }
            // A full response leaves out the last partitions, so they take turns.
            led.rotate_left(1);
            let wait = if unchecked.is_empty() { FETCH_WAIT } else { SHORT_FETCH_WAIT };
            let (chunks, error) = self.fetch(&mut connection, broker, &led, wait).await;
            self.update_health(&mut failure, error);
            set_reached(error != Some(ErrorCode::NetworkException));
            let ends: Vec<_> = chunks.iter().map(|chunk| (chunk.partition, chunk.next)).collect();
            if !chunks.is_empty() {
                sink(chunks).await;
                self.positions.borrow_mut().extend(ends);
                self.wake_waiters();
            } else if error.is_some() {
                back_off().await;
            }
            // A fetch from this core's own partitions may complete without ever waiting.
            runtime::let_others_run().await;
        }
    }

    /// Takes the partitions to their leaders' epochs, and tells the sink of those that were truncated.
    async fn check_positions(&self, leaders: &[Leader], sink: &Sink) {
        let epochs = Vec::from_iter(leaders.iter().filter_map(|it| Some((it, self.epoch(&it.id)?))));
        let (ends, mut truncated) = (Positions::from_iter(self.context.client.epoch_ends(&epochs).await), Vec::new());
        for (leader, &end) in leaders.iter().filter_map(|it| Some((it, ends.get(&it.id)?))) {
            self.epochs.borrow_mut().insert(leader.id, leader.epoch);
            let mut positions = self.positions.borrow_mut();
            let position = positions.entry(leader.id).or_insert(end);
            if end < *position {
                let next = if self.start == Start::State { Offset::ZERO } else { end };
                truncated.push(Chunk::empty(leader.id, std::mem::replace(position, next), next));
            }
        }
        if !truncated.is_empty() {
            sink(truncated).await;
        }
        self.wake_waiters();
    }

    /// The chunks that advance, and the error of a partition that failed.
    async fn fetch(
        &self,
        connection: &mut BrokerConnection,
        broker: BrokerId,
        led: &[Leader],
        wait: Duration,
    ) -> (Vec<Chunk>, Option<ErrorCode>) {
        let from = |partition| Position { partition, offset: self.position(&partition) };
        let positions: Vec<_> = led.iter().map(|leader| (leader, self.position(&leader.id))).collect();
        let request = fetch_request(&positions, FetchOptions { wait, ..FETCH });
        let response = self.context.client.send_over(connection, broker, &request, wait + REQUEST_TIMEOUT).await;
        let answers = response.ok().and_then(|mut response| response.responses.pop()).unwrap_or_default().partitions;
        let (mut chunks, mut last_error) = (Vec::new(), answers.is_empty().then_some(ErrorCode::NetworkException));
        for data in answers {
            let partition = TopicIdPartition { partition: data.partition_index, ..led[0].id };
            match chunk_of(&self.context, from(partition), Fetched::new(data)).await {
                Ok(chunk) if chunk.next == chunk.from => {}
                Ok(chunk) if chunk.next < chunk.from && self.start == Start::State => {
                    chunks.push(Chunk::empty(partition, chunk.from, Offset::ZERO));
                }
                Ok(chunk) => {
                    if chunk.next < chunk.from {
                        // At once, so that nobody is told of an offset beyond the truncation while the sink works.
                        self.positions.borrow_mut().insert(partition, chunk.next);
                    }
                    self.context.count_dropped(DropReason::InvalidRecord, chunk.unreadable);
                    chunks.push(chunk);
                }
                Err(error) => {
                    report("read", &self.topic, error);
                    last_error = Some(error);
                }
            }
        }
        (chunks, last_error)
    }

    fn wake_waiters(&self) {
        let is_over =
            |(it, sender): &(Position, Sender<()>)| sender.is_abandoned() || self.position(&it.partition) >= it.offset;
        // Dropping a sender wakes its task.
        self.waiting.borrow_mut().retain(|waiter| !is_over(waiter));
    }
}

/// Nobody can count those messages any more.
pub fn warn_of_deleted_topic(topic_id: Uuid) {
    tracing::warn!(%topic_id, "a Kafka topic was deleted; what MQTT subscribers had not read of it is lost");
}
