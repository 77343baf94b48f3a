//! The brokers' machines and configurations, and the checks that look at their disks.

use crate::controller::{CLUSTER_ID, Quorum, SESSION_TIMEOUT};
use crate::coverage::count;
use crate::history::History;
use crate::random::{one_in, pick};
use crate::replica_log::{self, Batch, LOG_DIRS};
use crate::workload::{TOPIC, partition_name};
use corelog::base::BrokerId;
use corelog::config::Config;
use corelog::ring::clock;
use corelog::ring::sim::{self, Machine};
use corelog::shard::Ending;
use corelog::{broker, storage};
use std::cell::{Cell, RefCell};
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::sync::atomic::Ordering;

pub const PORT: u16 = 9092;

/// Timeouts are short, so that much happens in a few virtual seconds. Each seed picks one of the values.
const SETTINGS: &[(&str, &[&str])] = &[
    ("corelog.admin.listener", &[""]),
    ("corelog.cores", &["1", "1", "2", "3"]),
    ("offsets.topic.num.partitions", &["1"]),
    ("transaction.state.log.num.partitions", &["1"]),
    ("transaction.abort.timed.out.transaction.cleanup.interval.ms", &["1000"]),
    // Compaction would make the replicas' logs differ.
    ("log.cleaner.enable", &["false"]),
    ("log.index.interval.bytes", &["256", "4096"]),
    ("log.segment.delete.delay.ms", &["500", "60000"]),
    ("log.flush.offset.checkpoint.interval.ms", &["2000", "60000"]),
];
const STANDALONE_SETTINGS: &[(&str, &[&str])] = &[("log.flush.interval.messages", &["1"])];
const MEMBER_SETTINGS: &[(&str, &[&str])] = &[
    ("process.roles", &["broker"]),
    ("controller.listener.names", &["CONTROLLER"]),
    ("broker.heartbeat.interval.ms", &["400"]),
    ("controller.quorum.request.timeout.ms", &["1000"]),
    ("request.timeout.ms", &["1000", "5000"]),
    ("replica.socket.timeout.ms", &["1000", "5000"]),
    ("replica.lag.time.max.ms", &["700", "1200", "4000"]),
    ("replica.fetch.backoff.ms", &["100", "500"]),
    ("replica.fetch.max.bytes", &["300", "2000", "1048576"]),
    ("replica.high.watermark.checkpoint.interval.ms", &["700", "5000"]),
    ("num.replica.fetchers", &["1", "1", "2"]),
    ("max.incremental.fetch.session.cache.slots", &["1", "1000", "1000"]),
    ("metadata.log.max.record.bytes.between.snapshots", &["3000", "20971520"]),
];

pub struct Cluster {
    pub brokers: Vec<Broker>,
    /// `None` for a standalone node.
    pub quorum: Option<Rc<Quorum>>,
    pub history: RefCell<History>,
    /// The faults are over: clients finish.
    pub healed: Cell<bool>,
}

pub struct Broker {
    pub id: BrokerId,
    pub machine: Machine,
    config: Config,
    process: Rc<Process>,
}

#[derive(Default)]
struct Process {
    handle: RefCell<Option<broker::Handle>>,
    /// What a restart in place hands to the next process.
    session: Cell<Option<broker::Session>>,
    /// It exited because the delayed registration of an earlier process took its node id.
    replaced: Cell<bool>,
}

impl Cluster {
    /// Formats and starts the brokers. A single one is a standalone node.
    pub fn start(broker_count: u8) -> Rc<Self> {
        let quorum = (broker_count > 1).then(Quorum::start);
        let choices = SETTINGS.iter().chain(if quorum.is_some() { MEMBER_SETTINGS } else { STANDALONE_SETTINGS });
        let mut settings: Vec<_> = choices.map(|(key, values)| (*key, pick(values).to_owned())).collect();
        settings.push(("log.dirs", LOG_DIRS[..1 + usize::from(one_in(4))].join(",")));
        if let Some(quorum) = &quorum {
            settings.push(("controller.quorum.bootstrap.servers", quorum.bootstrap_servers()));
            settings.push(("broker.session.timeout.ms", SESSION_TIMEOUT.as_millis().to_string()));
        }
        tracing::info!("{broker_count} brokers with {settings:?}");
        let brokers = (1..=broker_count).map(|id| Broker::new(id, settings.clone())).collect();
        let cluster = Self { brokers, quorum, history: RefCell::default(), healed: Cell::new(false) };
        cluster.brokers.iter().for_each(|broker| cluster.start_broker(broker));
        Rc::new(cluster)
    }

    pub fn start_broker(&self, Broker { id, machine, config, process }: &Broker) {
        let (id, machine, config, process) = (*id, *machine, config.clone(), process.clone());
        let session = process.session.take().filter(|_| machine.has_power());
        process.handle.take();
        process.replaced.set(false);
        if let Some(quorum) = self.quorum.as_ref().filter(|_| !machine.has_power()) {
            quorum.controller.borrow_mut().note_power_cut(id);
        }
        machine.start(async move {
            let running = broker::start(config, session);
            process.handle.replace(running.as_ref().ok().map(|running| running.handle.clone()));
            sim::cores_ended().await;
            match running.and_then(broker::Running::wait) {
                Ok(broker::Stopped::Exit) => {}
                Ok(broker::Stopped::Restart(session)) => process.session.set(session),
                Err(failure) if failure.0.contains("has registered with node.id") => process.replaced.set(true),
                Err(failure) => assert!(!machine.is_running(), "broker {id} failed: {failure}"),
            }
        });
    }

    /// Does what a service manager would.
    pub fn restart_replaced_brokers(&self) {
        for broker in self.brokers.iter().filter(|broker| broker.process.replaced.get()) {
            count("exits after a delayed registration");
            self.start_broker(broker);
        }
    }

    pub fn broker(&self, id: BrokerId) -> &Broker {
        &self.brokers[id.0 as usize - 1]
    }

    pub fn any_broker(&self) -> &Broker {
        &self.brokers[sim::random(self.brokers.len() as u64) as usize]
    }

    /// False after an unclean election, with which Kafka's protocol may lose committed records.
    pub fn is_durable(&self, topic: &str, partition: usize) -> bool {
        self.quorum.as_ref().is_none_or(|quorum| quorum.controller.borrow().is_durable(topic, partition as i32))
    }

    pub fn has_newer_leader(&self, partition: usize, leader_epoch: i32) -> bool {
        let Some(controller) = self.quorum.as_ref().map(|quorum| quorum.controller.borrow()) else { return false };
        controller
            .partition_id(TOPIC, partition as i32)
            .is_some_and(|id| controller.partition(id).leader_epoch.0 > leader_epoch)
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
        let Some(quorum) = self.quorum.as_ref().filter(|_| self.is_durable(TOPIC, partition)) else { return };
        let history = &self.history.borrow().partitions[partition];
        let Some(batch) = history.last().filter(|batch| batch.offset >= history.deleted_before) else { return };
        let (controller, name) = (quorum.controller.borrow(), partition_name(partition));
        let state = controller.partition(controller.partition_id(TOPIC, partition as i32).expect("the topic"));
        for &id in state.isr.iter().chain(&state.elr) {
            let machine = self.broker(id).machine;
            let excused = !machine.has_power() || controller.has_undetected_power_cut(id);
            assert!(
                excused || replica_log::contains(machine, &name, batch),
                "{name}: broker {id} could be elected, and lacks the committed {batch:?}"
            );
        }
    }

    /// Whether all brokers are in service, all replicas in sync and equal, and removed replicas gone.
    pub fn converged(&self) -> Result<(), String> {
        let Some(quorum) = &self.quorum else { return Ok(()) };
        let controller = quorum.controller.borrow();
        if let Some(broker) = self.brokers.iter().find(|broker| !controller.is_active(broker.id)) {
            return Err(format!("broker {} is fenced", broker.id));
        }
        for id in controller.partition_ids() {
            let (name, state) = (controller.name_of(id), controller.partition(id));
            if state.isr.len() < state.replicas.len() || state.is_reassigning() {
                return Err(format!("{name} is under-replicated: {state:?}"));
            }
            let is_ours = controller.partition_id(TOPIC, id.partition) == Some(id);
            let start =
                if is_ours { self.history.borrow().partitions[id.partition as usize].deleted_before } else { 0 };
            let log_of = |broker: BrokerId| {
                let mut log = replica_log::read(self.broker(broker).machine, &name);
                log.retain(|(batch, _)| batch.offset >= start);
                log
            };
            let leader_log = log_of(state.leader);
            for broker in self.brokers.iter().map(|broker| broker.id).filter(|broker| *broker != state.leader) {
                let expected = if state.replicas.contains(&broker) { &leader_log[..] } else { &[] };
                let log = log_of(broker);
                if let Some(at) = (0..=log.len()).find(|at| log.get(*at) != expected.get(*at)) {
                    return Err(format!("{name}: broker {broker} has {:?}, not {:?}", log.get(at), expected.get(at)));
                }
            }
        }
        Ok(())
    }
}

impl Broker {
    fn new(id: u8, mut settings: Vec<(&str, String)>) -> Self {
        let machine = Machine::new(Ipv4Addr::new(127, 0, 1, id));
        settings.push(("node.id", id.to_string()));
        settings.push(("listeners", format!("PLAINTEXT://{}:{PORT}", machine.address())));
        let overrides: Vec<_> = settings.iter().map(|(key, value)| (*key, value.as_str())).collect();
        let config = Config::from_overrides(&overrides).expect("a valid configuration");
        // A standalone node formats its directories itself.
        if config.is_member() {
            let request = storage::FormatRequest {
                config: &config,
                cluster_id: CLUSTER_ID.into(),
                quorum: storage::Quorum::NotInLog,
                release: "4.3-IV0",
                bootstrap: Vec::new(),
                ignore_formatted: false,
            };
            machine.with_disk(|| storage::format(&request, clock::now().wall)).expect("an empty disk");
        }
        Self { id: BrokerId(id.into()), machine, config, process: Rc::default() }
    }

    /// What `corelog restart` asks for. False if the broker does not serve yet.
    pub fn request_restart_in_place(&self) -> bool {
        let handle = self.process.handle.take().filter(|handle| handle.ready.load(Ordering::Relaxed));
        handle.is_some_and(|handle| handle.first_core.send(Box::new(|shard| shard.end(Ending::Restart))).is_ok())
    }
}
