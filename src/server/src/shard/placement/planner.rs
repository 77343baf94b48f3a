//! Decides which partitions change their core. Pure.
//!
//! Waking a core costs more than a small batch does, so a topic belongs on as few cores as its load needs, and light topics
//! share cores. They gather towards the last core, because the first one also serves the metadata and HTTP.
//! Loads are parts of one CPU.

use crate::shard::ShardIndex;
use corelog_base::Uuid;
use std::collections::BTreeMap;

/// A core above this load gives partitions away.
pub const OVERLOADED: f64 = 0.6;
/// Spreading fills cores up to this load, or to the mean of all cores if that is higher.
const SPREAD_TO: f64 = 0.4;
/// From this load on the real demand is unknown.
pub const SATURATED: f64 = 0.85;
/// So a saturated core spreads as if the demand were this many times its load.
const SATURATED_DEMAND: f64 = 4.0;
/// A smaller difference between two cores is not worth a move.
const IMBALANCE_MIN: f64 = 0.1;
/// Gathering fills cores up to this load.
const GATHER_TO: f64 = 0.3;
/// The same for the parts of one topic. Together they cost less, since they no longer wake each other.
const MERGE_TO: f64 = 0.45;
/// The same when all cores are about that busy, which may be only because they wake each other.
const GATHER_TO_MAX: f64 = 0.5;
/// Gathering stops at this many partitions on a core: they have to leave quickly in a burst.
const GATHERED_PARTITIONS_MAX: usize = 10_000;
/// A topic with less traffic per second costs too little to be gathered.
const GATHER_TRAFFIC_MIN: u64 = 16;

/// The partitions of one topic that are on one core and may move.
#[derive(Clone, Debug)]
pub struct TopicLoad {
    /// The topic.
    pub topic_id: Uuid,
    /// Their part of the core's load.
    pub load: f64,
    /// Their traffic per second, in the units of `load_meter`.
    pub traffic: u64,
    /// How many they are.
    pub partitions: usize,
    /// How many of them had traffic.
    pub active: usize,
}

/// What the planner knows of a core.
#[derive(Clone, Debug, Default)]
pub struct CoreLoad {
    /// Of its thread.
    pub load: f64,
    /// Open partitions.
    pub partitions: usize,
    /// The topics that had traffic.
    pub topics: Vec<TopicLoad>,
    /// It took part in a recent spread, and is left out of gathering.
    pub is_cooling_down: bool,
}

/// Moves partitions of a topic from one core to others.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicMove {
    /// The topic.
    pub topic_id: Uuid,
    /// The core that gives.
    pub from: ShardIndex,
    /// The cores that take, each with its part of the topic's traffic on `from`. The rest stays.
    pub to: Vec<(ShardIndex, f64)>,
}

impl TopicMove {
    fn whole(topic_id: Uuid, from: usize, to: usize) -> Self {
        Self { topic_id, from: ShardIndex(from), to: vec![(ShardIndex(to), 1.0)] }
    }

    /// Chooses a core for each of `partitions`, given with their traffic. Returns those that leave.
    pub fn assign<P: Copy>(&self, mut partitions: Vec<(P, u32)>) -> Vec<(P, ShardIndex)> {
        // Idle partitions have weight 1, so that they are divided too.
        let weight = |traffic: u32| f64::from(traffic) + 1.0;
        let total: f64 = partitions.iter().map(|(_, traffic)| weight(*traffic)).sum();
        let stays = (self.from, 1.0 - self.to.iter().map(|(_, part)| part).sum::<f64>());
        // Last, because `max_by` takes the last of equals.
        let mut open = [self.to.as_slice(), &[stays]].concat();
        open.retain(|(_, part)| *part > 0.0);
        partitions.sort_by_key(|(_, traffic)| std::cmp::Reverse(*traffic));
        let choose = |(partition, traffic)| {
            let (core, part) = open.iter_mut().max_by(|a, b| a.1.total_cmp(&b.1))?;
            *part -= weight(traffic) / total;
            (*core != self.from).then_some((partition, *core))
        };
        partitions.into_iter().filter_map(choose).collect()
    }
}

fn mean_load(cores: &[CoreLoad]) -> f64 {
    cores.iter().map(|core| core.load).sum::<f64>() / cores.len().max(1) as f64
}

fn shift(cores: &mut [CoreLoad], from: usize, to: usize, load: f64, partitions: usize) {
    cores[from].load -= load;
    cores[to].load += load;
    cores[from].partitions = cores[from].partitions.saturating_sub(partitions);
    cores[to].partitions += partitions;
}

/// Relieves the overloaded cores. Leaves the expected loads in `cores`.
pub fn spread(cores: &mut [CoreLoad]) -> Vec<TopicMove> {
    let (mean, mut moves) = (mean_load(cores), Vec::new());
    let overloaded: Vec<usize> = (0..cores.len()).filter(|core| cores[*core].load > OVERLOADED).collect();
    for from in overloaded {
        let level = if cores[from].load >= SATURATED { SPREAD_TO / SATURATED_DEMAND } else { SPREAD_TO }.max(mean);
        if cores[from].load - level < IMBALANCE_MIN {
            continue;
        }
        let mut topics = cores[from].topics.clone();
        topics.sort_by(|a, b| b.load.total_cmp(&a.load));
        for topic in &topics {
            if cores[from].load <= level {
                break;
            }
            moves.extend(shed(cores, from, topic, level));
        }
    }
    moves
}

/// Brings `from` towards `level` with one topic, which is divided only if it fits nowhere whole.
fn shed(cores: &mut [CoreLoad], from: usize, topic: &TopicLoad, level: f64) -> Option<TopicMove> {
    let mut others: Vec<usize> = (0..cores.len()).rev().filter(|core| *core != from).collect();
    // Cores that already have the topic come first, so that its requests wake no more cores than before.
    others.sort_by_key(|core| !cores[*core].topics.iter().any(|other| other.topic_id == topic.topic_id));
    let is_improved = |to: &usize| cores[*to].load + topic.load + IMBALANCE_MIN <= cores[from].load;
    let mut whole = others.iter().copied().filter(is_improved).find(|to| cores[*to].load + topic.load <= level);
    if topic.active <= 1 {
        let least_loaded = others.iter().copied().min_by(|a, b| cores[*a].load.total_cmp(&cores[*b].load));
        whole = whole.or(least_loaded.filter(is_improved));
    }
    if let Some(to) = whole {
        shift(cores, from, to, topic.load, topic.partitions);
        return Some(TopicMove::whole(topic.topic_id, from, to));
    }
    let partition_load = topic.load / topic.active.max(1) as f64;
    // Below the load of one partition, no core would have room for any.
    let level = level.max(partition_load);
    let (mut left, mut parts) = (topic.load.min(cores[from].load - level), Vec::new());
    // Half an average partition: a smaller part would get none.
    let part_min = (partition_load / 2.0).max(IMBALANCE_MIN / SATURATED_DEMAND);
    for to in others {
        let load = left.min(level - cores[to].load);
        // A part is rounded to whole partitions. If that only swaps the two loads, the partition comes back.
        let is_improved = cores[to].load + partition_load + IMBALANCE_MIN / 2.0 <= cores[from].load;
        if load >= part_min && is_improved && parts.len() + 1 < topic.active {
            let part = load / topic.load;
            shift(cores, from, to, load, (topic.partitions as f64 * part) as usize);
            parts.push((ShardIndex(to), part));
            left -= load;
        }
    }
    (!parts.is_empty()).then_some(TopicMove { topic_id: topic.topic_id, from: ShardIndex(from), to: parts })
}

/// Moves each topic to fewer or higher-numbered cores, so the placement converges. Leaves the expected loads in `cores`.
pub fn gather(cores: &mut [CoreLoad]) -> Vec<TopicMove> {
    let level = (mean_load(cores) + IMBALANCE_MIN).clamp(GATHER_TO, GATHER_TO_MAX);
    let mut topics: BTreeMap<Uuid, Vec<(usize, TopicLoad)>> = BTreeMap::new();
    for (index, core) in cores.iter().enumerate() {
        core.topics.iter().for_each(|topic| topics.entry(topic.topic_id).or_default().push((index, topic.clone())));
    }
    let mut moves = Vec::new();
    for parts in topics.values() {
        let is_cooling_down = parts.iter().any(|(core, _)| cores[*core].is_cooling_down);
        if is_cooling_down || parts.iter().map(|(_, part)| part.traffic).sum::<u64>() < GATHER_TRAFFIC_MIN {
            continue;
        }
        let level = if parts.len() > 1 { level.max(MERGE_TO) } else { level };
        let single = single_core_for(cores, parts, level);
        let mut receivers = Vec::new();
        for (index, (from, part)) in parts.iter().enumerate() {
            let mut later = parts[index + 1..].iter().rev().map(|(core, _)| *core);
            let to = single.or_else(|| later.find(|to| has_room(&cores[*to], part.load, part.partitions, level)));
            if let Some(to) = to.filter(|to| to != from && !receivers.contains(from)) {
                shift(cores, *from, to, part.load, part.partitions);
                moves.push(TopicMove::whole(part.topic_id, *from, to));
                receivers.push(to);
            }
        }
    }
    moves
}

/// The last core that can take all `parts` of a topic, or has them all.
fn single_core_for(cores: &[CoreLoad], parts: &[(usize, TopicLoad)], level: f64) -> Option<usize> {
    (0..cores.len()).rev().find(|to| {
        let arriving = || parts.iter().filter(|(core, _)| core != to).map(|(_, part)| part);
        let (load, partitions) = (arriving().map(|it| it.load).sum(), arriving().map(|it| it.partitions).sum());
        arriving().next().is_none() || has_room(&cores[*to], load, partitions, level)
    })
}

fn has_room(core: &CoreLoad, load: f64, partitions: usize, level: f64) -> bool {
    !core.is_cooling_down && core.load + load <= level && core.partitions + partitions <= GATHERED_PARTITIONS_MAX
}

#[cfg(test)]
mod tests;
