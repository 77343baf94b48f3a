//! The records of a consumer group, types 3 to 8 and 16, as the state machine works with them and in Kafka's bytes
//! (`GroupCoordinatorRecordHelpers`).

use super::member::{ClassicMetadata, ConsumerMember, MemberState};
use super::partitions::{Owned, Partitions};
use crate::group::classic::member::Protocol;
use crate::group::effects::Record;
use crate::group::entry_codec::{assignment_epochs, decode_value, encode, tombstone};
use crate::group::records::own;
use crate::group::str_of;
use bytes::Bytes;
use corelog_base::{Now, TimestampMs, Uuid};
use corelog_protocol::messages::consumer_group_current_member_assignment_value::TopicPartitions;
use corelog_protocol::messages::consumer_group_member_metadata_value::{ClassicMemberMetadata, ClassicProtocol};
use corelog_protocol::messages::consumer_group_target_assignment_member_value::TopicPartition;
use corelog_protocol::messages::{
    ConsumerGroupCurrentMemberAssignmentKey, ConsumerGroupCurrentMemberAssignmentValue, ConsumerGroupMemberMetadataKey,
    ConsumerGroupMemberMetadataValue, ConsumerGroupMetadataKey, ConsumerGroupMetadataValue,
    ConsumerGroupPartitionMetadataKey, ConsumerGroupRegularExpressionKey, ConsumerGroupRegularExpressionValue,
    ConsumerGroupTargetAssignmentMemberKey, ConsumerGroupTargetAssignmentMemberValue,
    ConsumerGroupTargetAssignmentMetadataKey, ConsumerGroupTargetAssignmentMetadataValue,
};
use corelog_protocol::{DecodeError, Decoder, Message, Str};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

/// Types of a key.
const EPOCH: i16 = 3;
const OLD_METADATA: i16 = 4;
const SUBSCRIPTION: i16 = 5;
const TARGET_EPOCH: i16 = 6;
const TARGET: i16 = 7;
const CURRENT: i16 = 8;
const REGEX: i16 = 16;

/// The epoch of a group and what it was decided on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupEpoch {
    /// Rises with every change that asks for a new target.
    pub epoch: i32,
    /// See [`super::hash`]; 0 in records of older versions.
    pub hash: i64,
}

/// The epoch of a target assignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TargetEpoch {
    /// The group's epoch that it is for; -1 after its end.
    pub epoch: i32,
    /// When it was computed; 1970 where that is unknown.
    pub computed: Now,
}

impl TargetEpoch {
    /// Of a group whose last member has left. The next member does not wait for the assignment interval.
    pub fn of_empty_group(epoch: i32, now: Now) -> Self {
        Self::recorded(epoch, 0, now)
    }

    /// From the fields of a record that is read at `now`.
    pub fn recorded(epoch: i32, timestamp_ms: i64, now: Now) -> Self {
        Self { epoch, computed: now.recorded_at(TimestampMs(timestamp_ms)) }
    }

    /// True when the time between two targets is over.
    pub fn is_next_due(&self, interval_ms: i64, now: Now) -> bool {
        now.ms_since(self.computed) >= interval_ms
    }
}

/// The topics a pattern stands for (`ResolvedRegularExpression`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resolved {
    /// Names of topics.
    pub topics: BTreeSet<Arc<str>>,
    /// The offset of the metadata image they were looked up in.
    pub version: i64,
    /// When.
    pub looked_up: Now,
}

/// One record. `None` is its tombstone.
#[derive(Clone, Debug, PartialEq)]
pub enum Entry {
    /// The group itself.
    Epoch(Option<GroupEpoch>),
    /// What older versions kept of topics: only its end is ever written.
    OldMetadata(bool),
    /// What a member says of itself; the rest of the value is not looked at.
    Subscription(Arc<str>, Option<Rc<ConsumerMember>>),
    /// Which epoch the targets are for.
    TargetEpoch(Option<TargetEpoch>),
    /// The target of a member.
    Target(Arc<str>, Option<Rc<Partitions>>),
    /// What a member has; the rest of the value is not looked at.
    Current(Arc<str>, Option<Rc<ConsumerMember>>),
    /// What a pattern stands for.
    Regex(Arc<str>, Option<Rc<Resolved>>),
}

impl Entry {
    /// The record in bytes.
    pub fn record(&self, group: &str) -> Record {
        let group_id = str_of(group);
        match self {
            Self::Epoch(value) => {
                let value = value.map(|v| ConsumerGroupMetadataValue { epoch: v.epoch, metadata_hash: v.hash });
                encode(EPOCH, &ConsumerGroupMetadataKey { group_id }, value)
            }
            Self::OldMetadata(_) => tombstone(OLD_METADATA, &ConsumerGroupPartitionMetadataKey { group_id }),
            Self::Subscription(id, value) => {
                let key = ConsumerGroupMemberMetadataKey { group_id, member_id: str_of(id) };
                encode(SUBSCRIPTION, &key, value.as_deref().map(subscription_value))
            }
            Self::TargetEpoch(value) => {
                let value = value.map(|target| ConsumerGroupTargetAssignmentMetadataValue {
                    assignment_epoch: target.epoch,
                    assignment_timestamp: target.computed.wall.0,
                });
                encode(TARGET_EPOCH, &ConsumerGroupTargetAssignmentMetadataKey { group_id }, value)
            }
            Self::Target(id, value) => {
                let key = ConsumerGroupTargetAssignmentMemberKey { group_id, member_id: str_of(id) };
                encode(TARGET, &key, value.as_deref().map(target_value))
            }
            Self::Current(id, value) => {
                let key = ConsumerGroupCurrentMemberAssignmentKey { group_id, member_id: str_of(id) };
                encode(CURRENT, &key, value.as_deref().map(current_value))
            }
            Self::Regex(regex, value) => {
                let key = ConsumerGroupRegularExpressionKey { group_id, regular_expression: str_of(regex) };
                encode(REGEX, &key, value.as_deref().map(regex_value))
            }
        }
    }

    /// Reads a record whose key, of type `kind`, goes on in `key`: the group and the entry. `None` for other types.
    pub fn read(
        kind: i16,
        key: &mut Decoder,
        value: Option<&Bytes>,
        now: Now,
    ) -> Result<Option<(Arc<str>, Self)>, DecodeError> {
        let (group, entry) = match kind {
            EPOCH => {
                let key = ConsumerGroupMetadataKey::decode(key, 0)?;
                let epoch = |v: ConsumerGroupMetadataValue| GroupEpoch { epoch: v.epoch, hash: v.metadata_hash };
                (key.group_id, Self::Epoch(decode_value(value, epoch)?))
            }
            OLD_METADATA => {
                let key = ConsumerGroupPartitionMetadataKey::decode(key, 0)?;
                (key.group_id, Self::OldMetadata(value.is_some()))
            }
            SUBSCRIPTION => {
                let key = ConsumerGroupMemberMetadataKey::decode(key, 0)?;
                let id = own(&key.member_id);
                let member = decode_value(value, |v| Rc::new(subscribed_member(id.clone(), &v)))?;
                (key.group_id, Self::Subscription(id, member))
            }
            TARGET_EPOCH => {
                let key = ConsumerGroupTargetAssignmentMetadataKey::decode(key, 0)?;
                let value = decode_value(value, |v: ConsumerGroupTargetAssignmentMetadataValue| {
                    TargetEpoch::recorded(v.assignment_epoch, v.assignment_timestamp, now)
                })?;
                (key.group_id, Self::TargetEpoch(value))
            }
            TARGET => {
                let key = ConsumerGroupTargetAssignmentMemberKey::decode(key, 0)?;
                let partitions = decode_value(value, |v: ConsumerGroupTargetAssignmentMemberValue| {
                    let topics = v.topic_partitions.iter();
                    Rc::new(topics.map(|t| (t.topic_id, t.partitions.iter().copied().collect())).collect())
                })?;
                (key.group_id, Self::Target(own(&key.member_id), partitions))
            }
            CURRENT => {
                let key = ConsumerGroupCurrentMemberAssignmentKey::decode(key, 0)?;
                let id = own(&key.member_id);
                let member = decode_value(value, |v| Rc::new(current_member(id.clone(), &v)))?;
                (key.group_id, Self::Current(id, member))
            }
            REGEX => {
                let key = ConsumerGroupRegularExpressionKey::decode(key, 0)?;
                let resolved = decode_value(value, |v: ConsumerGroupRegularExpressionValue| {
                    let topics = v.topics.iter().map(|topic| own(topic)).collect();
                    let looked_up = now.recorded_at(TimestampMs(v.timestamp));
                    Rc::new(Resolved { topics, version: v.version, looked_up })
                })?;
                (key.group_id, Self::Regex(own(&key.regular_expression), resolved))
            }
            _ => return Ok(None),
        };
        Ok(Some((own(&group), entry)))
    }

    /// True for a record that says that its group exists.
    pub fn is_value(&self) -> bool {
        match self {
            Self::Epoch(value) => value.is_some(),
            Self::OldMetadata(exists) => *exists,
            Self::Subscription(_, member) | Self::Current(_, member) => member.is_some(),
            Self::TargetEpoch(value) => value.is_some(),
            Self::Target(_, partitions) => partitions.is_some(),
            Self::Regex(_, resolved) => resolved.is_some(),
        }
    }
}

fn subscription_value(member: &ConsumerMember) -> ConsumerGroupMemberMetadataValue {
    let text = |value: &Option<Arc<str>>| value.as_deref().map(str_of);
    ConsumerGroupMemberMetadataValue {
        instance_id: text(&member.instance_id),
        rack_id: text(&member.rack_id),
        client_id: str_of(&member.client_id),
        client_host: str_of(&member.client_host),
        subscribed_topic_names: member.topics.iter().map(|topic| str_of(topic)).collect(),
        subscribed_topic_regex: Some(str_of(&member.regex)),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        server_assignor: text(&member.assignor),
        classic_member_metadata: member.classic.as_ref().map(|classic| ClassicMemberMetadata {
            session_timeout_ms: classic.session_timeout_ms,
            supported_protocols: classic
                .protocols
                .iter()
                .map(|p| ClassicProtocol { name: str_of(&p.name), metadata: p.metadata.clone() })
                .collect(),
        }),
    }
}

fn subscribed_member(id: Arc<str>, value: &ConsumerGroupMemberMetadataValue) -> ConsumerMember {
    let text = |value: &Option<Str>| value.as_deref().map(own);
    ConsumerMember {
        instance_id: text(&value.instance_id),
        rack_id: text(&value.rack_id),
        client_id: own(&value.client_id),
        client_host: own(&value.client_host),
        topics: value.subscribed_topic_names.iter().map(|topic| own(topic)).collect(),
        regex: own(value.subscribed_topic_regex.as_deref().unwrap_or("")),
        rebalance_timeout_ms: value.rebalance_timeout_ms,
        assignor: text(&value.server_assignor),
        classic: value.classic_member_metadata.as_ref().map(|classic| ClassicMetadata {
            session_timeout_ms: classic.session_timeout_ms,
            protocols: classic
                .supported_protocols
                .iter()
                .map(|p| Protocol { name: own(&p.name), metadata: Bytes::copy_from_slice(&p.metadata) })
                .collect(),
        }),
        ..ConsumerMember::new(id)
    }
}

fn target_value(partitions: &Partitions) -> ConsumerGroupTargetAssignmentMemberValue {
    let topic = |(topic_id, all): (&Uuid, &BTreeSet<i32>)| TopicPartition {
        topic_id: *topic_id,
        partitions: all.iter().copied().collect(),
    };
    ConsumerGroupTargetAssignmentMemberValue { topic_partitions: partitions.iter().map(topic).collect() }
}

fn current_value(member: &ConsumerMember) -> ConsumerGroupCurrentMemberAssignmentValue {
    let topics = |owned: &Owned| {
        let topic = |(topic_id, epochs): (&Uuid, &std::collections::BTreeMap<i32, i32>)| TopicPartitions {
            topic_id: *topic_id,
            partitions: epochs.keys().copied().collect(),
            assignment_epochs: Some(epochs.values().copied().collect()),
        };
        owned.iter().map(topic).collect()
    };
    ConsumerGroupCurrentMemberAssignmentValue {
        member_epoch: member.epoch,
        previous_member_epoch: member.previous_epoch,
        state: member.state.id(),
        assigned_partitions: topics(&member.assigned),
        partitions_pending_revocation: topics(&member.revoking),
    }
}

fn regex_value(resolved: &Resolved) -> ConsumerGroupRegularExpressionValue {
    ConsumerGroupRegularExpressionValue {
        topics: resolved.topics.iter().map(|topic| str_of(topic)).collect(),
        version: resolved.version,
        timestamp: resolved.looked_up.wall.0,
    }
}

fn current_member(id: Arc<str>, value: &ConsumerGroupCurrentMemberAssignmentValue) -> ConsumerMember {
    let default_epoch = value.member_epoch.max(0);
    let owned = |topics: &[TopicPartitions]| -> Rc<Owned> {
        let topic = |t: &TopicPartitions| {
            (t.topic_id, assignment_epochs(&t.partitions, t.assignment_epochs.as_deref(), default_epoch))
        };
        Rc::new(topics.iter().map(topic).collect())
    };
    ConsumerMember {
        epoch: value.member_epoch,
        previous_epoch: value.previous_member_epoch,
        state: MemberState::of(value.state),
        assigned: owned(&value.assigned_partitions),
        revoking: owned(&value.partitions_pending_revocation),
        ..ConsumerMember::new(id)
    }
}
