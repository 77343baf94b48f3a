//! Initializes a share partition from its stored state, or from the group's offset reset policy
//! (`SharePartition.maybeInitialize`), then watches its acquisition locks.

use super::Shard;
use super::persist::mapped;
use super::queue::Queue;
use crate::partition::{OffsetAsk, Partition, Reader};
use crate::shard::coordination::ask_share_coordinator;
use corelog_base::{ErrorCode, Offset};
use corelog_config::ShareOffsetReset;
use corelog_coordinator::share::{Answer, Request};
use corelog_coordinator::share_partition::SharePartition;
use corelog_ring::runtime;
use std::rc::Rc;

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

impl Shard {
    pub(super) fn start_queue(self: &Rc<Self>, queue: Rc<Queue>, partition: &Rc<Partition>) {
        let (shard, partition) = (self.clone(), Rc::downgrade(partition));
        runtime::spawn(async move {
            let state = shard.read_state(&queue).await;
            let Some(partition) = partition.upgrade() else {
                return shard.drop_queue(&queue, ErrorCode::NotLeaderOrFollower);
            };
            let begun = match state {
                Ok(state) => shard.begin_at(&queue, &partition, state).await,
                Err(error) => Err(error),
            };
            drop(partition);
            match begun {
                Ok(begun) => {
                    queue.activate(begun);
                    shard.watch_locks(queue).await;
                }
                // The next fetch tells it, and the one after begins anew.
                Err(error) => queue.end(error),
            }
        })
        .detach();
    }

    /// The state, asked for again while the coordinator is loading or its topic is being created.
    async fn read_state(self: &Rc<Self>, queue: &Queue) -> Result<Answer, ErrorCode> {
        let request = Request::Read(queue.key.clone(), queue.epoch.0);
        match ask_share_coordinator(self, request, || queue.ended().is_none()).await {
            Answer::Refused(refusal) => Err(mapped(refusal.error)),
            answer => Ok(answer),
        }
    }

    async fn begin_at(&self, queue: &Queue, partition: &Partition, state: Answer) -> Result<SharePartition, ErrorCode> {
        let Answer::State(state_epoch, start, batches) = state else { return Err(ErrorCode::UnknownServerError) };
        queue.state_epoch.set(state_epoch);
        let settings = self.share_settings(&queue.key.group);
        let start = if start == -1 { self.first_offset(partition, settings.auto_offset_reset).await? } else { start };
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
    async fn first_offset(&self, partition: &Partition, reset: ShareOffsetReset) -> Result<i64, ErrorCode> {
        let timestamp = match reset {
            ShareOffsetReset::Latest => LATEST,
            ShareOffsetReset::Earliest => EARLIEST,
            ShareOffsetReset::ByDuration(ms) => (self.now().wall.0 - ms).max(0),
        };
        let found = lookup(partition, timestamp).await?;
        // Nothing is that young: what comes is.
        if found == -1 { lookup(partition, LATEST).await } else { Ok(found) }
    }

    /// Frees what is held too long, until the queue ends.
    async fn watch_locks(self: &Rc<Self>, queue: Rc<Queue>) {
        while queue.ended().is_none() {
            let listener = queue.timer.listen();
            let now = self.now().mono;
            match queue.next_deadline() {
                Some(at) if at <= now => {
                    if let Some(write) = queue.with(|partition| partition.expire(now)).flatten() {
                        let records = write.batches.iter().map(|batch| batch.last.0.abs_diff(batch.first.0) + 1);
                        self.stats.share.timed_out(records.sum());
                        drop(self.persist(&queue, write));
                        queue.watches.fire();
                    }
                }
                Some(at) => futures_lite::future::or(runtime::sleep_until(at), listener).await,
                None => listener.await,
            }
        }
    }
}

async fn lookup(partition: &Partition, timestamp: i64) -> Result<i64, ErrorCode> {
    let ask =
        OffsetAsk { timestamp, current_leader_epoch: corelog_base::LeaderEpoch::UNKNOWN, reader: Reader::Consumer };
    let answer = partition.list_offset(ask).await;
    match answer.error {
        ErrorCode::None => Ok(answer.offset),
        // A new leader's high watermark is catching up. Share consumers retry only the second code.
        ErrorCode::OffsetNotAvailable => Err(ErrorCode::NotLeaderOrFollower),
        error => Err(error),
    }
}
