//! Producers. Every batch has a unique id as the key of its records.

use super::client::Client;
use super::{TOPIC, TRIMMED_PARTITION, partition_name};
use crate::cluster::Cluster;
use crate::coverage::count;
use crate::random::{one_in, pick};
use crate::replica_log::Batch;
use crate::wire::status;
use bytes::Bytes;
use corelog::base::{BrokerId, ErrorCode, Offset, ProducerEpoch, ProducerId, Uuid};
use corelog::peer::before;
use corelog::protocol::messages::*;
use corelog::record::header::CRC_FROM;
use corelog::record::{BatchBuilder, BatchView, Compression, Records, rewrite};
use corelog::ring::{clock, sim};
use std::rc::Rc;

pub const TRANSACTIONAL_ID: &str = "transactions";
/// `max.in.flight.requests.per.connection`, and the number of batches that a broker remembers of a producer.
const IN_FLIGHT_MAX: usize = 5;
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
        let value = vec![
            b'x';
            sim::random(if one_in(300) {
                40_000
            } else if one_in(8) {
                500
            } else {
                30
            }) as usize
        ];
        for _ in 0..records {
            builder.append(clock::now().wall, Some(&id.to_be_bytes()), Some(&value), &[]);
        }
        Self { id, ..Self::of(builder, TRANSACTIONAL_ID) }
    }

    /// A batch with the records that `builder` has, and without an id.
    pub fn of(builder: BatchBuilder, transactional_id: &'static str) -> Self {
        Self { id: 0, records: builder.count() as i32, bytes: builder.build(), transactional_id }
    }

    /// Compresses it with any codec, if the seed has compression.
    pub fn compressed_for(self, cluster: &Cluster) -> Self {
        use Compression::{Gzip, Lz4, Snappy, Zstd};
        if !cluster.features.compression {
            return self;
        }
        // `rewrite` compresses the records with the codec that the attributes name.
        let (mut labelled, mut compressed) = (self.bytes.to_vec(), Vec::new());
        labelled[CRC_FROM + 1] |= pick(&[Gzip, Lz4, Snappy, Snappy, Zstd]).id() as u8;
        let view = BatchView::parse(&labelled).expect("a batch");
        let records = Vec::from_iter(Records::new(view.body(), self.records).map_while(Result::ok));
        rewrite::rewrite(&view, &records, None, &mut Vec::new(), &mut compressed).expect("a codec");
        count("batches compressed");
        Self { bytes: compressed.into(), ..self }
    }

    pub fn stored_at(&self, offset: i64) -> Batch {
        let crc = BatchView::parse(&self.bytes).expect("a batch").header().crc();
        Batch { offset, end_offset: offset + i64::from(self.records), crc }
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
    let body = batch.unpacked(1 << 20).expect("a valid batch");
    let record = Records::new(&body, batch.header().count()).next().and_then(Result::ok).expect("a record");
    u64::from_be_bytes(record.key.and_then(|key| key.try_into().ok()).expect("an id"))
}

/// acks=all; sends each batch until it is acknowledged. Some producers have up to five in flight.
pub async fn idempotent(mut client: Client, partition: usize, pause_ms_max: u64) {
    let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
    let producer = client.retry(async |client| client.send_to_any(&request).await).await.expect("a producer id");
    let (id, mut epoch, mut sequence) = (ProducerId(producer.producer_id), producer.producer_epoch, 0);
    let (mut goes_on, pipelines) = (true, partition != TRIMMED_PARTITION && one_in(3));
    // The last batch proves that the healed cluster takes writes.
    while goes_on {
        goes_on = client.next_round(pause_ms_max).await;
        // As in Kafka, a broker takes any sequence from a producer that it does not know, so the first batch goes alone.
        let in_flight = if pipelines && sequence > 0 { pick(&[1, 2, IN_FLIGHT_MAX]) } else { 1 };
        let batches = Vec::from_iter((0..in_flight).map(|_| {
            let batch = NewBatch::new(BatchBuilder::new(Offset::ZERO).producer(id, ProducerEpoch(epoch), sequence));
            sequence += batch.records;
            batch.compressed_for(&client.cluster)
        }));
        if in_flight > 1 && one_in(4) {
            // What the log gets when a passing error refuses only the first request in flight.
            let overtaking = send(&mut client, partition, &batches[1..2], ACKS_ALL, &mut Vec::new()).await;
            let is_refused = overtaking.is_err() || !client.cluster.is_durable(TOPIC, partition);
            assert!(is_refused, "{}: a batch of producer {id} overtook another", partition_name(partition));
        }
        let before = leader_history(&client.cluster, partition);
        let mut delivered = deliver(&mut client, partition, &batches).await;
        if delivered.is_ok() && in_flight > 1 && one_in(4) && client.cluster.is_durable(TOPIC, partition) {
            // As if the responses had been lost.
            delivered = deliver(&mut client, partition, &batches).await;
        }
        let may_have_loaded_snapshot =
            client.cluster.features.moves || leader_history(&client.cluster, partition) != before;
        match delivered {
            Ok(()) => {}
            Err(ErrorCode::OutOfOrderSequenceNumber | ErrorCode::UnknownProducerId)
                if partition == TRIMMED_PARTITION || !client.cluster.is_durable(TOPIC, partition) =>
            {
                (epoch, sequence) = (epoch + 1, 0);
            }
            // As in Kafka, a producer snapshot has only the last batch, so the retry of an earlier one is refused.
            Err(ErrorCode::OutOfOrderSequenceNumber) if in_flight > 1 && may_have_loaded_snapshot => {
                (epoch, sequence) = (epoch + 1, 0);
            }
            Err(error) => panic!("{}: {error} before sequence {sequence} of producer {id}", partition_name(partition)),
        }
    }
}

/// Changes with each start or truncation of a leader. These load the producers' state from a snapshot, as a move between log dirs does.
fn leader_history(cluster: &Cluster, partition: usize) -> impl PartialEq + use<> {
    let leader_epoch = cluster.metadata().partition(TOPIC, partition).map(|state| state.leader_epoch);
    (leader_epoch, Vec::from_iter(cluster.brokers().iter().map(|node| node.interruptions.get())))
}

/// acks=1 without retries. Its batches may be lost: they are the tails that deposed leaders must truncate.
pub async fn leader_only(mut client: Client, partition: usize, pause_ms_max: u64) {
    while client.next_round(pause_ms_max).await {
        if send_new(&mut client, partition, 1).await.is_err() {
            client.back_off().await;
        }
    }
}

/// One batch with acks=1, and where the leader has put it.
pub async fn write_with_leader_ack(client: &mut Client, partition: usize) -> Result<Batch, ErrorCode> {
    let (batches, mut offsets) = ([NewBatch::new(BatchBuilder::new(Offset::ZERO))], Vec::new());
    send(client, partition, &batches, 1, &mut offsets).await.map(|()| batches[0].stored_at(offsets[0]))
}

/// One batch with acks=1, whether `broker` leads or not.
pub async fn write_to(cluster: &Rc<Cluster>, broker: BrokerId, partition: usize) -> Result<(), ErrorCode> {
    let topic_id = cluster.metadata().image().topic_by_name(TOPIC).expect("the topic").id;
    let request = NewBatch::new(BatchBuilder::new(Offset::ZERO)).request(topic_id, partition as i32, (1, 500));
    status(Client::new(cluster).send(broker, &request).await?.responses[0].partition_responses[0].error_code)
}

/// Returns when one batch has been acknowledged with acks=all. Each attempt has a new one, so none is a duplicate.
pub async fn write_once(cluster: Rc<Cluster>, partition: usize) {
    Client::probe(&cluster).retry(async |client| send_new(client, partition, ACKS_ALL).await).await.expect("a write");
}

/// Sends with acks=all, and after an error again from the first batch that is not acknowledged.
pub async fn deliver(client: &mut Client, partition: usize, batches: &[NewBatch]) -> Result<(), ErrorCode> {
    let mut offsets = Vec::new();
    client
        .retry(async |client| send(client, partition, &batches[offsets.len()..], ACKS_ALL, &mut offsets).await)
        .await?;
    assert!(
        offsets.is_sorted_by(|a, b| a < b) || !client.cluster.is_durable(TOPIC, partition),
        "{}: the batches of one producer got the offsets {offsets:?}",
        partition_name(partition)
    );
    if batches.len() == IN_FLIGHT_MAX {
        count("windows of five batches acknowledged");
    }
    Ok(())
}

async fn send_new(client: &mut Client, partition: usize, acks: i16) -> Result<(), ErrorCode> {
    send(client, partition, &[NewBatch::new(BatchBuilder::new(Offset::ZERO))], acks, &mut Vec::new()).await
}

/// Has all `batches` in flight at once, and adds the offsets of those before the first error to `offsets`.
async fn send(
    client: &mut Client,
    partition: usize,
    batches: &[NewBatch],
    acks: i16,
    offsets: &mut Vec<i64>,
) -> Result<(), ErrorCode> {
    let (route, timeout_ms) = (client.route(partition).await?, client.timeout_ms);
    let request = |batch: &NewBatch| batch.request(route.topic_id, partition as i32, (acks, timeout_ms * 3 / 4));
    let requests = Vec::from_iter(batches.iter().map(request));
    let responses = before(clock::mono().plus_ms(timeout_ms.into()), client.pipeline(route.leader, &requests)).await;
    tracing::debug!("broker {}: {requests:?} -> {responses:?}", route.leader);
    for (batch, response) in batches.iter().zip(responses.flatten().ok_or(ErrorCode::NetworkException)?) {
        let result = &response.responses[0].partition_responses[0];
        client.produce_status(result.error_code, (TOPIC, partition), route)?;
        offsets.push(result.base_offset);
        if acks == ACKS_ALL {
            count("batches acknowledged");
            client.cluster.acknowledged(partition, batch.stored_at(result.base_offset), route.leader);
        }
    }
    Ok(())
}
