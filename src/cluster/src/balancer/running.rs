//! Follows the balancer's reassignments until they are complete or cancelled.

use super::markers::{Marker, Move, Reason};
use super::outages::Outages;
use super::status::Obstacle;
use super::view::View;
use super::{Changes, SETTLING_INTERVALS};
use corelog_base::{Instant, TopicPartition};
use corelog_config::{BalancerConfig, BalancerMode};
use std::collections::{BTreeMap, BTreeSet};

/// How long a partition stays where it is after an operator has cancelled or changed its move.
const HOLD_INTERVALS: u32 = 40;
/// A move is reported when it has come no nearer to its end for this long.
const STALL_INTERVALS: u32 = 20;
/// A source frees its space only after `file.delete.delay.ms`.
const DELETION_INTERVALS: u32 = 8;

#[derive(Debug)]
struct Progress {
    bytes_left_min: i64,
    advanced_at: Instant,
    /// By the balancer itself.
    is_cancelled: bool,
}

#[derive(Debug, Default)]
pub struct RunningMoves {
    progress: BTreeMap<Move, Progress>,
    held_since: BTreeMap<TopicPartition, Instant>,
    /// When each broker last lost a replica.
    relieved_at: BTreeMap<i32, Instant>,
}

impl RunningMoves {
    pub fn track(&mut self, own: &Move, now: Instant) {
        self.progress.entry(own.clone()).or_insert(Progress {
            bytes_left_min: i64::MAX,
            advanced_at: now,
            is_cancelled: false,
        });
    }

    /// Cleans up after the moves that have ended. False if one has not reached its target.
    pub fn finish(&mut self, view: &View, config: &BalancerConfig, now: Instant, changes: &mut Changes) -> bool {
        self.held_since.retain(|_, since| now.since(*since) < config.interval * HOLD_INTERVALS);
        self.relieved_at.retain(|_, at| now.since(*at) < config.interval * DELETION_INTERVALS);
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
                    changes.elections.extend(partition.awaits_election().then(|| own.partition.clone()));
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
            let has_lost_target = drains.contains_key(&own.to)
                || room.is_some_and(|room| room <= 0)
                || downtime.is_some_and(|time| time >= config.interval * SETTLING_INTERVALS);
            if view.bytes_left(own) < progress.bytes_left_min {
                (progress.bytes_left_min, progress.advanced_at) = (view.bytes_left(own), now);
            }
            // Cancelling without a leader could be an unclean election. A target that leads may have the only copy of records.
            if partition.leader.is_none() {
                obstacles.push(Obstacle::NoLeader(at));
            } else if (!is_wanted || has_lost_target) && partition.leader != Some(own.to) {
                progress.is_cancelled = true;
                changes.cancelled.push(own.clone());
            } else if downtime.is_some() {
                obstacles.push(Obstacle::OutOfSync(at, own.to));
            } else if room.is_some() && now.since(progress.advanced_at) >= config.interval * STALL_INTERVALS {
                obstacles.push(Obstacle::Stalled(at, own.to));
            }
        }
        obstacles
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
