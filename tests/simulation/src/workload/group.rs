//! The members of one consumer group, with the classic protocol or that of KIP-848. They commit offsets for what they
//! own, and at times stay silent for longer than their session.
//!
//! An *epoch* is a generation or a member epoch. A partition has one owner in each, and an earlier owner cannot commit.

use super::client::{Client, Coordinator};
use super::{PARTITIONS, TOPIC};
use crate::coverage::count;
use crate::random::{one_in, pause};
use crate::wire::status;
use corelog::base::ErrorCode;
use corelog::protocol::messages::*;
use corelog::ring::sim;
use std::collections::BTreeMap;

const GROUP: &str = "members";
/// Also `group.consumer.session.timeout.ms`.
const SESSION_TIMEOUT_MS: i32 = 1500;

#[derive(Default)]
pub struct Owners {
    /// The member id of each partition's owner, by epoch.
    by_epoch: [BTreeMap<i32, String>; PARTITIONS],
    /// What each client believes to own.
    current: BTreeMap<usize, Vec<i32>>,
    /// After the faults, each partition has had exactly one owner and no client was without a partition.
    is_settled: bool,
}

struct Member {
    client: Client,
    index: usize,
    id: String,
    /// Zero outside the group.
    epoch: i32,
    owned: Vec<i32>,
}

/// Ends when the group has settled after the faults.
pub async fn take_part(mut client: Client, index: usize, is_classic: bool) {
    client.timeout_ms = 2 * SESSION_TIMEOUT_MS;
    let mut member = Member { client, index, id: String::new(), epoch: 0, owned: Vec::new() };
    member.own(0, Vec::new());
    while !member.client.cluster.history.borrow().owners.is_settled {
        if member.client.next_round(500).await {
            if one_in(25) {
                pause(1000..3000).await;
            }
            member.commit().await;
        } else {
            pause(100..300).await;
        }
        match if is_classic { member.classic_step().await } else { member.heartbeat().await } {
            Ok(()) => member.note_if_settled(),
            Err(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch | ErrorCode::GroupIdNotFound) => {
                count("members fenced");
                member.id.clear();
                member.own(0, Vec::new());
            }
            Err(ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration) => member.own(0, Vec::new()),
            Err(error) if member.client.is_retriable(error) => member.client.back_off().await,
            Err(error) => panic!("{error} for member {:?} in epoch {}", member.id, member.epoch),
        }
    }
}

impl Member {
    fn is_durable(&self) -> bool {
        self.client.cluster.is_durable("__consumer_offsets", 0)
    }

    fn own(&mut self, epoch: i32, partitions: Vec<i32>) {
        let is_durable = self.is_durable();
        let owners = &mut self.client.cluster.history.borrow_mut().owners;
        for &partition in &partitions {
            let owner = owners.by_epoch[partition as usize].entry(epoch).or_insert_with(|| {
                count("partitions assigned to members");
                self.id.clone()
            });
            assert!(
                *owner == self.id || !is_durable,
                "{owner} and {} own partition {partition} in epoch {epoch}",
                self.id
            );
        }
        owners.current.insert(self.index, partitions.clone());
        (self.epoch, self.owned) = (epoch, partitions);
    }

    fn note_if_settled(&self) {
        let owners = &mut self.client.cluster.history.borrow_mut().owners;
        let mut owned = Vec::from_iter(owners.current.values().flatten().copied());
        owned.sort_unstable();
        let is_spread = owned.into_iter().eq(0..PARTITIONS as i32) && !owners.current.values().any(Vec::is_empty);
        owners.is_settled |= is_spread && self.client.cluster.healed.get();
    }

    async fn commit(&mut self) {
        use offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
        let Some(&partition_index) = self.owned.first().filter(|_| one_in(2)) else { return };
        let by_epoch = self.client.cluster.history.borrow().owners.by_epoch[partition_index as usize].clone();
        let successor = by_epoch.range(self.epoch..).find(|(_, owner)| **owner != self.id);
        let partitions = vec![OffsetCommitRequestPartition { partition_index, ..Default::default() }];
        let request = OffsetCommitRequest {
            group_id: GROUP.into(),
            generation_id_or_member_epoch: self.epoch,
            member_id: self.id.as_str().into(),
            topics: vec![OffsetCommitRequestTopic { name: TOPIC.into(), partitions, ..Default::default() }],
            ..Default::default()
        };
        let response = self.client.send_to_coordinator(Coordinator::Group, &request).await;
        let is_accepted = response.and_then(|response| status(response.topics[0].partitions[0].error_code)).is_ok();
        if let Some(successor) = successor {
            assert!(
                !is_accepted || !self.is_durable(),
                "{} committed in epoch {} after {successor:?}",
                self.id,
                self.epoch
            );
            count("commits of former owners refused");
        }
    }

    async fn heartbeat(&mut self) -> Result<(), ErrorCode> {
        if self.id.is_empty() {
            self.id = format!("member-{}-{}", self.index, sim::random(1 << 32));
        }
        let topic_id = self.client.route(0).await?.topic_id;
        let owned = consumer_group_heartbeat_request::TopicPartitions { topic_id, partitions: self.owned.clone() };
        let request = ConsumerGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: self.id.as_str().into(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: SESSION_TIMEOUT_MS,
            subscribed_topic_names: Some(vec![TOPIC.into()]),
            topic_partitions: Some(Vec::from_iter((!self.owned.is_empty()).then_some(owned))),
            ..Default::default()
        };
        let response = self.client.send_to_coordinator(Coordinator::Group, &request).await?;
        let owned = match response.assignment {
            Some(assignment) => assignment.topic_partitions.into_iter().flat_map(|topic| topic.partitions).collect(),
            None => self.owned.clone(),
        };
        self.own(response.member_epoch, owned);
        Ok(())
    }

    async fn classic_step(&mut self) -> Result<(), ErrorCode> {
        if self.epoch == 0 {
            return self.join().await;
        }
        let (group_id, member_id) = (GROUP.into(), self.id.as_str().into());
        let request = HeartbeatRequest { group_id, generation_id: self.epoch, member_id, group_instance_id: None };
        self.client.send_to_coordinator(Coordinator::Group, &request).await.map(drop)
    }

    /// An assignment has one byte for each partition.
    async fn join(&mut self) -> Result<(), ErrorCode> {
        let request = JoinGroupRequest {
            group_id: GROUP.into(),
            session_timeout_ms: SESSION_TIMEOUT_MS,
            rebalance_timeout_ms: SESSION_TIMEOUT_MS,
            member_id: self.id.as_str().into(),
            protocol_type: "model".into(),
            protocols: vec![join_group_request::JoinGroupRequestProtocol {
                name: "spread".into(),
                ..Default::default()
            }],
            ..Default::default()
        };
        let joined = self.client.send_to_coordinator(Coordinator::Group, &request).await?;
        self.id = joined.member_id.to_string();
        let (members, first) = (joined.members.len(), sim::random(PARTITIONS as u64) as usize);
        let assignments = joined.members.iter().enumerate().map(|(at, member)| {
            let partitions =
                (0..PARTITIONS as u8).filter(|partition| (first + usize::from(*partition)) % members == at);
            sync_group_request::SyncGroupRequestAssignment {
                member_id: member.member_id.clone(),
                assignment: partitions.collect(),
            }
        });
        let request = SyncGroupRequest {
            group_id: GROUP.into(),
            generation_id: joined.generation_id,
            member_id: joined.member_id.clone(),
            assignments: assignments.collect(),
            ..Default::default()
        };
        let synced = self.client.send_to_coordinator(Coordinator::Group, &request).await?;
        self.own(joined.generation_id, synced.assignment.iter().map(|partition| i32::from(*partition)).collect());
        Ok(())
    }
}
