//! Keeps the catalog in the object store up to date, from which `corelog restore --from` builds a new cluster.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use corelog_base::ErrorCode;
use corelog_log_dirs::tiered::is_tiered;
use corelog_metadata::{MetadataImage, MetadataRecord, ResourceType, TopicImage};
use corelog_protocol::messages::ListGroupsRequest;
use corelog_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use corelog_protocol::messages::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestGroup};
use corelog_remote_storage::RemoteStorage;
use corelog_remote_storage::catalog::{self, BrokerCatalog, ClusterCatalog, GroupOffsets, TopicEntry};
use corelog_ring::runtime;
use corelog_server::local::{LocalNode, NodeClient, SharedServices};
use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

const EARLIEST: i64 = -2;
const GROUPS_PER_REQUEST: usize = 16;
const TOPICS_PER_REQUEST: usize = 64;
/// Warn only after this many consecutive failures: the first ones usually come from a coordinator that is loading.
const FAILURES_BEFORE_WARNING: u32 = 3;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// Does nothing on a node without tiered storage.
pub fn start(node: &LocalNode) {
    let config = &node.shared().config;
    let interval = Duration::from_millis(config.settings.number("corelog.remote.catalog.interval.ms"));
    if config.remote_log.is_some() && !node.is_controller() && !interval.is_zero() {
        let writer = Writer { node: node.clone(), image: None, cluster: None, broker: None };
        runtime::spawn_background(writer.run(interval)).detach();
    }
}

/// It remembers what it has written, and writes only changes.
struct Writer {
    node: LocalNode,
    image: Option<Arc<MetadataImage>>,
    cluster: Option<Arc<ClusterCatalog>>,
    broker: Option<Arc<BrokerCatalog>>,
}

impl Writer {
    async fn run(mut self, interval: Duration) {
        let mut failures = 0;
        loop {
            runtime::sleep(interval).await;
            if self.node.is_stopping() {
                return;
            }
            let Some(storage) = self.node.remote_storage().filter(|_| self.node.is_ready()) else { continue };
            let cluster = self.write_cluster(&storage).await;
            let Err(error) = cluster.and(self.write_broker(&storage).await) else {
                failures = 0;
                continue;
            };
            failures += 1;
            if failures >= FAILURES_BEFORE_WARNING && !self.node.is_stopping() {
                tracing::warn!(%error, "cannot update the catalog in the object store: a restore would use an older one");
            }
        }
    }

    /// The live corelog broker with the lowest id does this.
    async fn write_cluster(&mut self, storage: &RemoteStorage) -> Result<()> {
        let (image, identity, now) = (self.node.image(), &self.node.shared().identity, self.node.now().wall);
        // Only corelog reports its log ends.
        let candidates = image.live_brokers().filter(|it| it.id == identity.node_id || it.reports_log_ends());
        if candidates.map(|broker| broker.id).min() != Some(identity.node_id) {
            (self.image, self.cluster) = (None, None);
            return Ok(());
        }
        // A cluster that was started on the bucket by mistake must not become the newest one in it.
        let is_due = self.cluster.is_some() || tiered_topics(&image).next().is_some();
        if !is_due || self.image.as_ref().is_some_and(|written| written.shares_content_with(&image)) {
            return Ok(());
        }
        let (source, shared, written) = (image.clone(), self.node.shared().clone(), self.cluster.clone());
        let (catalog, changed) = runtime::blocking_in_background(move || {
            let catalog = describe_cluster(&source, &shared);
            let changed = (written.as_deref() != Some(&catalog)).then(|| catalog::encode(&catalog, now.0));
            (Arc::new(catalog), changed)
        })
        .await;
        if let Some(content) = changed {
            // A write that fails may have taken effect.
            (self.image, self.cluster) = (None, Some(Arc::default()));
            storage.put_object(&catalog::cluster_object(&catalog.cluster_id), content).await?;
        }
        (self.image, self.cluster) = (Some(image), Some(catalog));
        Ok(())
    }

    async fn write_broker(&mut self, storage: &RemoteStorage) -> Result<()> {
        let (image, shared) = (self.node.image(), self.node.shared().clone());
        if tiered_topics(&image).next().is_none() {
            return Ok(());
        }
        let client = NodeClient::new(&self.node, "corelog-catalog");
        let log_starts = self.log_starts(&client, &image).await?;
        let catalog = Arc::new(BrokerCatalog { log_starts, groups: group_offsets(&client).await? });
        let (current, written, now) = (catalog.clone(), self.broker.take(), self.node.now().wall);
        let encode = move || (written.as_ref() != Some(&current)).then(|| catalog::encode(&*current, now.0));
        if let Some(content) = runtime::blocking_in_background(encode).await {
            let name = catalog::broker_object(&shared.identity.cluster_id, shared.identity.node_id.0);
            storage.put_object(&name, content).await?;
        }
        self.broker = Some(catalog);
        Ok(())
    }

    /// Of the tiered partitions that this broker leads. A restore takes the highest that any broker has written.
    async fn log_starts(
        &self,
        client: &NodeClient,
        image: &MetadataImage,
    ) -> Result<BTreeMap<String, BTreeMap<i32, i64>>> {
        let node_id = self.node.shared().identity.node_id;
        let led = |topic: &TopicImage| {
            let led = topic.partitions.iter().filter(|(_, partition)| partition.leader == node_id);
            let earliest = |(index, _): (&i32, _)| ListOffsetsPartition {
                partition_index: *index,
                timestamp: EARLIEST,
                ..Default::default()
            };
            ListOffsetsTopic { name: (*topic.name).into(), partitions: led.map(earliest).collect() }
        };
        let topics: Vec<_> = tiered_topics(image).map(led).filter(|topic| !topic.partitions.is_empty()).collect();
        let mut starts = BTreeMap::new();
        for topics in topics.chunks(TOPICS_PER_REQUEST) {
            let request = ListOffsetsRequest { replica_id: -1, topics: topics.to_vec(), ..Default::default() };
            for topic in client.send_locally(&request).await?.topics {
                let Some(id) = image.topic_by_name(&topic.name).map(|topic| topic.id) else { continue };
                let known = topic.partitions.iter().filter(|partition| partition.error_code == 0);
                starts.insert(
                    id.to_string(),
                    known.map(|partition| (partition.partition_index, partition.offset)).collect(),
                );
            }
        }
        Ok(starts)
    }
}

fn tiered_topics(image: &MetadataImage) -> impl Iterator<Item = &TopicImage> {
    let names = image.configured(ResourceType::Topic).filter(|name| is_tiered(image, name));
    names.filter_map(|name| Some(&**image.topic_by_name(name)?))
}

/// Of the groups that this broker coordinates. It fails rather than leave a group out.
async fn group_offsets(client: &NodeClient) -> Result<BTreeMap<String, GroupOffsets>> {
    let refused = |code: i16| format!("the group coordinator answered with error code {code}");
    let listed = client.send_locally(&ListGroupsRequest::default()).await?;
    if listed.error_code != 0 {
        return Err(refused(listed.error_code).into());
    }
    let mut groups = BTreeMap::<String, GroupOffsets>::new();
    for some in listed.groups.chunks(GROUPS_PER_REQUEST) {
        let all_topics = |group_id| OffsetFetchRequestGroup { group_id, topics: None, ..Default::default() };
        let asked = some.iter().map(|group| all_topics(group.group_id.clone())).collect();
        for group in client.send_locally(&OffsetFetchRequest { groups: asked, ..Default::default() }).await?.groups {
            // A share group has no such offsets.
            if group.error_code != 0 && group.error_code != ErrorCode::GroupIdNotFound.code() {
                return Err(refused(group.error_code).into());
            }
            for topic in group.topics {
                let committed = topic.partitions.iter().filter(|it| it.error_code == 0 && it.committed_offset >= 0);
                let offsets = committed.map(|it| {
                    (it.partition_index, (it.committed_offset, it.metadata.as_deref().unwrap_or_default().to_owned()))
                });
                groups
                    .entry(group.group_id.to_string())
                    .or_default()
                    .insert(topic.topic_id.to_string(), offsets.collect());
            }
        }
        runtime::yield_now().await;
    }
    Ok(groups)
}

/// It leaves out credentials, and the brokers' configuration that may hold secrets.
fn describe_cluster(image: &MetadataImage, shared: &SharedServices) -> ClusterCatalog {
    let defaults = shared.topic_defaults(image).config();
    let retention = [("retention.ms", defaults.retention_ms), ("retention.bytes", defaults.retention_bytes)];
    let entry = |topic: &TopicImage| TopicEntry {
        id: topic.id.to_string(),
        partitions: topic.partition_count(),
        replication_factor: topic.partition(0).map_or(1, |it| (it.replicas.len() - it.adding_replicas.len()) as u16),
        configs: (*image.config(ResourceType::Topic, &topic.name)).clone(),
    };
    let mut broker_configs = (*image.config(ResourceType::Broker, "")).clone();
    broker_configs
        .retain(|key, _| key.starts_with("log.") || matches!(&**key, "compression.type" | "message.max.bytes"));
    let is_kept = |record: &MetadataRecord| match record {
        MetadataRecord::AccessControlEntry(_) | MetadataRecord::ClientQuota(_) => true,
        MetadataRecord::Config(config) => {
            [ResourceType::Group.id(), ResourceType::ClientMetrics.id()].contains(&config.resource_type)
        }
        _ => false,
    };
    let records = image.records().into_iter().filter(is_kept);
    let encoded = records.filter_map(|record| record.encode_for(image.metadata_version()).ok());
    ClusterCatalog {
        cluster_id: shared.identity.cluster_id.to_string(),
        default_retention: retention.iter().map(|(key, value)| ((*key).to_owned(), value.to_string())).collect(),
        brokers: image.brokers().map(|broker| broker.id.0).collect(),
        next_producer_id: image.producer_ids().map_or(0, |block| block.next.0),
        topics: image.topics().map(|topic| (topic.name.to_string(), entry(topic))).collect(),
        broker_configs,
        metadata_records: encoded.map(|record| STANDARD.encode(record)).collect(),
    }
}
