//! Producing: batches for each partition, sent to their leaders, in order, again where that helps.

mod batch;
mod config;
pub mod partitioner;
mod records;
mod transaction;

pub use config::ProducerConfig;
pub use records::{Failure, NewRecord, Receipt, Written};

use super::cluster::{At, Cluster};
use super::connection::{Connection, Sent};
use super::error::ClientError;
use batch::{Batch, Queue};
use corelog_base::{ErrorCode, Instant, ProducerEpoch, ProducerId, TimestampMs, TopicPartition};
use corelog_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use corelog_protocol::messages::{InitProducerIdRequest, ProduceRequest};
use corelog_ring::clock;
use corelog_ring::plain::{Input, Socket, Woken, wait, wait_for_sockets};
use partitioner::Sticky;
use records::outcome;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use transaction::Transaction;

/// How long a connection may take to be there (`socket.connection.setup.timeout.ms`).
const CONNECT: Duration = Duration::from_secs(10);

/// A topic's partitions: leaders by index.
type Leaders = Vec<Option<i32>>;

/// The connection on which a leader is written to, and what is in flight on it, the oldest first. Nobody else asks on it.
#[derive(Debug)]
struct Sender {
    connection: Connection,
    in_flight: VecDeque<InFlight>,
}

/// A request and the batches it carries.
#[derive(Debug)]
struct InFlight {
    sent: Sent<ProduceRequest>,
    request: ProduceRequest,
    batches: Vec<(TopicPartition, Batch)>,
    /// When its answer must have come.
    until: Instant,
}

/// A producer of one thread: nothing happens but inside its functions.
#[derive(Debug)]
pub struct Producer {
    cluster: Cluster,
    config: ProducerConfig,
    id: Option<(ProducerId, ProducerEpoch)>,
    transaction: Option<Transaction>,
    /// Calls of `send` so far.
    count: u64,
    sticky: Sticky,
    topics: BTreeMap<Arc<str>, Leaders>,
    queues: BTreeMap<TopicPartition, Queue>,
    senders: HashMap<i32, Sender>,
    /// After an error that passes, nothing is sent before this.
    pause_until: Instant,
    /// Leaders are to be asked for.
    stale: bool,
    /// When they are in any case, as there may be new partitions.
    refresh_due: Instant,
    failures: Vec<Failure>,
    written: Vec<Written>,
}

impl Producer {
    /// Nothing is connected yet. `seed` is random.
    pub fn new(cluster: Cluster, config: ProducerConfig, seed: u64) -> Self {
        let sticky = Sticky::new(config.batch_size, seed);
        Self {
            cluster,
            config,
            id: None,
            transaction: None,
            count: 0,
            sticky,
            topics: BTreeMap::new(),
            queues: BTreeMap::new(),
            senders: HashMap::new(),
            pause_until: Instant::default(),
            stale: false,
            refresh_due: Instant::default(),
            failures: Vec::new(),
            written: Vec::new(),
        }
    }

    /// Takes a record; it is sent with others, when its batch is full or `linger.ms` is over.
    ///
    /// # Errors
    /// The topic is not there, or the record is too large.
    pub fn send(&mut self, topic: &str, record: &NewRecord, now: TimestampMs) -> Result<(), ClientError> {
        self.send_to_partition(topic, None, record, now)
    }

    /// [`Self::send`] to `partition`, if the topic has it.
    pub fn send_to_partition(
        &mut self,
        topic: &str,
        partition: Option<usize>,
        record: &NewRecord,
        now: TimestampMs,
    ) -> Result<(), ClientError> {
        let value_bytes = record.value.as_ref().map_or(0, Vec::len);
        let receipt = Receipt { number: self.count, sent: clock::mono(), value_bytes };
        self.count += 1;
        let size = batch::size_of(record);
        self.config.check_size(size)?;
        if !self.topics.contains_key(topic) {
            let topics = &mut self.topics;
            self.cluster.end_with_signals(true);
            let found = self.cluster.call(|cluster| learn(cluster, &[topic], topics));
            self.cluster.end_with_signals(false);
            found?;
            self.refresh_due = clock::mono().plus(self.config.metadata_max_age);
        }
        let known = self.topics.get_key_value(topic);
        let (name, leaders) = known.map_or_else(|| (topic.into(), &[][..]), |(name, it)| (name.clone(), it.as_slice()));
        let partition = match (
            partition.filter(|it| *it < leaders.len()),
            record.key.as_ref().filter(|_| !self.config.ignore_keys),
        ) {
            (Some(partition), _) => partition,
            (None, Some(key)) => partitioner::of_key(key, leaders.len()),
            (None, None) => self.sticky.next(&name, size, leaders).unwrap_or(0),
        };
        let at = TopicPartition::new(name, partition as i32);
        self.add_to_transaction(&at)?;
        let limits = (self.config.batch_size, receipt.sent.plus(self.config.linger));
        self.queues.entry(at).or_default().append(record, now, receipt, limits);
        Ok(())
    }

    /// Asks who leads, after errors. What is not known now is asked for again after a while.
    fn refresh(&mut self) -> Result<(), ClientError> {
        let names: Vec<Arc<str>> = self.topics.keys().cloned().collect();
        let names: Vec<&str> = names.iter().map(AsRef::as_ref).collect();
        learn(&mut self.cluster, &names, &mut self.topics)?;
        self.stale = false;
        self.refresh_due = clock::mono().plus(self.config.metadata_max_age);
        Ok(())
    }

    /// The id that lets brokers drop duplicates; asked for before the first batch.
    fn identify(&mut self) -> Result<(), ClientError> {
        if self.id.is_some() || !self.config.idempotence {
            return Ok(());
        }
        let request =
            InitProducerIdRequest { transactional_id: None, transaction_timeout_ms: 60_000, ..Default::default() };
        let answer = self.cluster.ask(At::Any, &request);
        match answer.and_then(|answer| ClientError::check(answer.error_code, None).map(|()| answer)) {
            Ok(answer) => self.id = Some((ProducerId(answer.producer_id), ProducerEpoch(answer.producer_epoch))),
            // Brokers before 0.11 know no such ids.
            Err(ClientError::Unsupported(_)) => self.config.idempotence = false,
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Sends what is ready and takes the answers that have arrived, without waiting for those under way. Brokers that
    /// cannot be reached are told of and tried again, until `delivery.timeout.ms` has passed over the records.
    ///
    /// # Errors
    /// Of the producer as a whole, that do not pass by themselves.
    pub fn turn(&mut self, flush: bool) -> Result<(), ClientError> {
        self.receive();
        let now = clock::mono();
        self.expire(now);
        if self.queues.values().all(Queue::is_empty) || now < self.pause_until {
            return Ok(());
        }
        self.stale |= now >= self.refresh_due;
        let ready = self.identify().and_then(|()| if self.stale { self.refresh() } else { Ok(()) });
        match ready {
            Err(error) if error.is_retriable() => {
                self.try_later(&error);
                return Ok(());
            }
            ready => ready?,
        }
        while self.send_ready(now, flush)? && !self.stale {}
        if self.stale {
            self.pause_until = now.plus(self.config.retry_backoff);
        }
        Ok(())
    }

    /// Sends one request to each leader that has batches ready and room in flight; false if none was sent.
    fn send_ready(&mut self, now: Instant, flush: bool) -> Result<bool, ClientError> {
        let mut has_sent = false;
        let mut by_leader: BTreeMap<i32, Vec<TopicPartition>> = BTreeMap::new();
        let mut bytes: BTreeMap<i32, usize> = BTreeMap::new();
        for (at, queue) in &self.queues {
            let leaders = self.topics.get(&*at.topic);
            let leader = leaders.and_then(|leaders| *leaders.get(usize::try_from(at.partition).ok()?)?);
            let Some(size) = queue.ready(now, flush) else { continue };
            match leader {
                None => self.stale = true,
                Some(leader) => {
                    let sum = bytes.entry(leader).or_default();
                    if *sum == 0 || *sum + size <= self.config.max_request_size {
                        *sum += size;
                        by_leader.entry(leader).or_default().push(at.clone());
                    }
                }
            }
        }
        for (leader, partitions) in by_leader {
            if self.senders.get(&leader).is_some_and(|sender| sender.in_flight.len() >= self.config.in_flight_max) {
                continue;
            }
            match self.connect(leader) {
                Ok(()) => {
                    self.send_to(leader, &partitions)?;
                    has_sent = true;
                }
                Err(error) if error.is_retriable() => self.try_later(&error),
                Err(error) => return Err(error),
            }
        }
        Ok(has_sent)
    }

    /// Nothing is sent for a while.
    fn try_later(&mut self, error: &ClientError) {
        self.cluster.retrying(error);
        self.stale = true;
        self.pause_until = clock::mono().plus(self.config.retry_backoff);
    }

    /// Sees to it that there is a connection to a leader, where it listens now.
    fn connect(&mut self, leader: i32) -> Result<(), ClientError> {
        let endpoint = self.cluster.listens_on(leader)?.clone();
        if self.senders.get(&leader).is_some_and(|sender| *sender.connection.endpoint() != endpoint) {
            self.give_up(leader, &ClientError::Disconnected(format!("broker {leader} listens on {endpoint} now")));
        }
        if !self.senders.contains_key(&leader) {
            let until = clock::mono().plus(self.config.request_timeout.max(CONNECT));
            let connection = self.cluster.connect(leader, until)?;
            self.senders.insert(leader, Sender { connection, in_flight: VecDeque::new() });
        }
        Ok(())
    }

    fn send_to(&mut self, leader: i32, partitions: &[TopicPartition]) -> Result<(), ClientError> {
        let mut batches = Vec::new();
        let mut topics: BTreeMap<&str, Vec<PartitionProduceData>> = BTreeMap::new();
        for at in partitions {
            let Some(batch) = self.queues.get_mut(at).and_then(|queue| queue.take(self.id)) else { continue };
            let records = batch.packed(self.config.packing)?;
            topics
                .entry(&at.topic)
                .or_default()
                .push(PartitionProduceData { index: at.partition, records: Some(records) });
            batches.push((at.clone(), batch));
        }
        let topic = |(name, partitions): (&str, Vec<PartitionProduceData>)| TopicProduceData {
            name: name.into(),
            partition_data: partitions.into(),
            ..TopicProduceData::default()
        };
        let request = ProduceRequest {
            acks: self.config.acks,
            timeout_ms: i32::try_from(self.config.request_timeout.as_millis()).unwrap_or(i32::MAX),
            topic_data: topics.into_iter().map(topic).collect::<Vec<_>>().into(),
            transactional_id: self.transaction.as_ref().map(Transaction::id),
        };
        let until = clock::mono().plus(self.config.request_timeout);
        let Some(sender) = self.senders.get_mut(&leader) else { return Ok(()) };
        let sent = match self.config.acks {
            0 => sender.connection.send_unanswered(&request, until).map(|()| None),
            _ => sender.connection.send(&request, until).map(Some),
        };
        match sent {
            Ok(Some(sent)) => sender.in_flight.push_back(InFlight { sent, request, batches, until }),
            Ok(None) => {
                for (at, batch) in batches {
                    self.settle(&at, batch, Ok(-1));
                }
            }
            Err(error) => {
                self.give_up(leader, &error);
                for (at, batch) in batches {
                    self.settle(&at, batch, Err(error.clone()));
                }
            }
        }
        Ok(())
    }

    /// Takes the answers that have arrived.
    fn receive(&mut self) {
        for leader in self.senders.keys().copied().collect::<Vec<_>>() {
            while self.receive_from(leader) {}
        }
    }

    /// Takes the oldest answer of a leader; false when there is none.
    fn receive_from(&mut self, leader: i32) -> bool {
        let Some(Sender { connection, in_flight }) = self.senders.get_mut(&leader) else { return false };
        let Some(oldest) = in_flight.front() else {
            // A broker closes what is idle, and with acks=0 also after an error: it has no other way to tell.
            if !connection.is_open() {
                self.senders.remove(&leader);
                self.stale = true;
            }
            return false;
        };
        match connection.receive(&oldest.sent, &oldest.request) {
            Ok(Some(answer)) => {
                let batches = in_flight.pop_front().map(|answered| answered.batches).unwrap_or_default();
                for (at, batch) in batches {
                    let topic = answer.responses.iter().find(|topic| *topic.name == *at.topic);
                    let mut partitions = topic.iter().flat_map(|topic| &topic.partition_responses);
                    let result = partitions.find(|partition| partition.index == at.partition);
                    self.settle(&at, batch, outcome(result));
                }
                true
            }
            Ok(None) => {
                if oldest.until <= clock::mono() {
                    let silent = format!("{} did not answer in time", connection.endpoint());
                    self.give_up(leader, &ClientError::Network(silent));
                }
                false
            }
            Err(error) => {
                self.give_up(leader, &error);
                false
            }
        }
    }

    /// A connection broke: what was in flight on it is tried again elsewhere.
    fn give_up(&mut self, leader: i32, error: &ClientError) {
        self.stale = true;
        let Some(Sender { in_flight, .. }) = self.senders.remove(&leader) else { return };
        if error.is_retriable() {
            self.cluster.retrying(error);
        }
        for (at, batch) in in_flight.into_iter().flat_map(|request| request.batches) {
            self.settle(&at, batch, Err(error.clone()));
        }
    }

    /// Notes a batch's fate: written, to be sent again, or failed.
    fn settle(&mut self, at: &TopicPartition, mut batch: Batch, result: Result<i64, ClientError>) {
        let queue = self.queues.entry(at.clone()).or_default();
        queue.answered();
        match result {
            // It was written by an earlier try.
            Ok(_) | Err(ClientError::Broker(ErrorCode::DuplicateSequenceNumber, _)) => {
                let (base_offset, records) = (result.unwrap_or(-1), batch.into_receipts());
                self.written.push(Written { at: at.clone(), base_offset, records, acknowledged: clock::mono() });
            }
            Err(error) => {
                let unordered =
                    error.code() == Some(ErrorCode::OutOfOrderSequenceNumber) && queue.waits_for_earlier(&batch);
                let unknown = error.code() == Some(ErrorCode::UnknownTopicOrPartition);
                let again = error.is_retriable() || unordered || unknown;
                self.stale |= again;
                if again && batch.try_again(self.config.retries) {
                    self.pause_until = clock::mono().plus(self.config.retry_backoff);
                    queue.put_back(batch);
                    return;
                }
                self.failures.push(Failure { at: at.clone(), records: batch.into_receipts(), error });
                // A gap in the sequence: a new epoch begins a new one.
                if let Some((_, epoch)) = &mut self.id
                    && !queue.begins_anew()
                    && self.transaction.is_none()
                {
                    epoch.0 = epoch.0.wrapping_add(1).max(0);
                    queue.begin_sequence_anew();
                }
            }
        }
    }

    /// Gives up what `delivery.timeout.ms` has passed over.
    fn expire(&mut self, now: Instant) {
        let timeout = self.config.delivery_timeout;
        for (at, queue) in &mut self.queues {
            for batch in queue.expired(now, timeout) {
                let ms = timeout.as_millis();
                let error =
                    ClientError::Timeout(format!("Expiring {} record(s) for {at}: {ms} ms has passed", batch.count()));
                self.failures.push(Failure { at: at.clone(), records: batch.into_receipts(), error });
            }
        }
    }

    /// Whether [`Self::written`] or [`Self::failures`] would return something.
    pub fn has_results(&self) -> bool {
        !self.written.is_empty() || !self.failures.is_empty()
    }

    /// What failed since the last call.
    pub fn failures(&mut self) -> Vec<Failure> {
        std::mem::take(&mut self.failures)
    }

    /// What was written since the last call.
    pub fn written(&mut self) -> Vec<Written> {
        std::mem::take(&mut self.written)
    }

    /// Whether a record of this size can ever be sent.
    ///
    /// # Errors
    /// Kafka's, with the bound.
    pub fn check_size(&self, size: usize) -> Result<(), ClientError> {
        self.config.check_size(size)
    }

    /// Bytes that wait or are in flight.
    pub fn buffered(&self) -> usize {
        let in_flight = self.senders.values().flat_map(|sender| &sender.in_flight).flat_map(|request| &request.batches);
        let sent: usize = in_flight.map(|(_, batch)| batch.size()).sum();
        sent + self.queues.values().map(Queue::size).sum::<usize>()
    }

    /// The bound of [`Self::buffered`]: `buffer.memory`.
    pub fn buffer_memory(&self) -> usize {
        self.config.buffer_memory
    }

    /// Waits until an answer arrives, the next batch is due, `input` can be read, or a signal comes.
    ///
    /// # Errors
    /// Of waiting.
    pub fn wait(&self, input: Option<&Input>, until: Instant) -> Result<Woken, ClientError> {
        let (sockets, until) = self.waiting(until);
        wait(sockets.into_iter(), input, until).map_err(|e| ClientError::Network(e.to_string()))
    }

    fn busy(&self) -> bool {
        self.senders.values().any(|sender| !sender.in_flight.is_empty())
    }

    /// The sockets where answers will come, or the end of an idle connection, and when there is something to do without one.
    fn waiting(&self, until: Instant) -> (Vec<&Socket>, Instant) {
        let now = clock::mono();
        let busy = self.busy();
        // What is due and was not sent waits for an answer, unless none is to come.
        let due = self.queues.values().filter_map(Queue::due).min().map(|due| due.max(self.pause_until));
        let mut until = due.filter(|due| !busy || *due > now).map_or(until, |due| until.min(due));
        for sender in self.senders.values() {
            until = sender.in_flight.front().map_or(until, |oldest| until.min(oldest.until));
        }
        (self.senders.values().map(|sender| sender.connection.socket()).collect(), until)
    }

    /// Sends everything and waits until it is written or has failed.
    ///
    /// # Errors
    /// Of the producer as a whole.
    pub fn flush(&mut self) -> Result<(), ClientError> {
        loop {
            self.turn(true)?;
            let idle = !self.busy();
            if idle && self.queues.values().all(Queue::is_empty) {
                return Ok(());
            }
            // Also after a signal: what was taken is written before the end.
            let now = clock::mono();
            let (sockets, until) = self.waiting(now.plus_ms(1000));
            // A batch that could not be sent is due at once: the pause keeps this from spinning.
            let until = if idle { now.plus_ms(10).max(until) } else { until };
            wait_for_sockets(sockets.into_iter(), until).map_err(|e| ClientError::Network(e.to_string()))?;
        }
    }
}

/// Asks who leads the partitions of topics, which may be created.
fn learn(cluster: &mut Cluster, names: &[&str], topics: &mut BTreeMap<Arc<str>, Leaders>) -> Result<(), ClientError> {
    let answer = cluster.metadata_or_create(Some(names), true)?;
    let mut known = Ok(());
    for topic in &answer.topics {
        let name = topic.name.as_deref().unwrap_or_default();
        match ClientError::check(topic.error_code, None) {
            Ok(()) => {}
            // The broker may be creating it.
            Err(ClientError::Broker(ErrorCode::UnknownTopicOrPartition, _)) => {
                known = Err(ClientError::Network(format!("Topic {name} not present in metadata")));
                continue;
            }
            error => return error,
        }
        let mut leaders = vec![None; topic.partitions.len()];
        for partition in &topic.partitions {
            let slot = usize::try_from(partition.partition_index).ok().and_then(|at| leaders.get_mut(at));
            if let Some(slot) = slot {
                *slot = (partition.leader_id >= 0).then_some(partition.leader_id);
            }
        }
        topics.insert(name.into(), leaders);
    }
    known
}
