//! OffsetDelete (`OffsetMetadataManager.deleteOffsets`; KIP-496): committed offsets go, of topics nobody in the group
//! reads any more.

use crate::group::classic::state::State;
use crate::group::offsets::committed::Key;
use crate::group::request::Request;
use crate::group::{Groups, Step};
use corelog_base::ErrorCode;
use corelog_protocol::messages::offset_delete_request::{OffsetDeleteRequest, OffsetDeleteRequestTopic};
use corelog_protocol::messages::offset_delete_response::{
    OffsetDeleteResponse, OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use std::collections::BTreeSet;
use std::sync::Arc;

impl Groups {
    pub(in crate::group) fn delete_offsets(&mut self, request: OffsetDeleteRequest, step: &mut Step) {
        if let Err(error) = self.may_delete_offsets(&request.group_id) {
            return step.answer(OffsetDeleteResponse { error_code: error.code(), ..Default::default() });
        }
        let group: Arc<str> = Arc::from(&*request.group_id);
        let mut keys = BTreeSet::new();
        let in_flight = self.commits_in_flight(|id| *id == *group);
        let topics =
            request.topics.iter().map(|topic| self.delete_topic(&group, topic, &in_flight, &mut keys)).collect();
        let response = OffsetDeleteResponse { topics, ..Default::default() };
        if keys.is_empty() {
            return step.answer(response);
        }
        let first = self.next_append();
        self.remove_offsets(Vec::from_iter(keys), step);
        self.answer_after(first, step.token, response, Request::OffsetDelete(request));
    }

    fn may_delete_offsets(&self, id: &str) -> Result<(), ErrorCode> {
        if self.consumers.contains_key(id) || self.streams.contains_key(id) {
            return Ok(());
        }
        let group = self.groups.get(id).ok_or(ErrorCode::GroupIdNotFound)?;
        match group.state() {
            State::Dead => Err(ErrorCode::GroupIdNotFound),
            State::Empty => Ok(()),
            // Whoever is no consumer may read anything.
            State::PreparingRebalance | State::CompletingRebalance | State::Stable => {
                if group.is_consumer_group() {
                    Ok(())
                } else {
                    Err(ErrorCode::NonEmptyGroup)
                }
            }
        }
    }

    /// Adds the offsets that are to go to `keys`.
    fn delete_topic(
        &self,
        group: &Arc<str>,
        topic: &OffsetDeleteRequestTopic,
        in_flight: &BTreeSet<Key>,
        keys: &mut BTreeSet<Key>,
    ) -> OffsetDeleteResponseTopic {
        let classic = self.groups.get(group).is_some_and(|group| group.is_subscribed(&topic.name));
        let consumer = self.consumers.get(group).is_some_and(|group| group.is_subscribed(&topic.name));
        let streams = self.streams.get(group).is_some_and(|group| group.is_subscribed(&topic.name));
        let subscribed = classic || consumer || streams;
        let error = if subscribed { ErrorCode::GroupSubscribedToTopic } else { ErrorCode::None };
        let name: Arc<str> = Arc::from(&*topic.name);
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in &topic.partitions {
            let key = Key::new(group, &name, partition.partition_index);
            let exists = self.offsets.get(group, &name, key.partition).is_some()
                || self.offsets.is_unstable(group, &name, key.partition)
                || in_flight.contains(&key);
            if !subscribed && exists {
                keys.insert(key);
            }
            partitions.push(OffsetDeleteResponsePartition {
                partition_index: partition.partition_index,
                error_code: error.code(),
            });
        }
        OffsetDeleteResponseTopic { name: topic.name.clone(), partitions }
    }
}
