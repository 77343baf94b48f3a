//! One machine with a broker, a controller or both, and a look into its running process.

use crate::losses::Losses;
use crate::replica_log::{LOG_DIRS, METADATA_DIR};
use crate::{disks, tiered};
use corelog::base::local::{Event, oneshot};
use corelog::base::{BrokerId, TopicPartition, Uuid};
use corelog::bucket_restore::{self, BucketArguments};
use corelog::config::Config;
use corelog::metadata::{features, store};
use corelog::node::{self, ShardProbe, WeakShardProbe};
use corelog::remote_ownership::OwnershipArguments;
use corelog::ring::process::Signal;
use corelog::ring::sim::{self, Machine};
use corelog::ring::{clock, runtime};
use corelog::{broker, storage};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

pub const PORT: u16 = 9092;
pub const CONTROLLER_PORT: u16 = 9093;
const SASL_PORT: u16 = 9094;
pub const MQTT_PORT: u16 = 1883;
pub const CLUSTER_ID: &str = "c2ltdWxhdGVkLWNsdXN0ZQ";

// Mail to a shard must be `Send`, so it cannot carry these.
thread_local! {
    /// The first shard of each machine's broker (false) and its controller (true).
    static SHARDS: RefCell<BTreeMap<(Machine, bool), WeakShardProbe>> = RefCell::default();
    static QUORUM_CHANGED: Rc<Event> = Rc::default();
}

pub struct Node {
    pub id: BrokerId,
    pub machine: Machine,
    pub is_broker: bool,
    pub is_controller: bool,
    /// What it is formatted with.
    pub voters: storage::Quorum,
    pub losses: Rc<Losses>,
    /// A disk of it has been full, stalled or damaged.
    pub has_had_disk_fault: Cell<bool>,
    /// A disk of it has answered EIO.
    pub has_had_disk_error: Cell<bool>,
    /// It runs a quorum of its own, which the checks ignore.
    pub is_stranger: Cell<bool>,
    /// How often it was started or frozen.
    pub interruptions: Cell<u32>,
    config: Config,
    process: Rc<Process>,
}

#[derive(Default)]
struct Process {
    handle: RefCell<Option<node::Handle>>,
    /// What a restart in place hands to the next process.
    session: Cell<Option<node::Session>>,
    /// Why it exited, if that is allowed and it has to be started again.
    allowed_exit: Cell<Option<&'static str>>,
    /// A log directory was too full to be opened, and is offline until the next start.
    has_unopened_dir: Cell<bool>,
    /// It was sent a signal, or asked to restart in place.
    asked_to_stop: Cell<bool>,
    /// It may refuse to follow controllers that have lost metadata, or its disk fails.
    may_exit: Cell<bool>,
    /// The incarnations since the last power cut or new disk, if there was one.
    since_loss: RefCell<Option<Vec<Uuid>>>,
}

pub fn address(id: u8) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 1, id)
}

/// Waits until the leader or the high watermark changes on any controller.
pub async fn quorum_changed() {
    QUORUM_CHANGED.with(Rc::clone).listen().await;
}

impl Node {
    /// `voters` is given for a controller.
    pub fn new(id: u8, is_broker: bool, voters: Option<storage::Quorum>, mut settings: Vec<(&str, String)>) -> Self {
        let is_controller = voters.is_some();
        let has_logins = is_broker && settings.iter().any(|(key, _)| *key == "sasl.enabled.mechanisms");
        let listeners = [
            is_broker.then_some(("PLAINTEXT", PORT)),
            has_logins.then_some(("SASL_PLAINTEXT", SASL_PORT)),
            is_controller.then_some(("CONTROLLER", CONTROLLER_PORT)),
        ];
        let listeners = listeners.iter().flatten().map(|(name, port)| format!("{name}://{}:{port}", address(id)));
        settings.extend([("node.id", id.to_string()), ("listeners", Vec::from_iter(listeners).join(","))]);
        let overrides: Vec<_> = settings.iter().map(|(key, value)| (*key, value.as_str())).collect();
        let (machine, losses) = (Machine::new(address(id)), Rc::<Losses>::default());
        let watched = losses.clone();
        machine.watch_power_cuts(move |cut| watched.record_power_cut(machine, cut));
        Self {
            id: BrokerId(id.into()),
            machine,
            losses,
            has_had_disk_fault: Cell::new(false),
            has_had_disk_error: Cell::new(false),
            is_stranger: Cell::new(false),
            interruptions: Cell::new(0),
            is_broker,
            is_controller,
            config: Config::from_overrides(&overrides).expect("a valid configuration"),
            voters: voters.unwrap_or(storage::Quorum::NotInLog),
            process: Rc::default(),
        }
    }

    pub fn config(&self) -> &Config {
        &self.config
    }

    pub fn log_dirs(&self) -> &'static [&'static str] {
        &LOG_DIRS[..self.config.log_dirs.len()]
    }

    pub fn metadata_mount(&self) -> &'static str {
        if *self.config.metadata_log_dir == *Path::new(METADATA_DIR) { METADATA_DIR } else { LOG_DIRS[0] }
    }

    /// Formats the directories that are empty.
    pub fn format(&self, quorum: &storage::Quorum) {
        let finalized = features::REGISTERED.iter().filter(|feature| feature.name != features::KRAFT_VERSION);
        let request = storage::FormatRequest {
            config: &self.config,
            cluster_id: CLUSTER_ID.into(),
            quorum: quorum.clone(),
            release: "4.4-IV2",
            bootstrap: store::bootstrap_records(&Vec::from_iter(finalized.map(|feature| (feature.name, feature.max)))),
            ignore_formatted: true,
        };
        self.machine.with_disk(|| storage::format(&request, clock::now().wall)).expect("an empty disk");
    }

    pub fn start(&self) {
        let (id, machine, config, process) = (self.id, self.machine, self.config.clone(), self.process.clone());
        let session = process.session.take().filter(|_| machine.has_power());
        self.interruptions.update(|count| count + 1);
        process.handle.take();
        process.allowed_exit.take();
        process.asked_to_stop.set(false);
        process.has_unopened_dir.set(false);
        let mounts = self.log_dirs();
        if !machine.has_power() {
            self.forget_incarnations();
        }
        SHARDS.with_borrow_mut(|shards| shards.retain(|(owner, _), _| *owner != machine));
        machine.start(async move {
            let running = broker::start(config, session);
            if let Ok(node::Running { handle, .. }) = &running {
                process.attach(handle);
                let has_full_disk = mounts.iter().any(|mount| disks::is_limited(machine, mount));
                process.has_unopened_dir.set(has_full_disk && !handle.shared().log_dirs.are_all_online());
            }
            sim::cores_ended().await;
            match running.and_then(node::Running::wait) {
                Ok(node::Stopped::Exit) => {
                    assert!(process.asked_to_stop.get() || !machine.is_running(), "node {id} exited by itself");
                }
                Ok(node::Stopped::Restart(session)) => process.session.set(session),
                Err(failure) if failure.0.contains("has registered with node.id") => {
                    process.allowed_exit.set(Some("exits after a delayed registration"));
                }
                Err(failure) if failure.0.contains("while replaying the journal") => {
                    process.allowed_exit.set(Some("exits without space to replay the journal"));
                }
                Err(failure) if process.may_exit.get() => tracing::info!("node {id} exited: {failure}"),
                Err(failure) => assert!(!machine.is_running(), "node {id} failed: {failure}"),
            }
        });
    }

    /// Runs `corelog restore --from` on this stopped node, and returns its report.
    pub async fn restore(&self, brokers: Vec<i32>, ownership: OwnershipArguments) -> Result<String, String> {
        let (config, (sender, report)) = (self.config.clone(), oneshot());
        self.machine.start(async move {
            let arguments = BucketArguments { brokers, ..Default::default() };
            sender
                .send(bucket_restore::restore(&config, tiered::URL, &arguments, ownership, &mut std::io::sink()).await);
        });
        let report = report.await.expect("no crash");
        tracing::info!("FAULT node {} is restored with {ownership:?}: {report:?}", self.id);
        report
    }

    pub fn is_ready(&self) -> bool {
        self.machine.is_running() && self.process.handle.borrow().as_ref().is_some_and(node::Handle::is_ready)
    }

    pub fn allowed_exit(&self) -> Option<&'static str> {
        self.process.allowed_exit.get()
    }

    pub fn has_unopened_dir(&self) -> bool {
        self.process.has_unopened_dir.get()
    }

    /// Whether the power was ever cut, or the disk replaced.
    pub fn has_had_loss(&self) -> bool {
        !self.machine.has_power() || self.process.since_loss.borrow().is_some()
    }

    pub fn may_exit(&self, may_exit: bool) {
        self.process.may_exit.set(may_exit);
    }

    /// The disk may no longer have what the processes so far wrote.
    pub fn forget_incarnations(&self) {
        self.process.since_loss.replace(Some(Vec::new()));
        self.process.session.take();
    }

    /// Whether the power was cut or the disk replaced after `incarnation` had started.
    pub fn has_had_loss_since(&self, incarnation: Uuid) -> bool {
        let later = self.process.since_loss.borrow();
        !self.machine.has_power() || later.as_ref().is_some_and(|later| !later.contains(&incarnation))
    }

    pub fn broker_shard(&self) -> Option<ShardProbe> {
        broker_shard_on(self.machine)
    }

    /// After a crash it stays as it was, until the next start.
    pub fn controller_shard(&self) -> Option<ShardProbe> {
        SHARDS.with_borrow(|shards| shards.get(&(self.machine, true))?.upgrade())
    }

    /// Whether its replica of the first partition of `topic` warns that it may have missed tombstones or markers.
    pub fn may_differ(&self, topic: &str) -> bool {
        let warning = (TopicPartition::new(topic, 0), "may_differ");
        self.broker_shard().is_some_and(|shard| shard.log_warnings().into_iter().any(|it| (it.0, it.1) == warning))
    }

    pub fn rebuild_replica(&self, topic: &str) {
        // The replica is reported as lost meanwhile.
        self.has_had_disk_fault.set(true);
        self.broker_shard().expect("a running broker").rebuild_replica(TopicPartition::new(topic, 0));
    }

    /// What an operator does when `/health` asks for it.
    pub fn order_requested_rebuilds(&self) {
        let Some(shard) = self.broker_shard().filter(|_| self.is_ready()) else { return };
        for (name, ..) in shard.log_warnings().into_iter().filter(|(_, _, cause)| cause.contains("--rebuild")) {
            crate::coverage::count("rebuilds that a broker asked for");
            shard.rebuild_replica(name);
        }
    }

    pub fn accept_replica(&self, topic: &str) {
        self.broker_shard().expect("a running broker").accept_replica(TopicPartition::new(topic, 0));
    }

    pub fn freeze(&self, duration: Duration) {
        self.interruptions.update(|count| count + 1);
        self.machine.freeze(duration);
    }

    pub fn terminate(&self) {
        self.process.asked_to_stop.set(true);
        self.machine.signal(Signal::Terminate);
    }

    /// What `corelog restart` asks for. False if the node does not serve yet.
    pub fn request_restart_in_place(&self) -> bool {
        self.process.asked_to_stop.set(true);
        let handle = self.process.handle.take().filter(node::Handle::is_ready);
        handle.is_some_and(|handle| handle.request_restart())
    }
}

impl Process {
    fn attach(&self, handle: &node::Handle) {
        self.handle.replace(Some(handle.clone()));
        if let Some(incarnations) = &mut *self.since_loss.borrow_mut() {
            incarnations.push(handle.shared().identity.incarnation_id);
        }
        handle.probe(expose);
    }
}

pub fn broker_shard_on(machine: Machine) -> Option<ShardProbe> {
    SHARDS.with_borrow(|shards| shards.get(&(machine, false))?.upgrade())
}

fn expose(shard: ShardProbe) {
    let key = (Machine::current(), shard.is_controller());
    let is_new = SHARDS.with_borrow_mut(|shards| shards.insert(key, shard.downgrade())).is_none();
    if is_new && shard.is_controller() {
        runtime::spawn(watch_quorum(shard)).detach();
    }
}

async fn watch_quorum(shard: ShardProbe) {
    loop {
        match shard.quorum() {
            Some(quorum) => quorum.changed.listen().await,
            None => runtime::sleep(Duration::from_millis(20)).await,
        }
        QUORUM_CHANGED.with(|event| event.notify());
    }
}
