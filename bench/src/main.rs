//! bench: load for brokers that speak Kafka's protocol, and the floors (what the machine can do at best) beside them.
//!
//! The figure is CPU time of the serving process, per request or per GB, by its CPU clock:
//! it survives a noisy machine, as a ratio between two servers measured in turn in one call.

mod bare;
mod bare_broker;
mod bare_logs;
mod campaign;
mod cgroup;
mod child;
mod client;
mod codec;
mod compressed;
mod controllers;
mod cpu;
mod disks;
mod drive;
mod echo;
mod figures;
mod floor;
mod how;
mod interrupt;
mod kafka;
mod leaders;
mod link;
mod load;
mod node;
mod nodes;
mod page_cache;
mod payload;
mod poll;
mod profile;
mod progress;
mod ratios;
mod ready;
mod recovery;
mod replication;
mod ring_echo;
mod schedule;
mod security;
mod serve_args;
mod server;
mod socket;
mod stalls;
mod start;
mod syscalls;
mod target;
mod warm_up;
mod wire;
mod workload;

use clap::{Parser, Subcommand};
use std::io;

#[derive(Parser)]
#[command(about = "Load generator and benchmarks for Kafka-compatible brokers")]
struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    #[command(flatten)]
    Workload(Box<workload::Workload>),
    /// Runs the workloads of a file on corelog, Apache Kafka and the floors (bare I/O loops), interleaved.
    Campaign(campaign::Args),
    /// Measures the tables of bench/RESULTS.md and docs/concepts/PERFORMANCE.md, and writes them.
    Publish(campaign::PublishArgs),
    /// Renders campaign results as tables and plots.
    Report(campaign::ReportArgs),
    /// Compares two result files and shows changes beyond noise.
    Compare(campaign::DiffArgs),
    /// Runs a campaign and compares its ratios to the floors with recorded ones.
    Judge(campaign::JudgeArgs),
    /// Compares corelog on one core with the floors.
    Ratios(ratios::Args),
    /// Bare loops: receive + crc + append, sendfile, read + send, small requests with and without append.
    Floor(floor::Args),
    /// Echo of 100 bytes over 64 connections: bare io_uring against corelog's runtime; and the runtime idle.
    Echo(echo::Args),
    /// Measures the load generator itself: GB and requests per second on one core.
    Client(client::Args),
    /// Measures a broker's time to accept its first connection, then its idle memory and CPU.
    Start(start::Args),
    /// Recovery of a log after an unclean stop, from the page cache: GB/s on one core.
    Recovery(recovery::Args),
    /// Measures CPU for compressed batches with and without record validation.
    Compressed(compressed::Args),
    /// Heartbeats, commits, rebalances and loading of groups: the campaign `campaigns/groups.toml`.
    Groups(campaign::GroupsArgs),
    /// Three replicas on corelog and on Apache Kafka: CPU, latency, catching up, pauses, idle partitions.
    Replication(replication::Args),
    /// Compare three controllers with three of Apache Kafka: elections, topic creation, start and memory.
    Controllers(controllers::Args),
    /// Generates load on behalf of another machine (`--nodes` of a workload or a campaign) until stopped.
    Node(node::Args),
    /// One of the bare loops (started by the commands above as their own process).
    #[command(hide = true)]
    Serve(serve_args::ServeArgs),
    /// One run of a workload on an existing topic (started by `realistic.py`).
    #[command(hide = true)]
    Drive(drive::Args),
    /// A network device that delays packets (started by `realistic.py`).
    #[command(hide = true)]
    Link(link::Args),
}

/// As many descriptors as are allowed: each connection needs one, and servers inherit the limit.
fn raise_files() -> io::Result<()> {
    use nix::sys::resource::{Resource, getrlimit, setrlimit};
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    Ok(setrlimit(Resource::RLIMIT_NOFILE, hard, hard)?)
}

/// Otherwise a consumer that falls behind takes page faults for each large response, and falls further behind.
fn keep_freed_memory() {
    #[cfg(target_env = "gnu")]
    // SAFETY: takes plain numbers.
    unsafe {
        libc::mallopt(libc::M_MMAP_MAX, 0);
        libc::mallopt(libc::M_TOP_PAD, 64 << 20);
    }
}

fn main() {
    // Before anybody pins this process.
    let _ = cpu::allowed();
    keep_freed_memory();
    let outcome = raise_files().and_then(|()| match Args::parse().command {
        Command::Workload(workload) => campaign::one_workload(&workload, std::env::args().skip(1).collect()),
        Command::Campaign(args) => campaign::run(&args),
        Command::Publish(args) => campaign::publish(&args),
        Command::Report(args) => campaign::report(&args),
        Command::Compare(args) => campaign::diff(&args),
        Command::Judge(args) => campaign::judge(&args),
        Command::Ratios(args) => ratios::run(&args),
        Command::Floor(args) => floor::run(&args),
        Command::Echo(args) => echo::run(&args),
        Command::Client(args) => client::run(&args),
        Command::Start(args) => start::run(&args),
        Command::Recovery(args) => recovery::run(&args),
        Command::Compressed(args) => compressed::run(&args),
        Command::Groups(args) => campaign::groups(&args),
        Command::Replication(args) => replication::run(&args),
        Command::Controllers(args) => controllers::run(&args),
        Command::Node(args) => node::run(&args),
        Command::Serve(args) => child::serve(&args),
        Command::Drive(args) => drive::run(&args),
        Command::Link(args) => link::run(&args),
    });
    match outcome {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::Interrupted => {
            eprintln!("interrupted; the results so far are kept");
            std::process::exit(130);
        }
        Err(error) => {
            eprintln!("{error}");
            std::process::exit(1);
        }
    }
}
