//! Offset commits. Each goes to a new group, so that no later commit hides the loss of an earlier one.

use super::TOPIC;
use super::client::{Client, Coordinator};
use crate::cluster::Cluster;
use crate::coverage::count;
use crate::wire::status;
use corelog::protocol::messages::*;
use corelog::ring::sim;
use std::rc::Rc;

const PARTITION: usize = 1;

pub async fn commit(mut client: Client) {
    while client.next_round(700).await {
        commit_to_new_group(&mut client).await;
    }
}

/// Returns when one commit has been acknowledged.
pub async fn commit_once(cluster: Rc<Cluster>) {
    commit_to_new_group(&mut Client::probe(&cluster)).await;
}

async fn commit_to_new_group(client: &mut Client) {
    use offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
    let group = format!("group-{}", sim::random(u64::MAX));
    let committed_offset = client.history(PARTITION).last().map_or(0, |batch| batch.end_offset);
    let partition =
        OffsetCommitRequestPartition { partition_index: PARTITION as i32, committed_offset, ..Default::default() };
    let topic = OffsetCommitRequestTopic { name: TOPIC.into(), partitions: vec![partition], ..Default::default() };
    let request = OffsetCommitRequest { group_id: group.as_str().into(), topics: vec![topic], ..Default::default() };
    let commit = async |client: &mut Client| {
        status(client.send_to_coordinator(Coordinator::Group, &request).await?.topics[0].partitions[0].error_code)
    };
    client.retry(commit).await.expect("an offset commit");
    count("offsets committed");
    client.cluster.history.borrow_mut().offsets.insert(group, committed_offset);
}

/// Every acknowledged commit is there.
pub async fn verify_offsets(cluster: &Rc<Cluster>) {
    if !cluster.is_durable("__consumer_offsets", 0) {
        return;
    }
    let (mut client, offsets) = (Client::new(cluster), cluster.history.borrow().offsets.clone());
    for (group, offset) in offsets {
        let asked = offset_fetch_request::OffsetFetchRequestGroup {
            group_id: group.as_str().into(),
            topics: None,
            ..Default::default()
        };
        let request = OffsetFetchRequest { groups: vec![asked], ..Default::default() };
        let fetch = async |client: &mut Client| {
            let found = client.send_to_coordinator(Coordinator::Group, &request).await?.groups.remove(0);
            status(found.error_code).map(|()| found.topics.first().map(|topic| topic.partitions[0].committed_offset))
        };
        let found = client.retry(fetch).await;
        // After a crash a standalone node moves an offset back to the end of a log that has lost records.
        let may_be_lower = cluster.is_standalone() && !cluster.is_durable(TOPIC, PARTITION);
        let is_right = found.is_ok_and(|it| it.is_some_and(|it| it == offset || (may_be_lower && it < offset)));
        assert!(is_right, "{group} committed offset {offset}, and now has {found:?}");
    }
}
