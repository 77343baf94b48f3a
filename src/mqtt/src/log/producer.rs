//! One core's idempotent producer. The records of all its connections share batches, and a leader's batches share a
//! request.

use super::queue::{AppendError, Queue, Receipt};
use super::requests::{leader, list_offsets, offset_at, report};
use crate::context::{Context, OPERATION_TIMEOUT, Unavailable, back_off, within};
use bytes::Bytes;
use corelog_base::local::{Event, Lock, join_all};
use corelog_base::topic::is_mqtt_state;
use corelog_base::{BrokerId, Instant, Offset, ProducerId, TimestampMs, TopicIdPartition, varint};
use corelog_cluster::peer::leader::{Leader, OffsetSpec, appended_at, produce_request};
use corelog_protocol::messages::{InitProducerIdRequest, ProduceResponse};
use corelog_record::HEADER_LEN;
use corelog_ring::{clock, runtime};
use corelog_server::local::REQUEST_TIMEOUT;
use futures_lite::future::{BoxedLocal, or};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

const BATCH_BYTES_MAX: usize = 512 << 10;
const REQUEST_BYTES_MAX: usize = 4 << 20;
/// As many as a core has pooled connections to a broker.
const REQUESTS_PER_LEADER_MAX: usize = 4;
/// How long a leader waits for its followers.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a waiting request checks that its broker still leads.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// An older end offset would make the search for a record long.
const END_OFFSET_AGE_MAX: Duration = Duration::from_millis(250);
/// How often a producer lets other cores read their sockets, and how long it waits for that.
const OTHER_CORES_INTERVAL: Duration = Duration::from_millis(5);
const OTHER_CORES_TIMEOUT: Duration = Duration::from_millis(100);

/// A record to append.
pub struct NewRecord<'a> {
    pub timestamp: TimestampMs,
    pub key: &'a [u8],
    pub value: Option<&'a [u8]>,
    pub headers: &'a [(&'a str, Option<&'a [u8]>)],
    /// It is appended under this producer id or not at all.
    pub bound_to: Option<ProducerId>,
}

/// Makes a new producer id known to the cluster before its first batch, so that other brokers can fence it.
pub type Register = fn(&Context, TopicIdPartition, ProducerId) -> BoxedLocal<Result<(), Unavailable>>;

/// See the module.
pub struct Producer {
    context: Rc<Context>,
    register: Register,
    queues: RefCell<BTreeMap<TopicIdPartition, Queue>>,
    /// Queues that have batches and are not busy.
    ready: RefCell<BTreeSet<TopicIdPartition>>,
    requests: RefCell<BTreeMap<BrokerId, usize>>,
    has_work: Event,
    awaited_other_cores_at: Cell<Instant>,
    /// How often a queue has given up its batches.
    pub failures: Cell<u64>,
}

type Batches = Vec<(Leader, Bytes)>;

impl NewRecord<'_> {
    /// An upper bound of what it adds to a batch.
    fn bytes(&self) -> usize {
        /// Length, attributes, timestamp, offset, and the count of headers.
        const FIXED_BYTES_MAX: usize = 26;
        let field = |len: usize| varint::len_i32(len as i32) + len;
        let headers = self.headers.iter().map(|(name, value)| field(name.len()) + field(value.map_or(0, <[u8]>::len)));
        FIXED_BYTES_MAX + field(self.key.len()) + field(self.value.map_or(0, <[u8]>::len)) + headers.sum::<usize>()
    }

    /// Whether a topic with this `max.message.bytes` takes it.
    pub fn fits(&self, batch_bytes_max: usize) -> bool {
        HEADER_LEN + self.bytes() <= batch_bytes_max
    }
}

impl Producer {
    pub fn start(context: Rc<Context>, register: Register) -> Rc<Self> {
        let (queues, ready, requests, has_work, awaited_other_cores_at, failures) = Default::default();
        let producer =
            Rc::new(Self { context, register, queues, ready, requests, has_work, awaited_other_cores_at, failures });
        runtime::spawn(producer.clone().run()).detach();
        producer
    }

    /// Copies `record` into a batch. Records of one partition are committed in the order of these calls.
    pub fn append(&self, partition: TopicIdPartition, record: &NewRecord<'_>, batch_bytes_max: usize) -> Receipt {
        let mut queues = self.queues.borrow_mut();
        let queue = queues.entry(partition).or_default();
        if record.bound_to.is_some() && record.bound_to != queue.producer {
            return Receipt::failed(AppendError::Fenced);
        }
        if queue.is_empty() && !queue.is_busy {
            self.ready.borrow_mut().insert(partition);
            self.has_work.notify();
        }
        let filled_max = batch_bytes_max.min(BATCH_BYTES_MAX).saturating_sub(record.bytes());
        queue.append(filled_max, record.bound_to.is_some(), clock::turn_began().plus(OPERATION_TIMEOUT), |batch| {
            batch.append(record.timestamp, Some(record.key), record.value, record.headers);
        })
    }

    /// The producer id to bind a record to, and an offset that the record will not be before.
    pub async fn prepare(&self, partition: TopicIdPartition) -> Result<(ProducerId, Offset), Unavailable> {
        let from = self.committed_end(partition).await?;
        let attempts = async {
            loop {
                match self.producer_id(partition).await {
                    Some(producer) => return (producer, from),
                    None => back_off().await,
                }
            }
        };
        within(OPERATION_TIMEOUT, attempts).await
    }

    /// A recent offset beyond all records that it has committed to the partition, and not beyond its next one.
    pub async fn committed_end(&self, partition: TopicIdPartition) -> Result<Offset, Unavailable> {
        let known = self.with_queue(partition, |queue| queue.end);
        if let Some((end, _)) = known.filter(|(_, at)| clock::mono().since(*at) < END_OFFSET_AGE_MAX) {
            return Ok(end);
        }
        let end = offset_at(&self.context, partition, OffsetSpec::HighWatermark).await?;
        self.with_queue(partition, |queue| queue.end = queue.end.max(Some((end, clock::mono()))));
        Ok(end)
    }

    /// Whether its last records for the partition, a short time ago, were not committed in time.
    pub fn has_timed_out(&self, partition: &TopicIdPartition) -> bool {
        let at = self.queues.borrow().get(partition).and_then(|queue| queue.timed_out_at);
        at.is_some_and(|at| clock::mono().since(at) < OPERATION_TIMEOUT)
    }

    fn with_queue<T>(&self, partition: TopicIdPartition, access: impl FnOnce(&mut Queue) -> T) -> T {
        access(self.queues.borrow_mut().entry(partition).or_default())
    }

    async fn producer_id(&self, partition: TopicIdPartition) -> Option<ProducerId> {
        let turn: Rc<Lock> = self.with_queue(partition, |queue| queue.identifying.clone());
        let _turn = turn.lock().await;
        if let Some(known) = self.with_queue(partition, |queue| queue.producer) {
            return Some(known);
        }
        let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
        let response = self.context.client.send(self.context.broker_id(), &request, REQUEST_TIMEOUT).await;
        let new = response.ok().filter(|response| response.error_code == 0)?.producer_id;
        (self.register)(&self.context, partition, ProducerId(new)).await.ok()?;
        Some(self.with_queue(partition, |queue| *queue.producer.get_or_insert(ProducerId(new))))
    }

    async fn run(self: Rc<Self>) {
        loop {
            let has_work = self.has_work.listen();
            self.send_ready();
            has_work.await;
            // The other connections that received something in this turn join the batches.
            runtime::let_others_run().await;
        }
    }

    fn send_ready(self: &Rc<Self>) {
        let mut by_leader: BTreeMap<BrokerId, (Batches, usize)> = BTreeMap::new();
        for partition in self.ready.take() {
            let Some(leader) = leader(&self.context, &partition) else {
                self.queues.borrow_mut().remove(&partition).iter_mut().for_each(Queue::fail);
                self.failures.set(self.failures.get() + 1);
                continue;
            };
            let (batches, bytes) = by_leader.entry(leader.broker).or_default();
            let in_flight = self.requests.borrow().get(&leader.broker).copied().unwrap_or(0);
            if in_flight >= REQUESTS_PER_LEADER_MAX || *bytes >= REQUEST_BYTES_MAX {
                self.ready.borrow_mut().insert(partition);
                continue;
            }
            let batch = self.with_queue(partition, |queue| {
                queue.is_busy = true;
                queue.next_batch()
            });
            match batch {
                Some(batch) => {
                    *bytes += batch.len();
                    batches.push((leader, batch));
                }
                None => runtime::spawn(self.clone().get_producer_id(partition)).detach(),
            }
        }
        for (broker, (batches, _)) in by_leader.into_iter().filter(|(_, (batches, _))| !batches.is_empty()) {
            *self.requests.borrow_mut().entry(broker).or_default() += 1;
            runtime::spawn(self.clone().send(broker, batches)).detach();
        }
    }

    async fn get_producer_id(self: Rc<Self>, partition: TopicIdPartition) {
        if self.producer_id(partition).await.is_none() {
            back_off().await;
        }
        self.resume(partition);
    }

    async fn send(self: Rc<Self>, broker: BrokerId, batches: Batches) {
        let request = produce_request(&batches, REPLICATION_TIMEOUT);
        let sent = async {
            self.start_subscriptions(&batches).await;
            self.context.client.send(broker, &request, REPLICATION_TIMEOUT + REQUEST_TIMEOUT).await.ok()
        };
        let response = or(sent, self.until_deposed(broker, &batches)).await.unwrap_or_default();
        self.requests.borrow_mut().entry(broker).and_modify(|count| *count -= 1);
        self.has_work.notify();
        let mut retried = Vec::new();
        for (leader @ Leader { id: partition, topic, .. }, _) in &batches {
            let answer = appended_at(&response, leader).inspect_err(|error| report("append", topic, *error));
            if self.with_queue(*partition, |queue| queue.complete(answer, clock::mono())) {
                retried.push(*partition);
            } else {
                self.resume(*partition);
            }
        }
        if !retried.is_empty() {
            back_off().await;
            retried.into_iter().for_each(|partition| self.resume(partition));
        }
    }

    /// Lets the subscriptions that are being set up begin before these batches, if they match a record.
    async fn start_subscriptions(&self, batches: &Batches) {
        let (subscribing, now) = (&self.context.shared.subscribing, clock::turn_began());
        if now.since(self.awaited_other_cores_at.get()) >= OTHER_CORES_INTERVAL
            && batches.iter().any(|(leader, _)| !is_mqtt_state(&leader.topic))
        {
            let cores = subscribing.cores_to_await(self.context.node.core(), now);
            let turns = cores.into_iter().map(|core| Box::pin(self.context.node.call(core, |_| read_sockets())));
            let _ = within(OTHER_CORES_TIMEOUT, join_all(turns.collect())).await;
            self.awaited_other_cores_at.set(clock::turn_began());
        }
        let waiting = batches.iter().filter(|(leader, _)| !is_mqtt_state(&leader.topic));
        let waiting = waiting.map(|(leader, batch)| (leader.id, subscribing.waiting_for(leader.id, batch)));
        let waiting = Vec::from_iter(waiting.filter(|(_, starts)| !starts.is_empty()));
        for of_topic in waiting.chunk_by(|a, b| a.0.topic_id == b.0.topic_id) {
            let led = Vec::from_iter(of_topic.iter().filter_map(|(id, _)| leader(&self.context, id)));
            let ends = Box::pin(list_offsets(&self.context, &led, OffsetSpec::HighWatermark)).await;
            for (partition, starts, end) in of_topic.iter().filter_map(|(id, it)| Some((*id, it, *ends.get(id)?))) {
                starts.iter().for_each(|it| it.set(partition, end));
            }
        }
    }

    /// A broker that is cut off never answers, and its successor should not wait for the timeout.
    async fn until_deposed(&self, broker: BrokerId, batches: &Batches) -> Option<ProduceResponse> {
        let leads = |(known, _): &(Leader, _)| leader(&self.context, &known.id).is_some_and(|it| it.broker == broker);
        loop {
            runtime::sleep(LEADER_CHECK_INTERVAL).await;
            if !batches.iter().all(leads) {
                return None;
            }
        }
    }

    fn resume(&self, partition: TopicIdPartition) {
        self.with_queue(partition, |queue| {
            queue.is_busy = false;
            if queue.is_overdue(clock::mono()) {
                let name = leader(&self.context, &partition).map(|leader| leader.topic).unwrap_or_default();
                tracing::warn!(
                    topic = %name,
                    partition = partition.partition,
                    "MQTT messages were not committed in time; closing their connections"
                );
                queue.fail();
                queue.timed_out_at = Some(clock::mono());
            }
            self.failures.set(self.failures.get() + u64::from(std::mem::take(&mut queue.has_failed)));
            if !queue.is_empty() {
                self.ready.borrow_mut().insert(partition);
                self.has_work.notify();
            }
        });
    }
}

/// One turn polls for I/O, and in the next the connections handle what they have received.
async fn read_sockets() {
    runtime::let_others_run().await;
    runtime::let_others_run().await;
}
