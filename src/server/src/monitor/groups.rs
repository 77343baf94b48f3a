//! Asking a core's coordinators for their groups, in steps: offsets are copied some at a time, and whoever has something
//! to do on the core has it done in between.

use super::survey::CoreFacts;
use crate::shard::Shard;
use crate::shard::coordination::remote_end_offsets;
use corelog_base::TopicPartition;
use corelog_coordinator::Coordinator;
use corelog_coordinator::group::{GroupFacts, Groups};
use corelog_ring::runtime;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// Groups that a survey describes one by one.
pub const GROUPS_MAX: usize = 1000;
const GROUPS_AT_ONCE: usize = 500;
/// Committed offsets copied before others have their turn on the core.
const OFFSETS_AT_ONCE: usize = 1000;
/// Committed offsets copied on a core in all. A group whose offsets do not fit is left out: half of them would tell less
/// lag than there is.
const OFFSETS_MAX: usize = 100_000;
/// How long a scrape waits for the end offsets of other brokers.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);

type Owner = Rc<Coordinator<Groups>>;

/// The most active groups, and how many there are.
pub async fn ask(shard: &Rc<Shard>) -> (Vec<GroupFacts>, usize) {
    let mut names: Vec<(Arc<str>, Owner)> = Vec::new();
    for owner in shard.coordinators.running::<Groups>() {
        names.extend(owner.look(Groups::names).into_iter().map(|name| (name, owner.clone())));
        runtime::yield_now().await;
    }
    let count = names.len();
    if count > GROUPS_MAX {
        let mut ranked = Vec::with_capacity(count);
        for (seen, (name, owner)) in names.into_iter().enumerate() {
            ranked.push((Reverse(owner.look(|groups| groups.activity(&name))), name, owner));
            if seen % GROUPS_AT_ONCE == GROUPS_AT_ONCE - 1 {
                runtime::yield_now().await;
            }
        }
        // The name decides among equals, so that each scrape has the same ones.
        ranked.select_nth_unstable_by(GROUPS_MAX, |a, b| (a.0, &a.1).cmp(&(b.0, &b.1)));
        names = ranked.into_iter().take(GROUPS_MAX).map(|(_, name, owner)| (name, owner)).collect();
    }
    let (mut facts, mut left, mut copied) = (Vec::with_capacity(names.len()), OFFSETS_MAX, 0);
    for (name, owner) in names {
        let Some(group) = one(&name, &owner, left, &mut copied).await else { continue };
        left -= group.offsets.len();
        facts.push(group);
    }
    (facts, count)
}

/// One group; `None` where it is gone, or has more than `offsets_max` offsets.
async fn one(name: &Arc<str>, owner: &Owner, offsets_max: usize, copied: &mut usize) -> Option<GroupFacts> {
    let mut group = owner.look(|groups| groups.survey(name))?;
    loop {
        let from = group.offsets.len();
        group.offsets.extend(owner.look(|groups| groups.committed_from(name, from, OFFSETS_AT_ONCE)));
        let more = group.offsets.len() - from;
        // A group without offsets costs its part too.
        *copied += more.max(10);
        if *copied >= OFFSETS_AT_ONCE {
            *copied = 0;
            runtime::yield_now().await;
        }
        if group.offsets.len() > offsets_max {
            return None;
        }
        if more < OFFSETS_AT_ONCE {
            return Some(group);
        }
    }
}

/// Asks other brokers for the end offsets that the lag of these groups needs, and stores them with the first core.
pub async fn with_remote_ends(shard: &Rc<Shard>, mut cores: Vec<CoreFacts>) -> Vec<CoreFacts> {
    if !shard.is_member() {
        return cores;
    }
    let mut partitions = BTreeSet::new();
    let offsets = cores.iter().flat_map(|core| &core.groups).flat_map(|group| &group.offsets);
    for (seen, (topic, partition, _)) in offsets.enumerate() {
        partitions.insert(TopicPartition::new(topic.clone(), *partition));
        if seen % OFFSETS_AT_ONCE == OFFSETS_AT_ONCE - 1 {
            runtime::yield_now().await;
        }
    }
    if let Some(first) = cores.first_mut() {
        first.coordinators.remote_ends = remote_end_offsets(shard, partitions, LEADER_TIMEOUT).await;
    }
    cores
}
