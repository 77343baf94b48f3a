//! `uniform` where members ask for different topics (`UniformHeterogeneousAssignmentBuilder`): everybody keeps what it
//! still asks for, free partitions go to whoever has least, then partitions move until nothing gets better.

use super::Spec;
use super::balance::{Loads, Topic};
use crate::group::consumer::partitions::Partitions;
use corelog_base::{IdMap, Uuid};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// How often all topics are gone through: each round about halves what is uneven.
const ROUNDS_MAX: usize = 16;
/// Subscribers and partitions that all rounds may go through together. There is always one round.
const WORK_MAX: usize = 500_000;
/// With more pairs of member and topic, a topic is offered to only some of the members with each subscription.
const PAIRS_MAX: usize = 250_000;

pub fn assign(spec: &Spec) -> Vec<Rc<Partitions>> {
    let is_sampled = spec.members.iter().map(|member| member.topics.len()).sum::<usize>() > PAIRS_MAX;
    let mut topics = topics(spec, is_sampled);
    let mut loads = Loads::new(spec.members.len());
    for (index, member) in spec.members.iter().enumerate() {
        for (id, partitions) in member.before.iter().filter(|(id, _)| member.topics.contains(id)) {
            let Some(topic) = topics.get_mut(id) else { continue };
            partitions.iter().for_each(|partition| topic.keep(*partition, index, &mut loads));
        }
    }
    if is_sampled {
        topics.values_mut().for_each(Topic::subscribe_owners);
    }
    let mut order: Vec<Uuid> = topics.keys().copied().collect();
    order.sort_by(|a, b| topics[a].before(&topics[b]).then_with(|| a.cmp(b)));
    for id in &order {
        if let Some(topic) = topics.get_mut(id) {
            topic.fill(&mut loads);
        }
    }
    let shared: Vec<&Uuid> = order.iter().filter(|id| topics[*id].is_shared()).collect();
    balance(&mut topics, &shared, &mut loads);
    let mut assigned = vec![Partitions::new(); spec.members.len()];
    for (id, topic) in &topics {
        for (partition, owner) in topic.owners() {
            assigned[owner].entry(*id).or_default().insert(partition);
        }
    }
    let same = |(index, new): (usize, Partitions)| {
        let before = &spec.members[index].before;
        if **before == new { before.clone() } else { Rc::new(new) }
    };
    assigned.into_iter().enumerate().map(same).collect()
}

/// With `is_sampled`, members take turns in the order of their loads: those who have least are offered a topic first.
fn topics(spec: &Spec, is_sampled: bool) -> BTreeMap<Uuid, Topic> {
    let mut topics = IdMap::default();
    let subscriptions = spec.by_subscription();
    let pairs: usize = subscriptions.iter().map(|(ids, _)| ids.len()).sum();
    for (ids, mut members) in subscriptions {
        members.sort_by_cached_key(|member| spec.members[*member].before.values().map(BTreeSet::len).sum::<usize>());
        let mut turns = members.iter().cycle();
        for id in ids {
            let topic = topics.entry(*id).or_insert_with(|| Topic::new((spec.partitions)(id).try_into().unwrap_or(0)));
            let partitions = topic.partition_count();
            // Once a topic has two candidates for each partition, a subscription adds only its part of the limit.
            let wanted = (2 * partitions).saturating_sub(topic.work() - partitions).max(PAIRS_MAX / pairs).max(1);
            let count = if is_sampled { wanted.min(members.len()) } else { members.len() };
            turns.by_ref().take(count).for_each(|member| topic.subscribe(*member));
        }
    }
    topics.into_iter().collect()
}

/// Until a whole round moves nothing.
fn balance(topics: &mut BTreeMap<Uuid, Topic>, order: &[&Uuid], loads: &mut Loads) {
    let work: usize = topics.values().map(Topic::work).sum();
    for _ in 0..(WORK_MAX / work.max(1)).clamp(1, ROUNDS_MAX) {
        let moved: usize = order.iter().filter_map(|id| Some(topics.get_mut(*id)?.balance(loads))).sum();
        if moved == 0 {
            return;
        }
    }
}
