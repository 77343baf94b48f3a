//! Administration of share groups (KIP-932).

use super::cluster::{Cluster, Coordinates};
use super::error::ClientError;
use super::topics::by_topic;
use corelog_base::{ErrorCode, TopicPartition};
use corelog_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition as NewOffset, AlterShareGroupOffsetsRequestTopic,
};
use corelog_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use corelog_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use corelog_protocol::messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponsePartition;
use corelog_protocol::messages::share_group_describe_response::DescribedGroup;
use corelog_protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest,
    ShareGroupDescribeRequest,
};
use std::collections::{BTreeMap, BTreeSet};

impl Cluster {
    /// One share group.
    ///
    /// # Errors
    /// `GroupIdNotFound` also for a group of another type.
    pub fn describe_share_group(&mut self, id: &str) -> Result<DescribedGroup, ClientError> {
        let request = ShareGroupDescribeRequest { group_ids: vec![id.into()], ..Default::default() };
        let mut response = self.ask_coordinator(Coordinates::Group, id, &request, |response| {
            response.groups.iter().try_for_each(|it| ClientError::check(it.error_code, it.error_message.as_deref()))
        })?;
        response.groups.pop().ok_or(ClientError::Broker(ErrorCode::GroupIdNotFound, None))
    }

    /// The start offset and lag of each share partition. Partitions that fail are left out with a warning.
    ///
    /// # Errors
    /// Those of the group as a whole.
    pub fn share_offsets(
        &mut self,
        id: &str,
    ) -> Result<BTreeMap<TopicPartition, DescribeShareGroupOffsetsResponsePartition>, ClientError> {
        let group = DescribeShareGroupOffsetsRequestGroup { group_id: id.into(), topics: None };
        let request = DescribeShareGroupOffsetsRequest { groups: vec![group] };
        let response = self.ask_coordinator(Coordinates::Group, id, &request, |response| {
            response.groups.iter().try_for_each(|it| ClientError::check(it.error_code, it.error_message.as_deref()))
        })?;
        let mut found = BTreeMap::new();
        for topic in response.groups.into_iter().flat_map(|group| group.topics) {
            for partition in topic.partitions {
                let at = TopicPartition::new(&*topic.topic_name, partition.partition_index);
                match ClientError::of(partition.error_code, partition.error_message.as_deref()) {
                    Some(error) => self.warn(&format!("skipping the start offset of {at}: {error}")),
                    None => drop(found.insert(at, partition)),
                }
            }
        }
        Ok(found)
    }

    /// Sets start offsets of an empty group.
    ///
    /// # Errors
    /// The group's, or that of the first partition that failed.
    pub fn alter_share_offsets(
        &mut self,
        id: &str,
        offsets: &BTreeMap<TopicPartition, i64>,
    ) -> Result<(), ClientError> {
        let offsets =
            offsets.iter().map(|(at, it)| (at, NewOffset { partition_index: at.partition, start_offset: *it }));
        let topics = by_topic(offsets)
            .map(|(topic_name, partitions)| AlterShareGroupOffsetsRequestTopic { topic_name, partitions });
        let request = AlterShareGroupOffsetsRequest { group_id: id.into(), topics: topics.collect() };
        self.ask_coordinator(Coordinates::Group, id, &request, |response| {
            ClientError::check(response.error_code, response.error_message.as_deref())?;
            let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
            partitions.try_for_each(|it| ClientError::check(it.error_code, it.error_message.as_deref()))
        })?;
        Ok(())
    }

    /// Deletes an empty group's state for these topics, and returns the topics that failed.
    ///
    /// # Errors
    /// Those of the group as a whole.
    pub fn delete_share_offsets(
        &mut self,
        id: &str,
        topics: &BTreeSet<&str>,
    ) -> Result<BTreeMap<String, ClientError>, ClientError> {
        let topics = topics.iter().map(|name| DeleteShareGroupOffsetsRequestTopic { topic_name: (*name).into() });
        let request = DeleteShareGroupOffsetsRequest { group_id: id.into(), topics: topics.collect() };
        let response = self.ask_coordinator(Coordinates::Group, id, &request, |response| {
            ClientError::check(response.error_code, response.error_message.as_deref())
        })?;
        let failed = response.responses.iter().filter_map(|it| {
            Some((it.topic_name.to_string(), ClientError::of(it.error_code, it.error_message.as_deref())?))
        });
        Ok(failed.collect())
    }
}
