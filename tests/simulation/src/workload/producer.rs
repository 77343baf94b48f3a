//! Producers. Every batch has a unique id as the key of its records.

use super::client::Client;
use super::{TOPIC, TRIMMED_PARTITION, partition_name};
use crate::cluster::Cluster;
use crate::coverage::count;
use crate::random::one_in;
use crate::replica_log::Batch;
use crate::wire::status;
use bytes::Bytes;
use corelog::base::{BrokerId, ErrorCode, Offset, ProducerEpoch, ProducerId, Uuid};
use corelog::protocol::messages::*;
use corelog::record::{BatchBuilder, BatchView};
use corelog::ring::{clock, sim};
use std::rc::Rc;

pub const TRANSACTIONAL_ID: &str = "transactions";
const ACKS_ALL: i16 = -1;

pub struct NewBatch {
    pub id: u64,
    records: i32,
    bytes: Bytes,
    /// Sent only with a transactional batch.
    transactional_id: &'static str,
}

impl NewBatch {
    pub fn new(mut builder: BatchBuilder) -> Self {
        let (id, records) = (sim::random(u64::MAX), 1 + sim::random(3) as i32);
        let value = vec![b'x'; sim::random(if one_in(300) { 40_000 } else { 30 }) as usize];
        for _ in 0..records {
            builder.append(clock::now().wall, Some(&id.to_be_bytes()), Some(&value), &[]);
        }
        Self { id, ..Self::of(builder, TRANSACTIONAL_ID) }
    }

    /// A batch with the records that `builder` has, and without an id.
    pub fn of(builder: BatchBuilder, transactional_id: &'static str) -> Self {
        Self { id: 0, records: builder.count() as i32, bytes: builder.build(), transactional_id }
    }

    pub fn request(&self, topic_id: Uuid, partition: i32, (acks, timeout_ms): (i16, i32)) -> ProduceRequest {
        use produce_request::{PartitionProduceData, TopicProduceData};
        let is_transactional = BatchView::parse(&self.bytes).expect("a batch").header().is_transactional();
        let data = PartitionProduceData { index: partition, records: Some(self.bytes.clone()) };
        let topic = TopicProduceData { topic_id, partition_data: vec![data].into(), ..Default::default() };
        let transactional_id = is_transactional.then(|| self.transactional_id.into());
        ProduceRequest { transactional_id, acks, timeout_ms, topic_data: vec![topic].into() }
    }
}

pub fn id_of(batch: &BatchView<'_>) -> u64 {
    let record = batch.records().next().and_then(Result::ok).expect("a record");
    u64::from_be_bytes(record.key.and_then(|key| key.try_into().ok()).expect("an id"))
}

/// acks=all; sends each batch until it is acknowledged.
pub async fn idempotent(mut client: Client, partition: usize, pause_ms_max: u64) {
    let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
    let producer = client.retry(async |client| client.send_to_any(&request).await).await.expect("a producer id");
    let (id, mut epoch, mut sequence) = (ProducerId(producer.producer_id), producer.producer_epoch, 0);
    let mut goes_on = true;
    // The last batch proves that the healed cluster takes writes.
    while goes_on {
        goes_on = client.next_round(pause_ms_max).await;
        let batch = NewBatch::new(BatchBuilder::new(Offset::ZERO).producer(id, ProducerEpoch(epoch), sequence));
        match deliver(&mut client, partition, &batch).await {
            Ok(()) => sequence += batch.records,
            Err(ErrorCode::OutOfOrderSequenceNumber | ErrorCode::UnknownProducerId)
                if partition == TRIMMED_PARTITION || !client.cluster.is_durable(TOPIC, partition) =>
            {
                (epoch, sequence) = (epoch + 1, 0);
            }
            Err(error) => panic!("{}: {error} for sequence {sequence} of producer {id}", partition_name(partition)),
        }
    }
}

/// acks=1 without retries. Its batches may be lost: they are the tails that deposed leaders must truncate.
pub async fn leader_only(mut client: Client, partition: usize, pause_ms_max: u64) {
    while client.next_round(pause_ms_max).await {
        if send(&mut client, partition, &NewBatch::new(BatchBuilder::new(Offset::ZERO)), 1).await.is_err() {
            client.back_off().await;
        }
    }
}

/// One batch with acks=1, whether `broker` leads or not.
pub async fn write_to(cluster: &Rc<Cluster>, broker: BrokerId, partition: usize) -> Result<(), ErrorCode> {
    let topic_id = cluster.metadata().image().topic_by_name(TOPIC).expect("the topic").id;
    let request = NewBatch::new(BatchBuilder::new(Offset::ZERO)).request(topic_id, partition as i32, (1, 500));
    status(Client::new(cluster).send(broker, &request).await?.responses[0].partition_responses[0].error_code)
}

/// Returns when one batch has been acknowledged with acks=all. Each attempt has a new one, so none is a duplicate.
pub async fn write_once(cluster: Rc<Cluster>, partition: usize) {
    let mut client = Client::new(&cluster);
    client.timeout_ms = 1000;
    let attempt = async |client: &mut Client| {
        send(client, partition, &NewBatch::new(BatchBuilder::new(Offset::ZERO)), ACKS_ALL).await
    };
    let stored = client.retry(attempt).await.expect("a write");
    cluster.committed(partition, stored);
}

/// Sends with acks=all and retries.
pub async fn deliver(client: &mut Client, partition: usize, batch: &NewBatch) -> Result<(), ErrorCode> {
    let stored = client.retry(async |client| send(client, partition, batch, ACKS_ALL).await).await?;
    count("batches acknowledged");
    client.cluster.committed(partition, stored);
    Ok(())
}

async fn send(client: &mut Client, partition: usize, batch: &NewBatch, acks: i16) -> Result<Batch, ErrorCode> {
    let header = BatchView::parse(&batch.bytes).expect("a batch").header();
    let route = client.route(partition).await?;
    let request = batch.request(route.topic_id, partition as i32, (acks, client.timeout_ms * 3 / 4));
    let response = client.send(route.leader, &request).await?.responses.remove(0).partition_responses.remove(0);
    match status(response.error_code) {
        // A deposed leader has not seen the producer's latest batches.
        Err(ErrorCode::OutOfOrderSequenceNumber)
            if client.cluster.has_newer_leader(TOPIC, partition, route.leader_epoch) =>
        {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        status => status?,
    }
    let offset = response.base_offset;
    Ok(Batch { offset, end_offset: offset + i64::from(batch.records), crc: header.crc() })
}
