//! Acknowledgements on the owner: answered when they are persisted.

use super::persist::{Written, persist};
use super::{Shard, ShareError, share_settings};
use corelog_base::local::{self, join_all};
use corelog_base::{ErrorCode, TopicIdPartition};
use corelog_coordinator::share::Key;
use corelog_coordinator::share_partition::{AcknowledgeError, AcknowledgementBatch};
use std::future::Future;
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
    let taken: Vec<_> = items
        .into_iter()
        .map(|(slot, id, ask)| {
            let key = Key::new(&who.group, id);
            let queue = shard.share_queues.queues.borrow().get(&key).cloned();
            let Some(queue) = queue else { return (slot, Err(ErrorCode::UnknownTopicOrPartition.into())) };
            let settings = share_settings(&shard, &who.group);
            let taken = queue.with(|share| {
                share.set_limits(super::fetch::limits(&settings));
                share.acknowledge(&who.member, &ask, now)
            });
            let outcome = match taken {
                None => Err(queue.ended().unwrap_or(ErrorCode::LeaderNotAvailable).into()),
                Some(Err(error)) => Err(refused(error)),
                Some(Ok(write)) => {
                    shard.stats.share.took(&ask);
                    Ok(write.map(|write| persist(&shard, &queue, write)))
                }
            };
            (slot, outcome)
        })
        .collect();
    let outcome = |(slot, taken): (usize, Result<Option<_>, ShareError>)| async move {
        let taken: Result<Option<local::Receiver<Written>>, ShareError> = taken;
        let outcome = match taken {
            Ok(Some(written)) => written.await.unwrap_or(Err(ErrorCode::NotLeaderOrFollower.into())),
            Ok(None) => Ok(()),
            Err(error) => Err(error),
        };
        (slot, outcome)
    };
    join_all(taken.into_iter().map(|taken| Box::pin(outcome(taken))).collect())
}

fn refused(error: AcknowledgeError) -> ShareError {
    match error {
        AcknowledgeError::InvalidRequest(text) => ShareError { error: ErrorCode::InvalidRequest, message: Some(text) },
        AcknowledgeError::InvalidRecordState(text) => {
            ShareError { error: ErrorCode::InvalidRecordState, message: Some(text.to_owned()) }
        }
    }
}
