//! What the schema registry needs beyond a client: to be asked by the server, to forward, and a fenced append.

use super::LocalNode;
use crate::api::registry_request_data;
use crate::router::{self, Item};
use crate::shard::Shard;
use crate::shard::registry::{self, SchemaRegistry, ValidationError};
use bytes::Bytes;
use corelog_base::{BrokerId, ErrorCode, Instant, LeaderEpoch, Offset, TopicIdPartition};
use corelog_cluster::peer::envelope::{self, Origin};
use corelog_cluster::peer::{Cause, PeerError};
use corelog_log::{AppendOrigin, Verification};
use corelog_protocol::messages::EnvelopeResponse;
use corelog_record::schema_id::SchemaId;
use std::rc::Rc;
use std::time::Duration;

/// Batches that were decided on the log up to `end`, by its leader in `epoch`.
#[derive(Clone, Debug)]
pub struct FencedAppend {
    /// The partition.
    pub id: TopicIdPartition,
    /// This node must lead the partition in this epoch.
    pub epoch: LeaderEpoch,
    /// The log must end here.
    pub end: Offset,
    /// Appended together.
    pub batches: Bytes,
    /// For the commit.
    pub deadline: Instant,
}

/// Why a [`FencedAppend`] is not known to be committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FencedAppendError {
    /// Nothing was appended: the epoch or the log's end is another.
    #[error("the partition has another leader epoch, or newer records")]
    Fenced,
    /// Nothing was appended.
    #[error("{0}")]
    Refused(ErrorCode),
    /// The batches were appended, and may yet be committed.
    #[error("{0}")]
    Unconfirmed(ErrorCode),
}

impl LocalNode {
    /// On the first core: validations and forwarded changes go to the registry that `find` returns.
    pub fn serve_schemas(&self, find: fn(&Self) -> Rc<dyn SchemaRegistry>) {
        let ready = self.ready.clone();
        let find = move |shard| find(&Self::new(shard, ready.clone()));
        self.shard.local_services.schema_registry.get_or_init(|| Box::new(find));
    }

    /// Sends `request` to the registry of `broker`, which serves it as `origin`.
    pub async fn forward_to_registry(
        &self,
        broker: BrokerId,
        origin: &Origin,
        request: &[u8],
        timeout: Duration,
    ) -> Result<EnvelopeResponse, PeerError> {
        let wrapped = envelope::wrap_bytes(origin, registry_request_data(&self.shared().identity, request));
        let wrapped = wrapped.map_err(|error| PeerError { node: None, cause: Cause::from(error) })?;
        self.shard.cluster.send_to_broker(&self.shard, broker, &wrapped, timeout).await
    }

    /// Whether `topic` would take a record whose key and value name these schemas.
    pub async fn validate_schemas(&self, topic: &str, ids: [SchemaId; 2]) -> Result<(), ValidationError> {
        registry::validate_record(&self.shard, topic, ids).await
    }

    /// Appends and waits for the commit. The conditions are checked in the same step as the append.
    pub async fn append_fenced(&self, append: FencedAppend) -> Result<(), FencedAppendError> {
        let items = vec![Item { slot: 0, id: append.id, ask: append }];
        let answers = router::ask(&self.shard, items, 1, |owner, mut items| async move {
            let Some(item) = items.pop() else { return Vec::new() };
            vec![(item.slot, append_here(&owner, item.ask).await)]
        });
        answers.await.pop().flatten().unwrap_or(Err(FencedAppendError::Unconfirmed(ErrorCode::NotLeaderOrFollower)))
    }
}

async fn append_here(shard: &Rc<Shard>, append: FencedAppend) -> Result<(), FencedAppendError> {
    let FencedAppend { id, epoch, end, batches, deadline } = append;
    if !shard.partition(&id).is_some_and(|it| it.leads() == Some(epoch) && it.end_offset() == end) {
        return Err(FencedAppendError::Fenced);
    }
    let appending = shard.append_internal(&id, batches, (AppendOrigin::Coordinator, Verification::Off), deadline);
    if !appending.is_accepted() {
        return Err(FencedAppendError::Refused(appending.error()));
    }
    match appending.finish().await.error {
        ErrorCode::None => Ok(()),
        error => Err(FencedAppendError::Unconfirmed(error)),
    }
}
