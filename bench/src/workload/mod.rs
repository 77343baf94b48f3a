//! The workloads: each a file with its flags and what it does, and a line in [`workloads!`] below. The flags serve as a
//! subcommand, and as the keys of a campaign's file.

mod batches;
mod capacity;
mod cold;
mod commits;
mod compaction;
mod connect;
mod end_to_end;
mod fetch;
mod heartbeats;
mod idle;
mod loading;
mod member;
mod overload;
mod paced;
mod partitions;
mod produce;
mod rebalance;
mod small;
mod steady;
mod tail;
mod transactions;

pub use batches::NoGate;
pub use capacity::{DISK_AT_LIMIT, GENERATOR_AT_LIMIT};
pub use steady::{BATCHES_PER_SECOND, DROPPED, GENERATOR_BUSY};

use crate::floor::Floor;
use crate::how::With;
use crate::load::{self, Gate};
use crate::schedule::Share;
use crate::target::Target;
use clap::Parser;
use hdrhistogram::Histogram;
use std::collections::BTreeMap;
use std::io;

/// What a workload made before it began.
#[derive(Clone, Debug, Default)]
pub struct Ground {
    /// Its topics; deleted afterwards.
    pub topics: Vec<String>,
}

impl Ground {
    /// Deletes the topics, as far as the server still answers.
    pub fn remove(&self, on: &Target) {
        for topic in &self.topics {
            let _ = crate::kafka::delete_topic(on.address, topic);
        }
    }
}

/// What a workload does, and how it is counted.
pub trait Work: Sync {
    /// Makes what the load stands on: topics, data.
    ///
    /// # Errors
    /// The server's answers.
    fn prepare(&self, _on: &Target) -> io::Result<Ground> {
        Ok(Ground::default())
    }

    /// Writes the records that `load` reads to an existing topic.
    fn fill(&self, _on: &Target, _topic: &str) -> io::Result<()> {
        Ok(())
    }

    /// One run, or one node's share of it. Tells the gate when it is connected, and when it is warm.
    ///
    /// # Errors
    /// The server's answers, connections, `Interrupted` after Ctrl-C.
    fn load(&self, on: &Target, ground: &Ground, share: Share, gate: &dyn Gate) -> io::Result<Measured>;

    /// What CPU time is divided by.
    fn unit(&self) -> Unit;

    /// The bare loop on one core that does as little as can be for the same load.
    ///
    /// # Errors
    /// A load that cannot be made.
    fn floor(&self) -> io::Result<Option<Floor>> {
        Ok(None)
    }

    /// The partitions of its topic, if its floor is the bare broker, which `load` drives like any other.
    fn bare_broker_partitions(&self) -> Option<u32> {
        None
    }

    /// Bytes that one run puts into the page cache, about.
    fn written_bytes(&self) -> u64 {
        0
    }

    /// Lines of the file of servers of our own.
    fn properties(&self) -> Vec<(&'static str, &'static str)> {
        Vec::new()
    }

    /// Whether it counts on `group.initial.rebalance.delay.ms` to form a classic group in one generation.
    fn needs_initial_rebalance_delay(&self) -> bool {
        false
    }

    /// The replication factor of its topics.
    fn replicas(&self) -> usize {
        1
    }

    /// A shorter load that warms a server up for this one.
    fn warm_up_work(&self) -> Option<Box<dyn Work>> {
        None
    }

    /// Whether several nodes can share it.
    fn divides(&self) -> bool {
        false
    }

    /// Whether requests come by a schedule.
    fn open_loop(&self) -> bool;

    /// Whether the server is restarted between `prepare` and `load`.
    fn restarts(&self) -> bool {
        false
    }
}

/// What the CPU time of a server is divided by.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Unit {
    /// GB of payload.
    Bytes,
    /// Requests.
    Requests,
    /// Seconds: the part of a core.
    Time,
    /// Nothing: what the whole took.
    #[default]
    Whole,
}

/// What one run, or one node's share of it, came to.
#[derive(Clone)]
pub struct Measured {
    /// Requests that were answered.
    pub requests: u64,
    /// Records in them.
    pub records: u64,
    /// Bytes of payload: of requests (produce), of replies (fetch).
    pub bytes: u64,
    /// Wall time.
    pub seconds: f64,
    /// Nanoseconds.
    pub latency: Histogram<u64>,
    /// What else there is to say of it, by name.
    pub figures: BTreeMap<String, f64>,
}

impl Measured {
    /// Of a load whose requests carry `bytes` and `records` each.
    pub fn of(outcome: load::Outcome, bytes: u64, records: u64) -> Self {
        let requests = outcome.replies;
        Self {
            requests,
            records: requests * records,
            bytes: requests * bytes,
            seconds: outcome.elapsed.as_secs_f64(),
            latency: outcome.latency,
            figures: BTreeMap::new(),
        }
    }

    /// With one more thing to say, if it is a number: JSON has no others.
    #[must_use]
    pub fn with(mut self, name: &str, value: impl Into<Option<f64>>) -> Self {
        self.figures.extend(value.into().filter(|value| value.is_finite()).map(|value| (name.to_owned(), value)));
        self
    }

    /// What another node did beside this.
    ///
    /// # Errors
    /// Histograms of other precision.
    pub fn merge(&mut self, other: Self) -> io::Result<()> {
        self.requests += other.requests;
        self.records += other.records;
        self.bytes += other.bytes;
        self.seconds = self.seconds.max(other.seconds);
        self.latency.add(other.latency).map_err(io::Error::other)?;
        other.figures.into_iter().for_each(|(name, value)| {
            self.figures.entry(name).or_insert(value);
        });
        Ok(())
    }
}

/// A subcommand by itself.
#[derive(Parser)]
#[command(no_binary_name = true)]
struct Only {
    #[command(subcommand)]
    workload: Workload,
}

impl Workload {
    /// The workload that these flags describe, or what is wrong with them.
    pub fn of(args: &[String]) -> Result<Self, String> {
        Only::try_parse_from(args).map(|parsed| parsed.workload).map_err(|error| error.to_string())
    }

    /// From a command line without quotes.
    pub fn parse(line: &str) -> io::Result<Self> {
        let words: Vec<_> = line.split_whitespace().map(str::to_owned).collect();
        Self::of(&words).map_err(io::Error::other)
    }
}

/// Declares the enum of all workloads. Their modules are declared above, because rustfmt finds none inside a macro.
macro_rules! workloads {
    ($($(#[doc = $doc:literal])+ $(#[command($command:meta)])? $module:ident :: $name:ident,)+) => {
        /// The workloads.
        #[derive(clap::Subcommand, Clone, Debug)]
        pub enum Workload {
            $($(#[doc = $doc])+ $(#[command($command)])? $name(With<$module::$name>),)+
        }

        impl Workload {
            /// Options of the workload.
            pub fn work(&self) -> &dyn Work {
                match self {
                    $(Self::$name(with) => &with.work,)+
                }
            }

            /// The brokers to measure, and where results go.
            pub fn how(&self) -> crate::how::Both<'_> {
                match self {
                    $(Self::$name(with) => with.both(),)+
                }
            }
        }
    };
}

workloads! {
    /// Keyed records at a fixed rate to many partitions, produced and consumed as Kafka's clients do by default.
    steady::Steady,
    /// The highest rate of `steady` that keeps the end-to-end p99 under a limit, and the rate under twice that load.
    capacity::Capacity,
    /// Produces batches, to one partition per connection.
    produce::Produce,
    /// Fetches from the page cache (catch-up), or from the disk (cold).
    fetch::Fetch,
    /// Produces single records of 100 bytes to one partition, over many connections.
    small::Small,
    /// Produces batches round-robin to many partitions.
    partitions::Partitions,
    /// New connections, with their TLS handshake and login.
    connect::Connect,
    /// CPU and memory of idle connections.
    idle::Idle,
    /// End-to-end latency: from a record's scheduled send time to its arrival at a waiting consumer.
    #[command(visible_alias = "tail")]
    end_to_end::EndToEnd,
    /// Latency with and without consumers that read old data from disk.
    cold::Cold,
    /// Latency with and without compaction of other topics.
    compaction::Compaction,
    /// Heartbeats of group members.
    heartbeats::Heartbeats,
    /// Offset commits.
    commits::Commits,
    /// Time to rebalance a group.
    rebalance::Rebalance,
    /// Time to load committed offsets after a restart.
    loading::Loading,
    /// Transactions: produce to some partitions, commit.
    transactions::Transactions,
}
