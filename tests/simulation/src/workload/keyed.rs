//! The producers and the consumer of a topic that has a [`Model`](crate::model::Model).

use super::client::Client;
use super::consumer::{cut_at_corrupt_batch, fetch_request};
use super::producer::NewBatch;
use super::transactions;
use crate::cluster::Cluster;
use crate::model::{ID_HEADER, State, Write, next_offset};
use crate::random::{one_in, pick};
use crate::wire::status;
use corelog::base::{BrokerId, ErrorCode, Offset, ProducerEpoch, ProducerId};
use corelog::protocol::messages::InitProducerIdRequest;
use corelog::protocol::messages::fetch_response::PartitionData;
use corelog::protocol::messages::produce_request::TopicProduceData;
use corelog::record::BatchBuilder;
use corelog::ring::{clock, sim};

/// A key, and the size of its value or `None` for a tombstone.
pub type Change = (u64, Option<usize>);

pub fn new_key(value_bytes: usize) -> Change {
    (sim::random(1 << 48), Some(value_bytes))
}

/// Puts a new key, and mostly overwrites or deletes an old one. A deleted key is not chosen again, so no later value hides a
/// tombstone that a replica has missed.
pub fn choose_changes(cluster: &Cluster, topic: &'static str) -> Vec<Change> {
    let live = cluster.model(topic).live_keys();
    let old = (live.len() > 2 && !one_in(4)).then(|| (pick(&live), one_in(3).then_some(5)));
    [new_key(5)].into_iter().chain(old).collect()
}

/// An idempotent or transactional producer.
pub struct Writer {
    topic: &'static str,
    transactional_id: Option<&'static str>,
    pub producer: transactions::Producer,
    sequence: i32,
    /// The indexes in the model of the writes that are not committed yet.
    pending: Vec<usize>,
}

impl Writer {
    pub async fn idempotent(client: &mut Client, topic: &'static str) -> Self {
        let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
        let given = client.retry(async |client| client.send_to_any(&request).await).await.expect("a producer id");
        let producer = (ProducerId(given.producer_id), ProducerEpoch(given.producer_epoch));
        Self { topic, transactional_id: None, producer, sequence: 0, pending: Vec::new() }
    }

    pub async fn transactional(client: &mut Client, topic: &'static str, id: &'static str) -> Result<Self, ErrorCode> {
        let producer = transactions::init(client, id).await?;
        Ok(Self { topic, transactional_id: Some(id), producer, sequence: 0, pending: Vec::new() })
    }

    pub fn has_open_transaction(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Sends one batch until it is acknowledged, and returns its offset.
    pub async fn write(&mut self, client: &mut Client, changes: &[Change]) -> Result<i64, ErrorCode> {
        let (cluster, now, is_transactional) =
            (client.cluster.clone(), clock::now().wall, self.transactional_id.is_some());
        let builder = BatchBuilder::new(Offset::ZERO).producer(self.producer.0, self.producer.1, self.sequence);
        let (mut builder, state) =
            if is_transactional { (builder.transactional(), State::Uncommitted) } else { (builder, State::Unknown) };
        let first = cluster.model(self.topic).writes.len();
        for &(key, value_bytes) in changes {
            let (id, value) = (sim::random(u64::MAX), value_bytes.map(|len| vec![b'x'; len]));
            builder.append(now, Some(&key.to_be_bytes()), value.as_deref(), &[(ID_HEADER, Some(&id.to_be_bytes()))]);
            let is_tombstone = value.is_none();
            let write = Write { id, key, is_tombstone, is_transactional, timestamp_ms: now.0, offset: None, state };
            cluster.model(self.topic).writes.push(write);
        }
        let batch = NewBatch::of(builder, self.transactional_id.unwrap_or_default()).compressed_for(&cluster);
        let base_offset = client.retry(async |client| send(client, self.topic, &batch).await).await?;
        self.sequence += changes.len() as i32;
        for (index, offset) in (first..first + changes.len()).zip(base_offset..) {
            cluster.model(self.topic).writes[index].offset = Some(offset);
            self.pending.push(index);
        }
        if !is_transactional {
            self.set_pending(&cluster, State::Committed);
            self.pending.clear();
        }
        Ok(base_offset)
    }

    /// After an error the writer must be replaced.
    pub async fn end(&mut self, client: &mut Client, commits: bool) -> Result<(), ErrorCode> {
        if !commits {
            self.pending.clear();
        }
        self.set_pending(&client.cluster, State::Unknown);
        let id = self.transactional_id.expect("a transactional writer");
        (self.producer, self.sequence) = (transactions::end(client, id, self.producer, commits).await?, 0);
        self.set_pending(&client.cluster, State::Committed);
        self.pending.clear();
        Ok(())
    }

    fn set_pending(&self, cluster: &Cluster, state: State) {
        self.pending.iter().for_each(|index| cluster.model(self.topic).writes[*index].state = state);
    }
}

async fn send(client: &mut Client, topic: &str, batch: &NewBatch) -> Result<i64, ErrorCode> {
    let route = client.route_in(topic, 0).await?;
    let mut request = batch.request(route.topic_id, 0, (-1, client.timeout_ms * 3 / 4));
    if client.uses_old_transactions {
        let by_name = request.topic_data.iter().map(|data| TopicProduceData {
            name: topic.into(),
            partition_data: data.partition_data.clone(),
            ..Default::default()
        });
        request.topic_data = Vec::from_iter(by_name).into();
    }
    let response = client.send(route.leader, &request).await?.responses.remove(0).partition_responses.remove(0);
    client.produce_status(response.error_code, (topic, 0), route).map(|()| response.base_offset)
}

/// One read_committed fetch, from `broker` or else from any replica.
pub async fn fetch(
    client: &mut Client,
    topic: &str,
    broker: Option<BrokerId>,
    offset: i64,
) -> Result<(BrokerId, PartitionData), ErrorCode> {
    let route = client.route_in(topic, 0).await?;
    let broker = broker.unwrap_or(route.any_replica);
    let request = fetch_request(route, 0, offset, true);
    let mut response = client.send(broker, &request).await?.responses.remove(0).partitions.remove(0);
    status(response.error_code)?;
    cut_at_corrupt_batch(&mut response, client.cluster.node(broker), &format!("{topic}-0"))?;
    Ok((broker, response))
}

pub fn is_durable(cluster: &Cluster, topic: &str) -> bool {
    cluster.is_durable(topic, 0) && cluster.is_durable("__transaction_state", 0)
}

/// Reads during the faults, and often starts again from the beginning, where the cleaner works.
pub async fn consume(mut client: Client, topic: &'static str) {
    let (cluster, mut offset) = (client.cluster.clone(), 0);
    while client.next_round(300).await {
        match fetch(&mut client, topic, None, offset).await {
            Ok((broker, response)) => {
                let checked = cluster.model(topic).check_fetch(offset, &response);
                if let Err(why) = checked {
                    let is_excused = !is_durable(&cluster, topic) || cluster.node(broker).may_differ(topic);
                    assert!(is_excused, "{topic}-0 on broker {broker}: {why}");
                }
                offset = if one_in(5) { 0 } else { next_offset(offset, &response) };
            }
            Err(ErrorCode::OffsetOutOfRange) => offset = 0,
            Err(error) if client.is_retriable(error) => client.back_off().await,
            Err(error) => panic!("{topic}-0: {error} for a consumer at {offset}"),
        }
    }
}
