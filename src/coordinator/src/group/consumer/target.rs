//! The next target assignment of a group (`TargetAssignmentBuilder`): who asks for what goes to the assignor, what
//! comes out differently becomes records.

use super::advance::Refusal;
use super::assignor::{Assignor, MemberSpec, Spec};
use super::entry::{Entry, TargetEpoch};
use super::member::ConsumerMember;
use super::partitions::Partitions;
use super::{ConsumerGroup, SubscriptionType};
use crate::group::budget::{GROUP_TOPICS_MAX, too_many_topics};
use crate::group::topic_names::TopicIds;
use corelog_base::{Now, Uuid};
use corelog_metadata::MetadataImage;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

/// A new target.
pub struct Target {
    /// What changes, the target's epoch last.
    pub entries: Vec<Entry>,
    /// What the member that caused it gets.
    pub of_member: Rc<Partitions>,
}

/// The target of `group` for `epoch`, with `updated` in place of the member it was (of another id where a static
/// member has come back).
///
/// # Errors
/// The different subscriptions have too many topics together.
pub fn next_target(
    group: &ConsumerGroup,
    updated: &ConsumerMember,
    epoch: i32,
    kind: SubscriptionType,
    assignor: Assignor,
    image: &MetadataImage,
    now: Now,
) -> Result<Target, Refusal> {
    let previous = updated.instance_id.as_deref().and_then(|instance| group.static_member(instance));
    let replaced = previous.map(|member| &member.id).filter(|id| **id != updated.id);
    let mut members: BTreeMap<&Arc<str>, &ConsumerMember> = group.members().map(|m| (&m.id, &**m)).collect();
    members.insert(&updated.id, updated);
    if let Some(replaced) = replaced {
        members.remove(replaced);
    }
    let mut ids = TopicIds::new(image);
    let specs: Option<Vec<MemberSpec>> = members
        .values()
        .map(|member| {
            let holder = if member.id == updated.id { replaced.unwrap_or(&member.id) } else { &member.id };
            let pattern = member.regex().and_then(|regex| Some((&**regex, &group.resolved.get(regex)?.topics)));
            let topics = ids.of(&member.topics, pattern);
            (ids.name_count <= GROUP_TOPICS_MAX).then(|| MemberSpec {
                id: member.id.clone(),
                instance_id: member.instance_id.clone(),
                topics,
                before: group.target_of(holder).cloned().unwrap_or_default(),
            })
        })
        .collect();
    let specs = specs.ok_or_else(too_many_topics)?;
    let partitions = |topic: &Uuid| image.topic_by_id(topic).map_or(0, |topic| topic.partition_count());
    let spec = Spec { members: &specs, kind, partitions: &partitions };
    let assigned = assignor.assign(&spec);
    let mut entries = Vec::new();
    let mut of_member = Rc::new(Partitions::new());
    for (member, partitions) in specs.iter().zip(assigned) {
        if member.id == updated.id {
            of_member = partitions.clone();
        }
        if group.target_of(&member.id) != Some(&partitions) {
            entries.push(Entry::Target(member.id.clone(), Some(partitions)));
        }
    }
    entries.push(Entry::TargetEpoch(Some(TargetEpoch { epoch, computed: now })));
    Ok(Target { entries, of_member })
}
