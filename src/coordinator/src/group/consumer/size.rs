//! The memory of a consumer group, and whether a change of it is admitted.

use super::ConsumerGroup;
use super::advance::Refusal;
use super::entry::{Entry, Resolved};
use super::member::ConsumerMember;
use super::partitions::Partitions;
use super::subscription::Count;
use crate::group::Groups;
use crate::group::budget::{GROUP_TOPICS_MAX, long_id_bytes, timer_bytes, too_many_topics};
use crate::group::classic::member::Protocol;
use corelog_base::footprint::{block, slot, text, tree};
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

/// The root nodes of a group's trees.
const ROOT_NODES_BYTES: usize = 1_200;
/// A topic that somebody asks for, in the group's counts.
const SUBSCRIBED_BYTES: usize = 2 * size_of::<(Arc<str>, Count)>();

/// Running totals, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    /// Members and patterns.
    pub subscriptions: usize,
    /// The targets, each as if its member had reached it.
    pub targets: usize,
    /// What the members have, each with a target of that size.
    pub assigned: usize,
}

impl Size {
    /// A target is charged in advance for the member that reaches it, so reconciliation needs nothing of the budget.
    fn total(self) -> usize {
        self.subscriptions + self.targets.max(self.assigned)
    }
}

/// Partitions by topic, as a target, as a member's assignment and in the table of holders.
fn partitions_bytes(counts: impl ExactSizeIterator<Item = usize>) -> usize {
    let topics = 2 * tree(counts.len(), size_of::<(corelog_base::Uuid, BTreeSet<i32>)>());
    topics + counts.map(|count| tree(count, 4) + tree(count, 8) + count * slot(8)).sum::<usize>()
}

/// A member of `group` without its partitions.
pub fn member_bytes(group: &str, member: &ConsumerMember) -> usize {
    let shared = block(size_of::<ConsumerMember>()) + 3 * block(size_of::<BTreeMap<(), ()>>());
    let places = 2 * slot(size_of::<(Arc<str>, usize)>());
    let texts = [&member.id, &member.client_id, &member.client_host, &member.regex].into_iter();
    let texts = texts.chain(&member.instance_id).chain(&member.rack_id).chain(&member.assignor);
    let protocols = member.classic.as_ref().map_or(0, |classic| Protocol::bytes_of(&classic.protocols));
    // Equal subscriptions are stored once, but each member has its own in records and describe responses.
    let own = texts.map(|it| text(it)).sum::<usize>() + member.topics.bytes() + protocols;
    shared + places + timer_bytes(group, &member.id) + own
}

/// The partitions that a member has.
pub fn assigned_bytes(member: &ConsumerMember) -> usize {
    [&member.assigned, &member.revoking].map(|owned| partitions_bytes(owned.values().map(BTreeMap::len))).iter().sum()
}

/// A member's target.
pub fn target_bytes(target: &Partitions) -> usize {
    partitions_bytes(target.values().map(BTreeSet::len))
}

/// A pattern of `group` and its topics, whose names are shared with the metadata image.
pub fn resolved_bytes(group: &str, pattern: &str, resolved: &Resolved) -> usize {
    let topics = tree(resolved.topics.len(), size_of::<Arc<str>>());
    block(size_of::<Resolved>()) + text(pattern) + long_id_bytes(group) + topics
}

impl ConsumerGroup {
    /// Its memory.
    pub fn bytes(&self) -> usize {
        self.bytes_with(self.size, self.subscribed.len())
    }

    fn bytes_with(&self, size: Size, topics: usize) -> usize {
        let own = slot(size_of::<(Arc<str>, Self)>()) + text(&self.id) + ROOT_NODES_BYTES;
        own + size.total() + topics * SUBSCRIBED_BYTES
    }

    /// The totals after `entries`, apart from the members' own steps, and the most topics it would have then.
    fn size_after(&self, entries: &[Entry]) -> (Size, usize) {
        let (mut size, mut seen, mut new_topics) = (self.size, HashSet::new(), HashSet::new());
        // Of several entries with one key the last one counts.
        for entry in entries.iter().rev() {
            let (total, old, new, topics) = match entry {
                Entry::Subscription(id, new) if seen.insert((0, id)) => {
                    let bytes = |member: Option<&_>| member.map_or(0, |member| member_bytes(&self.id, member));
                    let old = bytes(self.members.get(id).map(|old| &**old));
                    (&mut size.subscriptions, old, bytes(new.as_deref()), new.as_ref().map(|new| &*new.topics))
                }
                Entry::Target(id, new) if seen.insert((1, id)) => {
                    let old = self.target.get(id).map_or(0, |old| target_bytes(old));
                    (&mut size.targets, old, new.as_deref().map_or(0, target_bytes), None)
                }
                Entry::Regex(pattern, new) if seen.insert((2, pattern)) => {
                    let bytes = |it: Option<&_>| it.map_or(0, |resolved| resolved_bytes(&self.id, pattern, resolved));
                    let old = bytes(self.resolved.get(pattern).map(|old| &**old));
                    (&mut size.subscriptions, old, bytes(new.as_deref()), new.as_ref().map(|new| &new.topics))
                }
                _ => continue,
            };
            *total = *total + new - old;
            new_topics.extend(topics.into_iter().flatten().filter(|topic| !self.subscribed.contains_key(*topic)));
        }
        (size, self.subscribed.len() + new_topics.len())
    }
}

/// The least that the record of `entry` has beside the group's id.
fn record_bytes(entry: &Entry) -> usize {
    match entry {
        Entry::Target(id, Some(target)) => id.len() + target.values().map(|all| 16 + 4 * all.len()).sum::<usize>(),
        Entry::Regex(pattern, Some(found)) => pattern.len() + found.topics.iter().map(|it| it.len()).sum::<usize>(),
        _ => 0,
    }
}

impl Groups {
    /// Whether `group` may take `entries`.
    pub(super) fn admit_entries(&self, group: &ConsumerGroup, entries: &[Entry]) -> Result<(), Refusal> {
        if entries.is_empty() {
            return Ok(());
        }
        self.check_append(entries.iter().map(|entry| group.id.len() + record_bytes(entry)).sum())?;
        let (size, topics) = group.size_after(entries);
        if topics > GROUP_TOPICS_MAX.max(group.subscribed.len()) {
            return Err(too_many_topics());
        }
        let records = group.members.len() + group.resolved.len() + 1;
        Ok(self.admit_group(&group.id, group.bytes_with(size, topics), records)?)
    }
}
