//! A follower's fetch session, on the core of its connection.
//!
//! It ends with the connection and takes no slot, so consumers cannot crowd followers out. Its partitions are kept by the
//! cores that own them (`follower_reads`), and only cores on which something happened are asked.

use super::admission::REFRESHES_PER_SESSION;
use super::follower_pipeline::FollowerPipeline;
use super::follower_reads::{
    FollowerRequest, PartitionResult, PartitionUpdate, Round, RoundResult, SessionKey, read_for_session,
};
use crate::shard::fetch_session::next_epoch;
use crate::shard::fetch_watch::{FetchWatch, Report};
use crate::shard::placement::locations::Owners;
use crate::shard::{Shard, ShardIndex};
use corelog_base::local::join_all;
use corelog_base::{Instant, TopicIdPartition};
use corelog_ring::{clock, runtime};
use futures_lite::future::or;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How often within `replica.lag.time.max.ms` the progress of idle partitions is recorded.
const REFRESHES_PER_LAG_TIME: u32 = 8;
/// How often a busy session sends the high watermarks of partitions without new records. In every response they would
/// double its entries.
const HIGH_WATERMARK_INTERVAL: Duration = Duration::from_millis(100);
/// Room for the updates of a usual request, in one allocation.
const USUAL_UPDATES: usize = 16;

/// Sorted by partition.
type Results = Vec<PartitionResult>;

#[derive(Default)]
struct Owner {
    updates: Vec<PartitionUpdate>,
    /// It has to be asked in the next round.
    due: bool,
    /// It has to be asked in the next round that sends high watermarks.
    has_deferred: bool,
}

impl Owner {
    /// True where the response must not wait.
    fn take_result(&mut self, mut read: RoundResult, results: &mut Results) -> bool {
        (self.due, self.has_deferred) = (read.pending, read.deferred);
        if results.is_empty() {
            *results = read.results;
        } else {
            results.append(&mut read.results);
        }
        read.urgent
    }
}

/// Sorts by partition, and keeps the last result of each.
fn keep_latest<T>(results: &mut Vec<(TopicIdPartition, T)>) {
    results.sort_by_key(|(id, _)| *id);
    results.dedup_by(|later, earlier| {
        let is_same = later.0 == earlier.0;
        if is_same {
            std::mem::swap(later, earlier);
        }
        is_same
    });
}

/// See the module.
pub struct FollowerSession {
    /// The session id on the wire.
    pub id: i32,
    /// The epoch that the next request must have, unless `pipeline` checks that.
    pub epoch: i32,
    /// Where the follower keeps several requests in flight.
    pub pipeline: Option<Rc<FollowerPipeline>>,
    shard: Rc<Shard>,
    key: SessionKey,
    watch: FetchWatch,
    owners: BTreeMap<ShardIndex, Owner>,
    /// The table that assigned its partitions to `owners`. After a move it is out of date until the next round.
    placed_by: Arc<Owners>,
    refreshed_at: Option<Instant>,
    high_watermarks_due: Instant,
}

impl FollowerSession {
    /// A session without partitions.
    pub fn new(shard: &Rc<Shard>, id: i32, is_pipelined: bool) -> Self {
        let mut watch = FetchWatch::new(shard, Report::Cores);
        let (key, owners) = (watch.id(shard), BTreeMap::new());
        let placed_by = shard.placement.locations.owners();
        Self {
            id,
            epoch: 0,
            pipeline: is_pipelined.then(|| Rc::new(FollowerPipeline::new(id))),
            shard: shard.clone(),
            key,
            watch,
            owners,
            placed_by,
            refreshed_at: None,
            high_watermarks_due: Instant::default(),
        }
    }

    /// Adds, changes or removes a partition with the next fetch.
    pub fn update(&mut self, update: PartitionUpdate) {
        let owner = self.owners.entry(self.placed_by.of(&update.id)).or_default();
        if owner.updates.is_empty() {
            owner.updates.reserve(USUAL_UPDATES);
        }
        owner.updates.push(update);
        owner.due = true;
    }

    /// The owner of each partition that the request updates, or else each owner once.
    pub fn cores_in_use(&self) -> impl Iterator<Item = ShardIndex> {
        let least = usize::from(self.owners.values().all(|owner| owner.updates.is_empty()));
        self.owners.iter().flat_map(move |(core, owner)| std::iter::repeat_n(*core, owner.updates.len().max(least)))
    }

    /// Gives the partitions that have changed their core to their new owners.
    async fn follow_moves(&mut self) {
        self.placed_by = self.shard.placement.locations.owners();
        let calls = self.owners.keys().map(|core| {
            let (key, placed_by) = (self.key, self.placed_by.clone());
            self.shard.call(*core, move |owner| {
                std::future::ready(owner.replication.sessions.take_moved(key, &placed_by, owner.index))
            })
        });
        let answers = join_all(calls.collect()).await;
        let (mut updates, mut unsent) = (Vec::new(), Vec::new());
        for ((core, owner), answer) in std::mem::take(&mut self.owners).into_iter().zip(answers) {
            let (moved, has_more) = answer.unwrap_or_default();
            updates.extend(moved);
            unsent.extend(owner.updates);
            if has_more {
                self.owners.insert(core, Owner { updates: Vec::new(), ..owner });
            } else {
                self.leave(core);
            }
        }
        // The request's own updates are the newer ones.
        updates.into_iter().chain(unsent).for_each(|update| self.update(update));
    }

    fn leave(&self, owner: ShardIndex) {
        let key = self.key;
        let leave = move |shard: &Rc<Shard>| {
            shard.replication.sessions.remove(key);
            key.end_on(shard);
        };
        // At once on this core: the next round may bring other partitions, and would come before a job in the mailbox.
        if owner == self.shard.index { leave(&self.shard) } else { self.shard.post(owner, leave) }
    }

    /// Applies the requests that have arrived behind `request`.
    fn take_pipelined(&mut self, pipeline: &FollowerPipeline, request: &mut FollowerRequest) {
        let updates = pipeline.updates.take();
        if !updates.is_empty() {
            // The owners record progress once per epoch.
            self.epoch = next_epoch(self.epoch);
        }
        updates.into_iter().for_each(|update| self.update(update));
        request.received = request.received.max(pipeline.received.get());
        // Records that were read must be sent: the next round would read those behind them.
        request.min_bytes = request.min_bytes.min(u64::from(!pipeline.is_draining.get()));
    }

    /// Records the follower's progress and waits for records. Returns the partitions of which there is something to tell,
    /// sorted. `on_wait` is called before each wait.
    pub async fn fetch(&mut self, mut request: FollowerRequest, on_wait: impl Fn()) -> Results {
        self.epoch = next_epoch(self.epoch);
        let mut refresh = self.refreshed_at.is_none_or(|at| request.received >= at.plus(self.refresh_interval()));
        if refresh {
            self.refreshed_at = Some(request.received);
        }
        let mut results = Results::new();
        let mut changed = self.watch.take_changed();
        let mut now = request.received;
        let (shard, pipeline) = (self.shard.clone(), self.pipeline.clone());
        loop {
            let arrived = pipeline.as_ref().map(|it| it.changed.listen());
            if let Some(pipeline) = &pipeline {
                self.take_pipelined(pipeline, &mut request);
                now = clock::mono();
            }
            let moved = shard.placement.locations.next_change();
            if !shard.placement.locations.is_current(&self.placed_by) {
                Box::pin(self.follow_moves()).await;
            }
            // One more round at the deadline brings the newest high watermarks.
            let expired = now >= request.deadline;
            let sends_high_watermarks = refresh || expired || request.min_bytes == 0 || now >= self.high_watermarks_due;
            if sends_high_watermarks {
                self.high_watermarks_due = now.plus(HIGH_WATERMARK_INTERVAL);
            }
            for (core, owner) in &mut self.owners {
                owner.due |= refresh || changed.contains(&core.0) || (sends_high_watermarks && owner.has_deferred);
            }
            let cores = self.owners.values().filter(|owner| owner.due).count().max(1) as u32;
            let round = Round {
                request,
                epoch: self.epoch,
                refresh,
                sends_high_watermarks,
                max_bytes: request.max_bytes / cores,
            };
            let urgent = self.read(round, &mut results).await;
            keep_latest(&mut results);
            let bytes = results.iter().map(|(_, (fetched, _))| u64::from(fetched.len())).sum::<u64>();
            if urgent || expired || bytes >= request.min_bytes {
                return results;
            }
            on_wait();
            let other_event = async {
                let moved_or_expired = or(moved, runtime::sleep_until(request.deadline));
                match arrived {
                    Some(arrived) => or(arrived, moved_or_expired).await,
                    None => moved_or_expired.await,
                }
                Vec::new()
            };
            changed = or(self.watch.changed(&shard), other_event).await;
            (refresh, now) = (false, clock::mono());
        }
    }

    /// Without a controller, only its followers' fetches tell this broker that it still leads an idle partition.
    fn refresh_interval(&self) -> Duration {
        let usual = self.shard.live().replication.lag_time_max / REFRESHES_PER_LAG_TIME;
        let unrenewed_for = self.shard.now().mono.since(self.shard.shared.session_renewed.get());
        let session = self.shard.shared.config.member.as_ref().map(|member| member.session_timeout);
        let in_doubt = session.filter(|timeout| unrenewed_for >= *timeout / 2);
        in_doubt.map_or(usual, |timeout| usual.min(timeout / REFRESHES_PER_SESSION))
    }

    /// Asks the owners that are due. True where the response must not wait.
    async fn read(&mut self, round: Round, results: &mut Results) -> bool {
        let key = self.key;
        let mut due = self.owners.iter_mut().filter(|(_, owner)| owner.due);
        if let (Some((core, owner)), None) = (due.next(), due.next())
            && *core == self.shard.index
        {
            // The usual case, without the allocations of a call.
            let read = read_for_session(self.shard.clone(), key, std::mem::take(&mut owner.updates), round).await;
            return owner.take_result(read, results);
        }
        let calls = self.owners.iter_mut().filter(|(_, owner)| owner.due).map(|(core, owner)| {
            let updates = std::mem::take(&mut owner.updates);
            self.shard.call(*core, move |shard| read_for_session(shard, key, updates, round))
        });
        let reads = join_all(calls.collect()).await;
        let mut urgent = false;
        for (owner, read) in self.owners.values_mut().filter(|owner| owner.due).zip(reads) {
            urgent |= owner.take_result(read.unwrap_or_default(), results);
        }
        urgent
    }
}

impl Drop for FollowerSession {
    fn drop(&mut self) {
        self.owners.keys().for_each(|owner| self.leave(*owner));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition::Fetched;
    use corelog_base::{ErrorCode, Uuid};

    #[test]
    fn the_last_result_of_each_partition_is_kept_in_partition_order() {
        let result = |(partition, high_watermark)| {
            let id = TopicIdPartition { topic_id: Uuid::ZERO, partition };
            (id, Fetched { high_watermark, ..Fetched::failed(ErrorCode::None) })
        };
        let mut results = [2, 0, 2, 1, 2, 0].into_iter().zip(10..).map(result).collect();
        keep_latest(&mut results);
        let kept: Vec<_> = results.iter().map(|(id, fetched)| (id.partition, fetched.high_watermark)).collect();
        assert_eq!(kept, [(0, 15), (1, 13), (2, 14)]);
    }
}
