//! Tiered storage: a store that fails, and the checks of its objects.

use crate::cluster::Cluster;
use crate::coverage::count;
use crate::random::{millis, one_in, pause, pick};
use crate::replica_log::Batch;
use crate::workload::TOPIC;
use corelog::record;
use corelog::remote_storage::{Faults, MemoryStore};
use std::rc::Rc;

pub const SETTINGS: &[(&str, &[&str])] = &[
    ("corelog.remote.url", &["memory://bucket/tier"]),
    ("corelog.remote.catalog.interval.ms", &["0"]),
    ("rsm.config.chunk.size", &["256", "65536"]),
    ("rlmm.config.remote.log.metadata.topic.num.partitions", &["1", "2"]),
    ("remote.log.manager.task.interval.ms", &["150", "500"]),
    ("follower.fetch.last.tiered.offset.enable", &["false", "true"]),
];

/// Nothing expires in the remote tier, so only DeleteRecords may raise a log start offset.
pub fn topic_configs() -> Vec<(&'static str, &'static str)> {
    vec![("remote.storage.enable", "true"), ("retention.ms", "-1"), ("local.retention.ms", pick(&["1", "300", "1500"]))]
}

/// Changes the faults of the store until the cluster has healed. Slow requests let leaders change during uploads.
pub async fn disturb(cluster: Rc<Cluster>, store: MemoryStore) {
    while !cluster.healed.get() {
        let faults = Faults {
            down: one_in(6),
            latency_max: millis(0..pick(&[5, 100, 600])),
            fail_one_in: pick(&[0, 0, 10, 3]),
            corrupt_one_in: pick(&[0, 0, 0, 10]),
        };
        tracing::info!("FAULT {faults:?}");
        store.set_faults(faults);
        pause(200..1500).await;
    }
    store.set_faults(Faults::default());
}

/// Whether a completely uploaded segment of `partition` has `batch`.
pub fn is_stored(store: &MemoryStore, partition: usize, batch: Batch) -> bool {
    let is_of_partition = |key: &str| key.contains(&format!("/{TOPIC}-")) && key.contains(&format!("/{partition}/"));
    let keys = store.keys();
    let segments = keys.iter().filter(|key| is_of_partition(key)).filter_map(|key| key.strip_suffix(".rsm-manifest"));
    let mut logs = segments.filter_map(|segment| store.get(&format!("{segment}.log")));
    logs.any(|log| record::batches(&log).map_while(Result::ok).any(|stored| Batch::of(&stored) == batch))
}

/// After the topic's deletion.
pub fn is_empty(store: &MemoryStore) -> Result<(), String> {
    match store.keys().first() {
        Some(key) => Err(format!("{key} is still in the store")),
        None => {
            count("stores emptied");
            Ok(())
        }
    }
}
