//! The processes of a cluster, with default settings, and its topics. Node 0 is the controller.

use super::Args;
use crate::server::{Kind, java};
use crate::socket::Socket;
use crate::workload::pause;
use crate::{cpu, kafka};
use corelog::protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use corelog::protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use corelog::protocol::messages::metadata_request::MetadataRequestTopic;
use corelog::protocol::messages::metadata_response::MetadataResponsePartition;
use corelog::protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, CreateTopicsRequest, CreateTopicsResponse,
    MetadataRequest, MetadataResponse,
};
use corelog::protocol::{ApiKey, Message};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command};
use std::time::{Duration, Instant};
use std::{fs, io};

/// The ids of the brokers.
pub const BROKERS: [usize; 3] = [1, 2, 3];
/// The limit of every wait.
pub const WAIT_MAX: Duration = Duration::from_secs(300);
const CLUSTER_ID: &str = "ZGVmYXVsdC1iZW5jaC1pZA";

/// Killed and removed on drop.
pub struct Cluster {
    /// What the brokers are.
    pub kind: Kind,
    /// By node id.
    pub addresses: Vec<SocketAddr>,
    kafka_libs: PathBuf,
    dir: PathBuf,
    processes: BTreeMap<usize, Child>,
}

/// Polls until `done`.
pub fn wait_until(what: &str, mut done: impl FnMut() -> io::Result<bool>) -> io::Result<()> {
    let began = Instant::now();
    while !done()? {
        if began.elapsed() > WAIT_MAX {
            return Err(io::Error::other(format!("timed out after {WAIT_MAX:?} waiting until {what}")));
        }
        pause(Duration::from_millis(50))?;
    }
    Ok(())
}

/// A connection whose reads give up after `timeout`.
pub fn connect(address: SocketAddr, timeout: Duration) -> io::Result<Socket> {
    let socket = Socket::connect(address)?;
    socket.tcp().set_read_timeout(Some(timeout))?;
    Ok(socket)
}

/// The brokers and at most one topic, as one broker knows them.
pub fn metadata(address: SocketAddr, topic: Option<&str>) -> io::Result<MetadataResponse> {
    let topics = topic.into_iter().map(|name| MetadataRequestTopic { name: Some(name.into()), ..Default::default() });
    let request =
        MetadataRequest { topics: Some(topics.collect()), allow_auto_topic_creation: false, ..Default::default() };
    connect(address, Duration::from_secs(5))?.ask(ApiKey::Metadata, 12, &request)
}

/// Runs a program to its end.
pub fn run_to_end(command: &mut Command) -> io::Result<()> {
    let output = command.output().map_err(|error| io::Error::other(format!("{command:?}: {error}")))?;
    match output.status.success() {
        true => Ok(()),
        false => Err(io::Error::other(format!("{command:?}: {}", String::from_utf8_lossy(&output.stderr)))),
    }
}

impl Cluster {
    /// Returns when all brokers are unfenced.
    pub fn start(kind: Kind, args: &Args) -> io::Result<Self> {
        // Below the ephemeral range, where no connection takes the port of a broker that is restarting.
        let ports = (10_000 + (std::process::id() % 2000) as u16 * 4..).map(|port| (Ipv4Addr::LOCALHOST, port).into());
        let addresses = ports.filter(|address: &SocketAddr| TcpListener::bind(address).is_ok()).take(4).collect();
        let dir = std::path::absolute(&args.dir)?.join(format!("bench-cluster-{}", std::process::id()));
        let mut cluster =
            Self { kind, addresses, kafka_libs: args.kafka_libs.clone(), dir, processes: BTreeMap::new() };
        fs::create_dir_all(&cluster.dir)?;
        (0..4).try_for_each(|node| cluster.format(node, args))?;
        cluster.start_nodes(&[0])?;
        cluster.start_nodes(&BROKERS)?;
        Ok(cluster)
    }

    /// A node's properties file.
    pub fn properties(&self, node: usize) -> PathBuf {
        self.dir.join(format!("{node}.properties"))
    }

    fn data(&self, node: usize) -> PathBuf {
        self.dir.join(format!("{node}.data"))
    }

    fn log(&self, node: usize) -> PathBuf {
        self.dir.join(format!("{node}.log"))
    }

    fn format(&self, node: usize, args: &Args) -> io::Result<()> {
        let (role, listener) = if node == 0 { ("controller", "CONTROLLER") } else { ("broker", "PLAINTEXT") };
        let text = format!(
            "process.roles={role}\nnode.id={node}\ncontroller.quorum.voters=0@{}\nlisteners={listener}://{}\n\
             controller.listener.names=CONTROLLER\nlog.dirs={}\nmin.insync.replicas=2\nlog.retention.ms=-1\n\
             log.segment.delete.delay.ms=100\nlog.initial.task.delay.ms=100\ncorelog.admin.listener=\n{}\n",
            self.addresses[0],
            self.addresses[node],
            self.data(node).display(),
            args.overrides.join("\n"),
        );
        fs::write(self.properties(node), text)?;
        let (mut command, tool) = match node {
            0 => (java(&self.kafka_libs)(&["-XX:TieredStopAtLevel=1"]), "kafka.tools.StorageTool"),
            _ => (Command::new(&args.binary), "storage"),
        };
        run_to_end(command.args([tool, "format", "-t", CLUSTER_ID, "-c"]).arg(self.properties(node)))
    }

    /// Returns when they serve.
    pub fn start_nodes(&mut self, nodes: &[usize]) -> io::Result<()> {
        for &node in nodes {
            let mut command = match &self.kind {
                // The controller is not measured; its optimizing compiler would only disturb the brokers.
                _ if node == 0 => java(&self.kafka_libs)(&["-XX:TieredStopAtLevel=1", "kafka.Kafka"]),
                Kind::Kafka(libs) => java(libs)(&["kafka.Kafka"]),
                Kind::Corelog(binary) => Command::new(binary),
            };
            let log = fs::File::options().create(true).append(true).open(self.log(node))?;
            self.processes
                .insert(node, command.arg(self.properties(node)).stdout(log.try_clone()?).stderr(log).spawn()?);
        }
        wait_until("the nodes are ready", || {
            if self.processes.values_mut().any(|process| !matches!(process.try_wait(), Ok(None))) {
                return Err(io::Error::other(format!("a node exited{}", self.log_tails())));
            }
            Ok(nodes.iter().all(|&node| match node {
                0 => TcpStream::connect(self.addresses[0]).is_ok(),
                _ => metadata(self.addresses[node], None).is_ok_and(|known| known.brokers.len() == BROKERS.len()),
            }))
        })
    }

    /// Returns when the process has ended.
    pub fn stop(&mut self, node: usize, signal: Signal) -> io::Result<()> {
        let Some(process) = self.processes.get_mut(&node) else { return Ok(()) };
        kill(Pid::from_raw(process.id() as i32), signal)?;
        wait_until("the broker exits", || Ok(process.try_wait()?.is_some()))?;
        self.processes.remove(&node);
        Ok(())
    }

    /// The last lines of each node's log, for an error.
    pub fn log_tails(&self) -> String {
        let tail = |node: usize| {
            let log = fs::read_to_string(self.log(node)).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            format!("\nnode {node}: {}", lines[lines.len().saturating_sub(5)..].join("\n"))
        };
        (0..4).map(tail).collect()
    }

    /// The CPU seconds that each broker uses during `work`.
    pub fn cpu_during(&self, work: impl FnOnce() -> io::Result<()>) -> io::Result<Vec<f64>> {
        let read =
            || BROKERS.iter().map(|node| cpu::of_process(self.processes[node].id())).collect::<io::Result<Vec<_>>>();
        let before = read()?;
        work()?;
        Ok(read()?.iter().zip(before).map(|(after, before)| after.saturating_sub(before).as_secs_f64()).collect())
    }

    /// The resident memory of the largest broker.
    pub fn resident_mb(&self) -> io::Result<f64> {
        let mut each = BROKERS.iter().map(|node| cpu::resident_bytes(self.processes[node].id()));
        each.try_fold(0.0, |most: f64, bytes| Ok(most.max(bytes? as f64 / 1e6)))
    }

    fn ask<M: Message>(&self, key: ApiKey, version: i16, request: &impl Message) -> io::Result<M> {
        connect(self.addresses[1], WAIT_MAX)?.ask(key, version, request)
    }

    /// Creates a topic with these replicas for each partition; returns its name when all leaders serve.
    pub fn create_topic(&self, assignment: &[Vec<i32>]) -> io::Result<String> {
        let name = kafka::fresh_topic("replication");
        let assignments = (0..).zip(assignment.iter().cloned());
        let topic = CreatableTopic {
            name: name.as_str().into(),
            num_partitions: -1,
            replication_factor: -1,
            assignments: assignments
                .map(|(partition_index, broker_ids)| CreatableReplicaAssignment { partition_index, broker_ids })
                .collect(),
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
        let reply: CreateTopicsResponse = self.ask(ApiKey::CreateTopics, 5, &request)?;
        if let Some(refused) = reply.topics.iter().find(|topic| topic.error_code != 0) {
            return Err(io::Error::other(format!("create {name}: {refused:?}")));
        }
        for node in BROKERS {
            let led = (0..).zip(assignment).filter(|(_, replicas)| replicas[0] == node as i32);
            kafka::await_leaders(self.addresses[node], &name, led.map(|(index, _)| index))?;
        }
        Ok(name)
    }

    /// Returns when the files are gone, so that deleting them is not charged to the next run.
    pub fn delete_topic(&self, topic: &str) -> io::Result<()> {
        kafka::delete_topic(self.addresses[1], topic)?;
        let of_topic = |entry: fs::DirEntry| entry.file_name().to_string_lossy().starts_with(topic);
        let gone = |node| Ok(!fs::read_dir(self.data(node))?.flatten().any(of_topic));
        BROKERS.into_iter().try_for_each(|node| wait_until("the topic is deleted", || gone(node)))
    }

    /// Starts to reassign partition 0.
    pub fn reassign(&self, topic: &str, replicas: Vec<i32>) -> io::Result<()> {
        let partitions = vec![ReassignablePartition { partition_index: 0, replicas: Some(replicas) }];
        let topics = vec![ReassignableTopic { name: topic.into(), partitions }];
        let request = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
        let reply: AlterPartitionReassignmentsResponse = self.ask(ApiKey::AlterPartitionReassignments, 0, &request)?;
        match reply.responses.first().and_then(|topic| topic.partitions.first()) {
            Some(partition) if partition.error_code == 0 => Ok(()),
            _ => Err(io::Error::other(format!("reassign {topic}: {reply:?}"))),
        }
    }

    /// Whether broker `node` knows the topic, and `condition` holds for all its partitions.
    pub fn sees(&self, node: usize, topic: &str, condition: impl Fn(&MetadataResponsePartition) -> bool) -> bool {
        let Ok(known) = metadata(self.addresses[node], Some(topic)) else { return false };
        known.topics.iter().any(|topic| topic.error_code == 0 && topic.partitions.iter().all(&condition))
    }

    /// Whether all brokers are in every ISR of the topic.
    pub fn is_in_sync(&self, topic: &str) -> bool {
        self.sees(2, topic, |partition| partition.isr_nodes.len() == BROKERS.len())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for process in self.processes.values_mut() {
            let _ = process.kill();
            let _ = process.wait();
        }
        let _ = fs::remove_dir_all(&self.dir);
    }
}
