//! Moves a partition to the core that serves its clients' connections.
//!
//! The owner sees from which core a partition is asked ([`Askers`]) and asks the first core for a move; [`crate::shard::placement::affinity`] says
//! when one is worth it. The first core lets one partition move at a time and no metadata change meanwhile:
//!
//! 1. Every core closes its gate: no connection begins a request. When all have said so, whatever had begun has sent what it
//!    asks of the partition, and stands in the owner's mailbox before the next step.
//! 2. The owner waits until all that was accepted is committed and nobody uses the partition, takes it apart and gives the log
//!    away. Where that takes long nothing moves.
//! 3. The other core opens the partition on that log.
//! 4. Every core learns the new place and opens its gate; fetches that wait for the partition are told, and ask there.
//!
//! So the order of a connection's requests holds, as without a move. Partitions of internal topics stay with their
//! coordinators, those in a share group's queue with that, those that are moved between log dirs or compacted where they
//! are until that is over. Where acknowledgements wait for the device a hop is the least, and a partition is seldom at rest.

use crate::base::local::{Event, join_all};
use crate::base::topic::is_internal;
use crate::base::{IdMap, Instant, TopicIdPartition, TopicPartition, Uuid};
use crate::log::Log;
use crate::partition::{Askers, Counts, Partition, Watches};
use crate::ring::runtime;
use crate::shard::failure::dir_of;
use crate::shard::placement::affinity::{CoreAffinity, PARTITION_MOVE_THRESHOLD};
use crate::shard::{CONTROLLER, Shard, ShardIndex};
use futures_lite::future::or;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

/// Requests after which it is asked again whether a partition should move.
const LOOK_AGAIN: u32 = 32;
/// Between two looks at a partition that is still used while the gates are closed.
const PAUSE: Duration = Duration::from_micros(100);
/// Cores that answer within this part of `corelog.move.pause.max.ms` are expected to close their gates as soon.
const PROMPT_PART: u32 = 4;
/// Between two looks for a quiet moment; twice as long after each, up to the greatest.
const QUIET_PAUSE: Duration = Duration::from_micros(500);
const QUIET_PAUSE_MAX: Duration = Duration::from_millis(16);
/// After a move the next one is not begun for so long.
const BETWEEN_MOVES: Duration = Duration::from_millis(10);
/// Doubled so often at most, where moves fail: a broker that has no time for them waits a second.
const PAUSE_DOUBLINGS_MAX: u32 = 7;

/// Where this core believes partitions to be, and whether requests may begin.
#[derive(Default)]
pub(in crate::shard) struct PartitionLocations {
    /// Partitions that are not on the core that their id says.
    away: RefCell<IdMap<TopicIdPartition, ShardIndex>>,
    closed: Cell<bool>,
    opened: Event,
    /// What this core has given away, and who waits for it; the others do not know yet.
    given: RefCell<Option<(TopicIdPartition, Watches)>>,
    /// On the first core: a partition is moving, or one has just moved.
    busy: Cell<bool>,
    /// On the first core: moves in a row that paused requests and then failed.
    failed_in_a_row: Cell<u32>,
    /// On the first core: those for whom partitions stay where they are.
    held: Cell<u32>,
}

/// While it lives no partition changes its core.
pub struct Held<'a>(&'a Cell<u32>);

impl Drop for Held<'_> {
    fn drop(&mut self) {
        self.0.set(self.0.get() - 1);
    }
}

/// A partition on its way to another core.
struct Leaving {
    log: Log,
    name: TopicPartition,
    counts: Counts,
    moves: u32,
    /// When what is not flushed yet has to be, by `flush.ms`: on the way no time is won.
    flush_at: Option<Instant>,
}

impl Shard {
    /// The core that owns `partition`: the one its id says ([`Self::home_of`]), or where it has moved to since.
    pub fn owner_of(&self, partition: &TopicIdPartition) -> ShardIndex {
        let away = self.placement.locations.away.borrow();
        if away.is_empty() {
            return self.home_of(partition);
        }
        away.get(partition).copied().unwrap_or_else(|| self.home_of(partition))
    }

    /// The core on which a partition is opened: those of a topic go round the cores, beginning at a place its id decides.
    fn home_of(&self, partition: &TopicIdPartition) -> ShardIndex {
        let id = partition.topic_id.0;
        let start = u32::from_be_bytes([id[0], id[1], id[2], id[3]]) as usize;
        ShardIndex((start + partition.partition.unsigned_abs() as usize) % self.shard_count())
    }

    /// True where a partition is not here because it has just moved to another core. Who asked for it finds out where by
    /// waiting [until its own core's gate is open](Self::until_gate_is_open).
    pub fn has_moved_away(&self, partition: &TopicIdPartition) -> bool {
        let given = self.placement.locations.given.borrow().as_ref().is_some_and(|(given, _)| given == partition);
        // Where a topic is being deleted some cores know no place of its partitions any more, and some still do.
        let is_known = || self.image().partition(partition).is_some();
        given || (self.owner_of(partition) != self.index && is_known())
    }

    /// False while a partition is changing its core.
    pub fn is_gate_open(&self) -> bool {
        !self.placement.locations.closed.get()
    }

    /// Waits, where a partition is changing its core just now, until requests may begin again and everybody knows where it
    /// is. Whoever has waited for something since the request began, and asks an owner now, calls this first.
    pub async fn until_gate_is_open(&self) {
        while self.placement.locations.closed.get() {
            self.placement.locations.opened.listen().await;
        }
    }

    /// A connection of core `from` asked `partition`, which is on this core.
    pub fn note_asked(&self, partition: &Partition, from: ShardIndex) {
        if let Some(requests) = partition.askers.asked_from(from.0) {
            self.consider_relocation(partition, from, requests);
        }
    }

    #[cold]
    fn consider_relocation(&self, partition: &Partition, from: ShardIndex, requests: u32) {
        partition.askers.look_again_in(LOOK_AGAIN);
        let (id, here) = (partition.id, self.index);
        let stay = CoreAffinity::partition(self.home_of(&id), here, partition.askers.moves);
        // Most are asked from the core they are on: nothing else is looked at.
        let Some(to) = stay.next(from, requests, |core| runtime::load_of(core.0)) else { return };
        // In a cluster a partition stays on the core that its id says, where the same core of its followers finds it.
        if self.shared.config.move_partitions && !self.is_member() && self.may_leave(partition) {
            self.post(CONTROLLER, move |first| first.relocate(id, here, to));
        }
    }

    /// Whether nothing binds a partition to this core.
    fn may_leave(&self, partition: &Partition) -> bool {
        let id = &partition.id;
        let bound = self.move_of(id).is_some() || self.has_share_queue(id) || self.is_cleaning_paused(id);
        let waits_for_device = partition.with_log(|log| log.config().flush_messages < i64::MAX);
        !bound && !waits_for_device && !is_internal(&partition.name.topic) && !self.is_stopping()
    }

    /// On the first core: keeps partitions where they are, for a look at all cores.
    pub async fn hold_partitions(&self) -> Held<'_> {
        self.until_gate_is_open().await;
        self.placement.locations.held.set(self.placement.locations.held.get() + 1);
        Held(&self.placement.locations.held)
    }

    /// On the first core: lets a partition move, unless another does.
    fn relocate(self: &Rc<Self>, id: TopicIdPartition, from: ShardIndex, to: ShardIndex) {
        if self.placement.locations.busy.replace(true) {
            return;
        }
        let first = self.clone();
        runtime::spawn(async move {
            if first.until_quiet(id, from).await {
                first.clone().relocate_in_turn(id, from, to).await;
            }
            let doublings = first.placement.locations.failed_in_a_row.get().min(PAUSE_DOUBLINGS_MAX);
            runtime::sleep(BETWEEN_MOVES * (1 << doublings)).await;
            first.placement.locations.busy.set(false);
        })
        .detach();
    }

    /// Waits for a moment in which all cores answer at once and the partition is at rest: then gates that close are open
    /// again before anybody notices. A partition that is never at rest moves all the same, as the gates bring it to rest.
    /// False where a core has no time: nothing was closed, and the next requests ask again.
    async fn until_quiet(self: &Rc<Self>, id: TopicIdPartition, from: ShardIndex) -> bool {
        let mut pause = QUIET_PAUSE;
        loop {
            let asked_at = self.now().mono;
            let answers = (0..self.shard_count()).map(|core| {
                self.call(ShardIndex(core), move |owner| async move {
                    // The other tasks of the core that are runnable come first, as when a gate closes.
                    runtime::yield_now().await;
                    owner.index != from || owner.partition(&id).is_none_or(|partition| partition.is_at_rest())
                })
            });
            let at_rest = join_all(answers.collect()).await.into_iter().all(|answer| answer.unwrap_or(true));
            let prompt = self.now().mono.since(asked_at) <= self.shared.config.move_pause_max / PROMPT_PART;
            if prompt && (at_rest || pause > QUIET_PAUSE_MAX) {
                return true;
            }
            if pause > QUIET_PAUSE_MAX || self.is_stopping() {
                tracing::debug!(?id, "partition move between cores skipped: the cores are busy");
                return false;
            }
            runtime::sleep(pause).await;
            pause *= 2;
        }
    }

    async fn relocate_in_turn(self: Rc<Self>, id: TopicIdPartition, from: ShardIndex, to: ShardIndex) {
        let _turn = self.writer.turn.lock().await;
        if self.is_stopping() || self.placement.locations.held.get() > 0 {
            return;
        }
        let until = self.now().mono.plus(self.shared.config.move_pause_max);
        let closing = async {
            self.on_all_cores(|core| core.placement.locations.closed.set(true)).await;
            true
        };
        let too_long = async {
            runtime::sleep_until(until).await;
            false
        };
        let closed = or(closing, too_long).await;
        let leaving = match closed {
            true => self.call(from, move |owner| async move { owner.hand_over(id, until).await }).await,
            false => {
                tracing::debug!(?id, "partition move between cores aborted: a core did not pause its requests in time");
                Ok(None)
            }
        };
        let moved = match leaving {
            Ok(Some(leaving)) => {
                let taken = self.call(to, move |owner| async move { owner.attach_partition(id, leaving) });
                taken.await.unwrap_or(false)
            }
            _ => false,
        };
        if moved {
            self.placement.locations.failed_in_a_row.set(0);
        } else {
            self.placement
                .locations
                .failed_in_a_row
                .set(self.placement.locations.failed_in_a_row.get().saturating_add(1));
            self.stats.moves_in_vain.set(self.stats.moves_in_vain.get() + 1);
        }
        self.on_all_cores(move |core| {
            if moved {
                core.set_location(id, to);
            }
            let given = core.placement.locations.given.take();
            core.placement.locations.closed.set(false);
            core.placement.locations.opened.notify();
            given.into_iter().for_each(|(_, waiting)| waiting.fire());
        })
        .await;
    }

    async fn on_all_cores(self: &Rc<Self>, act: impl Fn(&Shard) + Clone + Send + 'static) {
        let acts = (0..self.shard_count()).map(|core| {
            let act = act.clone();
            self.call(ShardIndex(core), move |shard| async move { act(&shard) })
        });
        join_all(acts.collect()).await;
    }

    /// On the owner: the partition's log, once nobody uses it; `None` where it is still used at `until`.
    async fn hand_over(self: Rc<Self>, id: TopicIdPartition, until: Instant) -> Option<Leaving> {
        loop {
            // What came before the gates closed is a task of this core: it has its turn first, and who writes it after it.
            runtime::yield_now().await;
            runtime::yield_now().await;
            let partition = self.partition(&id).filter(|partition| self.may_leave(partition))?;
            // Two: this one and the core's own.
            if partition.is_at_rest() && Rc::strong_count(&partition) == 2 {
                self.partitions.borrow_mut().remove(&id);
                match Rc::try_unwrap(partition) {
                    Ok(alone) => return Some(self.detach_partition(alone)),
                    Err(used) => drop(self.partitions.borrow_mut().insert(id, used)),
                }
            } else {
                drop(partition);
            }
            if self.now().mono >= until {
                break;
            }
            runtime::sleep(PAUSE).await;
        }
        // All connections have waited for it: it is not tried again soon.
        let partition = self.partition(&id)?;
        tracing::debug!(
            partition = %partition.name, users = Rc::strong_count(&partition) - 2,
            "partition move between cores aborted: the partition is in use"
        );
        partition.askers.raise_threshold();
        None
    }

    fn detach_partition(&self, partition: Partition) -> Leaving {
        let (id, name, moves) = (partition.id, partition.name.clone(), partition.askers.moves);
        let flush_at = partition.timed_flush();
        let (log, counts, waiting) = partition.into_parts();
        *self.placement.locations.given.borrow_mut() = Some((id, waiting));
        Leaving { log, name, counts, moves, flush_at }
    }

    /// On the core it comes to: opens the partition on its log.
    fn attach_partition(self: &Rc<Self>, id: TopicIdPartition, leaving: Leaving) -> bool {
        let Leaving { log, name, counts, moves, flush_at } = leaving;
        let health = log.health().clone();
        let askers = Askers::new(moves.saturating_add(1), PARTITION_MOVE_THRESHOLD);
        let Some(partition) = self.insert_moved(id, log, (counts, askers)) else {
            // No metadata change is under way, so it is there; were it not, nobody closes this log.
            self.shared.log_dirs.of_partition(&name).into_iter().for_each(|dir| dir.leave_unclean());
            return false;
        };
        self.stats.partitions_moved.set(self.stats.partitions_moved.get() + 1);
        self.holds_files(&partition);
        flush_at.into_iter().for_each(|due| self.flush_at(&partition, due));
        self.flush_as_asked(&partition);
        if partition.with_log(|log| log.config().compact) {
            self.wake_cleaner();
        }
        if health.has_failed() {
            // It was on its way when the directories' partitions were closed.
            let dir = dir_of(&partition);
            drop(partition);
            dir.into_iter().for_each(|dir| self.take_dir_offline(&dir));
        }
        true
    }

    /// From here on `id` is asked on core `at`.
    fn set_location(&self, id: TopicIdPartition, at: ShardIndex) {
        let mut away = self.placement.locations.away.borrow_mut();
        if at == self.home_of(&id) {
            away.remove(&id);
        } else {
            away.insert(id, at);
        }
    }

    /// Deleted topics have no place.
    pub(in crate::shard) fn forget_locations(&self, topics: &[Uuid]) {
        self.placement.locations.away.borrow_mut().retain(|id, _| !topics.contains(&id.topic_id));
    }

    /// Waits until no partition is between two cores. The broker has begun to stop: none will be.
    pub async fn until_relocation_ends(&self) {
        drop(self.writer.turn.lock().await);
    }
}
