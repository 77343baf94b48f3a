//! `replication`: three brokers under one controller, first corelog's, then Apache Kafka's, in one table.

mod cluster;
mod producer;
mod relay;
mod rows;
mod steady;

pub use cluster::{BROKERS, Cluster, ClusterSetup};

use crate::figures::{self, Figures};
use crate::interrupt;
use crate::server::{Kind, Setup};
use std::io;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Arguments of `replication`.
#[derive(clap::Args)]
pub struct Args {
    /// Path of the corelog binary.
    #[arg(long, default_value = "target/release/corelog")]
    binary: PathBuf,
    /// Jars of Apache Kafka, for the controller and for the brokers that are compared.
    #[arg(long)]
    kafka_libs: PathBuf,
    /// Where the log dirs are created.
    #[arg(long, default_value = ".")]
    dir: PathBuf,
    /// What to measure.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "cpu,latency,catch-up,pause,idle")]
    rows: Vec<Row>,
    /// Put this round-trip time between the brokers, with a relay in the bench.
    #[arg(long, value_parser = clap::value_parser!(u64).range(0..=1000))]
    rtt_ms: Option<u64>,
    /// Run corelog's brokers under corelog's controller, which fences a crashed broker at once.
    #[arg(long)]
    own_controller: bool,
    /// Do not measure Apache Kafka's brokers.
    #[arg(long)]
    only_corelog: bool,
    /// Smaller defaults; pauses and the catch-up are measured once, and the rolling restart ends after one broker.
    #[arg(long)]
    quick: bool,
    /// MB that a run replicates, and that the follower is behind (200 with --quick).
    #[arg(long, default_value_t = 1000, default_value_if("quick", "true", "200"))]
    #[arg(value_parser = clap::value_parser!(u64).range(10..=1_000_000))]
    mb: u64,
    /// Seconds of a run of latency, steady or idle (3 with --quick).
    #[arg(long, default_value_t = 10, default_value_if("quick", "true", "3"))]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=3600))]
    seconds: u64,
    /// Runs of which the median is shown.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    runs: u32,
    /// Requests per second in the latency measurement.
    #[arg(long, default_value_t = 5000, value_parser = clap::value_parser!(u64).range(1..))]
    rate: u64,
    /// Partitions in the idle measurement.
    #[arg(long, default_value_t = 3000, value_parser = clap::value_parser!(u16).range(1..=9000))]
    partitions: u16,
    /// A property of all nodes.
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = crate::how::key_value)]
    overrides: Vec<(String, String)>,
    /// Wait up to this many seconds per measurement for the JIT compilers to settle.
    #[arg(long, default_value_t = crate::warm_up::SECONDS_MAX)]
    warm_up: u64,
}

/// In the order in which they run: restarts leave a JVM cold, and the idle partitions are not deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
enum Row {
    /// CPU of the leader and of a follower for batches of 1 MiB and 16 KiB, acks=all.
    Cpu,
    /// Latency of single records, acks=all.
    Latency,
    /// The everyday workload, with the floor: keyed records to many partitions, and consumers.
    Steady,
    /// End-to-end latency of a light everyday workload, for use with --rtt-ms.
    EndToEnd,
    /// Throughput of one partition, for use with --rtt-ms.
    Throughput,
    /// A producer's latency, and the brokers' memory, while a follower catches up.
    CatchUp,
    /// A producer's longest pause in a rolling restart, in `corelog restart`, and after kill -9 of a leader.
    Pause,
    /// CPU and memory with many idle partitions.
    Idle,
}

impl Args {
    fn duration(&self) -> Duration {
        Duration::from_secs(self.seconds)
    }

    /// Runs of the rows that take long.
    fn slow_runs(&self) -> u32 {
        if self.quick { 1 } else { self.runs }
    }
}

/// `replication`. What was measured is printed also after an error or Ctrl-C.
pub fn run(args: &Args) -> io::Result<()> {
    interrupt::watch()?;
    let (mut corelog, mut kafka) = (Figures::default(), Figures::default());
    let mut outcome = measure(Kind::Corelog(args.binary.clone()), args, &mut corelog);
    if outcome.is_ok() && !args.only_corelog {
        outcome = measure(Kind::Kafka(args.kafka_libs.clone()), args, &mut kafka);
    }
    figures::report(&corelog, &kafka)?;
    interrupt::check().and(outcome)
}

fn measure(kind: Kind, args: &Args, figures: &mut Figures) -> io::Result<()> {
    let (name, began) = (kind.name(), Instant::now());
    let controller = if args.own_controller { kind.clone() } else { Kind::Kafka(args.kafka_libs.clone()) };
    // Both brokers answer from the page cache, unless an override says otherwise.
    let mut properties = vec![("corelog.flush.mode".into(), "never".to_owned())];
    properties.extend(args.overrides.iter().map(|(key, value)| (key.clone().into(), value.clone())));
    let brokers = Setup { properties, ..Setup::default() };
    let setup = ClusterSetup {
        binary: &args.binary,
        dir: &args.dir,
        controller,
        brokers,
        rtt_ms: args.rtt_ms,
        has_racks: false,
    };
    let mut cluster = Cluster::start(kind, &setup)?;
    for row in args.rows.iter().collect::<std::collections::BTreeSet<_>>() {
        eprintln!("{name}, after {} s: {row:?}", began.elapsed().as_secs());
        let outcome = match row {
            Row::Cpu => rows::cpu(&cluster, args, figures),
            Row::Latency => rows::latency(&cluster, args, figures),
            Row::Steady => steady::measure(&cluster, args, figures),
            Row::EndToEnd => steady::end_to_end(&cluster, args, figures),
            Row::Throughput => rows::throughput(&cluster, args, figures),
            Row::CatchUp => rows::catch_up(&cluster, args, figures),
            Row::Pause => rows::pauses(&mut cluster, args, figures),
            Row::Idle => rows::idle(&cluster, args, figures),
        };
        outcome.map_err(|error| io::Error::other(format!("{name}, {row:?}: {error}{}", cluster.nodes.log_tails())))?;
    }
    Ok(())
}
