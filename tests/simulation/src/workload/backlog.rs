//! A topic with batches up to its size limit, aborted transactions and a short retention. Its consumer reads all partitions of a
//! broker at once from their start, under small limits, and is as strict as Java's.

use super::client::Client;
use super::consumer::{EARLIEST_TIMESTAMP, batches, visible_batches};
use super::producer::NewBatch;
use super::transactions::{self, Producer};
use crate::cluster::Cluster;
use crate::coverage::count;
use crate::random::{one_in, pick};
use crate::replica_log::Batch;
use crate::wire::status;
use corelog::base::{BrokerId, ErrorCode, Offset, Uuid};
use corelog::peer::before;
use corelog::protocol::Records;
use corelog::protocol::messages::fetch_response::PartitionData;
use corelog::protocol::messages::*;
use corelog::record::{BatchBuilder, BatchView};
use corelog::ring::{clock, sim};
use std::rc::Rc;

pub const TOPIC: &str = "backlog";
const PARTITIONS: usize = 4;
/// The key of the records whose transaction is going to be aborted.
const ABORTED: &[u8] = b"a";
/// Makes a batch of exactly `max.message.bytes`.
const VALUE_BYTES_MAX: usize = 2000 - 71;
const LIMITS: &[i32] = &[1, 300, 2000, 2500, 1 << 20];
const RETENTION_MS: i64 = 600;

/// The pipelined batches that were acknowledged.
#[derive(Default)]
pub struct Acknowledged {
    /// By partition, each with its timestamp.
    pub batches: [Vec<(Batch, i64)>; PARTITIONS],
    /// How long each stays at least; `None` is for ever.
    kept_for_ms: Option<i64>,
}

impl Acknowledged {
    /// The batches that retention never removes, with their partitions.
    pub fn preserved(&self) -> impl Iterator<Item = (usize, Batch)> {
        let partitions = self.batches.iter().enumerate().filter(|_| self.kept_for_ms.is_none());
        partitions.flat_map(|(partition, batches)| batches.iter().map(move |(batch, _)| (partition, *batch)))
    }

    /// The highest log start offset that retention allows now.
    fn log_start_max(&self, partition: usize) -> i64 {
        let Some(kept_for_ms) = self.kept_for_ms else { return 0 };
        let young = self.batches[partition].iter().filter(|(_, at_ms)| clock::now().wall.0 < at_ms + kept_for_ms);
        young.map(|(batch, _)| batch.offset).min().unwrap_or(i64::MAX)
    }
}

pub async fn create(cluster: &Rc<Cluster>) {
    if cluster.features.share_group {
        // First, so that a broker that knows the topic knows this too.
        super::share::configure(cluster).await;
    }
    let retention_ms = RETENTION_MS.to_string();
    let (retention, kept_for_ms) = pick(&[
        (("retention.ms", &*retention_ms), Some(RETENTION_MS)),
        (("retention.bytes", "3000"), Some(0)),
        (("retention.ms", "-1"), None),
    ]);
    cluster.history.borrow_mut().backlog.kept_for_ms = kept_for_ms;
    let configs = [
        ("max.message.bytes", "2000"),
        ("segment.ms", "300"),
        ("file.delete.delay.ms", pick(&["0", "500"])),
        retention,
    ];
    super::create(cluster, TOPIC, PARTITIONS, &configs).await;
}

fn batch(mut builder: BatchBuilder, key: &[u8]) -> NewBatch {
    builder.append(clock::now().wall, Some(key), Some(&vec![b'x'; pick(&[10, 400, VALUE_BYTES_MAX])]), &[]);
    NewBatch::of(builder, TOPIC)
}

/// Several requests in flight. Those that succeed are stored in their order.
pub async fn write_pipelined(mut client: Client) {
    while client.next_round(600).await {
        let partition = sim::random(PARTITIONS as u64) as i32;
        let Ok((topic_id, leader)) = client.leader_of(TOPIC, partition).await else { continue };
        let (sent, now) = ([(); 3].map(|()| batch(BatchBuilder::new(Offset::ZERO), b"p")), clock::now().wall);
        let requests = sent.each_ref().map(|batch| batch.request(topic_id, partition, (-1, 700)));
        let responses = before(clock::mono().plus_ms(1000), client.pipeline(leader, &requests)).await.flatten();
        let mut offsets = Vec::new();
        for (batch, response) in sent.iter().zip(responses.iter().flatten()) {
            let result = &response.responses[0].partition_responses[0];
            match status(result.error_code) {
                Ok(()) => {
                    offsets.push(result.base_offset);
                    let acknowledged = &mut client.cluster.history.borrow_mut().backlog.batches[partition as usize];
                    acknowledged.push((batch.stored_at(result.base_offset), now.0));
                }
                Err(error) => assert!(client.is_retriable(error), "{TOPIC}-{partition}: {error} for a pipelined batch"),
            }
        }
        assert!(
            offsets.is_sorted_by(|a, b| a < b),
            "{TOPIC}-{partition}: pipelined batches got the offsets {offsets:?}"
        );
        offsets.iter().for_each(|_| count("pipelined batches acknowledged"));
    }
}

/// To partition 0.
pub async fn write_transactions(mut client: Client) {
    let mut producer = None;
    while client.next_round(400).await && is_durable(&client.cluster, 0) {
        producer = transact(&mut client, producer).await.ok();
    }
}

async fn transact(client: &mut Client, producer: Option<Producer>) -> Result<Producer, ErrorCode> {
    let (id, epoch) = match producer {
        Some(producer) => producer,
        None => transactions::init(client, TOPIC).await?,
    };
    let commits = one_in(4);
    let batch = batch(
        BatchBuilder::new(Offset::ZERO).producer(id, epoch, 0).transactional(),
        if commits { b"c" } else { ABORTED },
    );
    let (topic_id, leader) = client.leader_of(TOPIC, 0).await?;
    status(
        client.send(leader, &batch.request(topic_id, 0, (-1, 700))).await?.responses[0].partition_responses[0]
            .error_code,
    )?;
    transactions::end(client, TOPIC, (id, epoch), commits).await
}

fn is_durable(cluster: &Cluster, partition: usize) -> bool {
    cluster.is_durable(TOPIC, partition) && cluster.is_durable("__transaction_state", 0)
}

pub fn check_not_aborted(cluster: &Cluster, batch: &BatchView<'_>) {
    let is_aborted = batch.records().map_while(Result::ok).any(|record| record.key == Some(ABORTED));
    let offset = batch.header().base_offset();
    assert!(!is_aborted || !is_durable(cluster, 0), "{TOPIC}-0: read_committed got the aborted record at {offset}");
}

pub async fn read(mut client: Client) {
    while client.next_round(400).await {
        let Ok((topic_id, leader)) = client.leader_of(TOPIC, 0).await else { continue };
        let broker = pick(&[leader, client.cluster.any_broker().id]);
        let _ = read_from_start(&mut client, broker, topic_id).await;
    }
}

/// As a debugging consumer, which followers answer too.
async fn start_offsets(client: &mut Client, broker: BrokerId) -> Result<[i64; PARTITIONS], ErrorCode> {
    use list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
    let partition =
        |partition_index| ListOffsetsPartition { partition_index, timestamp: EARLIEST_TIMESTAMP, ..Default::default() };
    let topics =
        vec![ListOffsetsTopic { name: TOPIC.into(), partitions: (0..PARTITIONS as i32).map(partition).collect() }];
    let response = client.send(broker, &ListOffsetsRequest { replica_id: -2, topics, ..Default::default() }).await?;
    let mut offsets = [0; PARTITIONS];
    response.topics[0].partitions.iter().for_each(|it| offsets[it.partition_index as usize] = it.offset.max(0));
    Ok(offsets)
}

async fn read_from_start(client: &mut Client, broker: BrokerId, topic_id: Uuid) -> Result<(), ErrorCode> {
    let mut offsets = start_offsets(client, broker).await?;
    let mut request = FetchRequest {
        max_bytes: pick(LIMITS),
        isolation_level: 1,
        session_epoch: pick(&[0, -1]),
        ..Default::default()
    };
    // One that stays at the start meets retention there.
    let advances = one_in(2);
    for _ in 0..pick(&[2, 8]) {
        let partitions = (0..).zip(offsets).map(|(partition, fetch_offset)| fetch_request::FetchPartition {
            partition,
            fetch_offset,
            partition_max_bytes: pick(LIMITS),
            ..Default::default()
        });
        let partitions = Vec::from_iter(partitions).into();
        request.topics = vec![fetch_request::FetchTopic { topic_id, partitions, ..Default::default() }].into();
        let response = client.send(broker, &request).await?;
        request.session_id = response.session_id;
        request.session_epoch += i32::from(response.session_id != 0);
        for data in response.responses.iter().flat_map(|topic| &topic.partitions) {
            let offset = &mut offsets[data.partition_index as usize];
            let next = check(client, broker, data, *offset);
            *offset = if advances { next } else { *offset };
        }
    }
    Ok(())
}

/// Returns the offset to go on at.
fn check(client: &Client, broker: BrokerId, data: &PartitionData, mut offset: i64) -> i64 {
    let name = format!("{TOPIC}-{} on broker {broker}", data.partition_index);
    if let Err(error) = status(data.error_code) {
        assert!(error == ErrorCode::OffsetOutOfRange || client.is_retriable(error), "{name}: {error} at {offset}");
    }
    if !client.cluster.is_durable(TOPIC, data.partition_index as usize) {
        return offset;
    }
    let start_max = client.cluster.history.borrow().backlog.log_start_max(data.partition_index as usize);
    assert!(data.log_start_offset <= start_max, "{name}: retention has passed offset {start_max} too early");
    let has_bytes = matches!(&data.records, Some(Records::Bytes(bytes)) if !bytes.is_empty());
    assert_eq!(has_bytes, batches(data).next().is_some(), "{name}: only the start of a batch at {offset}");
    for batch in batches(data) {
        assert!(
            batch.check_crc().is_ok() && batch.header().base_offset().0 == offset,
            "{name}: a wrong batch for {offset}"
        );
        offset = batch.header().next_offset().0;
        let (served, history) = (Batch::of(&batch), client.cluster.history.borrow());
        let mut acknowledged = history.backlog.batches[data.partition_index as usize].iter();
        assert!(
            acknowledged.all(|(it, _)| it.offset != served.offset || *it == served),
            "{name}: {served:?} replaces another"
        );
        assert!(offset <= data.last_stable_offset, "{name}: {offset} is above the last stable offset");
        count("batches read from a backlog");
    }
    visible_batches(data).iter().for_each(|batch| check_not_aborted(&client.cluster, batch));
    offset
}
