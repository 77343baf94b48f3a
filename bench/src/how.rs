//! Options for running a workload: those that a campaign file sets per workload, and those of the command line.

use crate::disks::FileSystem;
use crate::profile::Profile;
use crate::security::Security;
use crate::server::Servers;
use std::net::SocketAddr;
use std::path::PathBuf;

/// A workload with all its flags.
#[derive(clap::Args, Clone, Debug)]
pub struct With<W: clap::Args> {
    /// Options of the workload.
    #[command(flatten)]
    pub work: W,
    #[command(flatten)]
    setting: Setting,
    #[command(flatten)]
    once: Once,
}

/// Both kinds of flags that all workloads have.
#[derive(Clone, Copy)]
pub struct Both<'a> {
    /// Of the server it runs on.
    pub setting: &'a Setting,
    /// Of the whole call.
    pub once: &'a Once,
}

impl<W: clap::Args> With<W> {
    /// The flags that all workloads have.
    pub const fn both(&self) -> Both<'_> {
        Both { setting: &self.setting, once: &self.once }
    }
}

/// How servers of our own stand, for one workload.
#[derive(clap::Args, Clone, Debug, PartialEq)]
#[command(next_help_heading = "Brokers started by the bench")]
pub struct Setting {
    /// Number of cores a broker may use, starting at the first; default: all.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    pub cores: Option<u32>,
    /// Number of corelog's shards, which may exceed its cores; default: one per core. Other brokers ignore it.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=256))]
    pub shards: Option<u32>,
    /// Memory limit in MB, including page cache, enforced by a cgroup (needs root).
    #[arg(long)]
    pub memory: Option<u64>,
    /// Security protocol of the client connections.
    #[arg(long, value_enum, default_value_t)]
    pub security: Security,
    /// Give each broker a log directory on each of so many loop devices (needs root).
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=32))]
    pub disks: Option<u8>,
    /// The file system of these disks.
    #[arg(long, value_enum, default_value_t, requires = "disks")]
    pub file_system: FileSystem,
    /// With --replicas: put each broker into a rack of its own.
    #[arg(long)]
    pub racks: bool,
    /// With --replicas: put this round-trip time between the brokers, with a relay in the bench.
    #[arg(long, value_parser = clap::value_parser!(u64).range(0..=1000))]
    pub rtt_ms: Option<u64>,
    /// A broker property, KEY=VALUE; may be repeated.
    #[arg(long = "property", value_parser = key_value)]
    pub properties: Vec<(String, String)>,
}

/// What is said once: on the command line, for all workloads.
#[derive(clap::Args, Clone, Debug)]
#[command(next_help_heading = "Servers and results")]
pub struct Once {
    /// Address of a running broker to measure, instead of starting one. `steady` and `capacity` load its whole cluster.
    #[arg(long, value_parser = crate::socket::host_and_port, group = "running")]
    address: Option<SocketAddr>,
    /// A connection that `corelog profile` has saved, instead of --address. Its admin listeners are the default of --metrics.
    #[arg(long, value_name = "NAME", value_parser = Profile::load, group = "running")]
    pub profile: Option<Profile>,
    /// Client properties file with the TLS and SASL settings, and the login for --metrics.
    #[arg(long, requires = "running")]
    pub command_config: Option<PathBuf>,
    /// Process ids of the brokers on this machine, to measure CPU and memory.
    #[arg(long, value_delimiter = ',', requires = "running", conflicts_with_all = ["metrics", "cgroup"])]
    pub pid: Vec<u32>,
    /// Where the brokers serve /metrics (host:port or a URL), to measure CPU and memory: admin listeners, or JMX exporters.
    #[arg(long, value_delimiter = ',', requires = "running", conflicts_with = "cgroup")]
    pub metrics: Vec<String>,
    /// Control group of the brokers (a directory below /sys/fs/cgroup), to measure CPU and memory.
    #[arg(long, requires = "running")]
    pub cgroup: Option<PathBuf>,
    /// Name of that broker in result tables.
    #[arg(long, default_value = "broker")]
    pub label: String,
    #[command(flatten)]
    pub servers: Servers,
    /// Do not measure the floor (a bare loop that does the same I/O).
    #[arg(long)]
    pub no_floor: bool,
    /// Measured runs, after one warm-up run.
    #[arg(long)]
    pub runs: Option<usize>,
    /// Repeat a JVM's warm-up run for up to this many seconds, while its JIT compiler takes more than 3% of a core.
    #[arg(long, default_value_t = crate::warm_up::SECONDS_MAX)]
    pub warm_up: u64,
    /// Keep the brokers running for the next workload if it has the same settings, so that a JVM stays warm.
    #[arg(long)]
    pub keep_brokers: bool,
    /// Append each run to this file as a line of JSON.
    #[arg(long)]
    pub json: Option<PathBuf>,
    /// Nodes (`bench node`) that drive the load together, instead of this process.
    #[arg(long, value_delimiter = ',')]
    pub nodes: Vec<SocketAddr>,
    /// Count system calls and io_uring requests during the warm-up run (needs perf).
    #[arg(long)]
    pub syscalls: bool,
    /// corelog's source tree, for `publish` and for the workloads that are written in Python.
    #[arg(long, default_value = ".")]
    pub checkout: PathBuf,
}

impl Once {
    /// The running broker to measure. `None` if the bench starts its own.
    pub fn address(&self) -> Option<SocketAddr> {
        self.address.or(self.profile.as_ref().map(|profile| profile.address))
    }
}

pub fn key_value(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE")?;
    Ok((key.trim().to_owned(), value.trim().to_owned()))
}
