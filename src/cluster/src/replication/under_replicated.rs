//! The partitions that this broker leads and that have a replica outside the ISR.
//!
//! Only these can be waiting for a broker that is fenced, shuts down or registers again: the controller removes such a
//! broker from every ISR, which changes the other partitions anyway.

use corelog_base::{BrokerId, TopicIdPartition, Uuid};
use corelog_metadata::PartitionRegistration;
use std::collections::{BTreeMap, BTreeSet};

/// Those of one shard, by topic id.
#[derive(Debug, Default)]
pub struct UnderReplicated(BTreeMap<Uuid, BTreeSet<i32>>);

impl UnderReplicated {
    /// Takes a partition's new registration on broker `node`.
    pub fn update(&mut self, id: TopicIdPartition, registration: &PartitionRegistration, node: BrokerId) {
        if registration.leader == node && registration.isr.len() < registration.replicas.len() {
            self.0.entry(id.topic_id).or_default().insert(id.partition);
        } else if let Some(partitions) = self.0.get_mut(&id.topic_id) {
            partitions.remove(&id.partition);
        }
    }

    /// Forgets deleted topics.
    pub fn remove_topics(&mut self, topic_ids: impl Iterator<Item = Uuid>) {
        topic_ids.for_each(|id| _ = self.0.remove(&id));
    }

    /// Looks each partition up, and forgets those that are no longer on this shard.
    pub fn resolve<T>(&mut self, look_up: impl Fn(&TopicIdPartition) -> Option<T>) -> Vec<T> {
        let mut found = Vec::new();
        self.0.retain(|&topic_id, partitions| {
            partitions.retain(|&partition| {
                look_up(&TopicIdPartition { topic_id, partition }).map(|it| found.push(it)).is_some()
            });
            !partitions.is_empty()
        });
        found
    }
}
