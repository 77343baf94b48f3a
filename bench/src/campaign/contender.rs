//! The servers that a campaign compares.

use crate::campaign::plan::Item;
use crate::cgroup::MemoryGroup;
use crate::floor::Floor;
use crate::how::{Once, Setting};
use crate::security::Security;
use crate::server::{Kind, Server, Setup};
use crate::target::{Gauge, Target};
use std::io;

/// Who serves.
pub enum Contender {
    /// A server that we started, and the memory group it is in, which goes after it.
    Own { name: &'static str, server: Server, _group: Option<MemoryGroup> },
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
            Self::Other(name, _) => name,
            Self::Floor(_) | Self::BareBroker { .. } => "floor",
        }
    }
}

/// All that serve a workload in turn. `kept` are those of the workload before, if its brokers are used again.
///
/// # Errors
/// A server that does not start; memory groups that are not there.
pub fn of(once: &Once, item: &Item, kept: Vec<Contender>) -> io::Result<Vec<Contender>> {
    let setting = item.workload.how().setting;
    let mut all = Vec::new();
    if let Some(address) = once.address {
        if setting.security != Security::Plaintext {
            return Err(io::Error::other(
                "--security applies only to brokers that the bench starts: with --address, use --command-config",
            ));
        }
        once.command_config.as_deref().map_or(Ok(()), crate::socket::secure_by_file)?;
        let gauge = match (once.pid, once.metrics, &once.cgroup) {
            (Some(pid), ..) => Gauge::Process(pid),
            (_, Some(metrics), _) => Gauge::Metrics(metrics),
            (.., Some(dir)) => Gauge::Group(dir.clone()),
            _ => Gauge::Nothing,
        };
        all.push(Contender::Other(once.label.clone(), Target { metrics: once.metrics, ..Target::at(address, gauge) }));
        return Ok(all);
    }
    let mut kept = kept.into_iter();
    let suits_kfake = setting.security == Security::Plaintext
        && setting.properties.is_empty()
        && !item.workload.work().needs_initial_rebalance_delay();
    for kind in once.servers.kinds().into_iter().filter(|kind| suits_kfake || !matches!(kind, Kind::Kfake(_))) {
        all.push(kept.next().map_or_else(|| own(&kind, once, setting, item.workload.work().properties()), Ok)?);
    }
    // The floors are bare loops on one core, without TLS.
    if !once.no_floor && setting.security == Security::Plaintext {
        let work = item.workload.work();
        if setting.cores == Some(1) {
            all.extend(work.floor()?.map(Contender::Floor));
        }
        // A fixed load should cost no more on more cores, so this floor applies to any number.
        all.extend(work.bare_broker_partitions().map(|partitions| Contender::BareBroker { partitions }));
    }
    Ok(all)
}

/// Whether two workloads run on equally configured brokers.
pub fn can_share(a: &Item, b: &Item) -> bool {
    let (a, b) = (&a.workload, &b.workload);
    a.how().setting == b.how().setting && a.work().properties() == b.work().properties()
}

fn own(kind: &Kind, once: &Once, setting: &Setting, more: Vec<(&'static str, &'static str)>) -> io::Result<Contender> {
    // A heap of 1 GB is not what is compared.
    let heap = if matches!(kind, Kind::Kafka(_)) { 1024 } else { 0 };
    let group = setting.memory.map(|megabytes| MemoryGroup::new((megabytes + heap) << 20)).transpose()?;
    let own = setting.properties.iter().map(|(key, value)| (key.clone().into(), value.clone()));
    let setup = Setup {
        group: group.as_ref().map(MemoryGroup::entrance),
        security: setting.security,
        cores: setting.cores.map(|cores| cores as usize),
        shards: setting.shards,
        properties: more.into_iter().map(|(key, value)| (key.into(), value.to_owned())).chain(own).collect(),
    };
    let server = Server::start_in(kind, &once.servers.dir, &setup)?;
    Ok(Contender::Own { name: kind.name(), server, _group: group })
}
