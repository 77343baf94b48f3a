//! Initializes a share partition from its stored state, or from the group's offset reset policy
//! (`SharePartition.maybeInitialize`), then watches its acquisition locks.

use super::dead_letters::write_due_dead_letters;
use super::persist::{mapped, persist};
use super::queue::Queue;
use super::{Shard, share_settings};
use crate::partition::{EARLIEST, LATEST};
use crate::partition::{OffsetAsk, Partition, Reader};
use crate::shard::coordination::ask_share_coordinator;
use crate::shard::remote::search_both_tiers;
use corelog_base::{ErrorCode, Offset};
use corelog_config::ShareOffsetReset;
use corelog_coordinator::share::{Answer, Request};
use corelog_coordinator::share_partition::SharePartition;
use corelog_ring::{clock, runtime};
use std::rc::Rc;

/// Short, because the partition is held meanwhile. A download goes on into the cache for the next attempt.
const REMOTE_SEARCH_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(3);

pub(super) fn start_queue(shard: &Rc<Shard>, queue: Rc<Queue>, partition: &Rc<Partition>) {
    let (shard, partition) = (shard.clone(), Rc::downgrade(partition));
    runtime::spawn(async move {
        // Asked for again while the coordinator is loading or its topic is being created.
        let request = Request::Read(queue.key.clone(), queue.epoch.0);
        let state = ask_share_coordinator(&shard, request, || queue.ended().is_none()).await;
        let Some(partition) = partition.upgrade() else {
            return shard.share_queues.end(&queue, ErrorCode::NotLeaderOrFollower);
        };
        let begun = match state {
            Answer::Refused(refusal) => Err(mapped(refusal.error)),
            state => begin_at(&shard, &queue, &partition, state).await,
        };
        drop(partition);
        match begun {
            Ok(begun) => {
                queue.activate(begun);
                write_due_dead_letters(&shard, &queue);
                watch_locks(&shard, queue).await;
            }
            // The next fetch tells it, and the one after begins anew.
            Err(error) => queue.end(error),
        }
    })
    .detach();
}

async fn begin_at(
    shard: &Shard,
    queue: &Queue,
    partition: &Partition,
    state: Answer,
) -> Result<SharePartition, ErrorCode> {
    let Answer::State(state_epoch, start, batches) = state else { return Err(ErrorCode::UnknownServerError) };
    queue.state_epoch.set(state_epoch);
    let settings = share_settings(shard, &queue.key.group);
    let start = if start == -1 { first_offset(shard, partition, settings.auto_offset_reset).await? } else { start };
    let limits = super::fetch::limits(&settings);
    SharePartition::new(limits, Offset(start), &batches).ok_or_else(|| {
        tracing::error!(
            topic = %partition.name.topic, group = &*queue.key.group, partition = %partition.name, start,
            "cannot load the share partition: its stored state is inconsistent"
        );
        ErrorCode::UnknownServerError
    })
}

/// Where consumption begins.
async fn first_offset(shard: &Shard, partition: &Partition, reset: ShareOffsetReset) -> Result<i64, ErrorCode> {
    let timestamp = match reset {
        ShareOffsetReset::Latest => LATEST,
        ShareOffsetReset::Earliest => EARLIEST,
        ShareOffsetReset::ByDuration(ms) => (clock::now().wall.0 - ms).max(0),
    };
    let found = lookup(shard, partition, timestamp).await?;
    // Nothing is that young: what comes is.
    if found == -1 { lookup(shard, partition, LATEST).await } else { Ok(found) }
}

/// Frees what is held too long, until the queue ends.
async fn watch_locks(shard: &Rc<Shard>, queue: Rc<Queue>) {
    while queue.ended().is_none() {
        let listener = queue.timer.listen();
        let now = shard.now().mono;
        match queue.next_deadline() {
            Some(at) if at <= now => {
                if let Some(write) = queue.with(|partition| partition.expire(now)).flatten() {
                    let records = write.batches.iter().map(|batch| batch.last.0.abs_diff(batch.first.0) + 1);
                    shard.stats.share.locks_timed_out.update(|n| n + records.sum::<u64>());
                    drop(persist(shard, &queue, write));
                    queue.watches.fire();
                }
            }
            Some(at) => futures_lite::future::or(runtime::sleep_until(at), listener).await,
            None => listener.await,
        }
    }
}

async fn lookup(shard: &Shard, partition: &Partition, timestamp: i64) -> Result<i64, ErrorCode> {
    let ask =
        OffsetAsk { timestamp, current_leader_epoch: corelog_base::LeaderEpoch::UNKNOWN, reader: Reader::Consumer };
    let answer = match ask.is_search() && partition.is_tiered() {
        true => search_both_tiers(shard, partition.id, ask, clock::mono().plus(REMOTE_SEARCH_TIMEOUT)).await,
        false => partition.list_offset(ask).await,
    };
    match answer.error {
        ErrorCode::None => Ok(answer.offset),
        // A new leader's high watermark is catching up, or the remote tier is. Share consumers retry only the last code.
        ErrorCode::OffsetNotAvailable | ErrorCode::ReplicaNotAvailable | ErrorCode::RequestTimedOut => {
            Err(ErrorCode::NotLeaderOrFollower)
        }
        error => Err(error),
    }
}
