//! The broker under load: its address, and how its resource usage is read.

use crate::cgroup;
use crate::cpu;
use crate::load::Gate;
use corelog::MetricsSource;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// A server under load.
#[derive(Clone, Debug)]
pub struct Target {
    /// Where it listens.
    pub address: SocketAddr,
    /// How what it uses is read.
    pub gauge: Gauge,
    /// Its `/metrics`, if known.
    pub metrics: Option<MetricsServers>,
    /// Its log dir, where it lies on this machine.
    pub data: Option<PathBuf>,
    /// From the start of its process to its first connection, where we started it.
    pub until_listening: Option<Duration>,
    /// The addresses of all bare brokers, if it is one. They serve no metadata.
    pub floors: Vec<SocketAddr>,
}

impl Target {
    /// A server of which only the address and the gauge are known.
    pub const fn at(address: SocketAddr, gauge: Gauge) -> Self {
        Self { address, gauge, metrics: None, data: None, until_listening: None, floors: Vec::new() }
    }

    /// A directory on the file system of its logs, where we started it.
    pub fn scratch_dir(&self) -> Option<&Path> {
        self.data.as_deref()?.parent()
    }

    /// corelog's counters, summed over its shards. `None` for a broker that does not export them.
    ///
    /// # Errors
    /// The scrape failed.
    pub fn shard_counters(&self) -> io::Result<Option<ShardCounters>> {
        let Some(text) = self.metrics.as_ref().map(MetricsServers::scrape).transpose()? else { return Ok(None) };
        let text = text.concat();
        let counters = sum(&text, "corelog_core_requests_total").zip(sum(&text, "corelog_core_hops_total"));
        Ok(counters.map(|(requests, hops)| ShardCounters { requests, hops }))
    }
}

/// Totals since the broker started.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ShardCounters {
    /// Requests of clients.
    pub requests: f64,
    /// Jobs that one shard sent to another.
    pub hops: f64,
}

/// Where CPU time and memory of a server are read.
#[derive(Clone, Debug)]
pub enum Gauge {
    /// A process of this machine.
    Process(u32),
    /// The sum of several.
    Processes(Vec<u32>),
    /// A group of processes of this machine: its directory below `/sys/fs/cgroup`.
    Group(PathBuf),
    /// The sum of remote brokers.
    Metrics(MetricsServers),
    /// Nowhere: only what the client sees is known.
    Nothing,
}

/// What a server had used at one moment, as far as it can be known.
#[derive(Clone, Copy, Debug, Default)]
pub struct Used {
    /// Seconds of CPU time.
    pub cpu: Option<f64>,
    /// Of these in user mode.
    pub user: Option<f64>,
    /// And in the kernel.
    pub system: Option<f64>,
    /// And in the JIT compiler of a JVM.
    pub jit: Option<f64>,
    /// CPU seconds of all processes on the bench's CPUs. A full machine distorts every other figure.
    pub machine: Option<f64>,
    /// Resident memory, now.
    pub rss_bytes: Option<u64>,
    /// Switches of its threads, waited and forced.
    pub context_switches: Option<u64>,
    /// Bytes of pages it made dirty, or wrote.
    pub dirtied_bytes: Option<u64>,
    /// Bytes of pages that this machine wrote back, whoever made them dirty.
    pub written_back_bytes: Option<u64>,
    /// When the measured part began and ended, if this comes from a [`Meter`].
    pub period: Option<(Instant, Instant)>,
}

impl Gauge {
    /// What was used up to now.
    ///
    /// # Errors
    /// A process that is gone; metrics that are not there, or lack the CPU time.
    pub fn read(&self) -> io::Result<Used> {
        let here = Used { written_back_bytes: cpu::written_back_bytes(), ..Used::default() };
        match self {
            Self::Process(pid) => {
                let (user, system) = cpu::user_and_system(*pid)?;
                Ok(Used {
                    cpu: Some(cpu::of_process(*pid)?.as_secs_f64()),
                    user: Some(user.as_secs_f64()),
                    system: Some(system.as_secs_f64()),
                    jit: cpu::of_jit(*pid)?.map(|time| time.as_secs_f64()),
                    machine: Some(cpu::of_machine()?.as_secs_f64()),
                    rss_bytes: Some(cpu::resident_bytes(*pid)?),
                    context_switches: Some(cpu::context_switches(*pid)?),
                    dirtied_bytes: Some(cpu::written_bytes(*pid)?),
                    ..here
                })
            }
            Self::Processes(pids) => {
                let each = pids.iter().map(|pid| Self::Process(*pid).read()).collect::<io::Result<Vec<_>>>()?;
                Ok(Used {
                    cpu: each.iter().map(|it| it.cpu).sum(),
                    user: each.iter().map(|it| it.user).sum(),
                    system: each.iter().map(|it| it.system).sum(),
                    jit: each.iter().map(|it| it.jit).sum(),
                    rss_bytes: each.iter().map(|it| it.rss_bytes).sum(),
                    context_switches: each.iter().map(|it| it.context_switches).sum(),
                    dirtied_bytes: each.iter().map(|it| it.dirtied_bytes).sum(),
                    ..each.first().copied().unwrap_or(here)
                })
            }
            Self::Group(dir) => {
                let usage = cgroup::Usage::of(dir)?;
                let (cpu, user, system) = (Some(usage.cpu), usage.user, usage.system);
                Ok(Used { cpu, user, system, rss_bytes: usage.memory_bytes, ..here })
            }
            Self::Metrics(servers) => {
                let texts = servers.scrape()?;
                let cpu_of = |(text, address): (&String, &String)| {
                    let missing = || io::Error::other(format!("the metrics of {address} have no CPU time"));
                    sample(text, "process_cpu_seconds_total").ok_or_else(missing)
                };
                let cpu = texts.iter().zip(&servers.addresses).map(cpu_of).sum::<io::Result<f64>>()?;
                let rss = texts.iter().map(|text| Some(sample(text, "process_resident_memory_bytes")? as u64)).sum();
                Ok(Used { cpu: Some(cpu), rss_bytes: rss, ..Used::default() })
            }
            Self::Nothing => Ok(Used::default()),
        }
    }

    /// Its process on this machine.
    pub fn pid(&self) -> Option<u32> {
        match self {
            Self::Process(pid) => Some(*pid),
            Self::Processes(pids) if pids.len() == 1 => Some(pids[0]),
            _ => None,
        }
    }
}

impl Used {
    /// A broker that has run for days no longer compiles, so that time is not counted.
    pub fn without_jit(&self, seconds: Option<f64>) -> Option<f64> {
        seconds.map(|seconds| (seconds - self.jit.unwrap_or_default()).max(0.0))
    }

    /// The part of the CPU time that went into JIT compilation.
    pub fn jit_share(&self) -> f64 {
        self.jit.zip(self.cpu).filter(|(_, all)| *all > 0.0).map_or(0.0, |(jit, all)| jit / all)
    }

    /// What was used between `before` and this; memory is that of now.
    #[must_use]
    pub fn since(self, before: Self) -> Self {
        let seconds = |now: Option<f64>, then: Option<f64>| Some((now? - then?).max(0.0));
        let count = |now: Option<u64>, then: Option<u64>| Some(now?.saturating_sub(then?));
        Self {
            cpu: seconds(self.cpu, before.cpu),
            user: seconds(self.user, before.user),
            system: seconds(self.system, before.system),
            jit: seconds(self.jit, before.jit),
            machine: seconds(self.machine, before.machine),
            rss_bytes: self.rss_bytes,
            context_switches: count(self.context_switches, before.context_switches),
            dirtied_bytes: count(self.dirtied_bytes, before.dirtied_bytes),
            written_back_bytes: count(self.written_back_bytes, before.written_back_bytes),
            period: None,
        }
    }
}

/// Reads what a server uses from when the measured part begins.
pub struct Meter<'a> {
    gauge: &'a Gauge,
    before: Cell<Option<(Used, Instant)>>,
    after: Cell<Option<(Used, Instant)>>,
}

impl<'a> Meter<'a> {
    /// Of a server.
    pub const fn new(gauge: &'a Gauge) -> Self {
        Self { gauge, before: Cell::new(None), after: Cell::new(None) }
    }

    /// What was used since the measured part began, until it was over, or until now.
    pub fn end(&self) -> io::Result<Used> {
        let (now, until) = self.after.get().map_or_else(|| self.read(), Ok)?;
        let (before, from) = self.before.get().ok_or_else(|| io::Error::other("the measurement never started"))?;
        Ok(Used { period: Some((from, until)), ..now.since(before) })
    }

    fn read(&self) -> io::Result<(Used, Instant)> {
        Ok((self.gauge.read()?, Instant::now()))
    }
}

impl Gate for Meter<'_> {
    fn connected(&self) -> io::Result<()> {
        Ok(())
    }

    fn measuring(&self) -> io::Result<()> {
        self.before.set(Some(self.read()?));
        Ok(())
    }

    fn done(&self) -> io::Result<()> {
        self.after.set(Some(self.read()?));
        Ok(())
    }
}

/// Prometheus endpoints, and the client properties with their login and trust store.
#[derive(Clone)]
pub struct MetricsServers {
    /// `host:port` or a URL.
    pub addresses: Vec<String>,
    /// As those of `corelog top`.
    pub properties: BTreeMap<String, String>,
}

impl MetricsServers {
    /// One without TLS or a login.
    pub fn at(address: SocketAddr) -> Self {
        Self { addresses: vec![address.to_string()], properties: BTreeMap::new() }
    }

    fn scrape(&self) -> io::Result<Vec<String>> {
        let scrape = |address: &String| MetricsSource::new(address, &self.properties).map_err(io::Error::other)?.text();
        self.addresses.iter().map(scrape).collect()
    }
}

/// The properties may hold passwords.
impl std::fmt::Debug for MetricsServers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.addresses.fmt(f)
    }
}

/// The value of a metric without labels.
fn sample(text: &str, name: &str) -> Option<f64> {
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))?;
    value.split(' ').next()?.trim().parse().ok()
}

/// The sum of a metric over all its labels.
fn sum(text: &str, name: &str) -> Option<f64> {
    let samples = text.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix('{')?.rsplit_once("} "));
    samples.filter_map(|(_, value)| value.trim().parse::<f64>().ok()).reduce(|a, b| a + b)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};
    use std::net::TcpListener;

    fn answering(answer: &'static str) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        std::thread::spawn(move || {
            let (mut socket, _) = listener.accept().unwrap();
            let _ = socket.read(&mut [0; 500]);
            let _ = socket.write_all(answer.as_bytes());
        });
        address
    }

    #[test]
    fn the_cpu_and_memory_of_remote_brokers_are_summed() {
        let text = "HTTP/1.1 200 OK\r\n\r\n# TYPE process_cpu_seconds_total counter\n\
                    process_cpu_seconds_total 12.5\nprocess_resident_memory_bytes 31457280\n";
        let addresses = [text, text].map(|text| answering(text).to_string()).into();
        let used = Gauge::Metrics(MetricsServers { addresses, properties: BTreeMap::new() }).read().unwrap();
        assert_eq!((used.cpu, used.rss_bytes, used.user), (Some(25.0), Some(62_914_560), None));
        let later = Used { cpu: Some(25.5), rss_bytes: Some(5), ..Used::default() }.since(used);
        assert_eq!((later.cpu, later.rss_bytes), (Some(0.5), Some(5)));
    }

    #[test]
    fn shard_counters_are_summed_and_absent_from_other_brokers() {
        let counters = |text| {
            let address = answering(text);
            Target { metrics: Some(MetricsServers::at(address)), ..Target::at(address, Gauge::Nothing) }
                .shard_counters()
                .unwrap()
        };
        let text = "HTTP/1.1 200 OK\r\n\r\n# TYPE corelog_core_hops_total counter\n\
                    corelog_core_hops_total{core=\"0\"} 3\ncorelog_core_hops_total{core=\"1\"} 4\n\
                    corelog_core_requests_total{core=\"0\"} 20\n";
        assert_eq!(counters(text), Some(ShardCounters { requests: 20.0, hops: 7.0 }));
        assert_eq!(counters("HTTP/1.1 200 OK\r\n\r\nprocess_cpu_seconds_total 1\n"), None);
    }

    #[test]
    fn metrics_that_are_none_are_an_error() {
        for (answer, said) in [("HTTP/1.1 404 Not Found\r\n\r\n", "404"), ("HTTP/1.1 200 OK\r\n\r\nx 1\n", "CPU time")]
        {
            let error = Gauge::Metrics(MetricsServers::at(answering(answer))).read().unwrap_err().to_string();
            assert!(error.contains(said), "{error}");
        }
    }

    #[test]
    fn a_meter_counts_from_the_begin_of_the_measured_part() {
        let gauge = Gauge::Process(std::process::id());
        let meter = Meter::new(&gauge);
        assert!(meter.end().is_err());
        meter.measuring().unwrap();
        let used = meter.end().unwrap();
        assert!(used.cpu.unwrap() < 10.0 && used.rss_bytes.unwrap() > 100_000, "{used:?}");
    }
}
