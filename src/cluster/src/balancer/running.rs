//! Follows the balancer's reassignments until they are complete or cancelled.

use super::markers::{Marker, Move, Reason};
use super::outages::Outages;
use super::status::Obstacle;
use super::view::{Ineligibility, View};
use super::{Changes, SETTLING_INTERVALS};
use corelog_base::{Instant, TopicPartition};
use corelog_config::{BalancerConfig, BalancerMode};
use std::collections::{BTreeMap, BTreeSet};

/// How long a partition stays where it is after an operator has cancelled or changed its move.
const HOLD_INTERVALS: u32 = 40;
/// A move is reported when it has come no nearer to its end for this long.
const STALL_INTERVALS: u32 = 20;
/// How long a broker is the last choice after it has copied nothing, unless it restarts.
const DISTRUST_INTERVALS: u32 = 240;
/// After one large response a low throttle allows nothing for a long time. That is no stall.
const RESPONSE_BYTES_MAX: f64 = 16e6;
/// A source frees its space only after `file.delete.delay.ms`.
const DELETION_INTERVALS: u32 = 8;

#[derive(Debug)]
struct Progress {
    bytes_left_min: i64,
    advanced_at: Instant,
    /// The size of the new replica, and when that last changed.
    copied: (i64, Instant),
    /// When the target was last not known to be unreachable.
    reached_at: Instant,
    /// By the balancer itself.
    is_cancelled: bool,
}

impl Progress {
    /// Notes how far the move is, and returns why it does not advance.
    fn observe(&mut self, own: &Move, view: &View, config: &BalancerConfig, now: Instant) -> Option<Obstacle> {
        let (partition, at, left) = (&view.partitions[&own.partition], own.partition.clone(), view.bytes_left(own));
        let (copied, limit) = (view.size_of(&at) - left, config.interval * STALL_INTERVALS);
        let is_paused = partition.leader.is_none() || !view.is_up(own.to);
        if left < self.bytes_left_min || is_paused {
            (self.bytes_left_min, self.advanced_at) = (left, now);
        }
        if copied != self.copied.0 || is_paused {
            self.copied = (copied, now);
        }
        if now.since(self.advanced_at) < limit {
            return None;
        }
        if partition.isr.contains(&own.to) {
            return Some(Obstacle::Handover(at, partition.leader?));
        }
        // Without reports, progress is unknown.
        view.brokers.get(&own.to)?.disks.first()?;
        let leader_rate = partition.leader.and_then(|id| view.brokers.get(&id)?.leader_rate).unwrap_or(i64::MAX);
        let (rate, idle) = (view.copy_rate_of(own.to, config).min(leader_rate), now.since(self.copied.1));
        let traffic: i64 =
            view.markers.moves().filter(|it| it.to == own.to).map(|it| view.traffic_of(&it.partition)).sum();
        let in_force = view.brokers[&own.to].throttled_rate.or(view.throttled_rate).unwrap_or(rate).min(leader_rate);
        let is_low = idle.max(limit).as_secs_f64() * (rate as f64) < RESPONSE_BYTES_MAX;
        Some(match () {
            () if idle >= limit && !is_low => Obstacle::Stalled(at, own.to, limit),
            () if is_low || traffic >= in_force / 2 => Obstacle::Throttled(at, own.to, in_force, traffic),
            () => Obstacle::Slow(at, own.to, in_force),
        })
    }
}

#[derive(Debug, Default)]
pub struct RunningMoves {
    progress: BTreeMap<Move, Progress>,
    held_since: BTreeMap<TopicPartition, Instant>,
    /// When each broker last lost a replica.
    relieved_at: BTreeMap<i32, Instant>,
    /// The moves that were cancelled because they copied nothing: when, and in which broker epoch of the target.
    stalls: BTreeMap<Move, (Instant, i64)>,
}

impl RunningMoves {
    pub fn track(&mut self, own: &Move, now: Instant) {
        self.progress.entry(own.clone()).or_insert(Progress {
            bytes_left_min: i64::MAX,
            advanced_at: now,
            copied: (0, now),
            reached_at: now,
            is_cancelled: false,
        });
    }

    /// Cleans up after the moves that have ended. False if one has not reached its target.
    pub fn finish(&mut self, view: &View, config: &BalancerConfig, now: Instant, changes: &mut Changes) -> bool {
        self.held_since.retain(|_, since| now.since(*since) < config.interval * HOLD_INTERVALS);
        self.relieved_at.retain(|_, at| now.since(*at) < config.interval * DELETION_INTERVALS);
        self.stalls.retain(|own, (at, epoch)| {
            now.since(*at) < config.interval * DISTRUST_INTERVALS
                && view.brokers.get(&own.to).is_some_and(|it| it.epoch == *epoch)
        });
        let (mut known, mut are_complete) = (std::mem::take(&mut self.progress), true);
        for own in view.markers.moves() {
            match view.partitions.get(&own.partition) {
                Some(partition) if partition.is_running(own) => {
                    self.progress.extend(known.remove_entry(own));
                    self.track(own, now);
                    continue;
                }
                Some(partition) if !partition.is_reassigning() && partition.replicas.contains(&own.to) => {
                    self.relieved_at.insert(own.from, now);
                    self.stalls.remove(own);
                    let may_elect = view.markers.asks_for(own.reason) || view.pinned_leader(partition).is_none();
                    changes.elections.extend((may_elect && partition.awaits_election()).then(|| own.partition.clone()));
                }
                Some(_) => {
                    are_complete = false;
                    if known.get(own).is_some_and(|progress| !progress.is_cancelled) {
                        self.held_since.insert(own.partition.clone(), now);
                    }
                }
                None => {}
            }
            changes.removed.push(Marker::Move(own.clone()));
        }
        are_complete
    }

    /// Cancels the moves that nobody wants any more or that cannot end, and returns what holds up the others.
    pub fn review(
        &mut self,
        view: &View,
        config: &BalancerConfig,
        outages: &Outages,
        now: Instant,
        changes: &mut Changes,
    ) -> Vec<Obstacle> {
        let (drains, is_auto, mut obstacles) = (view.markers.drains(), config.mode == BalancerMode::Auto, Vec::new());
        for (own, progress) in &mut self.progress {
            let (partition, at) = (&view.partitions[&own.partition], own.partition.clone());
            let is_wanted = match own.reason {
                Reason::Drain => drains.contains_key(&own.from),
                Reason::Redundancy => drains.contains_key(&own.from) || (is_auto && !partition.isr.contains(&own.from)),
                _ => is_auto || view.markers.has(&Marker::Rebalance),
            };
            let room = view.brokers.get(&own.to).and_then(|target| target.room(config.disk_percent_max.midpoint(100)));
            let downtime = outages.downtime(own.to, now);
            if !view
                .brokers
                .get(&own.to)
                .is_some_and(|it| matches!(it.ineligibility, Some(Ineligibility::Unreachable(_))))
            {
                progress.reached_at = now;
            }
            let has_lost_target = drains.contains_key(&own.to)
                || partition.failed.contains(&own.to)
                || now.since(progress.reached_at) >= config.interval * SETTLING_INTERVALS
                || room.is_some_and(|room| room <= 0)
                || downtime.is_some_and(|time| time >= config.interval * SETTLING_INTERVALS);
            let delay = progress.observe(own, view, config, now);
            let is_spare = |id| !drains.contains_key(id) && !partition.replicas.contains(id) && *id != own.from;
            let gives_up = matches!(delay, Some(Obstacle::Stalled(..)))
                && (!own.reason.is_urgent() || view.brokers.iter().any(|(id, it)| it.takes_replicas() && is_spare(id)));
            if gives_up {
                self.stalls.insert(own.clone(), (now, view.brokers[&own.to].epoch));
            }
            // Cancelling without a leader could be an unclean election. A target that leads may have the only copy of records.
            if partition.leader.is_none() {
                obstacles.push(Obstacle::NoLeader(at));
            } else if (!is_wanted || has_lost_target || gives_up) && partition.leader != Some(own.to) {
                progress.is_cancelled = true;
                changes.cancelled.push(own.clone());
            } else if downtime.is_some() {
                obstacles.push(Obstacle::OutOfSync(at, own.to));
            } else {
                obstacles.extend(delay);
            }
        }
        let stalled = |own: &Move| Obstacle::Stalled(own.partition.clone(), own.to, config.interval * STALL_INTERVALS);
        obstacles.extend(self.recent_stalls(config, now).map(stalled));
        obstacles
    }

    pub fn recent_stalls(&self, config: &BalancerConfig, now: Instant) -> impl Iterator<Item = &Move> {
        self.stalls
            .iter()
            .filter(move |(_, (at, _))| now.since(*at) < config.interval * HOLD_INTERVALS)
            .map(|(own, _)| own)
    }

    /// When each broker last stalled as a target.
    pub fn stalled_targets(&self) -> BTreeMap<i32, Instant> {
        let mut targets = BTreeMap::new();
        for (own, (at, _)) in &self.stalls {
            targets.entry(own.to).and_modify(|last| *last = (*at).max(*last)).or_insert(*at);
        }
        targets
    }

    pub fn moves(&self) -> Vec<Move> {
        self.progress.keys().cloned().collect()
    }

    pub fn held(&self) -> BTreeSet<&TopicPartition> {
        self.held_since.keys().collect()
    }

    /// Whether the broker's disks may still have logs that have moved away.
    pub fn is_freeing_space(&self, broker: i32) -> bool {
        self.relieved_at.contains_key(&broker)
    }
}
