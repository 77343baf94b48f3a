//! Connections that go to the core of their partitions: no request and no answer is lost, doubled or out of order, and a
//! fetch session goes along.

use crate::admin::sum_of;
use crate::relocating::connect_to;
use crate::support::{Broker, Wire, now};
use corelog::base::Offset;
use corelog::protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use corelog::protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use corelog::protocol::messages::{
    FetchRequest, FetchResponse, FindCoordinatorRequest, FindCoordinatorResponse, HeartbeatRequest, HeartbeatResponse,
    ProduceRequest, ProduceResponse,
};
use corelog::protocol::{Array, Records};
use corelog::record::BatchBuilder;
use std::time::Duration;

const TOPIC: &str = "moving";
/// Two of them begin on each core, and of these each asks another partition.
const CONNECTIONS: usize = 4;
/// So many requests in a row for one core's partitions make a connection move.
const REQUESTS_BEFORE_MOVING: usize = 64;
/// A core that was asked nothing for so long has time for another connection. This is a client's pause.
const PAUSE: Duration = Duration::from_millis(600);
/// Rounds after which a connection has moved, however little time the cores have.
const ROUNDS_MAX: usize = 5_000;

fn moved(broker: &Broker) -> u64 {
    sum_of(broker, "corelog_connections_moved_total")
}

fn write_of(partition: usize, value_bytes: usize) -> ProduceRequest {
    let mut batch = BatchBuilder::new(Offset(0));
    batch.append(now(), None, Some(&vec![b'v'; value_bytes]), &[]);
    let data = PartitionProduceData { index: partition as i32, records: Some(batch.build()) };
    let topic = TopicProduceData { name: TOPIC.into(), partition_data: Array::from(vec![data]), ..Default::default() };
    ProduceRequest { acks: -1, timeout_ms: 30_000, topic_data: Array::from(vec![topic]), ..Default::default() }
}

fn offset_of(answer: &ProduceResponse) -> i64 {
    let partition = &answer.responses[0].partition_responses[0];
    assert_eq!(partition.error_code, 0);
    partition.base_offset
}

#[test]
fn pipelined_writes_large_and_small_stay_whole_and_in_order_while_their_connections_move() {
    let Some(broker) = Broker::of_two_cores_with(&["corelog.move.partitions=false"], TOPIC, 2) else { return };
    let mut wires: Vec<(Wire, Vec<i64>)> = (0..CONNECTIONS).map(|n| (connect_to(&broker, n / 2), Vec::new())).collect();
    for (n, (wire, offsets)) in wires.iter_mut().enumerate() {
        for _ in 0..REQUESTS_BEFORE_MOVING {
            offsets.push(offset_of(&wire.call(&write_of(n % 2, 10), 9)));
        }
    }
    std::thread::sleep(PAUSE);
    for round in 0.. {
        if round >= 20 && moved(&broker) > 0 {
            break;
        }
        assert!(round < ROUNDS_MAX, "no connection moved");
        // Larger than a receive buffer, than what one receive takes, and tiny ones right behind.
        let sizes = [10, 100_000, 10, 700_000, 10].map(|size| if round < 4 { size } else { 10 });
        for (n, (wire, _)) in wires.iter_mut().enumerate() {
            sizes.iter().for_each(|size| wire.post(&write_of(n % 2, *size), 9));
        }
        for (n, (wire, offsets)) in wires.iter_mut().enumerate() {
            for _ in sizes {
                let answer = wire.next_answer(&write_of(n % 2, 0), 9).expect("an answer, not a closed connection");
                offsets.push(offset_of(&answer));
            }
        }
    }
    for (_, offsets) in &wires {
        assert!(offsets.is_sorted_by(|a, b| a < b), "in the order of the requests: {offsets:?}");
    }
    for partition in 0..2 {
        let mine = wires.iter().skip(partition).step_by(2);
        let mut all: Vec<i64> = mine.flat_map(|(_, offsets)| offsets.clone()).collect();
        all.sort_unstable();
        assert!(all.iter().copied().eq(0..all.len() as i64), "each write once");
    }
}

#[test]
fn a_fetch_session_goes_along_with_its_connection() {
    let Some(broker) = Broker::of_two_cores_with(&["corelog.move.partitions=false"], TOPIC, 2) else { return };
    let mut writer = broker.connect();
    for partition in 0..2 {
        offset_of(&writer.call(&write_of(partition, 10), 9));
    }
    let fetch = |partition: usize, session_id: i32, session_epoch: i32| {
        let from = FetchPartition { partition: partition as i32, partition_max_bytes: 1 << 20, ..Default::default() };
        let topic = FetchTopic { topic: TOPIC.into(), partitions: Array::from(vec![from]), ..Default::default() };
        let topics = Array::from(if session_epoch == 0 { vec![topic] } else { Vec::new() });
        FetchRequest { max_bytes: 1 << 20, min_bytes: 1, session_id, session_epoch, topics, ..Default::default() }
    };
    let mut readers: Vec<(Wire, i32, i32)> = (0..CONNECTIONS)
        .map(|n| {
            let mut wire = connect_to(&broker, n / 2);
            let answer: FetchResponse = wire.call(&fetch(n % 2, 0, 0), 12);
            assert!(answer.error_code == 0 && answer.session_id != 0);
            (wire, answer.session_id, 1)
        })
        .collect();
    let mut read = |n: usize| {
        let (wire, session, epoch) = &mut readers[n];
        let answer: FetchResponse = wire.call(&fetch(n % 2, *session, *epoch), 12);
        *epoch += 1;
        assert_eq!((answer.error_code, answer.session_id), (0, *session), "its session");
        let records = &answer.responses[0].partitions[0].records;
        assert!(
            matches!(records, Some(Records::Bytes(bytes)) if !bytes.is_empty()),
            "the record from the offset asked"
        );
    };
    (0..CONNECTIONS).for_each(|n| (0..REQUESTS_BEFORE_MOVING).for_each(|_| read(n)));
    std::thread::sleep(PAUSE);
    for round in 0.. {
        if round >= 5 && moved(&broker) > 0 {
            break;
        }
        assert!(round < ROUNDS_MAX, "no connection moved");
        (0..CONNECTIONS).for_each(&mut read);
    }
}

#[test]
fn a_connection_for_heartbeats_moves_to_its_coordinator_unless_it_also_carries_records() {
    let Some(broker) = Broker::of_two_cores_with(&["corelog.move.partitions=false"], TOPIC, 2) else { return };
    let heartbeat = HeartbeatRequest { group_id: "group".into(), ..Default::default() };
    let find = FindCoordinatorRequest { key: "group".into(), ..Default::default() };
    let mut shared = [0, 1].map(|core| connect_to(&broker, core));
    let began = std::time::Instant::now();
    while shared[0].call::<_, FindCoordinatorResponse>(&find, 3).error_code != 0 {
        assert!(began.elapsed() < crate::support::DEADLINE, "no coordinator");
    }
    std::thread::sleep(PAUSE);
    for wire in &mut shared {
        offset_of(&wire.call(&write_of(0, 10), 9));
        (0..10).for_each(|_| _ = wire.call::<_, HeartbeatResponse>(&heartbeat, 4));
    }
    assert_eq!(moved(&broker), 0);
    let mut own = [0, 1].map(|core| connect_to(&broker, core));
    for round in 0.. {
        if moved(&broker) == 1 {
            break;
        }
        assert!(round < REQUESTS_BEFORE_MOVING, "no connection moved");
        own.iter_mut().for_each(|wire| _ = wire.call::<_, HeartbeatResponse>(&heartbeat, 4));
        std::thread::sleep(PAUSE);
    }
}
