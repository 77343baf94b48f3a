//! The in-process client, on a node that runs in the test's own process.

use corelog_base::{ErrorCode, Offset};
use corelog_config::{Config, STANDARD_AUTHORIZER};
use corelog_protocol::Records;
use corelog_protocol::messages::create_topics_request::CreatableTopic;
use corelog_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use corelog_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use corelog_protocol::messages::{CreateTopicsRequest, FetchRequest, ProduceRequest};
use corelog_record::BatchBuilder;
use corelog_ring::{clock, runtime};
use corelog_security::Principal;
use corelog_server::local::{LocalNode, Service};
use corelog_server::node::{self, Hooks};
use std::sync::{OnceLock, mpsc};
use std::time::Duration;

/// A hook is a plain function, so it cannot capture this.
static OUTCOMES: OnceLock<mpsc::Sender<Outcome>> = OnceLock::new();

#[derive(Debug)]
struct Outcome {
    /// Of CreateTopics, Produce and Fetch.
    error_codes: [i16; 3],
    fetched_the_value: bool,
}

async fn create_produce_fetch(node: &LocalNode, service: &Service, user: &str) -> Outcome {
    let client = service.client(([127, 0, 0, 1], 1).into(), Principal::user(user));
    let topic = CreatableTopic { name: "t".into(), num_partitions: 1, replication_factor: 1, ..Default::default() };
    let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    let created = client.send(&request).await.unwrap();
    let topic_id = node.image().topic_by_name("t").unwrap().id;

    let mut batch = BatchBuilder::new(Offset(0));
    batch.append(clock::now().wall, None, Some(b"the value"), &[]);
    let data = PartitionProduceData { index: 0, records: Some(batch.build()) };
    let topic = TopicProduceData { topic_id, partition_data: vec![data].into(), ..Default::default() };
    let request = ProduceRequest { acks: -1, timeout_ms: 30_000, topic_data: vec![topic].into(), ..Default::default() };
    let produced = client.send(&request).await.unwrap();

    let partition = FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() };
    let topic = FetchTopic { topic_id, partitions: vec![partition].into(), ..Default::default() };
    let fetched = client.send(&FetchRequest { topics: vec![topic].into(), ..Default::default() }).await.unwrap();
    let fetched = &fetched.responses[0].partitions[0];

    let produce_error = produced.responses[0].partition_responses[0].error_code;
    let has_value = |batches: &[u8]| batches.windows(9).any(|bytes| bytes == b"the value");
    Outcome {
        error_codes: [created.topics[0].error_code, produce_error, fetched.error_code],
        fetched_the_value: matches!(&fetched.records, Some(Records::Bytes(batches)) if has_value(batches)),
    }
}

async fn run_service(node: LocalNode) {
    while !node.is_ready() {
        runtime::sleep(Duration::from_millis(5)).await;
    }
    let service = Service::new(&node, "test", "test");
    for user in ["admin", "guest"] {
        let outcome = create_produce_fetch(&node, &service, user).await;
        OUTCOMES.get().unwrap().send(outcome).unwrap();
    }
}

#[test]
fn a_service_creates_produces_and_fetches_with_the_permissions_of_its_user() {
    let dir = tempfile::tempdir().unwrap();
    let config = Config::from_overrides(&[
        ("log.dirs", dir.path().to_str().unwrap()),
        ("listeners", "PLAINTEXT://127.0.0.1:0"),
        ("authorizer.class.name", STANDARD_AUTHORIZER),
        ("super.users", "User:admin"),
    ]);
    let (sender, outcomes) = mpsc::channel();
    OUTCOMES.set(sender).unwrap();
    let hooks = Hooks { start_services: |node| runtime::spawn(run_service(node.clone())).detach(), ..Hooks::default() };
    let running = node::start(config.unwrap(), None, hooks).unwrap();

    let [admin, guest] = [(); 2].map(|()| outcomes.recv_timeout(Duration::from_secs(60)).unwrap());
    assert!(admin.error_codes == [0; 3] && admin.fetched_the_value, "{admin:?}");
    let denied = ErrorCode::TopicAuthorizationFailed.code();
    assert!(guest.error_codes == [denied; 3] && !guest.fetched_the_value, "{guest:?}");

    assert!(running.handle.request_restart());
    running.wait().unwrap();
}
