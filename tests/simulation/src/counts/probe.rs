//! Reads the counters of a node's cores, without a message or a wake-up.

use super::clients::PARTITIONS;
use crate::node::Node;
use corelog::base::{TopicIdPartition, Uuid};
use corelog::node::{ShardProbe, ShardStats, WeakShardProbe};
use corelog::ring::runtime;
use corelog::ring::sim::{self, CoreCounts, Machine};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

// Mail to a shard must be `Send`, so it cannot carry this.
thread_local! {
    static SHARDS: RefCell<Vec<WeakShardProbe>> = RefCell::default();
}

pub struct Probe {
    machine: Machine,
    topic_id: Uuid,
    pub shards: Vec<ShardProbe>,
}

/// The counters at one moment.
pub struct Sample {
    at: Duration,
    cores: Vec<CoreCounts>,
    requests: u64,
    hops: u64,
    partitions_moved: u64,
}

/// What happened between two samples.
pub struct Rates {
    pub hops_per_request: f64,
    pub wake_ups_per_request: f64,
    pub messages_per_request: f64,
    pub partitions_moved: u64,
    /// Of the busiest core, as a part of one CPU.
    pub load_max: f64,
}

impl Probe {
    /// For a node that serves.
    pub async fn attach(node: &Node, topic_id: Uuid) -> Self {
        let first = node.broker_shard().expect("a running node");
        first.probe_all(|shard| SHARDS.with_borrow_mut(|all| all.push(shard.downgrade())));
        while SHARDS.with_borrow(Vec::len) < first.shard_count() {
            runtime::sleep(Duration::from_millis(1)).await;
        }
        Self {
            machine: node.machine,
            topic_id,
            shards: SHARDS.take().iter().filter_map(WeakShardProbe::upgrade).collect(),
        }
    }

    /// How many cores own a partition of the topic.
    pub fn cores_in_use(&self) -> usize {
        let id = |partition| TopicIdPartition { topic_id: self.topic_id, partition };
        BTreeSet::from_iter((0..PARTITIONS as i32).map(|partition| self.shards[0].owner_of(&id(partition)))).len()
    }

    pub fn cores_with_connections(&self) -> usize {
        self.shards.iter().filter(|shard| shard.stats().connections.get() > 0).count()
    }

    pub fn sample(&self) -> Sample {
        let sum = |counter: fn(&ShardStats) -> u64| self.shards.iter().map(|shard| counter(shard.stats())).sum();
        Sample {
            at: sim::elapsed(),
            cores: self.machine.core_counts(),
            requests: sum(|stats| stats.requests.get()),
            hops: sum(|stats| stats.hops.get()),
            partitions_moved: sum(|stats| stats.partitions_moved.get()),
        }
    }

    /// The rates over the next `duration`.
    pub async fn measure(&self, duration: Duration) -> Rates {
        let before = self.sample();
        runtime::sleep(duration).await;
        self.sample().since(&before)
    }
}

impl Sample {
    pub fn since(&self, earlier: &Self) -> Rates {
        let cores = || self.cores.iter().zip(&earlier.cores);
        let per_request = |count: u64| count as f64 / (self.requests - earlier.requests) as f64;
        let busiest = cores().map(|(now, then)| now.cpu_time - then.cpu_time).max().unwrap_or_default();
        Rates {
            hops_per_request: per_request(self.hops - earlier.hops),
            wake_ups_per_request: per_request(cores().map(|(now, then)| now.wake_ups - then.wake_ups).sum()),
            messages_per_request: per_request(cores().map(|(now, then)| now.messages - then.messages).sum()),
            partitions_moved: self.partitions_moved - earlier.partitions_moved,
            load_max: busiest.div_duration_f64(self.at - earlier.at),
        }
    }
}
