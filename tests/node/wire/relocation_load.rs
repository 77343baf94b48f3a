//! The cores that a topic uses follow its load, in both directions, while requests are in flight.

use crate::admin::sum_of;
use crate::relocating::{TOPIC, alone, moved, produce, until_moved};
use crate::support::{Broker, DEADLINE, Wire, now};
use corelog::base::Offset;
use corelog::protocol::messages::{ProduceRequest, ProduceResponse};
use corelog::record::BatchBuilder;
use std::time::{Duration, Instant};

const PARTITIONS: usize = 64;
const SHARDS: usize = 16;

/// Each request has a batch for every partition.
struct Producer {
    wire: Wire,
    request: ProduceRequest,
    acknowledged: i64,
}

impl Producer {
    fn new(broker: &Broker) -> Self {
        let mut batch = BatchBuilder::new(Offset(0));
        batch.append(now(), None, Some(b"value"), &[]);
        let batch = batch.build();
        let request = produce(TOPIC, (0..PARTITIONS).map(|partition| (partition, batch.clone())).collect());
        Self { wire: broker.connect(), request, acknowledged: 0 }
    }

    /// Sends `requests`, with up to 16 in flight. Each gets the next offset in every partition.
    fn send(&mut self, requests: usize) {
        let ahead = requests.min(16);
        (0..ahead).for_each(|_| self.wire.post(&self.request, 9));
        for sent in ahead..requests + ahead {
            let response: ProduceResponse = self.wire.next_answer(&self.request, 9).expect("a response");
            for result in &response.responses[0].partition_responses {
                assert_eq!(
                    (result.error_code, result.base_offset),
                    (0, self.acknowledged),
                    "partition {}",
                    result.index
                );
            }
            self.acknowledged += 1;
            if sent < requests {
                self.wire.post(&self.request, 9);
            }
        }
    }

    /// Sends a light load until its requests need no other core.
    fn until_gathered(&mut self, broker: &Broker) {
        let began = Instant::now();
        loop {
            let before = sum_of(broker, "corelog_core_hops_total");
            for _ in 0..50 {
                self.send(1);
                // A client's pause.
                std::thread::sleep(Duration::from_millis(20));
            }
            // The scrape asks each core, and the busy one reports its load.
            let hops = sum_of(broker, "corelog_core_hops_total") - before;
            if hops < SHARDS as u64 + 25 {
                return;
            }
            assert!(began.elapsed() < 6 * DEADLINE, "{hops} hops for 50 requests");
        }
    }
}

#[test]
fn a_topic_gathers_on_one_core_spreads_in_a_burst_and_gathers_again() {
    let _alone = alone();
    let shards = format!("corelog.shards={SHARDS}");
    let Some(broker) = Broker::of_two_cores_with(&[&shards], TOPIC, PARTITIONS as i32) else { return };
    let mut producer = Producer::new(&broker);
    producer.until_gathered(&broker);
    let gathered = moved(&broker);
    assert!(gathered >= (PARTITIONS - PARTITIONS / SHARDS) as u64, "{gathered} moved");
    until_moved(&broker, gathered + PARTITIONS as u64 / 4, |_| producer.send(400));
    producer.until_gathered(&broker);
}

#[test]
fn nothing_moves_where_that_is_switched_off() {
    let _alone = alone();
    let settings = ["corelog.move.partitions=false", "corelog.move.connections=false"];
    let Some(broker) = Broker::of_two_cores_with(&settings, TOPIC, PARTITIONS as i32) else { return };
    let mut producer = Producer::new(&broker);
    crate::relocating::none_moves(&broker, || producer.send(2));
    assert_eq!(sum_of(&broker, "corelog_connections_moved_total"), 0);
}
