//! The voters' listeners, and which of them leads.

use super::{Controller, MIN_ISR};
use crate::random::{one_in, pause};
use crate::wire::{Connection, encode};
use bytes::Bytes;
use corelog::base::local::Event;
use corelog::base::{ErrorCode, Uuid};
use corelog::metadata::features;
use corelog::peer::before;
use corelog::protocol::messages::*;
use corelog::protocol::{ApiKey, Decoder, Message};
use corelog::ring::net::{Listener, ListenerOptions};
use corelog::ring::sim::{self, Crash, Machine};
use corelog::ring::{clock, runtime};
use std::cell::{Cell, RefCell};
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::time::Duration;

const PORT: u16 = 9093;
const VOTERS: usize = 3;
const FIRST_VOTER_ID: i32 = 100;
const BROKER_RESOURCE: i8 = 4;
const APIS: &[ApiKey] = &[
    ApiKey::Fetch,
    ApiKey::ApiVersions,
    ApiKey::CreateTopics,
    ApiKey::AlterPartition,
    ApiKey::Envelope,
    ApiKey::FetchSnapshot,
    ApiKey::BrokerRegistration,
    ApiKey::BrokerHeartbeat,
    ApiKey::AllocateProducerIds,
    ApiKey::AssignReplicasToDirs,
];

pub struct Quorum {
    pub controller: RefCell<Controller>,
    pub machines: [Machine; VOTERS],
    /// The metadata log has grown.
    pub changed: Event,
    leader: Cell<usize>,
    /// The leader has lost its majority and commits nothing.
    failing: Cell<bool>,
}

impl Quorum {
    pub fn start() -> Rc<Self> {
        let quorum = Rc::new(Self {
            controller: RefCell::default(),
            machines: std::array::from_fn(|voter| Machine::new(Ipv4Addr::new(127, 0, 2, voter as u8 + 1))),
            changed: Event::default(),
            leader: Cell::new(0),
            failing: Cell::new(false),
        });
        quorum.elect();
        quorum.operate(bootstrap);
        (0..VOTERS).for_each(|voter| quorum.machines[voter].start(quorum.clone().listen(voter)));
        runtime::spawn(quorum.clone().tick()).detach();
        quorum
    }

    pub fn bootstrap_servers(&self) -> String {
        self.machines.map(|machine| format!("{}:{PORT}", machine.address())).join(",")
    }

    /// Runs an operation on the active controller, if there is one.
    pub fn operate(&self, operation: impl FnOnce(&mut Controller)) {
        let _ = self.write(self.leader.get(), operation);
    }

    fn write<T>(&self, voter: usize, operation: impl FnOnce(&mut Controller) -> T) -> Result<T, ErrorCode> {
        if voter != self.leader.get() || self.failing.get() {
            return Err(ErrorCode::NotController);
        }
        let mut controller = self.controller.borrow_mut();
        let result = operation(&mut controller);
        if controller.log.commit() {
            self.changed.notify();
        }
        Ok(result)
    }

    /// The leader hands observers records that are never committed, and resigns or dies. They delete all topics, so a
    /// broker that applies them is found out.
    pub async fn fail_over(self: &Rc<Self>, duration: Duration) {
        if self.failing.replace(true) {
            return;
        }
        let topic_ids: Vec<_> = self.controller.borrow().image().topics().map(|topic| topic.id).collect();
        for topic_id in topic_ids {
            self.controller.borrow_mut().log.write_uncommitted(&[RemoveTopicRecord { topic_id }.into()]);
        }
        self.changed.notify();
        pause(0..20).await;
        let (voter, dies) = (self.leader.get(), one_in(2));
        if dies {
            self.machines[voter].crash(if one_in(2) { Crash::Kill } else { Crash::PowerCut });
        }
        runtime::sleep(duration).await;
        if dies {
            self.machines[voter].start(self.clone().listen(voter));
        }
        self.elect();
    }

    fn elect(&self) {
        self.leader.set(sim::random(VOTERS as u64) as usize);
        self.failing.set(false);
        self.operate(|controller| {
            controller.log.begin_epoch(self.leader_id());
            controller.reset_sessions();
        });
        self.changed.notify();
    }

    fn leader_id(&self) -> i32 {
        FIRST_VOTER_ID + self.leader.get() as i32
    }

    async fn tick(self: Rc<Self>) {
        loop {
            for _ in 0..5 {
                pause(90..110).await;
                self.operate(Controller::fence_silent_brokers);
            }
            self.operate(|controller| controller.log.append(NoOpRecord::default()));
        }
    }

    async fn listen(self: Rc<Self>, voter: usize) {
        let address = (self.machines[voter].address(), PORT).into();
        let listener = Listener::bind(address, ListenerOptions::default()).expect("a free port");
        while let Ok((stream, _)) = listener.accept().await {
            let (quorum, mut connection) = (self.clone(), Connection::new(stream));
            let serve = async move {
                while let Some(frame) = connection.receive().await {
                    connection.send(quorum.answer(voter, frame).await).await;
                }
            };
            runtime::spawn(serve).detach();
        }
    }

    /// The header and the body of the response.
    async fn answer(&self, voter: usize, frame: Bytes) -> [Bytes; 2] {
        let [key, version] = [0, 2].map(|at| i16::from_be_bytes([frame[at], frame[at + 1]]));
        let api = ApiKey::from_i16(key).expect("an API key");
        let body = &mut Decoder::new(frame);
        let RequestHeader { correlation_id, .. } = decode(body, api.request_header_version(version));
        macro_rules! write {
            ($operation:ident, $response:ident) => {{
                let result =
                    self.write(voter, |active| active.$operation(decode(body, version))).and_then(|inner| inner);
                let refusal = |error: ErrorCode| $response { error_code: error.code(), ..Default::default() };
                encode(&result.unwrap_or_else(refusal), version)
            }};
        }
        let response = match api {
            ApiKey::ApiVersions => encode(&api_versions(), version),
            ApiKey::Fetch => encode(&self.fetch(voter, decode(body, version)).await, version),
            ApiKey::FetchSnapshot => encode(&self.fetch_snapshot(voter, &decode(body, version)), version),
            ApiKey::CreateTopics => encode(&self.create_topics(voter, &decode(body, version)), version),
            ApiKey::Envelope => encode(&self.open_envelope(voter, decode(body, version)).await, version),
            ApiKey::BrokerRegistration => write!(register, BrokerRegistrationResponse),
            ApiKey::BrokerHeartbeat => write!(heartbeat, BrokerHeartbeatResponse),
            ApiKey::AlterPartition => write!(alter_partitions, AlterPartitionResponse),
            ApiKey::AllocateProducerIds => write!(allocate_producer_ids, AllocateProducerIdsResponse),
            ApiKey::AssignReplicasToDirs => write!(assign_directories, AssignReplicasToDirsResponse),
            _ => panic!("the model controller does not offer {api}"),
        };
        [encode(&ResponseHeader { correlation_id }, api.response_header_version(version)), response]
    }

    async fn open_envelope(&self, voter: usize, request: EnvelopeRequest) -> EnvelopeResponse {
        if let Err(error) = self.write(voter, |_| ()) {
            return EnvelopeResponse { response_data: None, error_code: error.code() };
        }
        let response = Box::pin(self.answer(voter, request.request_data)).await;
        EnvelopeResponse { response_data: Some(response.concat().into()), error_code: 0 }
    }

    fn create_topics(&self, voter: usize, request: &CreateTopicsRequest) -> CreateTopicsResponse {
        let topics = request.topics.iter().map(|topic| {
            let created = self.write(voter, |active| active.create_topic(topic)).and_then(|inner| inner);
            create_topics_response::CreatableTopicResult {
                name: topic.name.clone(),
                topic_id: created.unwrap_or_default(),
                error_code: created.err().map_or(0, ErrorCode::code),
                ..Default::default()
            }
        });
        CreateTopicsResponse { topics: topics.collect(), ..Default::default() }
    }

    fn check_leader(&self, voter: usize, epoch: i32) -> Result<(), ErrorCode> {
        match epoch.cmp(&self.controller.borrow().log.epoch) {
            std::cmp::Ordering::Less => Err(ErrorCode::FencedLeaderEpoch),
            std::cmp::Ordering::Greater => Err(ErrorCode::UnknownLeaderEpoch),
            _ if voter != self.leader.get() => Err(ErrorCode::NotLeaderOrFollower),
            _ => Ok(()),
        }
    }

    async fn fetch(&self, voter: usize, request: FetchRequest) -> FetchResponse {
        use fetch_response::{FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData};
        let topic = request.topics.iter().find(|topic| topic.topic_id == Uuid::ONE).expect("the metadata topic");
        let asked = topic.partitions.iter().next().expect("its partition");
        let check = || self.check_leader(voter, asked.current_leader_epoch);
        if check().is_ok() && !self.controller.borrow().log.has_news_for(&asked) {
            before(clock::mono().plus_ms(request.max_wait_ms.into()), self.changed.listen()).await;
        }
        let log = &self.controller.borrow().log;
        let mut partition = match check() {
            Ok(()) => log.fetch(&asked),
            Err(error) => PartitionData { error_code: error.code(), high_watermark: -1, ..Default::default() },
        };
        partition.current_leader = LeaderIdAndEpoch { leader_id: self.leader_id(), leader_epoch: log.epoch };
        let host = self.machines[self.leader.get()].address().to_string().into();
        FetchResponse {
            responses: vec![FetchableTopicResponse {
                topic_id: Uuid::ONE,
                partitions: vec![partition],
                ..Default::default()
            }],
            node_endpoints: vec![NodeEndpoint { node_id: self.leader_id(), host, port: PORT.into(), rack: None }],
            ..Default::default()
        }
    }

    fn fetch_snapshot(&self, voter: usize, request: &FetchSnapshotRequest) -> FetchSnapshotResponse {
        use fetch_snapshot_response::{LeaderIdAndEpoch, NodeEndpoint, PartitionSnapshot, TopicSnapshot};
        let (log, asked) = (&self.controller.borrow().log, &request.topics[0].partitions[0]);
        let result = self.check_leader(voter, asked.current_leader_epoch).and_then(|()| log.fetch_snapshot(asked));
        let mut partition =
            result.unwrap_or_else(|error| PartitionSnapshot { error_code: error.code(), ..Default::default() });
        partition.current_leader = LeaderIdAndEpoch { leader_id: self.leader_id(), leader_epoch: log.epoch };
        let host = self.machines[self.leader.get()].address().to_string().into();
        FetchSnapshotResponse {
            topics: vec![TopicSnapshot { name: request.topics[0].name.clone(), partitions: vec![partition] }],
            node_endpoints: vec![NodeEndpoint { node_id: self.leader_id(), host, port: PORT }],
            ..Default::default()
        }
    }
}

fn decode<M: Message>(body: &mut Decoder, version: i16) -> M {
    M::decode(body, version).expect("a well-formed request")
}

fn api_versions() -> ApiVersionsResponse {
    let api_keys = APIS.iter().map(|api| {
        let (min_version, max_version) = api.codec_versions().into_inner();
        api_versions_response::ApiVersion { api_key: *api as i16, min_version, max_version }
    });
    ApiVersionsResponse { api_keys: api_keys.collect(), ..Default::default() }
}

/// The first records of a new cluster.
fn bootstrap(Controller { log, .. }: &mut Controller) {
    log.append(BeginTransactionRecord::default());
    for feature in features::REGISTERED.iter().filter(|feature| feature.name != "kraft.version") {
        log.append(FeatureLevelRecord { name: feature.name.into(), feature_level: feature.max });
    }
    log.append(ConfigRecord {
        resource_type: BROKER_RESOURCE,
        resource_name: "".into(),
        name: "min.insync.replicas".into(),
        value: Some(MIN_ISR.to_string().into()),
    });
    log.append(EndTransactionRecord::default());
}
