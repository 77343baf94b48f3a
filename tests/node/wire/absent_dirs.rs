//! A log directory that is not there at a start: an empty folder, nothing at all, or taken out of `log.dirs`. The others
//! serve, and its partitions begin anew only after an operator declared it lost.

use crate::support::{Broker, Wire, now};
use corelog::base::Offset;
use corelog::protocol::Array;
use corelog::protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use corelog::protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use corelog::protocol::messages::{ListOffsetsRequest, ListOffsetsResponse, ProduceRequest, ProduceResponse};
use corelog::record::BatchBuilder;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const TOPIC: &str = "kept";
const PARTITIONS: i32 = 4;
const KAFKA_STORAGE_ERROR: i16 = 56;

/// Writes one record to a partition; its offset, or the error.
fn produce(wire: &mut Wire, index: i32) -> Result<i64, i16> {
    let mut batch = BatchBuilder::new(Offset(0));
    batch.append(now(), None, Some(b"value"), &[]);
    let data = PartitionProduceData { index, records: Some(batch.build()) };
    let topic = TopicProduceData { name: TOPIC.into(), partition_data: Array::from(vec![data]), ..Default::default() };
    let request =
        ProduceRequest { acks: -1, timeout_ms: 10_000, topic_data: Array::from(vec![topic]), ..Default::default() };
    let answer: ProduceResponse = wire.call(&request, 9);
    let partition = &answer.responses[0].partition_responses[0];
    if partition.error_code == 0 { Ok(partition.base_offset) } else { Err(partition.error_code) }
}

fn produce_to_all(broker: &Broker) -> Vec<Result<i64, i16>> {
    let mut wire = broker.connect();
    (0..PARTITIONS).map(|index| produce(&mut wire, index)).collect()
}

/// The first offset of each partition.
fn begins(broker: &Broker) -> Vec<i64> {
    let partitions = (0..PARTITIONS)
        .map(|partition_index| ListOffsetsPartition { partition_index, timestamp: -2, ..Default::default() })
        .collect();
    let topics = vec![ListOffsetsTopic { name: TOPIC.into(), partitions }];
    let answer: ListOffsetsResponse =
        broker.connect().call(&ListOffsetsRequest { replica_id: -1, topics, ..Default::default() }, 5);
    answer.topics[0].partitions.iter().map(|partition| partition.offset).collect()
}

/// A node with two log directories, `data` and `two`, and a record in each partition.
struct Node {
    broker: Broker,
    data: PathBuf,
    two: PathBuf,
    away: PathBuf,
    /// The partitions in `two`.
    on_two: Vec<bool>,
}

impl Node {
    /// `None` where another broker is asked.
    fn start() -> Option<Self> {
        let mut broker = Broker::start();
        let dir = broker.directory()?.to_owned();
        let (data, two, away) = (dir.join("data"), dir.join("two"), dir.join("away"));
        broker.stop_and_start_with(&Self::settings(&[&data, &two]));
        broker.connect().create_topic_of(TOPIC, PARTITIONS);
        assert_eq!(produce_to_all(&broker), [Ok(0); PARTITIONS as usize]);
        let on_two: Vec<bool> = (0..PARTITIONS).map(|n| two.join(format!("{TOPIC}-{n}")).exists()).collect();
        assert!(on_two.contains(&true) && on_two.contains(&false), "{on_two:?}");
        Some(Self { broker, data, two, away, on_two })
    }

    fn settings(dirs: &[&Path]) -> [&'static str; 3] {
        let dirs: Vec<String> = dirs.iter().map(|dir| dir.display().to_string()).collect();
        ["corelog.admin.listener=", "corelog.cores=1", format!("log.dirs={}", dirs.join(",")).leak()]
    }

    fn stop(&mut self) {
        self.broker.tell_to_stop();
        self.broker.wait_for_end();
    }

    fn start_again(&mut self) {
        self.broker.start_again_with(&Self::settings(&[&self.data, &self.two]));
    }

    /// Declares what is empty a new directory.
    fn format(&self) {
        let file = self.two.with_file_name("server.properties");
        let dirs = format!("log.dirs={},{}\n", self.data.display(), self.two.display());
        fs::write(&file, dirs).expect("a properties file");
        let meta = fs::read_to_string(self.data.join("meta.properties")).expect("it is formatted");
        let cluster_id = meta.lines().find_map(|line| line.strip_prefix("cluster.id=")).expect("a cluster id");
        let format =
            ["storage", "format", "--ignore-formatted", "--standalone", "--cluster-id", cluster_id, "--config"];
        let formatted = Command::new(env!("CARGO_BIN_EXE_corelog")).args(format).arg(&file).output().expect("it runs");
        assert!(formatted.status.success(), "{formatted:?}");
    }

    /// What each partition answers: `here` where it is in `data`, else `on_two`.
    fn expect(&self, here: Result<i64, i16>, on_two: Result<i64, i16>) -> Vec<Result<i64, i16>> {
        self.on_two.iter().map(|is_on_two| if *is_on_two { on_two } else { here }).collect()
    }
}

#[test]
fn an_unmounted_directory_is_offline_and_its_records_are_there_when_it_is_back() {
    let Some(mut node) = Node::start() else { return };
    node.stop();
    fs::rename(&node.two, &node.away).expect("it is unmounted");
    fs::create_dir(&node.two).expect("its mount point");
    node.start_again();
    assert_eq!(produce_to_all(&node.broker), node.expect(Ok(1), Err(KAFKA_STORAGE_ERROR)));
    for word in [&*node.two.display().to_string(), "is offline", "mount it", " storage format --ignore-formatted"] {
        node.broker.wait_for_log(word);
    }
    // The registration does not name the directory any more; the partitions' records do.
    node.stop();
    assert_eq!(fs::read_dir(&node.two).expect("the mount point").count(), 0, "nothing is written below a mount point");
    fs::remove_dir(&node.two).expect("it is empty");
    node.start_again();
    assert_eq!(produce_to_all(&node.broker), node.expect(Ok(2), Err(KAFKA_STORAGE_ERROR)));
    // A crash says nothing else.
    node.broker.restart_with(&Node::settings(&[&node.data, &node.two]));
    assert_eq!(produce_to_all(&node.broker), node.expect(Ok(3), Err(KAFKA_STORAGE_ERROR)));
    node.stop();
    assert!(!node.two.exists());
    fs::rename(&node.away, &node.two).expect("it is mounted");
    node.start_again();
    assert_eq!(produce_to_all(&node.broker), node.expect(Ok(4), Ok(1)));
    assert_eq!(begins(&node.broker), [0; PARTITIONS as usize]);
}

#[test]
fn a_directory_taken_out_of_log_dirs_keeps_its_partitions_and_a_new_one_takes_their_place_once_formatted() {
    let Some(mut node) = Node::start() else { return };
    node.stop();
    fs::rename(&node.two, &node.away).expect("the disk is broken");
    node.broker.start_again_with(&Node::settings(&[&node.data]));
    assert_eq!(produce_to_all(&node.broker), node.expect(Ok(1), Err(KAFKA_STORAGE_ERROR)));
    node.broker.wait_for_log("no longer in log.dirs");
    node.stop();
    node.format();
    node.start_again();
    assert_eq!(produce_to_all(&node.broker), node.expect(Ok(2), Ok(0)));
    node.broker.wait_for_log("partitions are recreated empty");
    // The declaration held for that disk alone.
    node.stop();
    fs::remove_dir_all(&node.two).expect("the new disk breaks too");
    node.start_again();
    let answers = produce_to_all(&node.broker);
    let lost = answers.iter().filter(|answer| **answer == Err(KAFKA_STORAGE_ERROR)).count();
    assert!(lost > 0 && answers.iter().all(|answer| *answer != Ok(0)), "{answers:?}");
}

#[test]
fn a_directory_that_was_replaced_hides_no_newer_records_when_it_is_back() {
    let Some(mut node) = Node::start() else { return };
    node.stop();
    fs::rename(&node.two, &node.away).expect("it is unmounted");
    node.format();
    node.start_again();
    assert_eq!(produce_to_all(&node.broker), node.expect(Ok(1), Ok(0)));
    node.stop();
    let replacement = node.two.with_file_name("below");
    fs::rename(&node.two, &replacement).expect("it is hidden below the mount point");
    fs::rename(&node.away, &node.two).expect("the old one is mounted");
    let answers = |produced: i64| -> Vec<Result<i64, i16>> {
        let is_hidden = |n: usize| replacement.join(format!("{TOPIC}-{n}")).exists();
        let begun = |n: usize| if node.on_two[n] { produced } else { produced + 1 };
        (0..PARTITIONS as usize).map(|n| if is_hidden(n) { Err(KAFKA_STORAGE_ERROR) } else { Ok(begun(n)) }).collect()
    };
    let expected = answers(1);
    assert!(expected.contains(&Err(KAFKA_STORAGE_ERROR)), "{expected:?}");
    node.start_again();
    assert_eq!(produce_to_all(&node.broker), expected);
    node.broker.wait_for_log("was replaced by another log directory");
}
