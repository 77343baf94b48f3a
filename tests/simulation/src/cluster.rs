//! The nodes of a seed and their configuration, and the checks that look at their disks.

use crate::coverage::count;
use crate::features::Features;
use crate::history::History;
use crate::losses;
use crate::metadata::{Excuse, Metadata};
use crate::node::{CONTROLLER_PORT, MIN_ISR, Node, address};
use crate::preservation::Holders;
use crate::random::{one_in, pick};
use crate::replica_log::{self, Batch, LOG_DIRS, METADATA_DIR};
use crate::situation::Situation;
use crate::tiered;
use crate::workload::table::{self, Table};
use crate::workload::{TOPIC, backlog, partition_name};
use corelog::base::local::Event;
use corelog::base::{BrokerId, ErrorCode, Uuid};
use corelog::metadata::PartitionRegistration;
use corelog::metadata::store::{METADATA_PARTITION_DIR, Voter};
use corelog::protocol::ApiKey;
use corelog::remote_storage::MemoryStore;
use corelog::ring::sim;
use corelog::storage;
use std::cell::{Cell, RefCell, RefMut};
use std::rc::Rc;

/// Timeouts are short, so that much happens in a few virtual seconds. Each seed picks one of the values.
const SETTINGS: &[(&str, &[&str])] = &[
    ("corelog.admin.listener", &[""]),
    ("offsets.topic.num.partitions", &["1"]),
    ("transaction.state.log.num.partitions", &["1"]),
    ("transaction.abort.timed.out.transaction.cleanup.interval.ms", &["1000"]),
    ("share.coordinator.state.topic.num.partitions", &["1"]),
    ("log.initial.task.delay.ms", &["100"]),
    ("log.retention.check.interval.ms", &["200", "700"]),
    ("log.cleaner.backoff.ms", &["200"]),
    ("log.cleaner.dedupe.buffer.size", &["2097152"]),
    ("group.initial.rebalance.delay.ms", &["0", "300"]),
    ("group.min.session.timeout.ms", &["1000"]),
    ("group.consumer.min.session.timeout.ms", &["1000"]),
    ("group.consumer.session.timeout.ms", &["1500"]),
    ("group.consumer.min.heartbeat.interval.ms", &["300"]),
    ("group.consumer.heartbeat.interval.ms", &["300"]),
    ("group.consumer.assignment.interval.ms", &["0", "1000"]),
    ("metadata.log.dir", &[LOG_DIRS[0], METADATA_DIR]),
    ("corelog.move.pause.max.ms", &["4", "100", "100"]),
    // The smallest files are full after 16 commits.
    ("corelog.flush.journal.bytes", &["0", "1", "1", "1000000"]),
    ("log.index.interval.bytes", &["256", "4096"]),
    ("log.segment.delete.delay.ms", &["500", "60000"]),
    ("log.flush.offset.checkpoint.interval.ms", &["2000", "60000"]),
];
const STANDALONE_SETTINGS: &[(&str, &[&str])] = &[("log.flush.interval.messages", &["1"])];
const CLUSTER_SETTINGS: &[(&str, &[&str])] = &[
    // Otherwise a combined node that is the only voter lets nobody join.
    ("corelog.standalone", &["false"]),
    ("controller.listener.names", &["CONTROLLER"]),
    ("broker.heartbeat.interval.ms", &["400"]),
    ("broker.session.timeout.ms", &["1500"]),
    ("corelog.balancer.interval.ms", &["100", "300"]),
    ("corelog.balancer.heal.after.ms", &["0", "600", "2000"]),
    ("corelog.log.dir.stall.timeout.ms", &["2000"]),
    ("leader.imbalance.check.interval.seconds", &["2", "300", "300"]),
    ("controller.quorum.election.timeout.ms", &["200", "500"]),
    ("controller.quorum.election.backoff.max.ms", &["300"]),
    ("controller.quorum.fetch.timeout.ms", &["700", "1200"]),
    ("controller.quorum.retry.backoff.ms", &["50"]),
    ("controller.quorum.request.timeout.ms", &["1000"]),
    ("request.timeout.ms", &["1000", "5000"]),
    ("replica.socket.timeout.ms", &["1000", "5000"]),
    ("replica.lag.time.max.ms", &["700", "1200", "4000"]),
    ("replica.fetch.backoff.ms", &["100", "500"]),
    ("replica.fetch.max.bytes", &["300", "2000", "1048576"]),
    ("replica.high.watermark.checkpoint.interval.ms", &["700", "5000"]),
    ("corelog.replica.pipeline.min.rtt.ms", &["-1", "0", "1"]),
    ("corelog.crash.detection.ms", &["0", "200", "200"]),
    ("num.replica.fetchers", &["1", "1", "2"]),
    ("max.incremental.fetch.session.cache.slots", &["1", "1000", "1000"]),
    ("metadata.log.max.record.bytes.between.snapshots", &["500", "3000", "20971520"]),
    ("metadata.max.retention.bytes", &["1", "104857600"]),
    ("metadata.max.idle.interval.ms", &["500", "2000", "2000"]),
];

pub struct Cluster {
    /// By id, from 1. The brokers come first.
    pub nodes: Vec<Node>,
    pub features: Features,
    pub holders: RefCell<Holders>,
    pub history: RefCell<History>,
    /// The faults are over: clients finish.
    pub healed: Cell<bool>,
    /// A broker's log was damaged, or its disk emptied. That happens once in a seed.
    pub has_lost_files: Cell<bool>,
    /// The same for a voter.
    pub has_emptied_voter: Cell<bool>,
    /// A voter was formatted as a quorum of its own, so an epoch may have two leaders.
    pub has_had_second_quorum: Cell<bool>,
    /// A voter may have got its own requests.
    pub has_swapped_addresses: Cell<bool>,
    /// A restart in place has waited in vain for the controller to record it.
    pub has_unannounced_restart: Cell<bool>,
    /// Of the tiered topic, if this seed has one.
    pub store: Option<MemoryStore>,
    /// More metadata was committed.
    pub changed: Event,
    metadata: RefCell<Metadata>,
}

/// Each node draws its own number. Many shards take long to simulate, so they are rare.
fn choose_shards() -> (&'static str, String) {
    let shards = if one_in(12) { pick(&[5, 16, 64]) } else { pick(&[1, 1, 2, 3]) };
    tracing::info!(shards);
    ("corelog.shards", shards.to_string())
}

fn choose_settings(more: &[(&'static str, &[&str])], features: Features) -> Vec<(&'static str, String)> {
    let tiering = if features.tiering { tiered::SETTINGS } else { &[] };
    let mut settings =
        Vec::from_iter(SETTINGS.iter().chain(more).chain(tiering).map(|(key, values)| (*key, pick(values).to_owned())));
    settings.push(("log.dirs", LOG_DIRS[..1 + usize::from(features.moves || one_in(8))].join(",")));
    if features.mqtt {
        settings.push(("corelog.mqtt.listener", format!("0.0.0.0:{}", crate::node::MQTT_PORT)));
        settings.push(("corelog.mqtt.subscriber.queue.max.bytes", pick(&["1024", "1048576"]).into()));
    }
    tracing::info!("settings: {settings:?}");
    settings
}

pub fn standalone_node(id: u8, features: Features) -> Node {
    Node::new(id, true, None, [choose_settings(STANDALONE_SETTINGS, features), vec![choose_shards()]].concat())
}

/// One or three controllers, in brokers' processes or on their own machines, as static voters or with kraft.version 1.
fn choose_nodes(brokers: u8, situation: Situation, features: Features) -> Vec<Node> {
    let first = pick(&[1, brokers + 1]);
    // Only a quorum that is kept in the log can be formatted with `--standalone`.
    let (voters, is_static) = if situation == Situation::Reformat { (3, false) } else { (pick(&[1, 3, 3]), one_in(2)) };
    let controllers = first..first + voters;
    tracing::info!(brokers, ?controllers, is_static);
    let mut settings = choose_settings(CLUSTER_SETTINGS, features);
    let prefix = |id| if is_static { format!("{id}@") } else { String::new() };
    let addresses = controllers.clone().map(|id| format!("{}{}:{CONTROLLER_PORT}", prefix(id), address(id)));
    let key = if is_static { "controller.quorum.voters" } else { "controller.quorum.bootstrap.servers" };
    settings.extend([(key, Vec::from_iter(addresses).join(",")), ("min.insync.replicas", MIN_ISR.to_string())]);
    let voters = controllers.clone().map(|id| Voter {
        id: id.into(),
        directory_id: storage::random_uuid(),
        endpoints: vec![("CONTROLLER".into(), address(id).to_string(), CONTROLLER_PORT)],
    });
    let voters = if is_static { storage::Quorum::NotInLog } else { storage::Quorum::Controllers(voters.collect()) };
    let node = |id| {
        let (is_broker, is_controller) = (id <= brokers, controllers.contains(&id));
        let roles = is_broker.then_some("broker").into_iter().chain(is_controller.then_some("controller"));
        let mut settings = settings.clone();
        settings.extend([("process.roles", Vec::from_iter(roles).join(",")), choose_shards()]);
        Node::new(id, is_broker, is_controller.then(|| voters.clone()), settings)
    };
    (1..controllers.end.max(brokers + 1)).map(node).inspect(|node| node.format(&node.voters)).collect()
}

impl Cluster {
    /// Formats and starts the nodes. A single broker is a standalone node, which formats its directories itself.
    pub fn start(brokers: u8, situation: Situation, features: Features) -> Rc<Self> {
        let nodes = match brokers {
            1 => vec![standalone_node(1, features)],
            _ => choose_nodes(brokers, situation, features),
        };
        let store = features.tiering.then(MemoryStore::default).inspect(MemoryStore::mount);
        nodes.iter().for_each(Node::start);
        let (history, healed, has_lost_files, has_emptied_voter, has_had_second_quorum, changed, metadata) =
            Default::default();
        Rc::new(Self {
            nodes,
            features,
            holders: RefCell::default(),
            history,
            healed,
            has_lost_files,
            has_emptied_voter,
            has_had_second_quorum,
            has_swapped_addresses: Cell::new(false),
            has_unannounced_restart: Cell::new(false),
            store,
            changed,
            metadata,
        })
    }

    pub fn is_standalone(&self) -> bool {
        self.nodes.len() == 1
    }

    pub fn is_only_controller(&self, node: &Node) -> bool {
        node.is_controller && self.nodes.iter().filter(|node| node.is_controller).count() == 1
    }

    pub fn has_had_disk_fault(&self) -> bool {
        self.nodes.iter().any(|node| node.has_had_disk_fault.get())
    }

    /// What is committed at this moment. Empty for a standalone node.
    pub fn metadata(&self) -> RefMut<'_, Metadata> {
        let mut metadata = self.metadata.borrow_mut();
        let before = metadata.end_offset();
        metadata.catch_up(&self.nodes);
        if metadata.end_offset() > before {
            self.changed.notify();
        }
        metadata
    }

    pub fn start_again(&self, node: &Node) {
        // The last chance to look into the old process.
        drop(self.metadata());
        check_responses(node, self);
        node.start();
    }

    /// Does what a service manager would.
    pub fn restart_exited_nodes(&self) {
        for (node, why) in self.nodes.iter().filter_map(|node| Some((node, node.allowed_exit()?))) {
            count(why);
            self.start_again(node);
        }
    }

    pub fn node(&self, id: BrokerId) -> &Node {
        &self.nodes[id.0 as usize - 1]
    }

    pub fn brokers(&self) -> &[Node] {
        &self.nodes[..self.nodes.partition_point(|node| node.is_broker)]
    }

    pub fn any_broker(&self) -> &Node {
        &self.nodes[sim::random(self.brokers().len() as u64) as usize]
    }

    /// False after an election that an operator forced, or after committed records were lost on all disks.
    pub fn is_durable(&self, topic: &str, partition: usize) -> bool {
        let has_no_copy = self.is_standalone() && self.nodes[0].losses.was_damaged(&format!("{topic}-{partition}"));
        !has_no_copy && self.metadata().is_durable(topic, partition)
    }

    pub fn has_newer_leader(&self, topic: &str, partition: usize, leader_epoch: i32) -> bool {
        self.metadata().partition(topic, partition).is_some_and(|state| state.leader_epoch.0 > leader_epoch)
    }

    /// A client has learned that `batch` is committed.
    pub fn committed(&self, partition: usize, batch: Batch) {
        if self.is_durable(TOPIC, partition)
            && self.history.borrow_mut().partitions[partition].commit(&partition_name(partition), batch)
        {
            self.check_leader_candidates(partition);
        }
    }

    /// Every replica that the controller could elect has the last committed batch. This finds a possible loss without
    /// waiting for the faults that would make it a real one.
    pub fn check_leader_candidates(&self, partition: usize) {
        let (metadata, name) = (self.metadata(), partition_name(partition));
        let Some(state) = metadata.partition(TOPIC, partition) else { return };
        let history = &self.history.borrow().partitions[partition];
        let last = match metadata.excuse(TOPIC, partition) {
            None => history.last(),
            Some(Excuse::Any) => None,
            // Some records were lost on all disks. That excuses no others.
            Some(Excuse::OnNoDisk) => {
                let surviving = state.replicas.iter().flat_map(|id| losses::surviving(self.node(*id), &name));
                let is_committed = |batch: &Batch| history.committed.get(&batch.offset) == Some(batch);
                // The retry of a lost batch can get its old offset again, and is not committed yet.
                let mut surviving = Vec::from_iter(surviving.filter(|(_, epoch)| *epoch < state.leader_epoch.0));
                // Likewise, a former leader's diverged batch can have the offset at which its retry was committed.
                surviving.sort_by_key(|(batch, epoch)| (batch.offset, -epoch));
                let mut latest_epoch = i32::MIN;
                surviving.retain(|(_, epoch)| {
                    latest_epoch = latest_epoch.max(*epoch);
                    *epoch == latest_epoch
                });
                surviving.into_iter().map(|(batch, _)| batch).rfind(is_committed)
            }
        };
        let Some(batch) = last.filter(|batch| batch.offset >= history.deleted_before) else { return };
        for &id in state.isr.iter().chain(&state.elr).filter(|id| state.directory_of(**id) != Uuid::LOST) {
            let (node, registered) = (self.node(id), metadata.image().broker(id).expect("a registered broker"));
            let excused = node.has_had_loss_since(registered.incarnation_id) || node.losses.was_damaged(&name);
            let is_tiered = |store| {
                batch.offset < replica_log::start(node.machine, &name) && tiered::is_stored(store, partition, batch)
            };
            assert!(
                excused
                    || replica_log::contains(node.machine, &name, batch)
                    || self.store.as_ref().is_some_and(is_tiered),
                "{name}: broker {id} could be elected, and lacks the committed {batch:?}"
            );
        }
    }

    /// Whether all brokers are in service, all replicas in sync and equal, and deleted ones gone.
    pub fn converged(&self) -> Result<(), String> {
        if self.is_standalone() {
            return Ok(());
        }
        let metadata = self.metadata();
        if let Some(broker) = self.brokers().iter().find(|broker| !metadata.is_active(broker.id)) {
            return Err(format!("broker {} is fenced", broker.id));
        }
        if let Some(node) = self.nodes.iter().find(|node| !metadata.is_replicated_on(node)) {
            return Err(format!("the metadata log of node {} differs", node.id));
        }
        for broker in self.brokers() {
            let replicas = metadata.image().partitions().filter(|(_, state)| state.replicas.contains(&broker.id));
            let mut expected = Vec::from_iter(replicas.map(|(id, _)| (metadata.name_of(id), Some(id.topic_id))));
            expected.sort();
            let found = replica_log::directories(broker.machine);
            if found != expected {
                return Err(format!("broker {} has the logs {found:?}, not {expected:?}", broker.id));
            }
        }
        for (id, state) in metadata.image().partitions() {
            let name = metadata.name_of(id);
            if state.isr.len() < state.replicas.len()
                || state.is_reassigning()
                || state.directories.contains(&Uuid::LOST)
            {
                return Err(format!("{name} is under-replicated: {state:?}"));
            }
            if name == table::PARTITION_NAME {
                self.compare_tables(state)?;
                continue;
            }
            let is_ours = name == partition_name(id.partition as usize);
            let start =
                if is_ours { self.history.borrow().partitions[id.partition as usize].deleted_before } else { 0 };
            // Each replica deletes its expired segments by itself.
            let local_starts = state.replicas.iter().map(|id| replica_log::start(self.node(*id).machine, &name));
            let start = local_starts
                .filter(|_| (is_ours && self.store.is_some()) || name.starts_with(backlog::TOPIC))
                .fold(start, i64::max);
            let log_of = |broker: BrokerId| {
                let mut log = replica_log::read(self.node(broker).machine, &name);
                log.retain(|(batch, _)| batch.offset >= start);
                log
            };
            let leader_log = log_of(state.leader);
            for broker in self.brokers().iter().map(|broker| broker.id).filter(|broker| *broker != state.leader) {
                let expected = if state.replicas.contains(&broker) { &leader_log[..] } else { &[] };
                let log = log_of(broker);
                if let Some(at) = (0..=log.len()).find(|at| log.get(*at) != expected.get(*at)) {
                    return Err(format!("{name}: broker {broker} has {:?}, not {:?}", log.get(at), expected.get(at)));
                }
            }
        }
        Ok(())
    }

    /// Each replica compacts by itself, so their logs differ.
    fn compare_tables(&self, state: &PartitionRegistration) -> Result<(), String> {
        let table_of = |broker: BrokerId| Table::read(self.node(broker).machine);
        let expected = table_of(state.leader);
        match state.replicas.iter().find(|broker| table_of(**broker) != expected) {
            Some(&broker) => Err(format!("broker {broker} has {:?}, and the leader {expected:?}", table_of(broker))),
            None => Ok(()),
        }
    }

    /// The last checks and counts of a seed.
    pub fn finish(&self) {
        for node in &self.nodes {
            check_responses(node, self);
            check_crashes(node, self);
            // The log is too small to roll, so only a fetched snapshot makes it begin later.
            if replica_log::read(node.machine, METADATA_PARTITION_DIR).first().is_some_and(|(it, _)| it.offset > 0) {
                count("metadata snapshots fetched");
            }
        }
    }
}

/// A broker that serves in the epoch in which it was fenced as crashed had not crashed.
fn check_crashes(node: &Node, cluster: &Cluster) {
    let Some(controller) = node.controller_shard() else { return };
    for (id, epoch) in controller.crashed_brokers() {
        count("brokers fenced as crashed");
        let serves = controller.image().broker(id).is_some_and(|broker| broker.epoch == epoch && !broker.fenced);
        // A swap resets its connections, and can leave its address to a node that refuses them.
        let is_excused = cluster.has_swapped_addresses.get() || cluster.has_unannounced_restart.get();
        assert!(!serves || is_excused, "broker {id} was fenced as crashed while it ran");
    }
}

/// Correct nodes give a controller no reason for certain errors.
fn check_responses(node: &Node, cluster: &Cluster) {
    use ErrorCode::*;
    for (api, code, _) in node.controller_shard().map(|shard| shard.stats().apis.errors()).unwrap_or_default() {
        match (api, ErrorCode::from_wire(code)) {
            // A voter that has stored the other quorum's leader refuses its own until the next epoch.
            (ApiKey::BeginQuorumEpoch | ApiKey::EndQuorumEpoch, InvalidRequest)
                if cluster.has_had_second_quorum.get() || cluster.has_swapped_addresses.get() => {}
            (_, error @ (InvalidRequest | InvalidRegistration | UnknownServerError | UnsupportedVersion)) => {
                panic!("controller {} answered {api:?} with {error}", node.id);
            }
            (ApiKey::AlterPartition, FencedLeaderEpoch | InvalidUpdateVersion | IneligibleReplica) => {
                count("ISR changes refused")
            }
            _ => {}
        }
    }
}
