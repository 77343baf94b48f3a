//! ShareGroupDescribe (`GroupMetadataManager.shareGroupDescribe`): what is committed.

use super::Partitions;
use super::state::{Member, State};
use crate::group::Groups;
use crate::group::topic_names::DescribedNames;
use corelog_base::ErrorCode;
use corelog_metadata::MetadataImage;
use corelog_protocol::Str;
use corelog_protocol::messages::share_group_describe_response::{
    Assignment, DescribedGroup as DescribedShareGroup, Member as DescribedMember, TopicPartitions,
};
use std::sync::Arc;

/// The only assignor there is.
const ASSIGNOR: &str = "simple";
/// The state budget counts equal subscriptions once, so it does not bound a response that repeats them.
const DESCRIBED_NAMES_MAX: usize = 5_000_000;

impl Groups {
    pub(in crate::group) fn share_describe(&self, groups: &[Str]) -> Vec<DescribedShareGroup> {
        groups
            .iter()
            .map(|id| match self.shares.get(&**id).filter(|share| share.is_written()) {
                Some(share) => described(id, &share.committed, &self.image),
                None => {
                    let what = if self.is_other_kind(id) { "is not a share group" } else { "not found" };
                    DescribedShareGroup {
                        group_id: id.clone(),
                        error_code: ErrorCode::GroupIdNotFound.code(),
                        error_message: Some(format!("Group {id} {what}.").into()),
                        ..Default::default()
                    }
                }
            })
            .collect()
    }
}

fn described(id: &Str, state: &State, image: &MetadataImage) -> DescribedShareGroup {
    if state.members.values().map(|member| member.topics.len()).sum::<usize>() > DESCRIBED_NAMES_MAX {
        let text = format!("The members subscribe to more than {DESCRIBED_NAMES_MAX} topics in all.");
        return DescribedShareGroup {
            group_id: id.clone(),
            error_code: ErrorCode::PolicyViolation.code(),
            error_message: Some(text.into()),
            ..Default::default()
        };
    }
    let mut names = DescribedNames::default();
    DescribedShareGroup {
        group_id: id.clone(),
        group_state: Str::from_static(if state.members.is_empty() { "Empty" } else { "Stable" }),
        group_epoch: state.epoch,
        assignment_epoch: state.target_epoch.epoch,
        assignor_name: Str::from_static(ASSIGNOR),
        members: state
            .members
            .iter()
            .map(|(id, member)| described_member(id, member, names.of(&member.topics), image))
            .collect(),
        ..Default::default()
    }
}

fn described_member(id: &Arc<str>, member: &Member, topics: Vec<Str>, image: &MetadataImage) -> DescribedMember {
    DescribedMember {
        member_id: Str::from(&**id),
        rack_id: member.rack.as_deref().map(Str::from),
        member_epoch: member.epoch,
        client_id: Str::from(&*member.client_id),
        client_host: Str::from(&*member.client_host),
        subscribed_topic_names: topics,
        assignment: assignment(&member.assigned, image),
    }
}

fn assignment(partitions: &Partitions, image: &MetadataImage) -> Assignment {
    let topics = partitions.iter().filter_map(|(id, partitions)| {
        let topic = image.topic_by_id(id)?;
        Some(TopicPartitions {
            topic_id: *id,
            topic_name: Str::from(&*topic.name),
            partitions: partitions.iter().copied().collect(),
        })
    });
    Assignment { topic_partitions: topics.collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_with_too_many_topic_names_is_refused_before_it_is_built() {
        let member = Member { topics: (0..5_001).map(|n| n.to_string().into()).collect(), ..Member::default() };
        let members = (0..1_000).map(|n| (n.to_string().into(), member.clone())).collect();
        let group = described(&"g".into(), &State { members, ..State::default() }, &MetadataImage::default());
        assert_eq!((group.error_code, group.members.len()), (ErrorCode::PolicyViolation.code(), 0));
    }
}
