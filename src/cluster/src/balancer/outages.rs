//! Tells a dead broker from a restart, and from an outage that copying would make worse.

use super::status::Obstacle;
use super::view::View;
use corelog_base::Instant;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A broker that keeps restarting delays healing to at most this many times `corelog.balancer.heal.after.ms`.
const DELAY_FACTOR_MAX: u32 = 4;

#[derive(Debug)]
struct Presence {
    /// `None` while the broker is down.
    epoch: Option<i64>,
    since: Instant,
    /// It was not in this state when it was first seen.
    has_changed: bool,
}

/// By running broker: how many of its replicas are on failed disks, and since when.
#[derive(Debug, Default)]
pub struct FailedDisks(pub BTreeMap<i32, (usize, Instant)>);

impl FailedDisks {
    pub fn observe(&mut self, view: &View, now: Instant) {
        let known = std::mem::take(&mut self.0);
        for id in view.partitions.values().flat_map(|it| &it.failed) {
            self.0.entry(*id).or_insert((0, now)).0 += 1;
        }
        // A further disk gets the whole delay too.
        for (id, (count, since)) in &mut self.0 {
            *since = known.get(id).filter(|(before, _)| *before >= *count).map_or(now, |(_, since)| *since);
        }
    }
}

/// Knows only what it has seen, so all waits begin again with a new controller.
#[derive(Debug, Default)]
pub struct Outages(BTreeMap<i32, Presence>);

impl Outages {
    pub fn observe(&mut self, view: &View, holders: &BTreeSet<i32>, now: Instant) {
        self.0.retain(|id, _| holders.contains(id));
        for id in holders {
            let epoch = view.brokers.get(id).filter(|broker| broker.is_up).map(|broker| broker.epoch);
            let known = self.0.entry(*id).or_insert(Presence { epoch, since: now, has_changed: false });
            if known.epoch != epoch {
                *known = Presence { epoch, since: now, has_changed: true };
            }
        }
    }

    /// A broker with replicas that has stopped or started within `time`.
    pub fn changed_within(&self, time: Duration, now: Instant) -> Option<i32> {
        self.0.iter().find(|(_, it)| it.has_changed && now.since(it.since) < time).map(|(id, _)| *id)
    }

    /// The brokers that have replicas and are down.
    pub fn down(&self) -> impl Iterator<Item = i32> {
        self.0.iter().filter(|(_, it)| it.epoch.is_none()).map(|(id, _)| *id)
    }

    /// `None` while the broker is up or has no replicas.
    pub fn downtime(&self, id: i32, now: Instant) -> Option<Duration> {
        self.0.get(&id).filter(|it| it.epoch.is_none()).map(|it| now.since(it.since))
    }

    /// Whether the replicas of `id`, which is one of the brokers that are `down`, may be rebuilt elsewhere.
    pub fn check_dead(
        &self,
        view: &View,
        id: i32,
        down: &[i32],
        heal_after: Duration,
        now: Instant,
    ) -> Result<(), Obstacle> {
        if let Some(rack) = view.brokers.get(&id).and_then(|broker| broker.rack.as_ref()) {
            let in_rack = || view.brokers.iter().filter(|(_, broker)| broker.rack.as_ref() == Some(rack));
            if in_rack().filter(|(id, _)| down.contains(id)).count() > 1 && in_rack().all(|(_, broker)| !broker.is_up) {
                return Err(Obstacle::RackDown(id, rack.clone()));
            }
        }
        let up = view.brokers.values().filter(|broker| broker.is_up).count();
        if down.len() > 1 && down.len() * 2 >= up {
            return Err(Obstacle::ManyDown(id, down.len()));
        }
        let downtime = self.downtime(id, now).unwrap_or_default();
        if downtime < heal_after {
            return Err(Obstacle::MayReturn(id, heal_after));
        }
        self.check_restarts(downtime, heal_after, now)
    }

    /// Whether replicas that have been offline for `downtime` need not wait for a rolling restart.
    pub fn check_restarts(&self, downtime: Duration, heal_after: Duration, now: Instant) -> Result<(), Obstacle> {
        match self.changed_within(heal_after / 3, now) {
            Some(other) if downtime < heal_after * DELAY_FACTOR_MAX => Err(Obstacle::Restarts(other)),
            _ => Ok(()),
        }
    }
}
