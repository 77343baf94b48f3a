//! Chooses the cluster to restore, and the latest intact version of each part of its catalog.

use super::bucket::{Content, Record};
use bytes::Bytes;
use corelog_base::topic::SCHEMAS_TOPIC;
use corelog_base::{Offset, TimestampMs, Uuid};
use corelog_record::FetchedBatches;
use corelog_remote_storage::catalog::{self, BrokerCatalog, ClusterCatalog, Stored, Subject, version_1};
use corelog_remote_storage::{ErrorKind, OBJECT_BYTES_MAX, RemoteStorage, StorageError};
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;

/// What the versions from before `before_ms` say. Damaged ones become notes.
pub(super) async fn read(
    storage: &RemoteStorage,
    source_cluster: Option<&str>,
    before_ms: i64,
) -> Result<Content, String> {
    let series = catalog::list(storage).await.map_err(|error| error.to_string())?;
    let mut reader = Reader { storage, series, before_ms, notes: Vec::new() };
    let mut others = reader.clusters().await.map_err(|error| error.to_string())?;
    let cluster = choose_cluster(&mut others, source_cluster)?;
    let ids = others.iter().flat_map(|other| other.content.topics.values()).filter_map(|topic| Uuid::parse(&topic.id));
    let mut content = Content { topics_of_others: ids.collect(), ..Content::default() };
    match &cluster {
        Some(Stored { content: cluster, .. }) => {
            content.brokers = merge(reader.brokers(cluster).await.map_err(|error| error.to_string())?);
            content.schemas = reader.schemas(cluster).await.map_err(|error| error.to_string())?;
        }
        None if before_ms < i64::MAX => {
            return Err(format!("No catalog is older than {}", TimestampMs(before_ms).utc()));
        }
        None => {}
    }
    Ok(Content { cluster, is_catalog_chosen: before_ms < i64::MAX, notes: reader.notes, ..content })
}

/// Takes the named one out of `clusters`, or else the newest if all are restores of one another.
fn choose_cluster(
    clusters: &mut Vec<Stored<ClusterCatalog>>,
    named: Option<&str>,
) -> Result<Option<Stored<ClusterCatalog>>, String> {
    let describe = |it: &Stored<ClusterCatalog>| {
        format!("{} (changed {})", it.content.cluster_id.escape_debug(), TimestampMs(it.written_at_ms).utc())
    };
    let known = clusters.iter().map(describe).collect::<Vec<_>>().join(", ");
    if let Some(id) = named {
        let place = clusters.iter().position(|cluster| cluster.content.cluster_id == id);
        let place = place.ok_or_else(|| format!("The bucket has no catalog of cluster {id}. It has: [{known}]"))?;
        return Ok(Some(clusters.remove(place)));
    }
    let Some(newest) = clusters.pop() else { return Ok(None) };
    // Restores of different clusters may share the ids of internal topics.
    let shares_a_topic = |other: &Stored<ClusterCatalog>| {
        let mut topics = other.content.topics.iter().filter(|(name, _)| !name.starts_with("__"));
        topics.any(|(name, topic)| newest.content.topics.get(name).is_some_and(|own| own.id == topic.id))
    };
    if clusters.iter().all(shares_a_topic) {
        return Ok(Some(newest));
    }
    Err(format!("Several clusters have used this bucket: {known}. Name one with --source-cluster"))
}

struct Reader<'a> {
    storage: &'a RemoteStorage,
    series: BTreeMap<Subject, Vec<String>>,
    before_ms: i64,
    notes: Vec<String>,
}

impl Reader<'_> {
    /// The latest version of each series that `is_wanted`.
    async fn newest(&mut self, is_wanted: impl Fn(&Subject) -> bool) -> Result<Vec<Stored<Bytes>>, StorageError> {
        let mut versions = Vec::new();
        for (_, objects) in self.series.iter().filter(|(subject, _)| is_wanted(subject)) {
            versions.extend(catalog::newest(self.storage, objects, self.before_ms, &mut self.notes).await?);
        }
        Ok(versions)
    }

    /// Those series together with objects of the earlier format, the oldest first.
    async fn versions<T: DeserializeOwned>(
        &mut self,
        is_wanted: impl Fn(&Subject) -> bool,
        earlier: impl IntoIterator<Item = String>,
    ) -> Result<Vec<Stored<T>>, StorageError> {
        let mut versions =
            self.newest(is_wanted).await?.into_iter().map(Stored::parse).collect::<Result<Vec<_>, _>>()?;
        for name in earlier {
            match version_1::read(self.storage, &name).await {
                Err(error) if error.kind == ErrorKind::Corrupt => {
                    self.notes.push(format!("Skipped a version of the catalog: {error}"))
                }
                read => versions.extend(read?.filter(|version| version.written_at_ms < self.before_ms)),
            }
        }
        versions.sort_by_key(Stored::order);
        Ok(versions)
    }

    /// One for each cluster id. The newest comes last.
    async fn clusters(&mut self) -> Result<Vec<Stored<ClusterCatalog>>, StorageError> {
        let earlier = version_1::cluster_objects(self.storage).await?;
        let versions =
            self.versions::<ClusterCatalog>(|subject| matches!(subject, Subject::Cluster { .. }), earlier).await?;
        let mut latest = Vec::<Stored<ClusterCatalog>>::new();
        for version in versions {
            latest.retain(|known| known.content.cluster_id != version.content.cluster_id);
            latest.push(version);
        }
        Ok(latest)
    }

    async fn brokers(&mut self, of: &ClusterCatalog) -> Result<Vec<Stored<BrokerCatalog>>, StorageError> {
        let id = catalog::escaped(&of.cluster_id);
        let is_wanted = |subject: &Subject| matches!(subject, Subject::Broker { cluster, broker, .. } if *cluster == id && of.brokers.contains(broker));
        self.versions(is_wanted, of.brokers.iter().map(|broker| version_1::broker_object(&of.cluster_id, *broker)))
            .await
    }

    /// A damaged copy does not keep the records from coming back.
    async fn schemas(&mut self, of: &ClusterCatalog) -> Result<Vec<Record>, StorageError> {
        let Some(topic_id) = of.topics.get(SCHEMAS_TOPIC).and_then(|topic| Uuid::parse(&topic.id)) else {
            return Ok(Vec::new());
        };
        let batches = match self.newest(|subject| *subject == Subject::Schemas { topic_id }).await?.pop() {
            Some(version) => version.content,
            None => self.storage.get_object(&version_1::schemas_object(topic_id)).await?.unwrap_or_default(),
        };
        Ok(records_of(batches).unwrap_or_else(|error| {
            self.notes.push(format!("Skipped {SCHEMAS_TOPIC}: its copy is damaged: {error}"));
            Vec::new()
        }))
    }
}

/// `versions` has the oldest first. A group that has changed its coordinator may be in two of them, and so may a partition.
/// A former leader's log start offset may be beyond records that its successor still has.
fn merge(versions: Vec<Stored<BrokerCatalog>>) -> BrokerCatalog {
    let mut merged = BrokerCatalog::default();
    let mut generations = BTreeMap::new();
    for Stored { content: broker, generation, .. } in versions {
        for (group, topics) in broker.groups {
            for (topic, offsets) in topics {
                merged.groups.entry(group.clone()).or_default().entry(topic).or_default().extend(offsets);
            }
        }
        for (topic, starts) in broker.log_starts {
            for (partition, start) in starts {
                let epoch = broker.leader_epochs.get(&topic).and_then(|it| it.get(&partition)).copied().unwrap_or(-1);
                let known_epoch =
                    merged.leader_epochs.entry(topic.clone()).or_default().entry(partition).or_insert(epoch);
                let known_start = merged.log_starts.entry(topic.clone()).or_default().entry(partition).or_insert(start);
                // A later owner may have begun from an older backup, in a lower epoch.
                let is_later_owner = generations.insert((topic.clone(), partition), generation) < Some(generation);
                if is_later_owner || (epoch, start) > (*known_epoch, *known_start) {
                    (*known_epoch, *known_start) = (epoch, start);
                }
            }
        }
    }
    merged
}

fn records_of(object: Bytes) -> Result<Vec<Record>, Box<dyn std::error::Error>> {
    let (mut records, mut batches) = (Vec::new(), FetchedBatches::new(object, Offset::ZERO, OBJECT_BYTES_MAX));
    for batch in &mut batches {
        batch?.for_each_record(&mut |_, it| records.push((it.key.map(Vec::from), it.value.map(Vec::from))))?;
    }
    if batches.remaining().is_empty() { Ok(records) } else { Err("its last batch is truncated".into()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_start_of_the_latest_leader_counts_and_an_emptied_broker_removes_no_offset() {
        let version = |epoch: i32, start: i64, committed: Option<i64>| {
            let offsets = |offset| ("g".into(), [("t".into(), [(0, (offset, String::new()))].into())].into());
            let content = BrokerCatalog {
                log_starts: [("t".into(), [(0, start)].into())].into(),
                leader_epochs: [("t".into(), [(0, epoch)].into())].into(),
                groups: committed.map(offsets).into_iter().collect(),
            };
            Stored { generation: 1, written_at_ms: 0, content }
        };
        let merged = merge(vec![version(4, 10, Some(5)), version(3, 60, Some(50)), version(4, 12, None)]);
        assert_eq!((merged.log_starts["t"][&0], merged.groups["g"]["t"][&0].0), (12, 50));
        let merged = merge(vec![version(9, 85, None), Stored { generation: 2, ..version(4, 15, None) }]);
        assert_eq!(merged.log_starts["t"][&0], 15);
    }
}
