//! From goals to an ordered list of moves, each of which changes one replica.

use super::imbalance::is_below_share;
use super::markers::{Move, Reason};
use super::planner::{Assignment, Departure, Inventory, Load, NoTarget, Placement};
use super::status::Obstacle;
use super::view::{Partition, View};
use corelog_base::{Instant, TopicPartition};
use corelog_config::BalancerConfig;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// A full disk is relieved to this many points below the limit. Evening out stops twice as far below, so the two never
/// undo each other.
pub const DISK_MARGIN_PERCENT: i64 = 5;
/// A move that the controller has refused this often is planned anew.
const ATTEMPTS_MAX: u8 = 3;
/// A move beside a broker without handovers relies on so many in-sync replicas that stay.
const STAYING_MIN: usize = 2;

/// What a plan is made for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Goals {
    /// The brokers that may get replicas.
    pub targets: BTreeSet<i32>,
    pub dead: BTreeSet<i32>,
    /// The running brokers whose replicas on failed disks are rebuilt.
    pub failed: BTreeSet<i32>,
    /// The draining brokers whose partitions may end up in fewer racks.
    pub fewer_racks: BTreeSet<i32>,
    /// As [`Placement::stalled_at`].
    pub stalled_at: BTreeMap<i32, Instant>,
    /// The topics that are not evened out for now, because that has stalled.
    pub stalled_topics: BTreeSet<String>,
    /// With their successors.
    pub drains: BTreeMap<i32, Option<i32>>,
    /// The brokers that have a disk to relieve.
    pub full: BTreeSet<i32>,
    /// Racks, leaders and load count too.
    pub evens_out: bool,
    /// An operator waits for that.
    pub is_requested: bool,
}

#[derive(Clone, Debug)]
pub struct PlannedMove {
    pub what: Move,
    pub before: Vec<i32>,
    pub after: Vec<i32>,
    pub(super) attempts: u8,
}

impl PlannedMove {
    /// The broker without handovers through which this move could lose records or stop writes. As a leader, such a broker
    /// is replaced at once and admits a replica early. As a target, it joins the ISR before its copy is on disk.
    pub(super) fn endangered_by(&self, view: &View) -> Option<i32> {
        let (Move { from, to, .. }, partition) = (self.what.clone(), &view.partitions[&self.what.partition]);
        let has_few_replicas =
            self.what.copies() && partition.isr.iter().filter(|id| **id != from).count() < STAYING_MIN;
        let leader = view.pinned_leader(partition).filter(|id| has_few_replicas || *id != self.after[0]);
        leader.or((has_few_replicas && partition.isr.contains(&from) && view.lacks_handover(to)).then_some(to))
    }

    /// What keeps it from starting on `partition` as that is now.
    pub fn obstacle(&self, partition: &Partition) -> Option<Obstacle> {
        let (Move { reason, from, .. }, at) = (&self.what, || self.what.partition.clone());
        if partition.is_reassigning() || partition.replicas != self.before {
            return Some(Obstacle::Reassigning(at()));
        }
        if partition.leader.is_none() {
            return Some(Obstacle::NoLeader(at()));
        }
        partition.lagging().find(|id| id != from && !reason.is_urgent()).map(|id| Obstacle::OutOfSync(at(), id))
    }
}

#[derive(Debug, Default)]
pub struct Plan {
    /// Those that have not started, the most urgent first.
    pub moves: Vec<PlannedMove>,
    /// What has to move, and cannot.
    pub obstacles: Vec<Obstacle>,
    /// The cluster is even once the moves are complete.
    pub evens_out: bool,
}

impl Plan {
    /// Forgets the moves that have started. False if another no longer fits its partition.
    pub(super) fn follow(&mut self, view: &View) -> bool {
        let (mut is_valid, mut waiting) = (true, BTreeSet::new());
        self.moves.retain_mut(|planned| {
            let Some(partition) = view.partitions.get(&planned.what.partition) else { return false };
            if partition.replicas == planned.after && (planned.what.copies() || !partition.awaits_election()) {
                return false;
            }
            if partition.replicas == planned.after {
                // Only the leader's handover is left.
                planned.before.clone_from(&planned.after);
            }
            let is_next = waiting.insert(planned.what.partition.clone());
            is_valid &= !is_next || (partition.replicas == planned.before && planned.attempts < ATTEMPTS_MAX);
            true
        });
        is_valid
    }

    /// Each broker's load before and after the moves.
    pub fn loads(&self, view: &View) -> [BTreeMap<i32, Load>; 2] {
        let inventory = Inventory {
            racks: &BTreeMap::new(),
            targets: &view.brokers.keys().copied().chain(view.holders()).collect(),
            current: &view.assignment(),
            sizes: &view.sizes,
            traffic: &view.traffic,
            room: &BTreeMap::new(),
        };
        let mut changes = Assignment::new();
        changes.extend(self.moves.iter().map(|it| (it.what.partition.clone(), it.after.clone())));
        [inventory.loads(&Assignment::new()), inventory.loads(&changes)]
    }
}

/// A plan that takes shape.
pub(super) struct Planning<'a> {
    view: &'a View,
    config: &'a BalancerConfig,
    goals: &'a Goals,
    /// Partitions whose move an operator has cancelled.
    held: BTreeSet<&'a TopicPartition>,
    racks: BTreeMap<i32, String>,
    /// With the running reassignments and the moves so far.
    assignment: Assignment,
    room: BTreeMap<i32, i64>,
    placement: Placement,
    pub plan: Plan,
}

impl<'a> Planning<'a> {
    /// Plans all but leaders and load.
    pub fn new(
        view: &'a View,
        config: &'a BalancerConfig,
        goals: &'a Goals,
        held: BTreeSet<&'a TopicPartition>,
    ) -> Self {
        let (incoming, assignment) = (view.incoming_bytes(), view.assignment());
        let room = BTreeMap::from_iter(view.brokers.iter().filter_map(|(id, broker)| {
            Some((*id, broker.room(config.disk_percent_max)? * broker.open_disks().count() as i64 - incoming[id]))
        }));
        let racks = view.brokers.iter().filter_map(|(id, broker)| Some((*id, broker.rack.clone()?))).collect();
        let placement = Placement::new(BTreeMap::new(), BTreeSet::new(), &Assignment::new());
        let mut planning =
            Self { view, config, goals, held, racks, assignment, room, placement, plan: Plan::default() };
        planning.placement = Placement::of(&planning.inventory());
        planning.placement.stalled_at.clone_from(&goals.stalled_at);
        // The replicas of a stopped broker go first: they add no redundancy where they are.
        let (running, stopped): (Vec<_>, Vec<_>) = goals.drains.iter().partition(|(id, _)| view.is_up(**id));
        goals.dead.union(&goals.failed).for_each(|id| planning.evacuate(*id, None, Reason::Redundancy));
        stopped
            .into_iter()
            .chain(running)
            .for_each(|(id, successor)| planning.evacuate(*id, *successor, Reason::Drain));
        planning.reserve_margin();
        goals.full.iter().for_each(|id| planning.relieve(*id));
        if goals.evens_out {
            planning.spread_over_racks();
        }
        planning.reserve_margin();
        planning
    }

    pub fn inventory(&self) -> Inventory<'_> {
        let Self { view, goals, racks, assignment, room, .. } = self;
        Inventory {
            racks,
            targets: &goals.targets,
            current: assignment,
            sizes: &view.sizes,
            traffic: &view.traffic,
            room,
        }
    }

    fn reserve_margin(&mut self) {
        for (id, room) in &mut self.room {
            let margin =
                self.view.brokers[id].open_disks().map(|disk| disk.total_bytes / 100 * DISK_MARGIN_PERCENT).sum();
            *room -= margin;
            self.placement.reserve(*id, margin);
        }
    }

    fn evacuate(&mut self, from: i32, successor: Option<i32>, reason: Reason) {
        let view = self.view;
        let mut held = Vec::from_iter(view.partitions.iter().filter(|(_, it)| it.replicas.contains(&from)));
        held.retain(|(_, it)| !self.goals.failed.contains(&from) || it.failed.contains(&from));
        if let Some(id) = successor.filter(|id| !held.is_empty() && !self.goals.targets.contains(id)) {
            return self.plan.obstacles.push(Obstacle::NoSuccessor(id));
        }
        held.sort_by_cached_key(|(at, partition)| (partition.isr.len(), Reverse(view.size_of(at))));
        for (at, _) in held {
            if let Err(why) = self.relocate(at, from, successor, reason) {
                self.plan.obstacles.push(Obstacle::NoTarget(at.clone(), from, why));
            }
        }
    }

    fn relocate(
        &mut self,
        at: &TopicPartition,
        from: i32,
        successor: Option<i32>,
        reason: Reason,
    ) -> Result<(), NoTarget> {
        let mut after = self.assignment[at].clone();
        // The rack of an unregistered broker is unknown.
        let racks = self.placement.rack_count(&after) - usize::from(!self.view.brokers.contains_key(&from));
        let racks_min = if self.goals.fewer_racks.contains(&from) { 0 } else { racks };
        let in_rack_max = match reason.is_urgent() {
            true => usize::MAX,
            false => self.placement.in_rack_of(from, &after) - usize::from(reason == Reason::Racks),
        };
        let bytes = self.view.size_of(at);
        self.placement.relocate(&mut after, Departure { from, bytes, successor, racks_min, in_rack_max })?;
        let pinned = self.view.pinned_leader(&self.view.partitions[at]).filter(|_| !self.view.markers.asks_for(reason));
        after.sort_by_key(|id| Some(*id) != pinned);
        self.push(at, after, reason);
        Ok(())
    }

    fn push(&mut self, at: &TopicPartition, after: Vec<i32>, reason: Reason) {
        let before = self.assignment.insert(at.clone(), after.clone()).unwrap_or_default();
        let from = only_in(&before, &after).next().or(self.view.partitions[at].leader).unwrap_or(before[0]);
        let to = only_in(&after, &before).next().unwrap_or(after[0]);
        self.plan.moves.push(PlannedMove {
            what: Move { reason, partition: at.clone(), from, to },
            before,
            after,
            attempts: 0,
        });
    }

    /// Whether a move that is not urgent may be planned. The replica on `source` need not be in sync.
    fn may_move(&self, at: &TopicPartition, partition: &Partition, source: Option<i32>) -> bool {
        let will_catch_up = |id| self.goals.is_requested && self.view.is_up(id) && !partition.failed.contains(&id);
        !self.held.contains(at)
            && !self.config.excludes(&at.topic)
            && partition.lagging().all(|id| Some(id) == source || will_catch_up(id))
    }

    fn relieve(&mut self, id: i32) {
        let view = self.view;
        for disk in &view.brokers[&id].disks {
            let mut excess = -disk.room(self.config.disk_percent_max - DISK_MARGIN_PERCENT);
            let mut logs = Vec::new();
            for (at, bytes) in disk.logs.iter().filter(|(_, bytes)| **bytes > 0) {
                if !self.assignment.get(at).is_some_and(|replicas| replicas.contains(&id)) {
                    excess -= bytes;
                } else if self.may_move(at, &view.partitions[at], Some(id))
                    && (self.goals.is_requested || view.pinned_leader(&view.partitions[at]) != Some(id))
                {
                    logs.push((*bytes, at));
                }
            }
            logs.sort();
            while excess > 0 && !logs.is_empty() {
                // The smallest log that is enough, or else the largest.
                let (bytes, at) = logs.remove(logs.partition_point(|(bytes, _)| *bytes < excess).min(logs.len() - 1));
                if self.relocate(at, id, None, Reason::FullDisk).is_ok() {
                    excess -= bytes;
                }
            }
            self.plan.obstacles.extend((excess > 0).then(|| Obstacle::StaysFull(id, disk.usage())));
        }
    }

    fn spread_over_racks(&mut self) {
        let mut racks = BTreeMap::<_, Vec<i32>>::new();
        for id in &self.goals.targets {
            // While racks are being introduced, a broker without one would pass for a rack of its own.
            let Some(rack) = &self.view.brokers[id].rack else { return };
            racks.entry(rack).or_default().push(*id);
        }
        for (at, partition) in &self.view.partitions {
            while let Some(from) = self.crowded_follower(&self.assignment[at], &racks)
                && self.may_move(at, partition, None)
            {
                if let Err(why) = self.relocate(at, from, None, Reason::Racks) {
                    self.plan.obstacles.push(Obstacle::NoTarget(at.clone(), from, why));
                    break;
                }
            }
        }
    }

    /// A follower whose rack has at least two replicas more than one of `racks` that has a free broker.
    fn crowded_follower(&self, replicas: &[i32], racks: &BTreeMap<&String, Vec<i32>>) -> Option<i32> {
        let from = self.placement.most_crowded_follower(replicas)?;
        let crowd = Some(self.placement.in_rack_of(from, replicas)).filter(|count| *count > 1)?;
        let count = |rack: &String| replicas.iter().filter(|id| self.racks.get(id) == Some(rack)).count();
        racks
            .iter()
            .any(|(rack, ids)| count(rack) + 1 < crowd && ids.iter().any(|id| !replicas.contains(id)))
            .then_some(from)
    }

    /// A target without handovers, unless an operator has asked for balance.
    pub fn target_without_handover(&self) -> Option<i32> {
        self.goals.targets.iter().copied().find(|id| !self.goals.is_requested && self.view.lacks_handover(*id))
    }

    /// Names the brokers that the plan leaves below their share for lack of room.
    pub fn note_missing_shares(&mut self) {
        let (view, percent) = (self.view, self.config.disk_percent_max - 2 * DISK_MARGIN_PERCENT);
        let mut room = self.room.clone();
        for PlannedMove { what, .. } in self.plan.moves.iter().filter(|it| it.what.copies()) {
            room.entry(what.to).and_modify(|room| *room -= view.size_of(&what.partition));
        }
        let sizes = || view.sizes.values().filter(|bytes| **bytes > 0);
        let replica_bytes = sizes().sum::<i64>() / sizes().count().max(1) as i64;
        room.retain(|id, room| *room < replica_bytes && self.goals.targets.contains(id));
        if room.is_empty() {
            return;
        }
        let mut loads = self.inventory().loads(&Assignment::new());
        loads.retain(|id, _| self.goals.targets.contains(id));
        for id in room.into_keys().filter(|id| is_below_share(&loads, *id)) {
            // A small disk that is filled with replicas is no reason for a standing alert.
            let usage = view.brokers[&id].usage(percent);
            if self.goals.is_requested || usage.other_bytes() > usage.total_bytes / 10 {
                self.plan.obstacles.push(Obstacle::NoShare(id, percent, usage));
            }
        }
    }

    /// The partitions that may move for leaders and load.
    pub fn movable(&self) -> Assignment {
        let is_mixed = self.target_without_handover().is_some();
        let is_safe =
            |it: &Partition| !is_mixed || (it.replicas.len() > STAYING_MIN && self.view.pinned_leader(it).is_none());
        let movable = self.view.partitions.iter().filter(|(at, it)| {
            self.may_move(at, it, None) && is_safe(it) && !self.goals.stalled_topics.contains(&*at.topic)
        });
        movable.map(|(at, partition)| (at.clone(), partition.replicas.clone())).collect()
    }

    /// Plans the way to an even assignment.
    pub fn adopt(&mut self, proposed: Assignment) {
        for (at, wanted) in proposed {
            let partition = &self.view.partitions[&at];
            let mut copies = only_in(&wanted, &partition.replicas).count();
            while copies > 1
                && let Some(between) = self.next_swap(&self.assignment[&at], &wanted)
            {
                self.push(&at, between, Reason::Load);
                copies -= 1;
            }
            if copies > 0 {
                self.push(&at, wanted, Reason::Load);
            } else if wanted.first() != partition.replicas.first() || partition.awaits_election() {
                self.push(&at, wanted, Reason::Leaders);
            }
        }
        self.plan.moves.sort_by_key(|planned| planned.what.reason);
        self.plan.evens_out = true;
    }

    /// `replicas` with one more of `wanted`, spread over the racks as evenly as possible.
    fn next_swap(&self, replicas: &[i32], wanted: &[i32]) -> Option<Vec<i32>> {
        let pairs = only_in(replicas, wanted).flat_map(|from| only_in(wanted, replicas).map(move |to| (from, to)));
        let swapped =
            pairs.map(|(from, to)| Vec::from_iter(replicas.iter().map(|id| if *id == from { to } else { *id })));
        let crowding = |ids: &[i32]| ids.iter().map(|id| self.placement.in_rack_of(*id, ids)).sum::<usize>();
        swapped.max_by_key(|replicas| (self.placement.rack_count(replicas), Reverse(crowding(replicas))))
    }
}

fn only_in(these: &[i32], others: &[i32]) -> impl Iterator<Item = i32> {
    these.iter().copied().filter(|id| !others.contains(id))
}
