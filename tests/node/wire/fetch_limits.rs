//! Properties of whole fetch responses under both limits (KIP-74) and `min_bytes`, however the partitions lie on the shards.

use crate::fetch::Client;
use crate::support::Broker;
use corelog::protocol::Records;
use corelog::protocol::messages::FetchRequest;
use corelog::protocol::messages::fetch_request::FetchPartition;
use corelog::record;
use rand::prelude::*;

const PARTITIONS: usize = 12;
const SIZES: [i32; 6] = [1, 100, 1000, 5000, 40_000, 1 << 20];

#[test]
fn every_partition_gets_a_whole_first_batch_or_nothing_and_each_gets_its_turn() {
    let seed = corelog_base::test_support::seed();
    let random = &mut StdRng::seed_from_u64(seed);
    for shards in [1, 2, random.random_range(3..64), 64] {
        println!("SEED={seed}, {shards} shards");
        let broker = Broker::start_with(&[&format!("corelog.shards={shards}")]);
        for topic in 0..3 {
            let (name, version) = (format!("limits-{shards}-{topic}"), [11, 12, 17][topic]);
            let mut client = Client::with_partitions(&broker, &name, version, PARTITIONS as i32);
            let mut ends = [0; PARTITIONS];
            for _ in 0..50 {
                let (partition, size_max) = (random.random_range(0..PARTITIONS), *SIZES[..5].choose(random).unwrap());
                ends[partition] =
                    client.produce(partition as i32, &vec![7; random.random_range(0..size_max) as usize]) + 2;
            }
            (0..8).for_each(|_| read_backlog(&mut client, ends, random));
        }
    }
}

/// As Java's consumer does, it moves a partition that got records to the end of its next request.
fn read_backlog(client: &mut Client, ends: [i64; PARTITIONS], random: &mut StdRng) {
    let mut limit = || *SIZES.choose(random).unwrap();
    let (max_bytes, limits, has_session) = (limit(), [(); PARTITIONS].map(|()| limit()), random.random());
    let (mut order, mut offsets, mut waited) = (Vec::from_iter(0..PARTITIONS), [0; PARTITIONS], [0; PARTITIONS]);
    let (mut session_id, mut session_epoch, mut served) = (0, if has_session { 0 } else { -1 }, Vec::new());
    while offsets != ends {
        let partitions = (if session_epoch > 0 { &served } else { &order }).iter().map(|&at| FetchPartition {
            partition: at as i32,
            fetch_offset: offsets[at],
            partition_max_bytes: limits[at],
            ..Default::default()
        });
        let request = FetchRequest { max_bytes, session_id, session_epoch, ..client.request(partitions.collect()) };
        let (response, mut total) = (client.fetch(&request), 0);
        assert_eq!((response.error_code, response.session_id != 0), (0, has_session));
        (session_id, session_epoch) = (response.session_id, session_epoch + i32::from(has_session));
        served.clear();
        for data in response.responses.iter().flat_map(|topic| &topic.partitions) {
            let (at, Some(Records::Bytes(bytes))) = (data.partition_index as usize, &data.records) else {
                panic!("{data:?}")
            };
            assert_eq!(data.error_code, 0);
            let batches = Vec::from_iter(record::batches(bytes).map_while(Result::ok));
            assert_eq!(batches.is_empty(), bytes.is_empty(), "partition {at} has only the start of a batch");
            let Some(first) = batches.first() else { continue };
            total += bytes.len() as i32;
            let is_one_first_batch = served.is_empty() && bytes.len() == first.size();
            assert!(is_one_first_batch || (total <= max_bytes && bytes.len() as i32 <= limits[at]), "{request:?}");
            for batch in batches {
                assert_eq!(batch.header().base_offset().0, offsets[at]);
                offsets[at] = batch.header().next_offset().0;
            }
            served.push(at);
        }
        assert!(!served.is_empty(), "no progress: {request:?}");
        order.sort_by_key(|at| served.contains(at));
        for at in 0..PARTITIONS {
            waited[at] = if served.contains(&at) || offsets[at] == ends[at] { 0 } else { waited[at] + 1 };
            assert!(waited[at] < PARTITIONS, "partition {at} starves");
        }
    }
}

#[test]
fn a_fetch_in_a_closed_segment_does_not_wait_for_min_bytes() {
    let broker = Broker::start_with(&["log.segment.bytes=1048576"]);
    let mut client = Client::with_partitions(&broker, "closed", 12, 1);
    (0..2).for_each(|_| _ = client.produce(0, &vec![7; 300_000]));
    let partition = FetchPartition { partition_max_bytes: 4 << 20, ..Default::default() };
    let response = client.fetch(&FetchRequest { min_bytes: 2 << 20, ..client.request(vec![partition]) });
    assert!(matches!(&response.responses[0].partitions[0].records, Some(Records::Bytes(it)) if it.len() > 600_000));
}
