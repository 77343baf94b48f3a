//! Following the metadata: opening the partitions this core gained, closing those it lost.

use super::coordination::transactions::transaction_version;
use super::maintenance::cleaner::wake_cleaner;
use super::maintenance::flush::flush;
use super::opening::open_logs;
use super::security::quotas::take_quotas;
use super::settings::{TRANSACTION_TOPICS, flushes_transactions};
use super::{Shard, removal};
use corelog_base::{ErrorCode, TopicIdPartition, TopicPartition};
use corelog_config::TopicConfig;
use corelog_metadata::{MetadataDelta, MetadataImage, ResourceType};
use corelog_ring::runtime;
use std::collections::{HashMap, HashSet};
use std::rc::Rc;
use std::sync::Arc;

/// Partitions that take new settings before others have their turn on this core.
const RECONFIGURED_AT_ONCE: usize = 100;

impl Shard {
    /// Reads the current image without touching its reference count, which all cores share.
    pub fn with_image<T>(&self, read: impl FnOnce(&MetadataImage) -> T) -> T {
        read(&self.image.borrow())
    }

    /// Takes a newer image: `delta` says what differs from the one before. All cores have already removed the logs
    /// whose names it gives to new topics.
    pub async fn take_image(self: &Rc<Self>, image: Arc<MetadataImage>, delta: &MetadataDelta) {
        let node = self.shared.identity.node_id;
        let resettled = self.take_settings(&image, delta).await;
        let has_new_rule = (resettled || !delta.brokers.is_empty()) && self.take_sync_rule(&image);
        let (mut gained, mut reassigned) = (Vec::new(), Vec::new());
        // By id first: all cores would contend for the reference counts of names and registrations.
        for id in delta.changed_partition_ids().filter(|id| self.placement.owner_of(id) == self.index) {
            let Some((topic, registration)) = image.topic_by_id(&id.topic_id).zip(image.partition(&id)) else {
                continue;
            };
            let (name, registration) = (TopicPartition::new(topic.name.clone(), id.partition), registration.clone());
            let is_replica = registration.replicas.contains(&node);
            reassigned.extend((!is_replica).then(|| (id, name.clone())));
            match self.partition(&id) {
                // It is deleted below. With the new leader epoch, its fetches could count for a later assignment.
                Some(partition) if !is_replica && partition.follows().is_some() => {}
                Some(partition) => {
                    // The removed replica may have been the only one with the last records on its disk.
                    if is_replica && partition.loses_replica(&registration) {
                        runtime::spawn_background(flush(self.clone(), partition.clone())).detach();
                    }
                    self.replication.apply_registration(self, &partition, registration);
                }
                None if !is_replica || (self.is_member() && self.replicas.is_offline(&id)) => {}
                None => gained.push((id, name, registration)),
            }
        }
        open_logs(self, &image, gained).await;
        let version = transaction_version(&self.image());
        take_quotas(self, &image);
        let reconfigured = reconfigured_topics(&self.image(), &image, delta);
        *self.image.borrow_mut() = image;
        // A metrics scrape drops the counts of topics that the image lacks, so the ledger takes them first.
        delta.deleted_topics().for_each(|(id, name)| self.shared.ledger.keep_deleted_topic(&self.stats, id, name));
        if version != transaction_version(&self.image()) {
            self.coordinators.configure_transactions(self);
        }
        if resettled {
            self.coordinators.configure_groups(self);
        }
        if self.is_member() {
            self.replication.take_image(self, delta, resettled);
        }
        self.reconfigure(reconfigured, resettled || has_new_rule).await;
        removal::remove(self, delta.deleted_partitions(), ErrorCode::UnknownTopicOrPartition).await;
        removal::remove(self, reassigned.into_iter(), ErrorCode::NotLeaderOrFollower).await;
        self.coordinators.follow_leadership(self);
        self.coordinators.take_image(self, delta);
        self.image_taken.notify();
    }

    /// Changed settings of topics, and the broker's where topics take theirs from it, hold from the next append on.
    async fn reconfigure(self: &Rc<Self>, topics: HashSet<&str>, all: bool) {
        if topics.is_empty() && !all {
            return;
        }
        let image = self.image();
        let mut known: HashMap<Arc<str>, TopicConfig> = HashMap::new();
        // By id: a partition that the stop closes meanwhile must not be held.
        let ids: Vec<_> = if all {
            self.replicas.open().keys().copied().collect()
        } else {
            let changed = topics.iter().filter_map(|name| image.topic_by_name(name));
            let ids = changed.flat_map(|topic| {
                topic.partitions.keys().map(|&partition| TopicIdPartition { topic_id: topic.id, partition })
            });
            ids.filter(|id| self.replicas.open().contains_key(id)).collect()
        };
        for (done, id) in ids.into_iter().enumerate() {
            let Some(partition) = self.partition(&id) else { continue };
            let topic = &partition.name.topic;
            let settings = known.entry(topic.clone()).or_insert_with(|| self.topic_config(&image, topic));
            partition.reconfigure(
                self.log_config(settings),
                settings.min_insync_replicas,
                self.maintenance.flusher.sync_rule(),
            );
            self.maintenance.flusher.flush_as_asked(self, &partition);
            self.replication.fetchers.assign(self, id);
            drop(partition);
            if done % RECONFIGURED_AT_ONCE == RECONFIGURED_AT_ONCE - 1 {
                runtime::yield_now().await;
            }
        }
        wake_cleaner(self);
    }
}

fn reconfigured_topics<'a>(
    before: &MetadataImage,
    image: &MetadataImage,
    delta: &'a MetadataDelta,
) -> HashSet<&'a str> {
    let mut topics: HashSet<&str> =
        delta.changed_configs().filter(|(kind, _)| *kind == ResourceType::Topic).map(|(_, name)| name).collect();
    let has_changed = |name: &str| flushes_transactions(before, name) != flushes_transactions(image, name);
    if topics.iter().any(|name| has_changed(name)) || delta.deleted_topics().any(|(_, name)| has_changed(name)) {
        topics.extend(TRANSACTION_TOPICS);
    }
    topics
}
