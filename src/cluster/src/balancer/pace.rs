//! How many moves run at once, and how fast.

use super::Changes;
use super::markers::{Marker, Move};
use super::status::Obstacle;
use super::view::View;
use corelog_config::BalancerConfig;
use std::collections::BTreeMap;

/// In the cluster. Changes of leaders have the same limit for each step.
pub const MOVES_MAX: usize = 200;
/// A broker sends or receives this many replicas at once, whatever their size.
const LARGE_MOVES_PER_BROKER_MAX: usize = 2;
/// It gets more while all of them take less than [`SMALL_MOVES_SECONDS`].
const MOVES_PER_BROKER_MAX: usize = 32;
const SMALL_MOVES_SECONDS: i64 = 3;
/// New records count towards a throttle. The rate rises to make up for them, to at most this many times.
const RATE_FACTOR_MAX: i64 = 4;

/// The moves of one step: those that run, and those that it starts.
pub struct Pace<'a> {
    view: &'a View,
    config: &'a BalancerConfig,
    rate: i64,
    /// Moves and their bytes, by broker and by whether only urgent ones are counted. Those wait for no others.
    busy: BTreeMap<(i32, bool), (usize, i64)>,
    /// Counted when first needed.
    incoming_bytes: Option<BTreeMap<i32, i64>>,
    incoming_traffic: BTreeMap<i32, i64>,
    copies: usize,
    elections: usize,
}

impl<'a> Pace<'a> {
    pub fn new(view: &'a View, config: &'a BalancerConfig, running: &[Move]) -> Self {
        let (busy, incoming_bytes, incoming_traffic) = Default::default();
        let rate = view.copy_rate(config);
        let mut pace = Self { view, config, rate, busy, incoming_bytes, incoming_traffic, copies: 0, elections: 0 };
        running.iter().for_each(|it| pace.count(it));
        pace
    }

    /// The receiver and the sender, which is the leader.
    fn ends(&self, of: &Move) -> impl Iterator<Item = i32> + use<> {
        std::iter::once(of.to).chain(self.view.partitions[&of.partition].leader)
    }

    fn count(&mut self, running: &Move) {
        self.copies += 1;
        *self.incoming_traffic.entry(running.to).or_default() += self.view.traffic_of(&running.partition);
        for broker in self.ends(running) {
            for is_urgent in std::iter::once(false).chain(running.reason.is_urgent().then_some(true)) {
                let (count, bytes) = self.busy.entry((broker, is_urgent)).or_default();
                *count += 1;
                *bytes += self.view.bytes_left(running);
            }
        }
    }

    /// Counts a move if it may start now. False if it has to wait for its turn.
    pub fn admit(&mut self, next: &Move) -> Result<bool, Obstacle> {
        if !next.copies() {
            self.elections += 1;
            return Ok(self.elections <= MOVES_MAX);
        }
        let (view, size) = (self.view, self.view.size_of(&next.partition));
        let is_free = |broker| {
            let (count, bytes) = self.busy.get(&(broker, next.reason.is_urgent())).copied().unwrap_or_default();
            count < LARGE_MOVES_PER_BROKER_MAX
                || (count < MOVES_PER_BROKER_MAX && bytes + size <= self.rate * SMALL_MOVES_SECONDS)
        };
        if self.copies >= MOVES_MAX || !self.ends(next).all(is_free) {
            return Ok(false);
        }
        let incoming = self.incoming_bytes.get_or_insert_with(|| view.incoming_bytes()).entry(next.to).or_default();
        if view.brokers[&next.to].room(self.config.disk_percent_max).is_some_and(|room| *incoming + size > room) {
            return if self.incoming_traffic.contains_key(&next.to) {
                Ok(false)
            } else {
                Err(Obstacle::NoRoom(
                    next.partition.clone(),
                    next.to,
                    view.brokers[&next.to].usage(self.config.disk_percent_max),
                ))
            };
        }
        *incoming += size;
        self.count(next);
        Ok(true)
    }

    /// Sets the rate while replicas are copied, and removes it afterwards. An operator's rate stays as it is.
    pub fn throttle(&self, changes: &mut Changes) {
        let is_own = self.view.operators_rate().is_none();
        // Whole multiples, so that the rate is not rewritten with every report.
        let factor = |traffic: &i64| (1 + (traffic + self.rate / 2) / self.rate).min(RATE_FACTOR_MAX);
        let wanted = self.incoming_traffic.values().max().filter(|_| is_own).map(|traffic| self.rate * factor(traffic));
        let is_outdated = |marker: &&Marker| matches!(marker, Marker::Rate(rate) if Some(*rate) != wanted);
        changes.removed.extend(self.view.markers.0.iter().filter(is_outdated).cloned());
        if is_own && wanted != self.view.throttled_rate {
            changes.added.extend(wanted.map(Marker::Rate));
            changes.removes_rate = wanted.is_none();
        }
    }
}
