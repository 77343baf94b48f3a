//! The log start offsets in the store's catalog. After a recovery they show which missing segments were deleted on purpose.

use super::metadata::Metadata;
use corelog_base::local::Lock;
use corelog_base::{Offset, TopicIdPartition, Uuid};
use corelog_remote_storage::catalog::{self, BrokerCatalog, Subject};
use corelog_remote_storage::{ErrorKind, RemoteStorage, StorageError};
use corelog_ring::runtime;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

/// The partitions that resume together share one read.
const KEPT_FOR: Duration = Duration::from_secs(60);

/// Each with the generation of its owner.
type Starts = BTreeMap<TopicIdPartition, (u32, Offset)>;

/// On the first core.
#[derive(Default)]
pub(super) struct RecordedStarts {
    reading: Lock,
    starts: RefCell<Option<Starts>>,
}

impl Metadata {
    /// The highest that a broker of the latest owner has recorded.
    pub(super) async fn recorded_start(&self, id: TopicIdPartition) -> Result<Offset, String> {
        let recorded = &self.shard.remote.recorded_starts;
        let _turn = recorded.reading.lock().await;
        if recorded.starts.borrow().is_none() {
            let starts = match read(&self.logs.storage).await {
                // The credentials need not allow a listing.
                Err(error) if error.kind == ErrorKind::Misconfigured => Starts::new(),
                read => read.map_err(|error| error.to_string())?,
            };
            recorded.starts.replace(Some(starts));
            let shard = self.shard.clone();
            runtime::spawn_background(async move {
                runtime::sleep(KEPT_FOR).await;
                shard.remote.recorded_starts.starts.take();
            })
            .detach();
        }
        Ok(recorded.starts.borrow().as_ref().and_then(|it| it.get(&id)).map_or(Offset::ZERO, |(_, start)| *start))
    }
}

async fn read(storage: &RemoteStorage) -> Result<Starts, StorageError> {
    let mut starts = Starts::new();
    let series = catalog::list(storage).await?;
    for (_, objects) in series.iter().filter(|(subject, _)| matches!(subject, Subject::Broker { .. })) {
        let Some(version) = catalog::newest(storage, objects, i64::MAX, &mut Vec::new()).await? else { continue };
        let merge = move || {
            let generation = version.generation;
            let topics = version.parse::<BrokerCatalog>().into_iter().flat_map(|it| it.content.log_starts);
            for (topic_id, offsets) in topics.filter_map(|(id, offsets)| Some((Uuid::parse(&id)?, offsets))) {
                for (partition, offset) in offsets {
                    let known = starts.entry(TopicIdPartition { topic_id, partition }).or_default();
                    *known = (generation, Offset(offset)).max(*known);
                }
            }
            starts
        };
        starts = runtime::blocking_in_background(merge).await;
    }
    Ok(starts)
}
