//! Finds the topics and partitions of a lost history whose records are in the store, and which the recovered metadata lacks.

use super::metadata::Metadata;
use corelog_base::{TopicPartition, Uuid};
use corelog_log_dirs::tiered::{self, is_tiered};
use corelog_metadata::MetadataImage;
use corelog_metadata::recovery::is_held;
use corelog_remote_storage::{ErrorKind, RemoteStorage, StorageError, catalog};
use corelog_ring::runtime;
use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// A topic's last partition that has objects.
struct StoredTopic {
    id: Uuid,
    last: TopicPartition,
}

impl StoredTopic {
    fn why_unserved(&self, image: &MetadataImage) -> Option<&'static str> {
        match image.topic_by_id(&self.id) {
            None => Some("records of a topic that the recovered metadata lacks"),
            Some(topic) if !is_tiered(image, &topic.name) => Some("records of a topic that is not tiered now"),
            Some(topic) if topic.partition(self.last.partition).is_none() => {
                Some("records of partitions that the recovered metadata lacks")
            }
            Some(_) => None,
        }
    }
}

/// What was not served when this broker listed the store during the hold. `None` until then.
#[derive(Default)]
pub(super) struct UnservedTopics(Mutex<Option<Vec<StoredTopic>>>);

impl UnservedTopics {
    fn topics(&self) -> MutexGuard<'_, Option<Vec<StoredTopic>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Those that `image` still does not serve, each with the reason. `None` until the store has answered.
    pub(super) fn in_image(&self, image: &MetadataImage) -> Option<Vec<(TopicPartition, &'static str)>> {
        Some(self.topics().as_ref()?.iter().filter_map(|it| Some((it.last.clone(), it.why_unserved(image)?))).collect())
    }
}

impl Metadata {
    pub(super) async fn find_unserved_topics_in_each_hold(self) {
        loop {
            if !self.shard.with_image(is_held) {
                self.logs.unserved.topics().take();
            } else if self.logs.unserved.topics().is_none() {
                let found = self.find_unserved_topics().await;
                let has_failed = found.is_none();
                *self.logs.unserved.topics() = found;
                if has_failed {
                    runtime::sleep(RETRY_PAUSE).await;
                }
                continue;
            }
            self.shard.image_taken.listen().await;
        }
    }

    /// `None` if the store does not answer, which the check of its owner reports.
    async fn find_unserved_topics(&self) -> Option<Vec<StoredTopic>> {
        let image = self.shard.image();
        let is_in_use = self.logs.ownership.generation().is_some() || tiered::topics(&image).next().is_some();
        if !is_in_use || !self.is_own_store().await.ok()? {
            return Some(Vec::new());
        }
        let mut found = match unserved_topics(&self.logs.storage, &image, &self.shard.shared.identity.cluster_id).await
        {
            Err(error) if error.kind == ErrorKind::Unlistable => Vec::new(),
            found => {
                found.inspect_err(|error| tracing::warn!("cannot look for a lost history's topics: {error}")).ok()?
            }
        };
        let orders = &self.shard.remote.deletion_orders;
        orders.load(super::working_dirs(&self.shard)).await;
        found.retain(|topic| !orders.contains(&topic.id));
        Some(found)
    }
}

async fn unserved_topics(
    storage: &RemoteStorage,
    image: &MetadataImage,
    cluster_id: &str,
) -> Result<Vec<StoredTopic>, StorageError> {
    let mut topics = storage.list_topics().await?;
    let is_known = |id: &Uuid| image.topic_by_id(id).is_some();
    if !topics.iter().all(|(_, id)| is_known(id)) {
        let related = related_topics(storage, image, cluster_id).await?;
        topics.retain(|(_, id)| is_known(id) || related.contains(id));
    }
    let mut found = Vec::new();
    for (name, id) in topics {
        let last = storage.list_partitions(&name, id).await?.into_iter().max();
        let topic = last.map(|last| StoredTopic { id, last: TopicPartition::new(name, last) });
        found.extend(topic.filter(|topic| topic.why_unserved(image).is_some()));
    }
    Ok(found)
}

/// The topics in this cluster's catalogs, and in those that share a topic with `image`. Any other may be of an unrelated cluster
/// under the same prefix.
async fn related_topics(
    storage: &RemoteStorage,
    image: &MetadataImage,
    cluster_id: &str,
) -> Result<BTreeSet<Uuid>, StorageError> {
    let mut related = BTreeSet::new();
    let look = |version: catalog::Stored<catalog::ClusterCatalog>| {
        // Restores of different clusters may share the ids of internal topics.
        let own = version.content.topics.iter().filter(|(name, _)| !name.starts_with("__"));
        let ids = Vec::from_iter(own.filter_map(|(_, topic)| Uuid::parse(&topic.id)));
        if version.content.cluster_id == cluster_id || ids.iter().any(|id| image.topic_by_id(id).is_some()) {
            related.extend(ids);
        }
    };
    catalog::for_each_cluster_version(storage, look).await?;
    Ok(related)
}
