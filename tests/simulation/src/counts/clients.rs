//! Producers and a consumer with a constant request rate. Any error, lost record or wrong order is a panic.

use crate::node::{Node, PORT};
use crate::wire::{Connection, status};
use corelog::base::local::join_all;
use corelog::base::{Instant, Offset, Uuid};
use corelog::protocol::Records;
use corelog::protocol::messages::*;
use corelog::record::{self, BatchBuilder};
use corelog::ring::runtime::{self, Task};
use corelog::ring::{clock, net, sim};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

pub const PARTITIONS: usize = 256;
const PRODUCERS: usize = 4;
/// In a round the producers take turns, and each partition gets a batch. Random partitions would make a core's load
/// far noisier at this low rate than at the high rate that it stands for.
const ROUND: Duration = Duration::from_millis(50);
/// Between the turns of two producers.
pub const TURN: Duration = ROUND.checked_div(PRODUCERS as u32).unwrap();
const PARTITIONS_PER_TURN: usize = PARTITIONS / PRODUCERS;
/// A turn has two pipelined requests. So many partitions are in both, which shows if they overtake each other.
const OVERLAP: usize = 2;
pub const PARTITIONS_PER_REQUEST: usize = (PARTITIONS_PER_TURN + OVERLAP) / 2;
pub const BATCHES_PER_SECOND: f64 = (PRODUCERS * 2 * PARTITIONS_PER_REQUEST) as f64 / ROUND.as_secs_f64();
/// The default of `linger.ms`.
const LINGER: Duration = Duration::from_millis(5);
const ACKS_ALL: i16 = -1;
const TIMEOUT_MS: i32 = 5000;

pub struct Clients {
    topic_id: Uuid,
    progress: Rc<Progress>,
    producers: Vec<Task<()>>,
    _consumer: Task<()>,
}

struct Progress {
    is_stopping: Cell<bool>,
    /// The end offset of each partition, as the producers and the consumer have seen it.
    acknowledged: RefCell<[i64; PARTITIONS]>,
    consumed: RefCell<[i64; PARTITIONS]>,
}

async fn connect(node: &Node) -> Connection {
    loop {
        match net::connect(&node.machine.address().to_string(), PORT).await {
            Ok(stream) => return Connection::new(stream),
            Err(_) => runtime::sleep(ROUND).await,
        }
    }
}

/// Returns its id.
pub async fn create_topic(node: &Node) -> Uuid {
    let topic = create_topics_request::CreatableTopic {
        name: "events".into(),
        num_partitions: PARTITIONS as i32,
        replication_factor: 1,
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: TIMEOUT_MS, ..Default::default() };
    let created = connect(node).await.exchange(&request).await.expect("a response").topics.remove(0);
    status(created.error_code).expect("a new topic");
    created.topic_id
}

impl Clients {
    pub async fn start(node: &Node, topic_id: Uuid) -> Self {
        let [acknowledged, consumed] = [[0; PARTITIONS]; 2].map(RefCell::new);
        let progress = Rc::new(Progress { is_stopping: Cell::new(false), acknowledged, consumed });
        let consumer = runtime::spawn(consume(connect(node).await, topic_id, progress.clone()));
        let mut clients = Self { topic_id, progress, producers: Vec::new(), _consumer: consumer };
        clients.start_producers(node).await;
        clients
    }

    pub async fn start_producers(&mut self, node: &Node) {
        let start = clock::mono().plus(ROUND);
        for index in 0..PRODUCERS {
            let producer = produce(connect(node).await, self.topic_id, index, start, self.progress.clone());
            self.producers.push(runtime::spawn(producer));
        }
    }

    /// As many producers of keyed records as this rate takes. They have all begun when this returns.
    pub async fn start_keyed_producers(&mut self, node: &Node, batches_per_second: f64) {
        let count = (batches_per_second / PARTITIONS_PER_REQUEST as f64 * LINGER.as_secs_f64()) as usize;
        for connection in join_all((0..count).map(|_| Box::pin(connect(node))).collect()).await {
            self.producers.push(runtime::spawn(produce_keyed(connection, self.topic_id, self.progress.clone())));
        }
        runtime::sleep(LINGER).await;
    }

    /// Stops the producers, and checks that the consumer gets all their records.
    pub async fn stop_producers(&mut self) {
        self.progress.is_stopping.set(true);
        for producer in self.producers.drain(..) {
            producer.await;
        }
        self.progress.is_stopping.set(false);
        runtime::sleep(ROUND).await;
        assert_eq!(self.progress.consumed, self.progress.acknowledged, "the consumer has not read all records");
    }
}

async fn produce(mut connection: Connection, topic_id: Uuid, index: usize, start: Instant, progress: Rc<Progress>) {
    let mut last_offsets = progress.acknowledged.borrow().map(|end| end - 1);
    for round in (0..).take_while(|_| !progress.is_stopping.get()) {
        runtime::sleep_until(start.plus(ROUND * round + TURN * index as u32)).await;
        let first = index * PARTITIONS_PER_TURN;
        let requests =
            [first, first + PARTITIONS_PER_REQUEST - OVERLAP].map(|from| from..from + PARTITIONS_PER_REQUEST);
        for partitions in requests.clone() {
            connection.send_request(&produce_request(topic_id, partitions)).await.expect("an open connection");
        }
        for partitions in requests {
            let mut response = connection.receive_response::<ProduceRequest>().await.expect("a response");
            let results = response.responses.remove(0).partition_responses;
            assert!(results.iter().map(|result| result.index as usize).eq(partitions), "other partitions: {results:?}");
            for result in results {
                let partition = result.index as usize;
                assert_eq!(status(result.error_code), Ok(()), "producing to partition {partition}");
                assert_eq!(result.base_offset, last_offsets[partition] + 1, "the next offset of partition {partition}");
                last_offsets[partition] = result.base_offset;
                progress.acknowledged.borrow_mut()[partition] = result.base_offset + 1;
            }
        }
    }
}

async fn produce_keyed(mut connection: Connection, topic_id: Uuid, progress: Rc<Progress>) {
    let start = clock::mono().plus(sim::random_duration(LINGER));
    for round in (0..).take_while(|_| !progress.is_stopping.get()) {
        runtime::sleep_until(start.plus(LINGER * round)).await;
        let mut partitions = BTreeSet::new();
        while partitions.len() < PARTITIONS_PER_REQUEST {
            partitions.insert(sim::random(PARTITIONS as u64) as usize);
        }
        let response = connection.exchange(&produce_request(topic_id, partitions.into_iter())).await;
        for result in response.expect("a response").responses.remove(0).partition_responses {
            assert_eq!(status(result.error_code), Ok(()), "producing to partition {}", result.index);
            progress.acknowledged.borrow_mut()[result.index as usize] += 1;
        }
    }
}

fn produce_request(topic_id: Uuid, partitions: impl Iterator<Item = usize>) -> ProduceRequest {
    use produce_request::{PartitionProduceData, TopicProduceData};
    let mut batch = BatchBuilder::new(Offset::ZERO);
    batch.append(clock::now().wall, None, Some(b"value"), &[]);
    let batch = batch.build();
    let data = partitions.map(|index| PartitionProduceData { index: index as i32, records: Some(batch.clone()) });
    let topic = TopicProduceData { topic_id, partition_data: Vec::from_iter(data).into(), ..Default::default() };
    ProduceRequest { transactional_id: None, acks: ACKS_ALL, timeout_ms: TIMEOUT_MS, topic_data: vec![topic].into() }
}

/// Reads all partitions in one fetch session, which has to survive every move.
async fn consume(mut connection: Connection, topic_id: Uuid, progress: Rc<Progress>) {
    let (mut session_id, mut changed) = (0, BTreeSet::from_iter(0..PARTITIONS));
    for session_epoch in 0.. {
        let position = |partition: usize| fetch_request::FetchPartition {
            partition: partition as i32,
            fetch_offset: progress.consumed.borrow()[partition],
            partition_max_bytes: 1 << 20,
            ..Default::default()
        };
        let partitions = Vec::from_iter(std::mem::take(&mut changed).into_iter().map(position)).into();
        let topics = vec![fetch_request::FetchTopic { topic_id, partitions, ..Default::default() }].into();
        let request =
            FetchRequest { max_wait_ms: 500, min_bytes: 1, session_id, session_epoch, topics, ..Default::default() };
        let response = connection.exchange(&request).await.expect("a response");
        assert_eq!(status(response.error_code), Ok(()), "fetching in session {session_id}");
        session_id = response.session_id;
        assert_ne!(session_id, 0, "the broker opened no fetch session");
        for data in response.responses.iter().flat_map(|topic| &topic.partitions) {
            let partition = data.partition_index as usize;
            assert_eq!(status(data.error_code), Ok(()), "fetching partition {partition}");
            let Some(Records::Bytes(bytes)) = &data.records else { continue };
            for batch in record::batches(bytes) {
                let (header, next) =
                    (batch.expect("a whole batch").header(), &mut progress.consumed.borrow_mut()[partition]);
                assert_eq!(header.base_offset().0, *next, "the next fetched offset of partition {partition}");
                *next = header.next_offset().0;
                changed.insert(partition);
            }
        }
    }
}
