//! The next target assignment of a group (`TargetAssignmentBuilder`): who asks for what goes to the assignor, what
//! comes out differently becomes records.

use super::advance::Refusal;
use super::assignor::{Assignor, MemberSpec, Spec};
use super::entry::{Entry, TargetEpoch};
use super::member::ConsumerMember;
use super::partitions::Partitions;
use super::{ConsumerGroup, SubscriptionType};
use crate::group::budget::{GROUP_TOPICS_MAX, too_many_topics};
use corelog_base::{Now, Uuid};
use corelog_metadata::MetadataImage;
use std::collections::{BTreeMap, BTreeSet, HashMap};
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
    let mut topics =
        TopicIds { group, image, kind, by_name: HashMap::new(), by_subscription: HashMap::new(), last: None, count: 0 };
    let specs: Option<Vec<MemberSpec>> = members
        .values()
        .map(|member| {
            let holder = if member.id == updated.id { replaced.unwrap_or(&member.id) } else { &member.id };
            Some(MemberSpec {
                id: member.id.clone(),
                instance_id: member.instance_id.clone(),
                topics: topics.of(member)?,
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

/// Topics by what members ask for: most members of a group ask for the same.
struct TopicIds<'a> {
    group: &'a ConsumerGroup,
    image: &'a MetadataImage,
    kind: SubscriptionType,
    /// The member before and its topics.
    last: Option<(&'a ConsumerMember, Rc<BTreeSet<Uuid>>)>,
    /// Topics in all different subscriptions so far.
    count: usize,
    /// Subscriptions overlap, and a look-up in the image is slower.
    by_name: HashMap<&'a str, Option<Uuid>>,
    by_subscription: HashMap<(&'a BTreeSet<Arc<str>>, &'a str), Rc<BTreeSet<Uuid>>>,
}

impl<'a> TopicIds<'a> {
    /// `None` once there are too many.
    fn of(&mut self, member: &'a ConsumerMember) -> Option<Rc<BTreeSet<Uuid>>> {
        if let Some((last, ids)) = &self.last
            && (self.kind == SubscriptionType::Homogeneous
                || (last.regex == member.regex && last.topics == member.topics))
        {
            return Some(ids.clone());
        }
        let (group, image) = (self.group, self.image);
        let ids = || {
            let resolved = member.regex().and_then(|regex| group.resolved.get(regex));
            let names = member.topics.iter().chain(resolved.iter().flat_map(|resolved| &resolved.topics));
            self.count += names.clone().count();
            let id_of =
                |name: &'a Arc<str>| *self.by_name.entry(name).or_insert_with(|| Some(image.topic_by_name(name)?.id));
            Rc::new(names.filter_map(id_of).collect())
        };
        let ids = self.by_subscription.entry((&member.topics, &member.regex)).or_insert_with(ids).clone();
        self.last = Some((member, ids.clone()));
        (self.count <= GROUP_TOPICS_MAX).then_some(ids)
    }
}
