//! The servers that a campaign compares.

use crate::campaign::plan::Item;
use crate::cgroup::MemoryGroup;
use crate::disks::Disks;
use crate::floor::Floor;
use crate::how::{Once, Setting};
use crate::replication::{BROKERS, Cluster, ClusterSetup};
use crate::security::Security;
use crate::server::{Kind, Server, Setup};
use crate::socket;
use crate::target::{Gauge, MetricsServers, Target};
use crate::workload::Workload;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

/// Who serves.
pub enum Contender {
    /// A server that we started, and the memory group it is in, which goes after it.
    Own { name: &'static str, server: Server, _group: Option<MemoryGroup> },
    /// Three brokers and a controller that we started.
    Cluster(Cluster),
    /// One that runs already.
    Other(String, Target),
    /// A bare loop, started for each run.
    Floor(Floor),
    /// The floor that speaks Kafka's protocol, started for each run.
    BareBroker { partitions: u32 },
}

impl Contender {
    /// For tables.
    pub fn name(&self) -> &str {
        match self {
            Self::Own { name, .. } => name,
            Self::Cluster(cluster) => cluster.kind.name(),
            Self::Other(name, _) => name,
            Self::Floor(_) | Self::BareBroker { .. } => "floor",
        }
    }
}

/// All that serve a workload in turn. Brokers are taken out of `kept`, if it has them.
///
/// # Errors
/// A server that does not start; memory groups that are not there.
pub fn of(once: &Once, item: &Item, workload: &Workload, kept: &mut Vec<Contender>) -> io::Result<Vec<Contender>> {
    let setting = workload.how().setting;
    let mut all = Vec::new();
    if (setting.rtt_ms.is_some() || setting.racks) && (once.address().is_some() || workload.work().replicas() == 1) {
        return Err(io::Error::other("--rtt-ms and --racks need --replicas, and brokers that the bench starts"));
    }
    if let Some(address) = once.address() {
        if setting.security != Security::Plaintext || setting.disks.is_some() {
            return Err(io::Error::other(
                "--security and --disks apply only to brokers that the bench starts: with --address, use --command-config",
            ));
        }
        return Ok(vec![Contender::Other(once.label.clone(), running(once, address)?)]);
    }
    let suits_kfake = setting.security == Security::Plaintext
        && setting.disks.is_none()
        && setting.properties.iter().all(|(key, _)| key == "corelog.flush.mode")
        && workload.work().replicas() == 1
        && !workload.work().needs_initial_rebalance_delay();
    for kind in once.servers.kinds().into_iter().filter(|kind| suits_kfake || !matches!(kind, Kind::Kfake(_))) {
        let contender = match kept.iter().position(|it| it.name() == kind.name()) {
            _ if !item.wants(kind.name()) => continue,
            Some(index) => kept.remove(index),
            None => own(&kind, once, workload)?,
        };
        if let Contender::Cluster(cluster) = &contender {
            cluster.set_rtt_ms(setting.rtt_ms.unwrap_or_default());
        }
        all.push(contender);
    }
    // The floors are bare loops on one core, without TLS, a relay or several disks.
    let has_floor = setting.rtt_ms.is_none() && setting.security == Security::Plaintext && setting.disks.is_none();
    if !once.no_floor && item.wants("floor") && has_floor {
        let work = workload.work();
        if setting.cores == Some(1) {
            all.extend(work.floor()?.map(Contender::Floor));
        }
        // A fixed load should cost no more on more cores, so this floor applies to any number.
        all.extend(work.bare_broker_partitions().map(|partitions| Contender::BareBroker { partitions }));
    }
    Ok(all)
}

/// A cluster that runs already. All connections follow its client properties from now on.
fn running(once: &Once, address: SocketAddr) -> io::Result<Target> {
    let mut properties = once.profile.as_ref().map(|profile| profile.properties.clone()).unwrap_or_default();
    properties.extend(once.command_config.as_deref().map(socket::read_properties).transpose()?.unwrap_or_default());
    socket::secure(None, &properties)?;
    let addresses = match &once.profile {
        Some(profile) if once.metrics.is_empty() => profile.admin_servers.clone(),
        _ => once.metrics.iter().map(|address| with_scheme(address, &properties)).collect(),
    };
    let metrics = (!addresses.is_empty()).then_some(MetricsServers { addresses, properties });
    let gauge = match (&once.pid[..], &once.cgroup, &metrics) {
        ([_, ..], ..) => Gauge::Processes(once.pid.clone()),
        (_, Some(dir), _) => Gauge::Group(dir.clone()),
        (.., Some(servers)) => Gauge::Metrics(servers.clone()),
        _ => {
            eprintln!("The brokers' CPU and memory are not measured: give --metrics, --pid or --cgroup.");
            Gauge::Nothing
        }
    };
    Ok(Target { metrics, ..Target::at(address, gauge) })
}

/// TLS for the Kafka listener says nothing about an exporter. An admin login follows the rule of `corelog top`.
fn with_scheme(address: &str, properties: &BTreeMap<String, String>) -> String {
    let has_login = properties.keys().any(|key| key.starts_with("corelog.admin."));
    if has_login || address.contains("://") { address.to_owned() } else { format!("http://{address}") }
}

/// Equal for workloads that can run on the same brokers.
#[derive(PartialEq)]
pub struct Needs {
    setting: Setting,
    is_cluster: bool,
}

impl Needs {
    pub fn of(workload: &Workload) -> Self {
        let (work, mut setting) = (workload.work(), workload.how().setting.clone());
        let defaults = work.properties().into_iter().map(|(key, value)| (key.to_owned(), value.to_owned()));
        setting.properties = BTreeMap::from_iter(defaults.chain(setting.properties)).into_iter().collect();
        // The delay of a running relay can change.
        setting.rtt_ms = setting.rtt_ms.and(Some(0));
        Self { setting, is_cluster: work.replicas() > 1 }
    }
}

fn own(kind: &Kind, once: &Once, workload: &Workload) -> io::Result<Contender> {
    let Needs { setting, is_cluster } = Needs::of(workload);
    if is_cluster
        && (workload.work().replicas() > BROKERS.len()
            || (setting.security != Security::Plaintext && setting.rtt_ms.is_some())
            || setting.memory.is_some()
            || setting.shards.is_some())
    {
        return Err(io::Error::other(
            "the bench's own cluster has three brokers, and takes no --memory, no --shards, and no --security with --rtt-ms",
        ));
    }
    // A heap of 1 GB is not what is compared.
    let heap = if matches!(kind, Kind::Kafka(_)) { 1024 } else { 0 };
    let group = setting.memory.map(|megabytes| MemoryGroup::new((megabytes + heap) << 20)).transpose()?;
    let setup = Setup {
        group: group.as_ref().map(MemoryGroup::entrance),
        security: setting.security,
        disks: Arc::new(Disks::mount(&once.servers.dir, setting.disks.map_or(0, usize::from), setting.file_system)?),
        cores: setting.cores.map(|cores| cores as usize),
        shards: setting.shards,
        properties: setting.properties.into_iter().map(|(key, value)| (key.into(), value)).collect(),
    };
    if is_cluster {
        let (binary, dir) = (&once.servers.binary, &once.servers.dir);
        let setup = ClusterSetup {
            binary,
            dir,
            controller: kind.clone(),
            brokers: setup,
            rtt_ms: setting.rtt_ms,
            has_racks: setting.racks,
        };
        return Cluster::start(kind.clone(), &setup).map(Contender::Cluster);
    }
    let server = Server::start_in(kind, &once.servers.dir, &setup)?;
    Ok(Contender::Own { name: kind.name(), server, _group: group })
}
