//! A share consumer of the backlog's first partition, with read_committed. It gets no aborted record, and none that it has accepted.

use super::backlog::{self, TOPIC};
use super::client::{Client, Coordinator};
use super::reconfiguration::{GROUP_RESOURCE, set};
use crate::cluster::Cluster;
use crate::coverage::count;
use crate::random::{one_in, pick};
use crate::wire::status;
use corelog::base::{BrokerId, ErrorCode, Uuid};
use corelog::protocol::messages::share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic};
use corelog::protocol::messages::{ShareFetchRequest, ShareGroupHeartbeatRequest};
use corelog::protocol::{Records, Str};
use corelog::record;
use corelog::storage::random_uuid;
use std::collections::BTreeMap;
use std::rc::Rc;

const GROUP: &str = "sharing";
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;

pub async fn configure(cluster: &Rc<Cluster>) {
    let configs = [("share.isolation.level", "read_committed"), ("share.auto.offset.reset", "earliest")];
    Client::new(cluster)
        .retry(async |client| set(client, (GROUP_RESOURCE, GROUP), &configs).await)
        .await
        .expect("a valid change");
}

pub async fn consume(mut client: Client) {
    let (member, mut accepted) = (Str::from(random_uuid().to_string()), BTreeMap::new());
    while client.next_round(500).await {
        if session(&mut client, &member, &mut accepted).await.is_err() {
            client.back_off().await;
        }
    }
}

async fn join(client: &mut Client, member: &Str) -> Result<(Uuid, BrokerId), ErrorCode> {
    let (member_id, subscribed_topic_names) = (member.clone(), Some(vec![TOPIC.into()]));
    let request =
        ShareGroupHeartbeatRequest { group_id: GROUP.into(), member_id, subscribed_topic_names, ..Default::default() };
    let assignment = client.send_to_coordinator(Coordinator::Group, &request).await?.assignment;
    // Until the partition is assigned, the coordinator may initialize its state again.
    if !assignment.iter().flat_map(|it| &it.topic_partitions).any(|topic| topic.partitions.contains(&0)) {
        return Err(ErrorCode::RebalanceInProgress);
    }
    client.leader_of(TOPIC, 0).await
}

/// `accepted` has the leader at which each offset was accepted.
async fn session(client: &mut Client, member: &Str, accepted: &mut BTreeMap<i64, BrokerId>) -> Result<(), ErrorCode> {
    let ((topic_id, leader), mut held) = (join(client, member).await?, Vec::new());
    for share_session_epoch in 0..6 {
        let kind = if one_in(4) { RELEASE } else { ACCEPT };
        let acknowledge =
            |&offset| AcknowledgementBatch { first_offset: offset, last_offset: offset, acknowledge_types: vec![kind] };
        let partitions = vec![FetchPartition {
            acknowledgement_batches: held.iter().map(acknowledge).collect(),
            ..Default::default()
        }];
        let request = ShareFetchRequest {
            group_id: Some(GROUP.into()),
            member_id: Some(member.clone()),
            share_session_epoch,
            max_wait_ms: 300,
            min_bytes: 1,
            max_records: pick(&[1, 100]),
            batch_size: 10,
            topics: vec![FetchTopic { topic_id, partitions }],
            ..Default::default()
        };
        let (response, acknowledged) = (client.send(leader, &request).await?, std::mem::take(&mut held));
        let Some(data) = response.responses.first().and_then(|topic| topic.partitions.first()) else { continue };
        status(data.error_code).and(status(data.acknowledge_error_code))?;
        accepted.extend(acknowledged.into_iter().filter(|_| kind == ACCEPT).map(|offset| (offset, leader)));
        held.extend(data.acquired_records.iter().flat_map(|range| range.first_offset..=range.last_offset));
        let cluster = &client.cluster;
        // A deposed leader does not know what its successor has recorded.
        let leads = cluster.metadata().partition(TOPIC, 0).is_none_or(|state| state.leader == leader);
        let is_durable =
            [TOPIC, "__share_group_state", "__consumer_offsets"].iter().all(|topic| cluster.is_durable(topic, 0));
        let again = held.iter().find_map(|offset| accepted.get_key_value(offset)).filter(|_| leads && is_durable);
        assert_eq!(again, None, "{TOPIC}-0: broker {leader} delivers an accepted record again");
        let Records::Bytes(bytes) = &data.records else { continue };
        for batch in
            record::batches(bytes).map_while(Result::ok).filter(|it| held.contains(&it.header().base_offset().0))
        {
            backlog::check_not_aborted(cluster, &batch);
            count("records acquired by a share consumer");
        }
    }
    Ok(())
}
