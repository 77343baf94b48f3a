//! What metrics, health checks and the console can learn about a node. Each value is a copy, requested from the
//! core that owns the state.

mod cluster;
mod controller_probes;
mod coordinators;
mod disk_space;
mod groups;
mod member;
mod recovery_hold;
mod survey;

pub use crate::partition::{PartitionFacts, ReplicationFacts};
pub use crate::shard::maintenance::stray_logs::StraySummary;
pub use crate::shard::remote::{RemoteCounts, RemoteFacts, RemoteSizes, RemoteTopicFacts};
pub use crate::shard::repair::{FaultRecord, ReplicaFaults};
pub use crate::shard::replicas::{LogWarning, LogWarnings, WarningKind};
pub use crate::shard::replication::{FetcherFacts, ReplicationStats};
pub use crate::shard::security::authentication::AuthenticationEvent;
pub use crate::shard::share::stats::{ACKNOWLEDGE_TYPES, DeadLetterCounts, ShareRequests};
pub use crate::shard::usage::Account;
pub use crate::shard::{
    ClientSoftware, ControllerFacts, Counted, DecisionFacts, Fetches, ListenerCounts, Produces, RequestKind,
    RequestTimes, ShareFacts,
};
pub use cluster::{ClusterHealth, ClusterWatch};
pub use coordinators::{CoordinatorFacts, Phases};
pub use disk_space::DiskWarning;
pub use groups::GROUPS_MAX;
pub use member::{Member, Standing};
pub use recovery_hold::RecoveryHold;
pub use survey::{ApiFacts, CleanerFacts, ClientFacts, CoreFacts, ShareTraffic};

use crate::shard::{Shard, ShardIndex, local_controller_facts};
use corelog_base::Uuid;
use corelog_base::histogram::Distribution;
use corelog_base::local::join_all;
use corelog_base::services::ServiceKind;
use corelog_protocol::ApiKey;
use corelog_ring::runtime;
use futures_lite::future::or;
use std::collections::HashSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use survey::PARTITIONS_AT_ONCE;

/// A core or a controller that does not answer within this time is unhealthy.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(2);

/// A read-only view of all cores of a node.
#[derive(Clone, Copy)]
pub struct Monitor<'a>(pub(crate) &'a Rc<Shard>);

/// The node's traffic since the start of the process.
#[derive(Clone, Default)]
pub struct Totals {
    pub bytes_in: u64,
    pub bytes_out: u64,
    pub records_in: u64,
    pub requests: u64,
    /// Open at this moment.
    pub connections: usize,
    /// The time that produce requests took.
    pub produce: Distribution,
}

impl Monitor<'_> {
    /// How many cores the node runs on.
    pub fn core_count(self) -> usize {
        self.0.shard_count()
    }

    /// All metrics of each core that answers in time.
    pub async fn survey(self) -> Vec<CoreFacts> {
        groups::with_remote_ends(self.0, survey::ask_all(self.0).await).await
    }

    /// The cores that do not answer in time.
    pub async fn silent_cores(self) -> Vec<usize> {
        let cores = (0..self.core_count()).map(|core| {
            let answer = self.0.call(ShardIndex(core), |_| async {});
            Box::pin(async move { within(HEALTH_TIMEOUT, answer).await.and_then(Result::ok).is_none().then_some(core) })
        });
        join_all(cores.collect()).await.into_iter().flatten().collect()
    }

    /// `None` if the node has no controller, or if that does not answer in time.
    pub async fn controller(self) -> Option<ControllerFacts> {
        within(HEALTH_TIMEOUT, local_controller_facts(&self.0.shared)).await?
    }

    /// Starts to check the cluster's redundancy and balance. Each call starts a task.
    pub fn watch_cluster(self) -> ClusterWatch {
        ClusterWatch::start(self.0)
    }

    /// `None` unless the node is a broker of a cluster.
    pub fn member(self) -> Option<Member> {
        Member::of(self.0)
    }

    /// `None` unless the node is a broker with tiered storage.
    pub fn remote_storage(self) -> Option<RemoteFacts> {
        self.0.shared.remote_logs.get().map(|logs| logs.facts())
    }

    /// Each service that has failed, with the reason.
    pub fn failed_services(self) -> Vec<(ServiceKind, String)> {
        let mut failed = self.0.shared.service_health.failed(self.0.now().mono);
        if failed.iter().all(|(service, _)| *service != ServiceKind::TieredStorage) {
            failed.extend(self.remote_storage().and_then(|it| Some((ServiceKind::TieredStorage, it.error?))));
        }
        failed
    }

    /// Cheap however many partitions there are. `None` once a core has stopped.
    pub async fn totals(self) -> Option<Totals> {
        let mut totals = Totals::default();
        for core in (0..self.core_count()).map(ShardIndex) {
            totals = self.0.call(core, move |shard| async move { totals.plus(&shard) }).await.ok()?;
        }
        Some(totals)
    }

    /// For each core, its partitions of `topics`, and its fetches by topic.
    pub async fn partitions(self, topics: Arc<HashSet<Uuid>>) -> Vec<(Vec<PartitionFacts>, Vec<(Uuid, Fetches)>)> {
        // A partition that changes its core meanwhile would be missed, or seen twice.
        let _held = self.0.placement.locations.hold().await;
        let cores = (0..self.core_count()).map(|core| {
            let topics = topics.clone();
            self.0.call(ShardIndex(core), move |shard| partitions_of_core(shard, topics))
        });
        join_all(cores.collect()).await.into_iter().flatten().collect()
    }
}

impl Totals {
    fn plus(mut self, shard: &Shard) -> Self {
        let stats = &shard.stats;
        self.bytes_in += stats.bytes_in.get();
        self.bytes_out += stats.fetched.all.get().bytes;
        self.records_in += stats.records_in.get();
        self.requests += stats.requests.get();
        self.connections += stats.connections.get();
        if let Some((_, produce)) = stats.apis.used().find(|(kind, _)| kind.key() == ApiKey::Produce) {
            self.produce.add(&produce.times().total);
        }
        self
    }
}

async fn partitions_of_core(
    shard: Rc<Shard>,
    topics: Arc<HashSet<Uuid>>,
) -> (Vec<PartitionFacts>, Vec<(Uuid, Fetches)>) {
    // By id: a partition that is closed meanwhile must not be held.
    let ids: Vec<_> = shard.open_partitions().iter().map(|partition| partition.id).collect();
    let mut facts = Vec::new();
    for ids in ids.chunks(PARTITIONS_AT_ONCE) {
        let wanted = ids.iter().filter(|id| topics.contains(&id.topic_id));
        facts.extend(wanted.filter_map(|id| Some(shard.partition(id)?.facts())));
        runtime::yield_now().await;
    }
    (facts, shard.stats.fetched.by_topic(|_| true))
}

/// The outcome, unless it takes too long.
async fn within<T>(time: Duration, work: impl Future<Output = T>) -> Option<T> {
    let too_long = async {
        runtime::sleep(time).await;
        None
    };
    or(async { Some(work.await) }, too_long).await
}
