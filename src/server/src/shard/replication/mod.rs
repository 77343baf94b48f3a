//! Replication on one core: the fetchers of the partitions it follows, and for those it leads the followers' sessions and
//! the requests that change the ISR. See docs/concepts/REPLICATION.md.

pub(super) mod admission;
mod alter_partition;
mod fetch_response;
mod fetcher;
mod follower_pipeline;
mod follower_reads;
mod follower_session;
mod gaps;
mod paused_follower;
mod pipelined_fetches;
mod remote_restart;
mod remote_resume;
pub(super) mod repair_fetch;
mod throttles;
mod truncation;
mod without_controller;

pub use super::cluster::membership::has_session_expired;
pub use fetcher::FetcherFacts;
pub use follower_pipeline::FollowerPipeline;
pub use follower_reads::{FollowerRequest, PartitionUpdate};
pub use follower_session::FollowerSession;
pub use remote_resume::until_leaders_resumed;

use super::maintenance::housekeeping::set_checkpoint;
use super::maintenance::tombstones::check_lost_marker;
use super::{CONTROLLER, Shard};
use crate::partition::{Partition, ScanTrigger, SuspectLogs};
use alter_partition::send_isr_changes;
use corelog_base::local::Lock;
use corelog_base::{BrokerId, ErrorCode, Instant, LeaderEpoch, TopicIdPartition};
use corelog_cluster::replication::{RefusedBatches, UnderReplicated};
use corelog_config::ReplicaSelector;
use corelog_metadata::{LeaderRecoveryState, MetadataDelta, MetadataImage, PartitionRegistration};
use corelog_ring::runtime;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use without_controller::flush_without_controller;

/// Periodic work runs no more often, whatever is configured.
const INTERVAL_MIN: Duration = Duration::from_millis(50);

/// One core's part.
#[derive(Default)]
pub struct Replication {
    /// For the metrics.
    pub stats: ReplicationStats,
    /// The logs that reads found suspect.
    pub(super) suspect_logs: Rc<SuspectLogs>,
    /// One damaged log at a time is read and repaired.
    pub(super) repair_turn: Lock,
    /// One opened log at a time has the ends of its segments checked.
    pub(super) segment_check_turn: Lock,
    started: Cell<bool>,
    pub(super) fetchers: fetcher::Fetchers,
    sessions: follower_reads::Sessions,
    isr_changes: alter_partition::IsrChanges,
    waiting_leaders: remote_resume::WaitingLeaders,
    throttles: throttles::Throttles,
    refused_batches: RefCell<RefusedBatches>,
    under_replicated: RefCell<UnderReplicated>,
    /// The last renewal of the session whose expiry was logged.
    isolation_logged: Cell<Option<Instant>>,
}

impl Replication {
    /// The fetchers that run on this core.
    pub fn fetcher_facts(&self) -> Vec<FetcherFacts> {
        self.fetchers.facts()
    }

    /// Takes the refused batches of the partitions that `is_leaving` this core.
    pub(super) fn take_refused(&self, is_leaving: impl Fn(&TopicIdPartition) -> bool) -> RefusedBatches {
        self.refused_batches.borrow_mut().split_off(is_leaving)
    }

    /// Adds the refused batches of partitions that come from another core.
    pub(super) fn adopt_refused(&self, refused: RefusedBatches, now: Instant) {
        self.refused_batches.borrow_mut().append(refused, now);
    }

    /// On a member: takes over a partition that has come to `shard` from another core.
    pub(super) fn adopt(&self, shard: &Rc<Shard>, partition: &Partition) {
        if let Some(registration) = shard.borrow_image().partition(&partition.id) {
            self.under_replicated.borrow_mut().update(partition.id, registration, shard.shared.identity.node_id);
        }
        self.fetchers.assign(shard, partition.id);
    }

    /// Begins to fetch from leaders and to watch followers, until the core stops serving.
    pub fn start(&self, shard: &Rc<Shard>) {
        if self.started.replace(true) {
            return;
        }
        if let (ReplicaSelector::Unsupported(class), CONTROLLER) = (&shard.live().replication.selector, shard.index) {
            tracing::warn!("replica.selector.class={class} is not supported: consumers fetch from the leader");
        }
        shard.open_partitions().iter().for_each(|partition| self.fetchers.assign(shard, partition.id));
        runtime::spawn(send_isr_changes(shard.clone())).detach();
        runtime::spawn(remove_lagging_followers(shard.clone())).detach();
        runtime::spawn_background(flush_without_controller(shard.clone())).detach();
        runtime::spawn_background(checkpoint_high_watermarks(shard.clone())).detach();
    }

    /// Makes a partition leader or follower.
    pub(super) fn apply_registration(
        &self,
        shard: &Rc<Shard>,
        partition: &Rc<Partition>,
        registration: Arc<PartitionRegistration>,
    ) {
        let (led, unclean) = (partition.leads(), registration.recovery == LeaderRecoveryState::Recovering);
        let node = shard.shared.identity.node_id;
        self.under_replicated.borrow_mut().update(partition.id, &registration, node);
        let (is_asked_to_hand_over, now) = (registration.handover_requested.0, shard.now().mono);
        partition.apply(registration, node, now);
        shard.maintenance.flusher.flush_if_awaited(shard, partition);
        if is_asked_to_hand_over && partition.update_isr(|isr| isr.propose_handover(now)) == Some(true) {
            self.isr_changes.submit(partition.id);
        }
        self.resume_if_waiting(shard, partition);
        if led.is_none() {
            self.note_elected(shard, partition, unclean);
        }
    }

    /// Has a new leader compared with the remote tier, if it waits for that.
    pub(super) fn resume_if_waiting(&self, shard: &Shard, partition: &Partition) {
        if partition.awaits_remote_tier().is_some() {
            self.waiting_leaders.add(shard, partition.id);
        }
    }

    fn note_elected(&self, shard: &Shard, partition: &Partition, unclean: bool) {
        let Some(epoch) = partition.leads().filter(|_| shard.is_member()) else { return };
        let (name, end) = (&partition.name, partition.end_offset());
        if unclean {
            self.stats.unclean_elections.update(|n| n + 1);
            let id = partition.id;
            if !partition.remote_start().is_uncompared()
                && partition.update_isr(|isr| isr.propose_end_of_recovery()) == Some(true)
            {
                self.isr_changes.submit(id);
            }
            shard.post(shard.index, move |shard| {
                if let (shard, Some(partition)) = (shard.clone(), shard.partition(&id)) {
                    runtime::spawn(async move { check_lost_marker(&shard, &partition).await }).detach();
                }
            });
            tracing::warn!(
                topic = %name.topic, partition = %name,
                "became leader in epoch {epoch} by an unclean election; any records from offset {end} on are lost"
            );
        } else if epoch.0 > 0 {
            tracing::info!(topic = %name.topic, partition = %name, "became leader in epoch {epoch} from offset {end}");
        }
    }

    /// Acts on the image that this core has just taken.
    pub(super) fn take_image(&self, shard: &Rc<Shard>, delta: &MetadataDelta, settings_changed: bool) {
        let image = shard.image();
        self.throttles.update(&shard.shared, &image, delta);
        delta.changed_partition_ids().for_each(|id| self.fetchers.assign(shard, id));
        let under_replicated = &self.under_replicated;
        under_replicated.borrow_mut().remove_topics(delta.deleted_topics().map(|(id, _)| id));
        let affected = if settings_changed || delta.brokers.contains(&shard.shared.identity.node_id) {
            shard.open_partitions()
        } else if delta.brokers.is_empty() {
            Vec::new()
        } else {
            under_replicated.borrow_mut().resolve(|id| shard.partition(id))
        };
        for partition in affected {
            partition.update_isr(|isr| {
                isr.update_eligibility(|id, epoch| {
                    may_join_isr(&image, id, epoch) && !is_on_lost_disk(&image, &partition.id, id)
                })
            });
            // DeleteRecords does not wait for a fenced follower.
            partition.watches.fire();
            self.fetchers.assign(shard, partition.id);
        }
        self.sessions.retry_pending();
    }
}

/// Counters since the start.
#[derive(Clone, Debug, Default)]
pub struct ReplicationStats {
    /// Removals from an ISR that this leader proposed and the controller accepted.
    pub isr_shrinks: Cell<u64>,
    /// The same for additions.
    pub isr_expands: Cell<u64>,
    /// Proposals that the controller refused.
    pub failed_isr_updates: Cell<u64>,
    /// Elections of this broker from outside the ISR.
    pub unclean_elections: Cell<u64>,
    /// Bytes appended as a follower.
    pub bytes_in: Cell<u64>,
    /// Bytes sent to followers.
    pub bytes_out: Cell<u64>,
    /// Truncations as a follower.
    pub truncations: Cell<u64>,
    /// Fetch requests to leaders that got no response.
    pub failed_fetches: Cell<u64>,
    /// Fetch requests that were sent while others were in flight.
    pub pipelined_fetches: Cell<u64>,
}

/// The leader to name in a response with `error` (KIP-951).
pub fn current_leader(shard: &Shard, id: &TopicIdPartition, error: ErrorCode) -> Option<(BrokerId, LeaderEpoch)> {
    if error != ErrorCode::NotLeaderOrFollower {
        return None;
    }
    let leader = shard.with_image(|image| image.partition(id).map(|it| (it.leader, it.leader_epoch)));
    leader.filter(|(id, _)| *id != shard.shared.identity.node_id)
}

/// True while a leader of this core may act on an ISR that the metadata does not show yet. Another process must not go
/// on in the same leader epoch then.
pub fn has_unrecorded_isr_changes(shard: &Shard) -> bool {
    shard.open_partitions().iter().any(|partition| partition.has_unrecorded_isr_change())
}

async fn remove_lagging_followers(shard: Rc<Shard>) {
    let lag_max = shard.live().replication.lag_time_max;
    let interval = (lag_max / 4).max(INTERVAL_MIN);
    let mut trigger = ScanTrigger::default();
    while !shard.is_stopping() {
        let before = shard.now().mono;
        runtime::sleep(interval).await;
        let now = shard.now().mono;
        if now.since(before) > interval * 2 {
            // This broker was paused: its followers' fetches are still in the sockets.
            continue;
        }
        if !trigger.take_due() {
            continue;
        }
        for partition in shard.replicas.open().values() {
            if partition.check_readers(lag_max, now) {
                shard.replication.isr_changes.submit(partition.id);
            }
        }
    }
}

async fn checkpoint_high_watermarks(shard: Rc<Shard>) {
    let interval = shard.live().replication.checkpoint_interval.max(INTERVAL_MIN);
    let mut trigger = ScanTrigger::default();
    while !shard.is_stopping() {
        if trigger.take_due() {
            for partition in shard.replicas.open().values().filter(|partition| partition.take_checkpoint_due()) {
                set_checkpoint(&shard.shared, partition);
            }
        }
        // The files are shared, so one core writes for all.
        if shard.index == CONTROLLER {
            shard.maintenance.checkpoints.write_all_soon(&shard);
        }
        runtime::sleep(interval).await;
    }
}

/// Whether the controller would accept a follower that fetches with this broker epoch (KIP-841, KIP-903).
fn may_join_isr(image: &MetadataImage, id: BrokerId, broker_epoch: i64) -> bool {
    image
        .broker(id)
        .is_some_and(|it| !it.fenced && !it.in_controlled_shutdown && [it.epoch, -1].contains(&broker_epoch))
}

fn is_on_lost_disk(image: &MetadataImage, partition: &TopicIdPartition, id: BrokerId) -> bool {
    image
        .broker(id)
        .zip(image.partition(partition))
        .is_some_and(|(broker, it)| broker.has_lost_disk(it.directory_of(id)))
}

/// Groups neighbours of the same topic, as requests list their partitions.
fn by_topic<T>(
    items: &[T],
    id: impl Fn(&T) -> TopicIdPartition + Copy,
) -> impl Iterator<Item = (corelog_base::Uuid, &[T])> {
    let topics = items.chunk_by(move |a, b| id(a).topic_id == id(b).topic_id);
    topics.filter_map(move |partitions| Some((id(partitions.first()?).topic_id, partitions)))
}
