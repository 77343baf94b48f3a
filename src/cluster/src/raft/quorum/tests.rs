//! The quorum with its files and Kafka's messages: three nodes on `ring::sim`, and one on a real disk.

use super::*;
use crate::peer::{ConnectionOptions, Node};
use crate::raft::observer::{fetch_request_for, fetch_snapshot_request_for};
use crate::raft::replica::{Fetch, LogPosition, ReplicaKey};
use crate::raft::{Endpoint, QuorumHost};
use bytes::{Buf, Bytes, BytesMut};
use corelog_base::topic::CLUSTER_METADATA_TOPIC;
use corelog_base::{BrokerId, Uuid};
use corelog_config::Config;
use corelog_metadata::store::{MetadataLog, SnapshotId, bootstrap_records};
use corelog_protocol::messages::*;
use corelog_protocol::{ApiKey, Records, decode_all, encode_to_bytes};
use corelog_ring::net::{Listener, ListenerOptions, Stream};
use corelog_ring::sim::{self, Crash, Machine};
use corelog_ring::{fault, fs, runtime};
use std::cell::Cell;
use std::path::Path;
use std::time::Duration;

const LISTENER: &str = "CONTROLLER";
const CLUSTER: &str = "cluster";
const PORT: u16 = 9093;

#[derive(Default)]
struct Host {
    image: RefCell<MetadataImage>,
    closing: Cell<bool>,
}

impl QuorumHost for Host {
    fn connection(&self, node: Node) -> Connection {
        let setup_timeout = Duration::from_secs(10);
        Connection::new(
            node,
            ConnectionOptions {
                client_id: "".into(),
                setup_timeout,
                incarnation_id: Default::default(),
                credentials: Arc::default(),
            },
        )
    }

    fn leader_changed(&self, _: Result<&Node, &str>) {}

    fn committed(&self, image: &MetadataImage) {
        let before = self.image.replace(image.clone());
        assert!(before.topics().all(|topic| image.topic_by_id(&topic.id).is_some()), "a committed topic is gone");
    }

    async fn until_closing(&self) {
        while !self.closing.get() {
            runtime::sleep(Duration::from_millis(100)).await;
        }
    }

    fn random(&self) -> u64 {
        0
    }
}

async fn until<T>(what: &str, mut check: impl FnMut() -> Option<T>) -> T {
    for _ in 0..6000 {
        if let Some(value) = check() {
            return value;
        }
        runtime::sleep(Duration::from_millis(10)).await;
    }
    panic!("timed out waiting for {what}");
}

fn configs(id: u8, dir: &Path, voters: &str) -> (QuorumConfig, StoreConfig) {
    let config = Config::from_overrides(&[
        ("process.roles", "controller"),
        ("node.id", &id.to_string()),
        ("listeners", &format!("{LISTENER}://127.0.1.{id}:{PORT}")),
        ("log.dirs", dir.to_str().unwrap()),
        ("controller.quorum.voters", voters),
        ("controller.quorum.fetch.max.bytes", "300"),
        ("controller.quorum.fetch.snapshot.max.bytes", "1000"),
        ("metadata.log.max.record.bytes.between.snapshots", "800"),
        ("metadata.max.retention.bytes", "1"),
    ]);
    let (config, endpoint) = (config.unwrap(), Endpoint::new(LISTENER, &format!("127.0.1.{id}"), PORT));
    (QuorumConfig::new(&config, CLUSTER, Uuid([id; 16]), vec![endpoint]).unwrap(), StoreConfig::of(&config))
}

async fn create_topic(quorum: &Quorum, number: u128) -> Result<(), ErrorCode> {
    let epoch = quorum.active_epoch().ok_or(ErrorCode::NotController)?;
    let mut records = if quorum.latest_image().metadata_version() == 0 { bootstrap_records(&[]) } else { Vec::new() };
    records.push(TopicRecord { name: number.to_string().into(), topic_id: Uuid((!number).to_be_bytes()) }.into());
    quorum.until_committed(epoch, quorum.append(epoch, records)?).await
}

async fn respond(quorum: &Quorum, key: i16, version: i16, body: Bytes) -> Bytes {
    macro_rules! dispatch {
        ($($api:ident $handler:ident),*) => {{
            $(if key == ApiKey::$api as i16 {
                let response = quorum.$handler(decode_all(body, version).unwrap(), version, LISTENER).await;
                return [&[0][..], &encode_to_bytes(&response, version).unwrap()].concat().into();
            })*
            [$(ApiKey::$api as i16),*]
        }};
    }
    let keys = dispatch!(Vote vote, BeginQuorumEpoch begin_quorum_epoch, EndQuorumEpoch end_quorum_epoch, Fetch fetch,
        FetchSnapshot fetch_snapshot, UpdateRaftVoter update_raft_voter);
    let api_keys = keys.map(|api_key| api_versions_response::ApiVersion { api_key, min_version: 0, max_version: 99 });
    encode_to_bytes(&ApiVersionsResponse { api_keys: api_keys.into(), ..Default::default() }, version).unwrap()
}

async fn serve(quorum: Rc<Quorum>, stream: Stream) -> Option<()> {
    loop {
        let mut frame = BytesMut::new();
        while frame.first_chunk().is_none_or(|len| frame.len() < 4 + u32::from_be_bytes(*len) as usize) {
            frame.extend_from_slice(&stream.recv().await.ok().filter(|chunk| !chunk.is_empty())?);
        }
        let (_, key, version, id) = (frame.get_u32(), frame.get_i16(), frame.get_i16(), frame.get_u32());
        // The empty client id and the tagged fields end the header.
        let body = respond(&quorum, key, version, frame.freeze().slice(3..)).await;
        let len = body.len() as u32 + 4;
        stream.send_one([&len.to_be_bytes(), &id.to_be_bytes(), &body[..]].concat().into()).await.ok()?;
    }
}

type Running = (Rc<Host>, Rc<Quorum>);

#[derive(Default)]
struct Cluster {
    hosts: RefCell<BTreeMap<Machine, Running>>,
    attempts: Cell<u128>,
    created: RefCell<Vec<u128>>,
}

/// A controller that creates topics whenever it leads.
async fn run_node(cluster: Rc<Cluster>, (config, store): (QuorumConfig, StoreConfig)) {
    let (machine, host) = (Machine::current(), Rc::<Host>::default());
    fs::create_dir_all(&store.dir).unwrap();
    let quorum = Quorum::open(config, store, None).await.unwrap();
    cluster.hosts.borrow_mut().insert(machine, (host.clone(), quorum.clone()));
    let listener = Listener::bind((machine.address(), PORT).into(), ListenerOptions::default()).unwrap();
    let accept = async {
        loop {
            runtime::spawn(serve(quorum.clone(), listener.accept().await.unwrap().0)).detach();
        }
    };
    let create = async {
        loop {
            runtime::sleep(sim::random_duration(Duration::from_millis(600))).await;
            let number = cluster.attempts.replace(cluster.attempts.get() + 1);
            if number > 150 {
                quorum.upgrade_kraft_version(1, false).ok();
            }
            if create_topic(&quorum, number).await.is_ok() {
                cluster.created.borrow_mut().push(number);
            }
        }
    };
    use futures_lite::future::or;
    or(quorum.clone().run(host), or(accept, create)).await.unwrap();
}

async fn run_cluster() {
    let (cluster, dir) = (Rc::<Cluster>::default(), Path::new("/data"));
    let voters = "1@127.0.1.1:9093,2@127.0.1.2:9093,3@127.0.1.3:9093";
    let nodes = [1, 2, 3].map(|id| (Machine::new([127, 0, 1, id].into()), configs(id, dir, voters)));
    let start_all = || {
        for (machine, configs) in nodes.iter().filter(|(machine, _)| !machine.is_running()) {
            // Its sockets and files ended with the process.
            std::mem::forget(cluster.hosts.borrow_mut().remove(machine));
            machine.start(run_node(cluster.clone(), configs.clone()));
        }
    };
    let all = |check: &dyn Fn(&Host, &Quorum) -> bool| {
        start_all();
        (cluster.hosts.borrow().values().filter(|(host, quorum)| check(host, quorum)).count() == 3).then_some(())
    };
    for _ in 0..20 {
        until("the start", || all(&|_, _| true)).await;
        let (victim, pause) = (nodes[sim::random(3) as usize].0, sim::random_duration(Duration::from_secs(6)));
        match sim::random(6) {
            0 => cluster.hosts.borrow()[&victim].0.closing.set(true),
            1 => nodes.iter().for_each(|node| node.0.crash_after_disk_operations(1 + sim::random(9), Crash::PowerCut)),
            2 => nodes.iter().for_each(|(other, _)| victim.cut_link_to(*other, pause)),
            3 => {
                until("recovery", || {
                    all(&|host, quorum| !quorum.status().recovering && host.image.borrow().topic_count() > 1)
                })
                .await;
                victim.crash(Crash::Kill);
                victim.with_disk(|| fs::remove_dir_all(dir)).unwrap();
            }
            4 => victim.crash_after_disk_operations(1 + sim::random(40), Crash::Kill),
            _ => victim.crash_after_disk_operations(1 + sim::random(40), Crash::PowerCut),
        }
        runtime::sleep(pause).await;
    }
    let created = cluster.created.take();
    assert!(created.len() > 10);
    let has_all = |host: &Host| created.iter().all(|it| host.image.borrow().topic_by_name(&it.to_string()).is_some());
    until("every topic on every node", || all(&|host, quorum| has_all(host) && quorum.kraft_version() == 1)).await;
}

#[test]
fn committed_topics_survive_power_cuts_partitions_and_emptied_disks() {
    let seeds = std::env::var("QUORUM_SEEDS").map_or(4, |count| count.parse().unwrap());
    for seed in 0..seeds {
        println!("seed {seed}");
        sim::run(seed, run_cluster());
    }
}

/// Runs `test` on the only voter of a quorum, and returns how the quorum ended.
fn alone(dir: &Path, test: impl AsyncFnOnce(&Quorum)) -> Result<(), String> {
    runtime::block_on_test(async {
        let ((config, store), host) = (configs(1, dir, "1@127.0.1.1:9093"), Rc::<Host>::default());
        let quorum = Quorum::open(config, store, None).await.map_err(|error| error.to_string())?;
        let running = runtime::spawn(quorum.clone().run(host.clone()));
        until("the election", || quorum.active_epoch()).await;
        test(&quorum).await;
        host.closing.set(true);
        running.await.map_err(|error| error.to_string())
    })
}

#[test]
fn a_standalone_node_and_a_quorum_take_turns_on_a_directory() {
    let dir = tempfile::tempdir().unwrap();
    let store = configs(1, dir.path(), "1@127.0.1.1:9093").1;
    for round in 0..3 {
        let replayed = MetadataLog::replay(store.clone(), clock::now(), None).unwrap();
        assert_eq!(replayed.image().topic_count(), round);
        runtime::block_on_test(replayed.lead(clock::now())).unwrap().close().unwrap();
        let change = async |quorum: &Quorum| {
            assert_eq!(quorum.active_epoch(), Some(2 * round as i32 + 2));
            quorum.upgrade_kraft_version(1, false).unwrap();
            assert!(quorum.upgrade_kraft_version(0, true).is_err() && quorum.upgrade_kraft_version(2, true).is_err());
            create_topic(quorum, round as u128).await.unwrap();
        };
        alone(dir.path(), change).unwrap();
    }
}

#[test]
fn changes_share_a_flush_wait_for_disk_space_and_stop_at_a_failed_flush() {
    let dir = tempfile::tempdir().unwrap();
    let outcome = alone(dir.path(), async |quorum| {
        let before = quorum.status().flushes;
        let created = local::join_all((0..3).map(|number| Box::pin(create_topic(quorum, number))).collect()).await;
        assert_eq!((created, quorum.status().flushes), (vec![Ok(()); 3], before + 1));
        let segment = quorum.dir.join("00000000000000000000.log");
        fault::inject(&segment, fault::Op::Write, libc::ENOSPC, 2);
        let refused = async {
            while !quorum.status().disk_full {
                quorum.stepped.listen().await;
            }
            create_topic(quorum, 4).await
        };
        let outcomes = futures_lite::future::zip(create_topic(quorum, 3), refused).await;
        assert_eq!(outcomes, (Ok(()), Err(ErrorCode::KafkaStorageError)));
        until("space", || (!quorum.status().disk_full).then_some(())).await;
        fault::inject(&segment, fault::Op::Sync, libc::EIO, 1);
        assert_eq!(create_topic(quorum, 5).await, Err(ErrorCode::NotController));
    });
    assert!(outcome.unwrap_err().contains("cannot flush"));
}

#[test]
fn an_open_transaction_is_aborted_by_the_next_leader() {
    let dir = tempfile::tempdir().unwrap();
    let test = async |quorum: &Quorum| {
        create_topic(quorum, 0).await.unwrap();
        quorum.append(1, vec![BeginTransactionRecord::default().into()]).unwrap();
        create_topic(quorum, 1).await.unwrap();
        quorum.resign();
        until("the next epoch", || quorum.active_epoch().filter(|epoch| *epoch == 2)).await;
        create_topic(quorum, 2).await.unwrap();
        assert!(quorum.latest_image().topics().map(|topic| &*topic.name).eq(["0", "2"]));
    };
    alone(dir.path(), test).unwrap();
}

#[test]
fn responses_fit_every_version_and_wrong_requests_get_errors() {
    let dir = tempfile::tempdir().unwrap();
    let test = async |quorum: &Quorum| {
        let (epoch, replica) = (LeaderEpoch(1), ReplicaKey { id: BrokerId(9), directory: Uuid::LOST });
        let fetch =
            Fetch { epoch, replica, log_end: LogPosition::default(), high_watermark: None, max_wait: Duration::ZERO };
        for version in 13..=18 {
            let response = quorum.fetch(fetch_request_for(&fetch, version, CLUSTER, -1), version, LISTENER).await;
            encode_to_bytes(&response, version).unwrap();
            let Some(Records::Bytes(records)) = &response.responses[0].partitions[0].records else { panic!() };
            assert!(convert::fetched_records(records).is_ok() && !records.is_empty());
            assert!((1..records.len()).all(|len| convert::fetched_records(&records.slice(..len)).is_err()));
        }
        let foreign = quorum.fetch(fetch_request_for(&fetch, 18, "other", 1), 18, LISTENER).await;
        assert_eq!(foreign.error_code, ErrorCode::InconsistentClusterId.code());
        assert_eq!(quorum.vote(VoteRequest::default(), 2, LISTENER).await.error_code, ErrorCode::InvalidRequest.code());
        for version in 0..=2 {
            let (topic_name, partitions) = (CLUSTER_METADATA_TOPIC.into(), vec![Default::default()]);
            let topics = vec![describe_quorum_request::TopicData { topic_name, partitions }];
            let response = quorum.describe_quorum(DescribeQuorumRequest { topics }, version, LISTENER).await;
            encode_to_bytes(&response, version).unwrap();
            assert_eq!(response.topics[0].partitions[0].observers[0].replica_id, 9);
        }
        local::join_all((0..20).map(|number| Box::pin(create_topic(quorum, number))).collect()).await;
        let file = until("a snapshot", || quorum.status().snapshot).await;
        for (id, position, error) in [
            (file.id, file.bytes - 1, ErrorCode::None),
            (file.id, file.bytes, ErrorCode::PositionOutOfRange),
            (file.id, u64::MAX, ErrorCode::PositionOutOfRange),
            (SnapshotId::BOOTSTRAP, 0, ErrorCode::SnapshotNotFound),
        ] {
            let request = fetch_snapshot_request_for(epoch, replica, id, position, CLUSTER, i32::MAX);
            let response = quorum.fetch_snapshot(request, 0, LISTENER).await;
            encode_to_bytes(&response, 0).unwrap();
            assert_eq!(response.topics[0].partitions[0].error_code, error.code());
        }
    };
    alone(dir.path(), test).unwrap();
}
