//! The end of a tiered seed: the cluster loses more than replication can make up for, and the operator does what
//! docs/recover/TIERED_DISASTERS.md says. What was in the store must stay there, and its offsets are not used again.

use crate::cluster::Cluster;
use crate::coverage::count;
use crate::node::Node;
use crate::random::{one_in, pause, pick};
use crate::replica_log::{Batch, METADATA_DIR};
use crate::restored::Client;
use crate::rollback::Rollback;
use crate::settings::standalone_node;
use crate::situation::Situation;
use crate::workload::{PARTITIONS, TOPIC, partition_name, transactions};
use crate::{disks, other_history, outage, tiered};
use corelog::base::ErrorCode;
use corelog::metadata::store::METADATA_PARTITION_DIR;
use corelog::remote_ownership::OwnershipArguments;
use corelog::remote_storage::{Faults, MemoryStore};
use corelog::ring::sim::Crash;
use corelog::ring::{fs, runtime};
use std::path::{Path, PathBuf};

/// Above the ids of a cluster's nodes and of the rehearsal.
const SUCCESSOR_NODE: u8 = 21;
const TAKE_OWNERSHIP: OwnershipArguments = OwnershipArguments { take_ownership: true, read_only: false };

pub enum Disaster {
    /// All brokers lose their log dirs, and the controllers keep the metadata.
    EmptyBrokers,
    /// All nodes start on empty disks with the old cluster id. Then the cluster is restored.
    EmptyCluster,
    OlderQuorum(OlderQuorum),
    /// A restored node takes the store from the running cluster, which then deletes the topic.
    Successor,
    Rollback(Rollback),
    /// A read-only copy takes writes, and then the store.
    Copy,
}

impl Disaster {
    pub fn choose(cluster: &Cluster, older: OlderQuorum) -> Option<Self> {
        let keeps_metadata =
            |node: &Node| !node.is_broker || !node.is_controller || node.metadata_mount() == METADATA_DIR;
        // As in Kafka, a lost coordinator's log or marker leaves a transaction open, which stops the uploads.
        let can_upload = transactions::are_durable(cluster);
        match pick(&[0, 1, 2, 3, 4, 4, 4, 5, 6, 6]) {
            0 if !cluster.is_standalone() && cluster.nodes.iter().all(keeps_metadata) => Some(Self::EmptyBrokers),
            1 => Some(Self::EmptyCluster),
            // A voter with a new disk is not in the older quorum.
            2 if !cluster.is_standalone() && !cluster.has_emptied_voter.get() => Some(Self::OlderQuorum(older)),
            3 => Some(Self::Successor),
            4 if can_upload && !cluster.has_emptied_voter.get() => Some(Self::Rollback(Rollback::choose(cluster))),
            5 if can_upload => Some(Self::Copy),
            _ => None,
        }
    }

    pub async fn strike(self, cluster: &Cluster) {
        cluster.store.iter().for_each(|store| store.set_faults(Faults::default()));
        let uploaded = Uploaded::now(cluster);
        match self {
            Self::EmptyBrokers => {
                tracing::info!("FAULT all brokers are emptied");
                stop(cluster).await;
                cluster.brokers().iter().for_each(|node| disks::replace_mounts(node, node.log_dirs(), &node.voters));
                let _refusing = cluster.store.clone().map(|store| runtime::spawn(refuse_for_a_while(store)));
                cluster.nodes.iter().for_each(Node::start);
                uploaded.check_continued_by(cluster.any_broker()).await;
                count("clusters whose brokers were all emptied");
            }
            Self::EmptyCluster => {
                tracing::info!("FAULT all nodes are emptied");
                if one_in(2) {
                    empty_all(cluster).await;
                    cluster.nodes.iter().for_each(Node::start);
                    pause(2000..5000).await;
                }
                empty_all(cluster).await;
                if uploaded.is_empty() {
                    return;
                }
                let brokers = Vec::from_iter(cluster.brokers().iter().map(|node| node.id.0));
                for node in &cluster.nodes {
                    node.restore(brokers.clone(), TAKE_OWNERSHIP).await.expect("a restore");
                }
                cluster.nodes.iter().for_each(Node::start);
                uploaded.check_continued_by(cluster.any_broker()).await;
                count("clusters restored from the store");
            }
            Self::OlderQuorum(older) => {
                tracing::info!("FAULT all nodes get the metadata from before the topic's creation");
                stop(cluster).await;
                older.put_back(cluster);
                cluster.nodes.iter().for_each(Node::start);
                while !cluster.brokers().iter().all(Node::is_ready) {
                    pause(100..200).await;
                }
                count("starts with an older quorum");
            }
            Self::Rollback(rollback) => return rollback.strike(cluster, &uploaded).await,
            Self::Successor | Self::Copy if uploaded.is_empty() => {}
            Self::Copy => other_history::take_store_with_copy(cluster).await,
            Self::Successor => {
                let successor = standalone_node(SUCCESSOR_NODE, Situation::Tiered, cluster.features);
                successor.restore(Vec::new(), TAKE_OWNERSHIP).await.expect("a restore");
                successor.start();
                let client = Client::of(cluster.any_broker());
                while !matches!(client.delete_topic().await, Ok(()) | Err(ErrorCode::UnknownTopicOrPartition)) {
                    pause(100..500).await;
                }
                pause(2000..4000).await;
                uploaded.check_continued_by(&successor).await;
                count("stores taken by a restored node");
            }
        }
        pause(3000..5000).await;
        uploaded.check_still_stored(cluster);
    }
}

/// New machines are the likeliest to have wrong credentials.
async fn refuse_for_a_while(store: MemoryStore) {
    let faults = Faults { refusal: Some(pick(&tiered::REFUSALS)), ..Faults::default() };
    tracing::info!("FAULT {faults:?}");
    store.set_faults(faults);
    pause(0..20_000).await;
    store.set_faults(Faults::default());
}

pub async fn stop(cluster: &Cluster) {
    for node in &cluster.nodes {
        outage::stop(node, Some(Crash::Kill)).await;
    }
}

async fn empty_all(cluster: &Cluster) {
    stop(cluster).await;
    for node in &cluster.nodes {
        if cluster.is_standalone() { disks::empty(node) } else { disks::replace(node, &node.voters) }
    }
}

/// The files of each node's metadata log.
pub struct OlderQuorum(Vec<Vec<(PathBuf, Vec<u8>)>>);

fn metadata_dir(node: &Node) -> PathBuf {
    Path::new(node.metadata_mount()).join(METADATA_PARTITION_DIR)
}

impl OlderQuorum {
    pub fn save(cluster: &Cluster) -> Self {
        let files = |node: &Node| {
            let dir = metadata_dir(node);
            let paths = fs::read_dir(&dir).unwrap_or_default().into_iter().map(|entry| dir.join(entry.name));
            paths.filter_map(|path| Some((path.clone(), fs::read(&path).ok()?))).collect()
        };
        Self(cluster.nodes.iter().map(|node| node.machine.with_disk(|| files(node))).collect())
    }

    /// Without the markers the voters cannot tell, as after a rollback of whole devices.
    fn put_back(&self, cluster: &Cluster) {
        for (node, files) in cluster.nodes.iter().zip(&self.0) {
            let replace = || {
                fs::remove_dir_all(&metadata_dir(node))?;
                fs::create_dir_all(&metadata_dir(node))?;
                let mut files = files.iter().filter(|(path, _)| !path.ends_with("corelog-disk-marker"));
                files.try_for_each(|(path, content)| fs::write_atomic(path, content))
            };
            node.machine.with_disk(replace).expect("a healthy disk");
            node.forget_incarnations();
        }
    }
}

/// By partition, the committed batches in the store that no user has deleted.
pub struct Uploaded(Vec<Vec<Batch>>);

impl Uploaded {
    fn now(cluster: &Cluster) -> Self {
        let store = cluster.store.as_ref().expect("a store");
        let of_partition = |partition| {
            let (is_durable, history) =
                (cluster.is_durable(TOPIC, partition), &cluster.history.borrow().partitions[partition]);
            let stored = tiered::stored_batches(store, partition).into_iter().filter(|it| is_durable && !it.is_marker);
            let is_kept = |batch: &Batch| {
                batch.offset >= history.deleted_before && history.committed.get(&batch.offset) == Some(batch)
            };
            stored.map(|it| it.batch).filter(is_kept).collect()
        };
        Self((0..PARTITIONS).map(of_partition).collect())
    }

    fn is_empty(&self) -> bool {
        self.0.iter().all(Vec::is_empty)
    }

    pub fn check_still_stored(&self, cluster: &Cluster) {
        for (partition, batches) in self.0.iter().enumerate() {
            let stored = tiered::stored_batches(cluster.store.as_ref().expect("a store"), partition);
            let gone = batches.iter().find(|batch| !stored.iter().any(|it| it.batch == **batch));
            assert_eq!(gone, None, "{}: the store has lost a batch", partition_name(partition));
        }
    }

    /// The cluster of `node` gives new records later offsets, and serves the old ones.
    pub async fn check_continued_by(&self, node: &Node) {
        let client = Client::of(node);
        for (partition, batches) in self.0.iter().enumerate() {
            let Some(end) = batches.iter().map(|batch| batch.end_offset).max() else { continue };
            let (name, offset) = (partition_name(partition), retry(async || client.produce(partition).await).await);
            assert!(
                offset >= end,
                "{name}: offset {offset} is used again, though the store has the records up to {end}"
            );
            let mut served = Vec::new();
            for batch in batches {
                if !served.contains(batch) {
                    served = retry(async || client.fetch(partition, batch.offset).await.and_then(non_empty)).await;
                    assert_eq!(served[0], *batch, "{name}: another batch is served");
                }
            }
        }
    }
}

fn non_empty(batches: Vec<Batch>) -> Result<Vec<Batch>, ErrorCode> {
    if batches.is_empty() { Err(ErrorCode::RequestTimedOut) } else { Ok(batches) }
}

pub async fn retry<T>(attempt: impl AsyncFn() -> Result<T, ErrorCode>) -> T {
    loop {
        match attempt().await {
            Ok(value) => return value,
            Err(error) => {
                assert_ne!(error, ErrorCode::OffsetOutOfRange, "an uploaded batch cannot be read");
                tracing::info!("retrying after {error}");
                pause(100..500).await;
            }
        }
    }
}
