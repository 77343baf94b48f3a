//! Acknowledgements on the owner: answered when they are persisted.

use super::persist::{Written, persist};
use super::{Shard, ShareError, share_settings};
use corelog_base::local::{Receiver, join_all};
use corelog_base::{ErrorCode, Instant, TopicIdPartition};
use corelog_coordinator::share::Key;
use corelog_coordinator::share_partition::{AcknowledgeError, AcknowledgementBatch};
use std::rc::Rc;
use std::sync::Arc;

/// Who acknowledges.
#[derive(Clone, Debug)]
pub struct Acknowledge {
    /// The group.
    pub group: Arc<str>,
    /// The member.
    pub member: Arc<str>,
}

/// Takes the acknowledgements of partitions of this core at once; their outcomes come when they are persisted.
pub fn share_acknowledge(
    shard: Rc<Shard>,
    who: &Acknowledge,
    items: Vec<(usize, TopicIdPartition, Vec<AcknowledgementBatch>)>,
) -> impl Future<Output = Vec<(usize, Result<(), ShareError>)>> + use<> {
    let now = shard.now().mono;
    let outcomes = items.into_iter().map(|(slot, id, batches)| {
        let taken = take(&shard, who, id, &batches, now);
        Box::pin(async move {
            let outcome = match taken {
                Ok(Some(written)) => written.await.unwrap_or(Err(ErrorCode::NotLeaderOrFollower.into())),
                other => other.map(drop),
            };
            (slot, outcome)
        })
    });
    join_all(outcomes.collect())
}

fn take(
    shard: &Rc<Shard>,
    who: &Acknowledge,
    id: TopicIdPartition,
    batches: &[AcknowledgementBatch],
    now: Instant,
) -> Result<Option<Receiver<Written>>, ShareError> {
    let queue = shard.share_queues.queues.borrow().get(&Key::new(&who.group, id)).cloned();
    let queue = queue.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let settings = share_settings(shard, &who.group);
    let taken = queue.with(|share| {
        share.set_limits(super::fetch::limits(&settings));
        share.acknowledge(&who.member, batches, now)
    });
    let write = taken.ok_or_else(|| queue.ended().unwrap_or(ErrorCode::LeaderNotAvailable))?.map_err(refused)?;
    shard.stats.share.took(batches);
    Ok(write.map(|write| persist(shard, &queue, write)))
}

fn refused(error: AcknowledgeError) -> ShareError {
    match error {
        AcknowledgeError::InvalidRequest(text) => ShareError { error: ErrorCode::InvalidRequest, message: Some(text) },
        AcknowledgeError::InvalidRecordState(text) => {
            ShareError { error: ErrorCode::InvalidRecordState, message: Some(text.to_owned()) }
        }
    }
}
