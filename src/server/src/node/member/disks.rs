//! Watches for log directories that are full or stalled, and for cores that make no progress.
//!
//! Time is counted in checks, so a pause of the whole process is no stall.

use super::Member;
use crate::node::stalled_dirs::{DiskProbes, Stall, set_stalled, watch_blocked_writes};
use crate::shard::replication::has_session_expired;
use crate::shard::{CONTROLLER, ShardIndex};
use corelog_base::{BrokerId, Offset};
use corelog_cluster::raft::VoterDisk;
use corelog_log::directories::dir::LogDir;
use corelog_metadata::{MetadataDelta, MetadataImage};
use corelog_ring::runtime;
use corelog_ring::watchdog::{self, Watchdog};
use futures_lite::future::or;
use std::cell::Cell;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

const INTERVAL_MAX: Duration = Duration::from_secs(1);
/// The stall timeout spans at least so many checks.
const CHECKS_PER_TIMEOUT_MIN: u32 = 4;
/// Liveness calls to each core per stall timeout while no append is in progress. Each call wakes an idle core.
const IDLE_CALLS_PER_TIMEOUT: u32 = 3;
/// A directory has to be writable for so many checks before its replicas return. Each relapse doubles that.
const HOLD_MIN: u32 = 2;
const HOLD_MAX: u32 = 16;
/// After so many good checks a fault is no relapse.
const RELAPSE_WITHIN: u32 = 60;

/// Whether a directory's replicas go offline. Every change costs a metadata record per replica, so a disk that stays
/// nearly full must not change it every second.
#[derive(Debug)]
struct Withdrawal {
    is_withdrawn: bool,
    good_checks: u32,
    hold: u32,
}

impl Withdrawal {
    const NEW: Self = Self { is_withdrawn: false, good_checks: RELAPSE_WITHIN, hold: HOLD_MIN };

    /// True if `is_withdrawn` changed.
    fn check(&mut self, is_writable: bool) -> bool {
        let was_withdrawn = self.is_withdrawn;
        if !is_writable && !was_withdrawn {
            self.hold = if self.good_checks < RELAPSE_WITHIN { (self.hold * 2).min(HOLD_MAX) } else { HOLD_MIN };
        }
        self.good_checks = if is_writable { self.good_checks.saturating_add(1) } else { 0 };
        self.is_withdrawn = self.good_checks < self.hold;
        self.is_withdrawn != was_withdrawn
    }
}

/// What the first core shares with the watchdog and the heartbeat thread.
#[derive(Debug, Default)]
pub struct Blockage {
    /// Another broker is active. The only one keeps serving what it can.
    pub has_peers: AtomicBool,
    /// Set by the heartbeat thread.
    pub is_first_core_stalled: AtomicBool,
    wants_fence: AtomicBool,
    /// See [`Watcher::release_java_leaders`]. The broker goes on answering meanwhile.
    releases_java_leaders: AtomicBool,
}

impl Blockage {
    /// True while another core or the publisher is stalled.
    pub fn wants_fence(&self) -> bool {
        self.wants_fence.load(Relaxed)
    }

    /// What the heartbeat says.
    pub fn asks_for_fence(&self) -> bool {
        self.wants_fence() || self.releases_java_leaders.load(Relaxed)
    }

    /// Takes note of the brokers in `image`.
    pub fn follow(&self, image: &MetadataImage, node: BrokerId) {
        self.has_peers.store(image.brokers().any(|broker| broker.id != node && broker.is_active()), Relaxed);
    }
}

struct Watcher {
    member: Rc<Member>,
    /// So many checks make `corelog.log.dir.stall.timeout.ms`.
    limit: u32,
    dirs: Vec<(Stall, Withdrawal)>,
    /// For each other core, whether it has answered the last call.
    cores: Vec<(ShardIndex, Stall, Rc<Cell<bool>>)>,
    /// The checks since the other cores were last called.
    checks_without_calls: u32,
    publisher: Stall,
    voter: Stall,
    /// The checks for which all log directories have been withdrawn.
    all_withdrawn: Stall,
    /// The applied metadata offset and the number of logs opened or deleted, at the last check.
    published: (Offset, u64),
}

/// Runs until it is cancelled. `ports` are those of the broker's listeners.
pub async fn run(member: Rc<Member>, ports: Vec<u16>) {
    let (shard, timeout) = (member.shard.clone(), member.config.log_dir_stall_timeout);
    let interval = (timeout / CHECKS_PER_TIMEOUT_MIN).min(INTERVAL_MAX);
    let others = (0..shard.shard_count()).map(ShardIndex).filter(|core| *core != CONTROLLER);
    let mut watcher = Watcher {
        member,
        limit: u32::try_from(timeout.as_micros().div_ceil(interval.as_micros().max(1))).unwrap_or(u32::MAX),
        dirs: shard.shared.log_dirs.dirs().iter().map(|_| (Stall::default(), Withdrawal::NEW)).collect(),
        cores: others.map(|core| (core, Stall::default(), Rc::new(Cell::new(true)))).collect(),
        checks_without_calls: 0,
        publisher: Stall::default(),
        voter: Stall::default(),
        all_withdrawn: Stall::default(),
        published: (Offset(-1), 0),
    };
    let _watchdog = start_watchdog(&watcher.member, interval, watcher.limit, ports);
    let mut probes = DiskProbes::default();
    loop {
        probes.check(&shard, watcher.limit).await;
        watcher.check_dirs();
        watcher.release_java_leaders(interval);
        watcher.check_broker();
        or(runtime::sleep(interval), shard.membership.log_dir_full.listen()).await;
    }
}

/// A blocked broker neither answers nor has current metadata. Its clients find the new leaders only if it sends them away.
fn start_watchdog(member: &Member, interval: Duration, limit: u32, ports: Vec<u16>) -> Option<Watchdog> {
    let (shared, blockage) = (member.shard.shared.clone(), member.blockage.clone());
    watch_blocked_writes(&member.shard.shared, interval, limit, move |is_blocked| {
        let refuses = blockage.wants_fence()
            || blockage.is_first_core_stalled.load(Relaxed)
            || (is_blocked && blockage.has_peers.load(Relaxed));
        shared.refuses_connections.store(refuses, Relaxed);
        if refuses {
            watchdog::shut_down_connections(&ports);
        }
    })
}

impl Watcher {
    fn check_dirs(&mut self) {
        let shard = &self.member.shard;
        // A busy core cannot complete its writes, which says nothing about their disk.
        let is_core_busy = self.cores.iter().any(|(.., answered)| !answered.get()) && !watchdog::is_any_core_writing();
        for (dir, (stall, withdrawal)) in shard.shared.log_dirs.dirs().iter().zip(&mut self.dirs) {
            let health = dir.health();
            let is_stalled = stall.count_unless(is_core_busy, health.check_progress()) >= self.limit;
            set_stalled(dir, is_stalled);
            if withdrawal.check(!is_stalled && !health.is_full()) {
                set_withdrawn(&self.member, dir, withdrawal.is_withdrawn);
            }
        }
    }

    /// Apache Kafka holds its high watermark for a follower outside the ISR until that is fenced, or has lagged for
    /// `replica.lag.time.max.ms`. So a broker without a usable disk, where Kafka would exit, is fenced for that time.
    fn release_java_leaders(&mut self, interval: Duration) {
        let (shard, blockage) = (&self.member.shard, &self.member.blockage);
        let checks = self.all_withdrawn.count(self.dirs.iter().any(|(_, withdrawal)| !withdrawal.is_withdrawn));
        let lag_time = || Duration::from_millis(shard.shared.config.settings.number("replica.lag.time.max.ms"));
        let is_wanted = checks > 0
            && interval.saturating_mul(checks - 1) <= lag_time()
            && shard.image().brokers().any(|broker| broker.is_active() && !broker.reports_log_ends());
        if blockage.releases_java_leaders.swap(is_wanted, Relaxed) != is_wanted {
            if is_wanted {
                tracing::warn!(
                    "no log dir is usable; asking to be fenced, so that Java leaders do not wait for this broker"
                );
            }
            shard.membership.heartbeat_wanted.notify();
        }
    }

    /// A write blocks its core while it waits for a frozen file system. Such a core serves none of its partitions, and keeps
    /// all cores from following the metadata.
    fn check_broker(&mut self) {
        let shard = &self.member.shard;
        let is_left_behind = self.member.is_metadata_stalled.get() && has_session_expired(shard, shard.now().mono);
        let cause =
            match (self.blocked_core(), self.is_publisher_blocked() | self.is_voter_left_behind() | is_left_behind) {
                (Some(core), _) => Some(format!("core {} has not responded", core.0)),
                (None, true) => Some("new metadata could not be applied".to_owned()),
                (None, false) => None,
            };
        let member = &self.member;
        let cause = cause.filter(|_| member.blockage.has_peers.load(Relaxed));
        if member.blockage.wants_fence.swap(cause.is_some(), Relaxed) == cause.is_some() {
            return;
        }
        member.shard.shared.refuses_connections.store(cause.is_some(), Relaxed);
        match cause {
            Some(cause) => tracing::error!(
                "{cause} for too long; asking the controller to fence this broker, and refusing connections"
            ),
            None => tracing::info!("the broker is no longer blocked; asking the controller to unfence it"),
        }
        member.shard.membership.heartbeat_wanted.notify();
    }

    fn blocked_core(&mut self) -> Option<ShardIndex> {
        let mut blocked = None;
        let is_due = take_calls_due(&mut self.checks_without_calls, self.limit, watchdog::is_any_core_writing());
        for (core, stall, answered) in &mut self.cores {
            let has_answered = answered.get();
            if has_answered && is_due {
                answered.set(false);
                let (call, answered) = (self.member.shard.call(*core, |_| async {}), answered.clone());
                runtime::spawn(async move { answered.set(call.await.is_ok()) }).detach();
            }
            blocked = blocked.or((stall.count(has_answered) >= self.limit).then_some(*core));
        }
        blocked
    }

    /// Whether the node's own voter has stalled while the quorum goes on. Without a quorum no leadership can move, so the
    /// broker keeps serving.
    fn is_voter_left_behind(&mut self) -> bool {
        let Member { shard, config, blockage, voter_disk, follows_other_voters, .. } = &*self.member;
        let is_stalled = match voter_disk.get() {
            VoterDisk::Healthy => false,
            VoterDisk::Stalled => !follows_other_voters.get(),
            // It follows the other voters only so that the active controller hears its request to be fenced.
            VoterDisk::Full => true,
        };
        let (shared, now) = (&shard.shared, shard.now().mono);
        let has_lasted = self.voter.count(!is_stalled) >= self.limit;
        let is_heard =
            self.member.facts().last_heartbeat.is_some_and(|at| now.since(at) <= config.heartbeat_interval * 2);
        // A stalled voter does not learn of a new active controller. Followers that stop fetching show that leaders have moved.
        let is_replaced = shared.last_isolated.get() > shared.session_renewed.get();
        is_stalled && (blockage.wants_fence() || is_replaced || (has_lasted && is_heard))
    }

    fn is_publisher_blocked(&mut self) -> bool {
        let member = &self.member;
        let published = (member.facts().applied_offset, member.shard.shared.log_dirs.opened_or_deleted());
        let is_current = member.committed.borrow().as_ref().is_none_or(|image| image.offset() <= published.0);
        let has_progressed = std::mem::replace(&mut self.published, published) != published;
        self.publisher.count(is_current || has_progressed) >= self.limit
    }
}

/// True if this check has to call the other cores. `limit` is the number of checks per stall timeout.
fn take_calls_due(checks_without_calls: &mut u32, limit: u32, is_writing: bool) -> bool {
    let is_due = is_writing || *checks_without_calls + 1 >= limit / IDLE_CALLS_PER_TIMEOUT;
    *checks_without_calls = if is_due { 0 } else { *checks_without_calls + 1 };
    is_due
}

fn set_withdrawn(member: &Member, dir: &LogDir, is_withdrawn: bool) {
    let Some(id) = dir.meta().directory_id else { return };
    if is_withdrawn {
        tracing::warn!(dir = %dir.path().display(), "taking the log dir's replicas offline where others can take over");
        member.unwritable_dirs.borrow_mut().insert(id);
    } else {
        tracing::info!(dir = %dir.path().display(), "taking the log dir's replicas online again");
        member.unwritable_dirs.borrow_mut().remove(&id);
    }
    let (image, node) = (member.shard.image(), member.shard.shared.identity.node_id);
    let all = MetadataDelta::all_of(&image);
    let here = all.changed_partitions(&image).filter(|(_, _, partition)| partition.replicas.contains(&node));
    member.shard.membership.check_directories(here.map(|(id, ..)| id));
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The good checks that it takes to return after one bad check.
    fn checks_until_return(withdrawal: &mut Withdrawal) -> Option<u32> {
        assert!(withdrawal.check(false) && withdrawal.is_withdrawn);
        (1..100).find(|_| withdrawal.check(true))
    }

    #[test]
    fn cores_are_called_three_times_per_timeout_and_at_every_check_during_a_write() {
        let calls = |limit, writing_from| {
            let mut checks = 0;
            (1..=limit).filter(|check| take_calls_due(&mut checks, limit, *check >= writing_from)).collect::<Vec<_>>()
        };
        assert_eq!(calls(10, u32::MAX), [3, 6, 9]);
        assert_eq!(calls(10, 7), [3, 6, 7, 8, 9, 10]);
        assert_eq!(calls(CHECKS_PER_TIMEOUT_MIN, u32::MAX), [1, 2, 3, 4]);
    }

    #[test]
    fn a_busy_core_neither_adds_to_the_stall_of_a_disk_nor_ends_it() {
        let mut stall = Stall::default();
        let checks = [(false, false), (true, false), (false, false), (true, true)];
        assert_eq!(checks.map(|(is_busy, has_progressed)| stall.count_unless(is_busy, has_progressed)), [1, 1, 2, 0]);
    }

    #[test]
    fn a_relapse_doubles_the_wait_up_to_a_bound_and_a_quiet_time_resets_it() {
        let mut withdrawal = Withdrawal::NEW;
        assert!(!withdrawal.check(true));
        let waits: Vec<_> = (0..5).filter_map(|_| checks_until_return(&mut withdrawal)).collect();
        assert_eq!(waits, [2, 4, 8, 16, 16]);
        assert!((0..RELAPSE_WITHIN).all(|_| !withdrawal.check(true)));
        assert_eq!(checks_until_return(&mut withdrawal), Some(HOLD_MIN));
    }
}
