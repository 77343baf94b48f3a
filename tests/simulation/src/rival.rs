//! A restored copy takes the store during the faults. The cluster must then leave it alone, until the operator gives it back.

use crate::cluster::Cluster;
use crate::coverage::count;
use crate::node::CLUSTER_ID;
use crate::random::{one_in, pause, pick};
use crate::replica_log::LOG_DIRS;
use crate::workload::{PARTITIONS, TOPIC, partition_name};
use crate::{outage, replica_log, tiered};
use corelog::remote_storage::ownership::{Takeover, take};
use corelog::remote_storage::{RemoteStorage, StorageConfig, URL_KEY};
use corelog::ring::clock;
use corelog::storage::read_meta;
use corelog::storage::remote_owner::OwnerFile;
use std::ops::Range;
use std::rc::Rc;

/// An upload may rely on a check that is so old.
const CHECK_INTERVAL_MS: i64 = 500;

/// The state when the rival had become the owner.
pub struct Taken {
    at_ms: i64,
    /// By partition: offsets that no user had deleted, and that some replica had left to the store.
    remote: Vec<Range<i64>>,
}

/// A standalone node has chosen its own.
fn own_id(cluster: &Cluster) -> String {
    let read = || read_meta(LOG_DIRS[0].as_ref()).expect("a formatted directory").cluster_id;
    if cluster.is_standalone() { cluster.nodes[0].machine.with_disk(read) } else { CLUSTER_ID.to_owned() }
}

async fn take_store(takeover: Takeover<'_>) -> Option<u32> {
    let config = StorageConfig::from_properties(&[(URL_KEY.to_owned(), tiered::URL.to_owned())].into());
    let storage = RemoteStorage::start(config.expect("a valid URL")).await.expect("a mounted store");
    loop {
        match take(&storage, takeover).await {
            Ok(generation) => return generation,
            Err(_) => pause(10..100).await,
        }
    }
}

/// `None` if the rival has asked first, and a broker has answered.
pub async fn take_over(cluster: Rc<Cluster>) -> Option<Taken> {
    let own_id = own_id(&cluster);
    pause(0..4000).await;
    let cluster_id = pick(&[&*own_id, "rival"]);
    let generation =
        take_store(Takeover { cluster_id, source: Some(&own_id), is_shared: false, unless_running: one_in(4) }).await;
    tracing::info!("FAULT cluster {cluster_id} has asked for the store, and got generation {generation:?}");
    let remote = |partition| {
        let name = partition_name(partition);
        // A damaged log may have lost its first segment without an upload.
        let intact = cluster.brokers().iter().filter(|node| !node.losses.was_damaged(&name));
        let starts = intact.map(|node| replica_log::start(node.machine, &name));
        cluster.history.borrow().partitions[partition].deleted_before..starts.max().unwrap_or(0)
    };
    generation.map(|_| Taken { at_ms: clock::now().wall.0, remote: (0..PARTITIONS).map(remote).collect() })
}

/// Checks what the cluster has done meanwhile. Then it does what docs/recover/TIERED_DISASTERS.md says, on all brokers.
pub async fn give_back(cluster: &Cluster, taken: Taken) {
    let store = cluster.store.as_ref().expect("a store");
    for partition in 0..PARTITIONS {
        let (name, stored) = (partition_name(partition), tiered::stored_batches(store, partition));
        let late = stored.iter().find(|it| it.timestamp_ms > taken.at_ms + CHECK_INTERVAL_MS);
        assert!(late.is_none(), "{name}: {late:?} was uploaded by a cluster that had lost the store");
        let (history, kept) = (&cluster.history.borrow().partitions[partition], &taken.remote[partition]);
        let mut expected = history.committed.values().filter(|batch| kept.contains(&batch.offset));
        let gone = expected.find(|batch| !stored.iter().any(|it| it.batch == **batch));
        assert!(
            gone.is_none() || !cluster.is_durable(TOPIC, partition),
            "{name}: {gone:?} was deleted from another's store"
        );
    }
    outage::stop_all(cluster, |_| true).await;
    take_ownership(cluster).await;
    cluster.nodes.iter().for_each(|node| cluster.start_again(node));
    count("stores taken and given back");
}

/// Returns the generation in which `cluster_id` is the owner.
pub async fn take_store_of(cluster: &Cluster, cluster_id: &str) -> u32 {
    let source = own_id(cluster);
    let takeover = Takeover { cluster_id, source: Some(&source), is_shared: false, unless_running: false };
    take_store(takeover).await.expect("a generation")
}

/// For a stopped cluster.
pub async fn take_ownership(cluster: &Cluster) {
    let file =
        OwnerFile { generation: take_store_of(cluster, &own_id(cluster)).await, is_restored: true, source: None };
    for node in cluster.brokers() {
        node.machine
            .with_disk(|| node.log_dirs().iter().for_each(|dir| file.write(dir.as_ref()).expect("a healthy disk")));
    }
}
