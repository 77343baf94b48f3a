//! The processes of a cluster, with default settings, and its topics. Node 0 is the controller.

use super::{Args, relay};
use crate::leaders::metadata;
use crate::nodes::{Nodes, comma_separated};
use crate::poll::{WAIT_MAX, connect, wait_until};
use crate::security::Security;
use crate::server::{Kind, Setup, java};
use crate::target::{Gauge, Target};
use crate::{cpu, kafka, warm_up};
use corelog::protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use corelog::protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use corelog::protocol::messages::metadata_response::MetadataResponsePartition;
use corelog::protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, CreateTopicsRequest, CreateTopicsResponse,
};
use corelog::protocol::{ApiKey, Message};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use std::{fs, io};

/// The ids of the brokers.
pub const BROKERS: [usize; 3] = [1, 2, 3];
/// Killed and removed on drop.
pub struct Cluster {
    /// What the brokers are.
    pub kind: Kind,
    /// The controller and the brokers.
    pub nodes: Nodes,
    controller: Kind,
    brokers: Setup,
    rtt_ms: Arc<AtomicU64>,
    /// By node id: the listener behind the relay, or the secured one.
    second_addresses: Vec<SocketAddr>,
}

/// How a cluster is started.
pub struct ClusterSetup<'a> {
    /// corelog, which formats the brokers' directories.
    pub binary: &'a Path,
    pub dir: &'a Path,
    pub controller: Kind,
    /// The CPUs that the brokers share, and the properties of all nodes.
    pub brokers: Setup,
    pub rtt_ms: Option<u64>,
    /// Each broker is in a rack of its own.
    pub has_racks: bool,
}

impl Cluster {
    /// Returns when all brokers are unfenced.
    pub fn start(kind: Kind, setup: &ClusterSetup<'_>) -> io::Result<Self> {
        let mut nodes = Nodes::new(setup.dir, 8)?;
        let second_addresses = nodes.addresses.split_off(4);
        let (rtt_ms, mut brokers) = (Arc::new(setup.rtt_ms.unwrap_or_default().into()), setup.brokers.clone());
        let security = brokers.security;
        if security != Security::Plaintext {
            brokers.properties.extend(security.listen(&nodes.dir, &second_addresses[1..])?);
        }
        let mut cluster = Self { kind, nodes, controller: setup.controller.clone(), brokers, rtt_ms, second_addresses };
        (0..4).try_for_each(|node| cluster.format(node, setup))?;
        cluster.start_nodes(&[0])?;
        cluster.start_nodes(&BROKERS)?;
        if security.has_login() {
            security.create_users_and_acls(cluster.nodes.addresses[1], &cluster.second_addresses[1..])?;
        }
        Ok(cluster)
    }

    /// For a cluster that was started with a round-trip time.
    pub fn set_rtt_ms(&self, rtt_ms: u64) {
        self.rtt_ms.store(rtt_ms, Ordering::Relaxed);
    }

    /// All brokers together.
    pub fn target(&self) -> Target {
        let gauge = Gauge::Processes(BROKERS.map(|node| self.nodes.pid(node)).into());
        let addresses =
            if self.brokers.security == Security::Plaintext { &self.nodes.addresses } else { &self.second_addresses };
        Target { data: self.log_dirs(1).into_iter().next(), ..Target::at(addresses[1], gauge) }
    }

    fn log_dirs(&self, broker: usize) -> Vec<PathBuf> {
        self.brokers.disks.log_dirs(&format!("{broker}.data"), self.nodes.data(broker))
    }

    fn format(&self, node: usize, setup: &ClusterSetup<'_>) -> io::Result<()> {
        let (role, listener) = if node == 0 { ("controller", "CONTROLLER") } else { ("broker", "PLAINTEXT") };
        let mut listeners = format!("{listener}://{}", self.nodes.addresses[node]);
        let second = self.second_addresses[node];
        if self.brokers.security != Security::Plaintext && node > 0 {
            listeners = format!("{listeners},SECURED://{second}\ninter.broker.listener.name=SECURED");
        } else if setup.rtt_ms.is_some() && node > 0 {
            let relay = relay::start(second, self.rtt_ms.clone())?;
            listeners = format!(
                "{listeners},PEER://{second}\nadvertised.listeners={listeners},PEER://{relay}\n\
                 inter.broker.listener.name=PEER\n\
                 listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,PEER:PLAINTEXT"
            );
        }
        let mut text = format!(
            "process.roles={role}\ncontroller.quorum.voters=0@{}\nlisteners={listeners}\n\
             min.insync.replicas=2\nlog.retention.ms=-1\n\
             log.segment.delete.delay.ms=100\nlog.initial.task.delay.ms=100\n{}\n",
            self.nodes.addresses[0],
            Vec::from_iter(self.brokers.properties.iter().map(|(key, value)| format!("{key}={value}"))).join("\n"),
        );
        if node > 0 {
            text += &format!("log.dirs={}\n", comma_separated(&self.log_dirs(node)));
            text.extend(setup.has_racks.then(|| format!("broker.rack=rack{node}\n")));
        }
        let (mut command, tool) = match &self.controller {
            Kind::Kafka(libs) if node == 0 => (java(libs)(&["-XX:TieredStopAtLevel=1"]), "kafka.tools.StorageTool"),
            _ => (Command::new(setup.binary), "storage"),
        };
        self.nodes.format(node, &text, command.args([tool, "format"]))
    }

    /// Returns when they serve.
    pub fn start_nodes(&mut self, nodes: &[usize]) -> io::Result<()> {
        for &node in nodes {
            let mut command = match &self.controller {
                // The controller is not measured; its optimizing compiler would only disturb the brokers.
                Kind::Kafka(libs) if node == 0 => java(libs)(&["-XX:TieredStopAtLevel=1", "kafka.Kafka"]),
                _ => self.kind.command(),
            };
            Setup { cores: self.brokers.cores.filter(|_| node > 0), ..Setup::default() }.confine(&mut command);
            self.nodes.spawn(node, command)?;
        }
        wait_until("the nodes are ready", || {
            self.nodes.check_running()?;
            Ok(nodes.iter().all(|&node| match node {
                0 => TcpStream::connect(self.nodes.addresses[0]).is_ok(),
                _ => metadata(self.nodes.addresses[node], None).is_ok_and(|known| known.brokers.len() == BROKERS.len()),
            }))
        })
    }

    /// Repeats `work` on Java brokers until their JIT compilers have settled.
    pub fn warm_up(&self, args: &Args, work: impl Fn() -> io::Result<()>) -> io::Result<()> {
        if !matches!(self.kind, Kind::Kafka(_)) {
            return Ok(());
        }
        let compiled = || BROKERS.iter().map(|node| self.jit_time(*node)).sum::<io::Result<Duration>>();
        warm_up::until_settled(if args.quick { args.seconds } else { args.warm_up }, false, || {
            let (before, began) = (compiled()?, Instant::now());
            work()?;
            Ok(compiled()?.saturating_sub(before).div_duration_f64(began.elapsed()))
        })
    }

    fn jit_time(&self, node: usize) -> io::Result<Duration> {
        Ok(cpu::of_jit(self.nodes.pid(node))?.unwrap_or_default())
    }

    /// The CPU seconds that each broker uses during `work`, without its JIT compiler.
    pub fn cpu_during(&self, work: impl FnOnce() -> io::Result<()>) -> io::Result<Vec<f64>> {
        let used = |node: &usize| Ok(cpu::of_process(self.nodes.pid(*node))?.saturating_sub(self.jit_time(*node)?));
        let read = || BROKERS.iter().map(used).collect::<io::Result<Vec<_>>>();
        let before = read()?;
        work()?;
        Ok(read()?.iter().zip(before).map(|(after, before)| after.saturating_sub(before).as_secs_f64()).collect())
    }

    /// The resident memory of the largest broker.
    pub fn resident_mb(&self) -> io::Result<f64> {
        let mut each = BROKERS.iter().map(|node| cpu::resident_bytes(self.nodes.pid(*node)));
        each.try_fold(0.0, |most: f64, bytes| Ok(most.max(bytes? as f64 / 1e6)))
    }

    fn ask<M: Message>(&self, key: ApiKey, version: i16, request: &impl Message) -> io::Result<M> {
        connect(self.nodes.addresses[1], WAIT_MAX)?.ask(key, version, request)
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
            kafka::await_leaders(self.nodes.addresses[node], &name, led.map(|(index, _)| index))?;
        }
        Ok(name)
    }

    /// Returns when the files are gone, so that deleting them is not charged to the next run.
    pub fn delete_topic(&self, topic: &str) -> io::Result<()> {
        kafka::delete_topic(self.nodes.addresses[1], topic)?;
        let of_topic = |entry: fs::DirEntry| entry.file_name().to_string_lossy().starts_with(topic);
        let gone = |node| Ok(!fs::read_dir(self.nodes.data(node))?.flatten().any(of_topic));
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
        let Ok(known) = metadata(self.nodes.addresses[node], Some(topic)) else { return false };
        known.topics.iter().any(|topic| topic.error_code == 0 && topic.partitions.iter().all(&condition))
    }

    /// Whether all brokers are in every ISR of the topic.
    pub fn is_in_sync(&self, topic: &str) -> bool {
        self.sees(2, topic, |partition| partition.isr_nodes.len() == BROKERS.len())
    }
}
