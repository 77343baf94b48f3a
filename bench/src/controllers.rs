//! `controllers`: a quorum of three, first corelog's, then Apache Kafka's, in one table. The brokers are registrations alone.

use crate::figures::{self, Figures};
use crate::interrupt::pause;
use crate::nodes::{CLUSTER_ID, Nodes};
use crate::poll::{WAIT_MAX, connect, wait_until};
use crate::server::Kind;
use crate::socket::Socket;
use crate::{cpu, interrupt};
use corelog::base::{ErrorCode, Uuid};
use corelog::metadata::features::REGISTERED;
use corelog::protocol::ApiKey;
use corelog::protocol::messages::broker_registration_request::{Feature, Listener};
use corelog::protocol::messages::create_topics_request::CreatableTopic;
use corelog::protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, BrokerHeartbeatRequest, BrokerHeartbeatResponse,
    BrokerRegistrationRequest, BrokerRegistrationResponse, CreateTopicsRequest, CreateTopicsResponse,
};
use nix::sys::signal::Signal;
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

const VOTERS: [usize; 3] = [0, 1, 2];
/// Each creates one topic at a time.
const CLIENTS: u32 = 16;
const PARTITIONS_PER_TOPIC: i32 = 10;
const LATENCY_SAMPLES: usize = 100;
/// So that the start finds the topics in a snapshot.
const SNAPSHOT_AT_ONCE: &str = "metadata.log.max.record.bytes.between.snapshots=100000";
const IDLE: Duration = Duration::from_secs(5);

/// Arguments of `controllers`.
#[derive(clap::Args)]
pub struct Args {
    /// The corelog binary.
    #[arg(long, default_value = "target/release/corelog")]
    binary: PathBuf,
    /// Jars of Apache Kafka. Without them only corelog is measured.
    #[arg(long)]
    kafka_libs: Option<PathBuf>,
    /// Where the log dirs are created.
    #[arg(long, default_value = ".")]
    dir: PathBuf,
    /// Topics to create, each with ten partitions of three replicas.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1000..=100_000))]
    topics: u32,
    /// Elections and starts of which the median is shown.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    runs: u32,
}

/// What was measured is printed also after an error or Ctrl-C.
pub fn run(args: &Args) -> io::Result<()> {
    interrupt::watch()?;
    let (mut corelog, mut kafka) = (Figures::default(), Figures::default());
    let outcome = measure(Kind::Corelog(args.binary.clone()), args, &mut corelog)
        .and_then(|()| args.kafka_libs.clone().map_or(Ok(()), |libs| measure(Kind::Kafka(libs), args, &mut kafka)));
    figures::report(&corelog, &kafka)?;
    interrupt::check().and(outcome)
}

fn measure(kind: Kind, args: &Args, figures: &mut Figures) -> io::Result<()> {
    let mut quorum = Quorum { kind, nodes: Nodes::new(&args.dir, VOTERS.len())? };
    let rows = [Quorum::start_idle, Quorum::elections, Quorum::topics, Quorum::start_from_snapshot];
    let outcome = rows.iter().try_for_each(|row| row(&mut quorum, args, figures));
    outcome.map_err(|error| io::Error::other(format!("{}: {error}{}", quorum.kind.name(), quorum.nodes.log_tails())))
}

struct Quorum {
    kind: Kind,
    nodes: Nodes,
}

impl Quorum {
    fn start_idle(&mut self, args: &Args, figures: &mut Figures) -> io::Result<()> {
        let voters = VOTERS.map(|node| format!("{node}@{}", self.nodes.addresses[node])).join(",");
        for node in VOTERS {
            let properties = format!(
                "process.roles=controller\ncontroller.quorum.voters={voters}\nlisteners=CONTROLLER://{}\n\
                 broker.session.timeout.ms=3600000\n",
                self.nodes.addresses[node]
            );
            self.nodes.format(node, &properties, Command::new(&args.binary).args(["storage", "format"]))?;
            self.spawn(node)?;
        }
        VOTERS.into_iter().try_for_each(|node| self.until_applied(node, 1))?;
        pause(IDLE)?;
        let leader = self.nodes.pid(self.active(None)?);
        figures.add("memory of the idle active controller, MB", cpu::resident_bytes(leader)? as f64 / 1e6);
        Ok(())
    }

    fn elections(&mut self, args: &Args, figures: &mut Figures) -> io::Result<()> {
        for (name, signal) in [("kill -9", Signal::SIGKILL), ("a clean stop", Signal::SIGTERM)] {
            for _ in 0..args.runs {
                let old = self.active(None)?;
                let began = Instant::now();
                self.nodes.signal(old, signal)?;
                let new = self.active(Some(old))?;
                figures.add(&format!("a new active controller after {name}, ms"), ms_since(began));
                self.nodes.stop(old, signal)?;
                self.spawn(old)?;
                self.until_applied(old, self.applied_offset(new)?)?;
            }
        }
        Ok(())
    }

    fn topics(&mut self, args: &Args, figures: &mut Figures) -> io::Result<()> {
        let leader = self.active(None)?;
        let (pid, address) = (self.nodes.pid(leader), self.nodes.addresses[leader]);
        let mut socket = connect(address, WAIT_MAX)?;
        (10..13).try_for_each(|id| register_broker(&mut socket, id))?;
        let (before, began) = (cpu::of_process(pid)?, Instant::now());
        let client = |first: u32| {
            let mut socket = connect(address, WAIT_MAX)?;
            (first..args.topics).step_by(CLIENTS as usize).try_for_each(|n| create(&mut socket, &format!("topic-{n}")))
        };
        std::thread::scope(|scope| {
            let clients: Vec<_> = (0..CLIENTS).map(|first| scope.spawn(move || client(first))).collect();
            clients
                .into_iter()
                .try_for_each(|client| client.join().map_err(|_| io::Error::other("a client panicked"))?)
        })?;
        let used = cpu::of_process(pid)?.saturating_sub(before);
        figures.add(&format!("{} topics created: CPU of the active controller, s", args.topics), used.as_secs_f64());
        figures.add("the same: elapsed, s", began.elapsed().as_secs_f64());
        figures.add("memory afterwards, MB", cpu::resident_bytes(pid)? as f64 / 1e6);
        let mut file = std::fs::File::create(self.nodes.data(leader).with_extension("flush"))?;
        for n in 0..LATENCY_SAMPLES {
            let began = Instant::now();
            create(&mut socket, &format!("single-{n}"))?;
            figures.add("one CreateTopics, ms", ms_since(began));
        }
        for _ in 0..LATENCY_SAMPLES {
            let began = Instant::now();
            file.write_all(&[0; 1024]).and_then(|()| file.sync_data())?;
            figures.add("one append and flush on that disk, ms", ms_since(began));
        }
        Ok(())
    }

    fn start_from_snapshot(&mut self, args: &Args, figures: &mut Figures) -> io::Result<()> {
        let leader = self.active(None)?;
        let (node, offset) = ((leader + 1) % VOTERS.len(), self.applied_offset(leader)?);
        writeln!(std::fs::File::options().append(true).open(self.nodes.properties(node))?, "{SNAPSHOT_AT_ONCE}")?;
        let dir = self.nodes.data(node).join("__cluster_metadata-0");
        let is_snapshot = |entry: std::fs::DirEntry| entry.path().extension().is_some_and(|it| it == "checkpoint");
        for run in 0..=args.runs {
            self.nodes.stop(node, Signal::SIGTERM)?;
            let began = Instant::now();
            self.spawn(node)?;
            self.until_applied(node, offset)?;
            if run > 0 {
                figures.add("start with those topics in a snapshot, ms", ms_since(began));
                continue;
            }
            // Apache Kafka counts only what is appended after its start.
            let mut socket = connect(self.nodes.addresses[self.active(None)?], WAIT_MAX)?;
            (0..200).try_for_each(|n| create(&mut socket, &format!("late-{n}")))?;
            wait_until("a snapshot is written", || Ok(std::fs::read_dir(&dir)?.flatten().any(is_snapshot)))?;
        }
        Ok(())
    }

    fn spawn(&mut self, node: usize) -> io::Result<()> {
        let command = self.kind.command();
        self.nodes.spawn(node, command)
    }

    /// Waits until a node answers a request that only the active controller answers.
    fn active(&self, other_than: Option<usize>) -> io::Result<usize> {
        // A write, though it changes nothing: Apache Kafka's standby controllers answer reads too.
        let topics = vec![CreatableTopic { name: "probe".into(), ..Default::default() }];
        let request = CreateTopicsRequest { topics, validate_only: true, ..Default::default() };
        let ask = |node: usize| -> io::Result<CreateTopicsResponse> {
            connect(self.nodes.addresses[node], WAIT_MAX)?.ask(ApiKey::CreateTopics, 7, &request)
        };
        let decided = |response: CreateTopicsResponse| {
            response.topics.iter().any(|topic| topic.error_code != ErrorCode::NotController.code())
        };
        let is_active = |node: &usize| Some(*node) != other_than && ask(*node).is_ok_and(decided);
        let began = Instant::now();
        while began.elapsed() < WAIT_MAX {
            if let Some(node) = VOTERS.into_iter().find(is_active) {
                return Ok(node);
            }
            pause(Duration::from_millis(5))?;
        }
        Err(io::Error::other(format!("no active controller within {WAIT_MAX:?}")))
    }

    /// The offset of the metadata that a node serves.
    fn applied_offset(&self, node: usize) -> io::Result<i64> {
        let request = ApiVersionsRequest {
            client_software_name: "bench".into(),
            client_software_version: "1".into(),
            ..Default::default()
        };
        let response: ApiVersionsResponse =
            connect(self.nodes.addresses[node], WAIT_MAX)?.ask(ApiKey::ApiVersions, 3, &request)?;
        Ok(response.finalized_features_epoch)
    }

    fn until_applied(&mut self, node: usize, offset: i64) -> io::Result<()> {
        wait_until("a controller has caught up", || {
            self.nodes.check_running()?;
            Ok(self.applied_offset(node).is_ok_and(|applied| applied >= offset))
        })
    }
}

fn ms_since(began: Instant) -> f64 {
    began.elapsed().as_secs_f64() * 1e3
}

fn register_broker(socket: &mut Socket, id: u8) -> io::Result<()> {
    let features = REGISTERED.iter().map(|it| Feature {
        name: it.name.into(),
        min_supported_version: it.min,
        max_supported_version: it.max,
    });
    let request = BrokerRegistrationRequest {
        broker_id: id.into(),
        cluster_id: CLUSTER_ID.into(),
        incarnation_id: Uuid([id; 16]),
        listeners: vec![Listener {
            name: "PLAINTEXT".into(),
            host: "unused.invalid".into(),
            port: 9092,
            security_protocol: 0,
        }],
        features: features.collect(),
        log_dirs: vec![Uuid([id; 16])],
        ..Default::default()
    };
    let registered: BrokerRegistrationResponse = socket.ask(ApiKey::BrokerRegistration, 4, &request)?;
    let broker_epoch = registered.broker_epoch;
    let request = BrokerHeartbeatRequest {
        broker_id: id.into(),
        broker_epoch,
        current_metadata_offset: broker_epoch,
        ..Default::default()
    };
    let heartbeat: BrokerHeartbeatResponse = socket.ask(ApiKey::BrokerHeartbeat, 1, &request)?;
    if heartbeat.is_fenced {
        return Err(io::Error::other(format!("broker {id} is fenced: {registered:?}, {heartbeat:?}")));
    }
    Ok(())
}

fn create(socket: &mut Socket, name: &str) -> io::Result<()> {
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: PARTITIONS_PER_TOPIC,
        replication_factor: 3,
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    let response: CreateTopicsResponse = socket.ask(ApiKey::CreateTopics, 7, &request)?;
    match response.topics.first() {
        Some(created) if created.error_code == 0 => interrupt::check(),
        refused => Err(io::Error::other(format!("cannot create {name}: {refused:?}"))),
    }
}
