//! The new cluster: its topics, where their replicas are, and the offsets of its groups.

use super::bucket::{Content, Record, TopicSegments};
use super::partition::RemoteLog;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use corelog_base::topic::{GROUP_METADATA_TOPIC, REMOTE_LOG_METADATA_TOPIC, is_internal, validate_topic_name};
use corelog_base::{Offset, TimestampMs, Uuid};
use corelog_config::Config;
use corelog_config::value::is_true;
use corelog_log_dirs::tiered;
use corelog_metadata::MetadataRecord;
use corelog_remote_storage::RemoteStorage;
use corelog_remote_storage::catalog::{BrokerCatalog, Configs, TopicEntry};
use std::collections::BTreeMap;

/// More than any cluster has, so the number is damaged.
const PARTITIONS_MAX: i32 = 1_000_000;

pub(super) struct Topic {
    pub id: Uuid,
    pub partitions: i32,
    pub replication_factor: usize,
    pub configs: Configs,
    /// The other partitions are empty.
    pub logs: BTreeMap<i32, RemoteLog>,
}

pub(super) struct CommittedOffset {
    pub topic: String,
    pub partition: i32,
    pub offset: Offset,
    pub metadata: String,
    /// The group had read beyond what came back.
    pub is_lowered: bool,
}

#[derive(Default)]
pub(super) struct Plan {
    /// The old cluster's id, and when its topics last changed.
    pub source: Option<(String, TimestampMs)>,
    pub brokers: Vec<i32>,
    pub topics: BTreeMap<String, Topic>,
    pub groups: BTreeMap<String, Vec<CommittedOffset>>,
    /// The records of `_schemas`.
    pub schemas: Vec<Record>,
    pub broker_configs: Configs,
    pub metadata_records: Vec<MetadataRecord>,
    /// As far as the catalog and the segments tell.
    pub next_producer_id: i64,
    /// The same, of any partition.
    pub leader_epoch_max: i32,
    pub is_read_only: bool,
    pub notes: Vec<String>,
}

impl Topic {
    fn from_catalog(name: &str, entry: TopicEntry, default_retention: &Configs) -> Result<Self, String> {
        let is_valid = validate_topic_name(name).is_ok() && (1..=PARTITIONS_MAX).contains(&entry.partitions);
        let id = Uuid::parse(&entry.id).filter(|_| is_valid);
        let id = id.ok_or_else(|| format!("The catalog's entry for topic {name:?} is damaged"))?;
        let mut configs = entry.configs;
        // They name the old cluster's brokers.
        configs.retain(|key, _| !key.ends_with(".replication.throttled.replicas"));
        let replication_factor = entry.replication_factor.max(1).into();
        let mut topic = Self { id, partitions: entry.partitions, replication_factor, configs, logs: BTreeMap::new() };
        if topic.is_tiered() {
            // A shorter default on the new nodes would delete the only copy of the records.
            topic.configs = default_retention.clone().into_iter().chain(topic.configs).collect();
        }
        Ok(topic)
    }

    fn new(id: Uuid, partitions: i32, configs: &[(&str, &str)]) -> Self {
        let configs = configs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        Self { id, partitions, replication_factor: 3, configs, logs: BTreeMap::new() }
    }

    pub fn is_tiered(&self) -> bool {
        self.configs.get(tiered::KEY).is_some_and(|value| is_true(value))
    }
}

impl Plan {
    pub async fn new(
        storage: &RemoteStorage,
        content: Content,
        config: &Config,
        brokers: Vec<i32>,
        include_unlisted: bool,
    ) -> Result<Self, String> {
        let mut plan = Self { brokers, schemas: content.schemas, notes: content.notes, ..Self::default() };
        if let Some(stored) = content.cluster {
            let cluster = stored.content;
            for (name, entry) in cluster.topics {
                // Transactions and share groups start anew.
                if !is_internal(&name) || name == GROUP_METADATA_TOPIC {
                    plan.topics.insert(name.clone(), Topic::from_catalog(&name, entry, &cluster.default_retention)?);
                }
            }
            let decode = |text: &String| MetadataRecord::decode(&STANDARD.decode(text).ok()?.into()).ok();
            let records = cluster.metadata_records.iter().map(decode).collect::<Option<_>>();
            plan.metadata_records = records.ok_or("The catalog's metadata records are damaged")?;
            (plan.broker_configs, plan.next_producer_id) = (cluster.broker_configs, cluster.next_producer_id);
            plan.source = Some((cluster.cluster_id, TimestampMs(stored.written_at_ms)));
        }
        let adopts_unlisted = include_unlisted || plan.source.is_none();
        let chosen = plan.choose_topics(content.topics, |id| adopts_unlisted && !content.topics_of_others.contains(id));
        plan.add_logs(storage, chosen, &content.brokers, content.is_catalog_chosen).await?;
        plan.note_incomplete(&content.incomplete);
        let recorded = content.brokers.leader_epochs.values().flat_map(BTreeMap::values).copied();
        let uploaded = plan.topics.values().flat_map(|topic| topic.logs.values()).map(|log| log.epoch_max.0);
        plan.leader_epoch_max = recorded.chain(uploaded).fold(0, i32::max);
        plan.add_groups(content.brokers);
        plan.add_internal_topics(config);
        let logs = plan.topics.values().flat_map(|topic| topic.logs.values());
        plan.next_producer_id = logs.map(|log| log.producer_id_max).fold(plan.next_producer_id, i64::max);
        Ok(plan)
    }

    /// A name may have several ids in the bucket. It goes to the one that was in use last.
    /// An id that the catalog lacks may belong to a running cluster, whose segments the new one could then delete.
    fn choose_topics(
        &mut self,
        found: BTreeMap<(String, Uuid), TopicSegments>,
        may_adopt: impl Fn(&Uuid) -> bool,
    ) -> BTreeMap<String, TopicSegments> {
        let last_upload = |topic: &TopicSegments| topic.values().flatten().map(|it| it.event_timestamp).max();
        let catalog_time = self.source.as_ref().map(|(_, time)| *time);
        let mut found: Vec<_> = found.into_iter().collect();
        found.sort_by_cached_key(|(_, segments)| std::cmp::Reverse(last_upload(segments)));
        let mut chosen = BTreeMap::new();
        for ((name, id), segments) in found {
            let is_newer = last_upload(&segments) > catalog_time;
            let known = self.topics.get(&name).filter(|topic| topic.id == id);
            let partitions = segments.keys().max().map_or(1, |index| index.saturating_add(1));
            let is_free = !chosen.contains_key(&name) && !is_internal(&name) && partitions <= PARTITIONS_MAX;
            if !is_free {
                self.notes.push(format!("Skipped the segments of {name} with id {id}: a later topic has that name."));
                continue;
            }
            if !known.is_some_and(|topic| topic.is_tiered() || is_newer) && !may_adopt(&id) {
                self.notes.push(format!(
                    "Skipped the segments of {name} with id {id}, which is not a tiered topic in the catalog. Unless it is \
                     another cluster's, --include-unlisted restores it."
                ));
                continue;
            }
            if known.is_none() {
                self.notes.push(format!(
                    "{name} is not in the catalog: it gets unlimited retention, and as many partitions as have segments."
                ));
                self.topics.insert(name.clone(), Topic::new(id, partitions, &[("local.retention.ms", "86400000")]));
            }
            if let Some(topic) = self.topics.get_mut(&name) {
                topic.partitions = topic.partitions.max(partitions);
                topic.configs.insert(tiered::KEY.into(), "true".into());
                for key in ["retention.ms", "retention.bytes"] {
                    topic.configs.entry(key.into()).or_insert_with(|| "-1".into());
                }
            }
            chosen.insert(name, segments);
        }
        chosen
    }

    /// An offset beyond the restored end is lowered to it. Otherwise its group would skip the next new records.
    fn add_groups(&mut self, catalog: BrokerCatalog) {
        let by_id: BTreeMap<_, _> =
            self.topics.iter().map(|(name, topic)| (topic.id.to_string(), (name, topic))).collect();
        for (group, topics) in catalog.groups {
            for (topic_id, offsets) in topics {
                let Some((name, topic)) = by_id.get(&topic_id) else { continue };
                for (partition, (offset, metadata)) in
                    offsets.into_iter().filter(|(it, _)| (0..topic.partitions).contains(it))
                {
                    let end = topic.logs.get(&partition).map_or(0, |log| log.end.0);
                    self.groups.entry(group.clone()).or_default().push(CommittedOffset {
                        topic: (*name).clone(),
                        partition,
                        offset: Offset(offset.min(end)),
                        metadata,
                        is_lowered: offset > end,
                    });
                }
            }
        }
    }

    /// Where the catalog lacks them. All nodes must arrive at the same ids, so those are fixed.
    fn add_internal_topics(&mut self, config: &Config) {
        let partitions = config.remote_log.as_ref().map_or(50, |remote| remote.topic_partitions);
        let unlimited = [("cleanup.policy", "delete"), ("retention.ms", "-1"), ("retention.bytes", "-1")];
        let metadata = Topic::new(Uuid(*b"restored-segment"), partitions, &unlimited);
        self.topics.entry(REMOTE_LOG_METADATA_TOPIC.into()).or_insert(metadata);
        if !self.groups.is_empty() {
            let compacted = [("cleanup.policy", "compact"), ("segment.bytes", "104857600")];
            let partitions = config.settings.number("offsets.topic.num.partitions");
            let offsets = Topic::new(Uuid(*b"restored-offsets"), partitions, &compacted);
            self.topics.entry(GROUP_METADATA_TOPIC.into()).or_insert(offsets);
        }
    }

    /// The id of a cluster that was formatted with `formatted_id` and restored by this plan. A broker that was not
    /// restored, or by another plan, would lead its partitions without their epochs and delete their remote segments.
    /// It has another id, so it cannot join.
    pub fn cluster_id(&self, formatted_id: &str) -> String {
        let fingerprint = self.assignments().fold(0, |crc, (name, topic, index, replicas)| {
            let log = topic.logs.get(&index).map(|log| (log.start, log.end, log.segments.len()));
            crc32c::crc32c_append(crc, format!("{name} {} {replicas:?} {log:?}", topic.id).as_bytes())
        });
        let mut id = Uuid::parse(formatted_id).unwrap_or(Uuid([1; 16]));
        let changed = crc32c::crc32c_append(fingerprint, formatted_id.as_bytes()) | 1;
        id.0[12..].iter_mut().zip(changed.to_be_bytes()).for_each(|(byte, change)| *byte ^= change);
        id.to_string()
    }

    /// Each partition with its replicas, the leader first, spread over the brokers in turn.
    pub fn assignments(&self) -> impl Iterator<Item = (&str, &Topic, i32, Vec<i32>)> {
        let partitions =
            self.topics.iter().flat_map(|(name, topic)| (0..topic.partitions).map(move |it| (name, topic, it)));
        partitions.enumerate().map(|(number, (name, topic, index))| {
            let replicas = self.brokers.iter().cycle().skip(number % self.brokers.len());
            (&**name, topic, index, replicas.take(topic.replication_factor.min(self.brokers.len())).copied().collect())
        })
    }
}
