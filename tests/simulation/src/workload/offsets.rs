//! Offset commits. Each goes to a new group, so that no later commit hides the loss of an earlier one.

use super::TOPIC;
use super::client::{Client, Coordinator};
use crate::cluster::Cluster;
use crate::coverage::count;
use crate::wire::status;
use corelog::base::ErrorCode;
use corelog::protocol::messages::*;
use corelog::ring::sim;
use std::rc::Rc;

pub const PARTITION: usize = 1;
const GROUP_PREFIX: &str = "group-";

pub async fn commit(mut client: Client) {
    while client.next_round(700).await {
        commit_to_new_group(&mut client).await;
    }
}

/// Returns when one commit has been acknowledged.
pub async fn commit_once(cluster: Rc<Cluster>) {
    commit_to_new_group(&mut Client::probe(&cluster)).await;
}

/// The number of the group whose name is somewhere in `bytes`.
pub fn group_number(bytes: &[u8]) -> Option<u64> {
    let text = String::from_utf8_lossy(bytes);
    text.split_once(GROUP_PREFIX)?.1.split(|it: char| !it.is_ascii_digit()).next()?.parse().ok()
}

async fn commit_to_new_group(client: &mut Client) {
    let group = format!("{GROUP_PREFIX}{}", sim::random(u64::MAX));
    let offset = client.history(PARTITION).last().map_or(0, |batch| batch.end_offset);
    client.retry(async |client| commit_offset(client, &group, offset).await).await.expect("an offset commit");
    count("offsets committed");
    client.cluster.history.borrow_mut().offsets.insert(group, offset);
}

pub async fn commit_offset(client: &mut Client, group: &str, committed_offset: i64) -> Result<(), ErrorCode> {
    use offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
    let partition =
        OffsetCommitRequestPartition { partition_index: PARTITION as i32, committed_offset, ..Default::default() };
    let topic = OffsetCommitRequestTopic { name: TOPIC.into(), partitions: vec![partition], ..Default::default() };
    let request = OffsetCommitRequest { group_id: group.into(), topics: vec![topic], ..Default::default() };
    status(client.send_to_coordinator(Coordinator::Group, &request).await?.topics[0].partitions[0].error_code)
}

/// Asks for a stable offset, as a read_committed consumer does.
pub async fn fetch_offset(client: &mut Client, group: &str, partition: usize) -> Result<Option<i64>, ErrorCode> {
    use offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
    let topic = OffsetFetchRequestTopics {
        name: TOPIC.into(),
        partition_indexes: vec![partition as i32],
        ..Default::default()
    };
    let asked = OffsetFetchRequestGroup { group_id: group.into(), topics: Some(vec![topic]), ..Default::default() };
    let request = OffsetFetchRequest { groups: vec![asked], require_stable: true, ..Default::default() };
    let group = client.send_to_coordinator(Coordinator::Group, &request).await?.groups.remove(0);
    status(group.error_code)?;
    let found = &group.topics[0].partitions[0];
    status(found.error_code).map(|()| Some(found.committed_offset).filter(|offset| *offset >= 0))
}

/// Every acknowledged commit is there.
pub async fn verify_offsets(cluster: &Rc<Cluster>) {
    if !cluster.is_durable("__consumer_offsets", 0) {
        return;
    }
    let (mut client, offsets) = (Client::new(cluster), cluster.history.borrow().offsets.clone());
    for (group, offset) in offsets {
        let found = client.retry(async |client| fetch_offset(client, &group, PARTITION).await).await;
        // After a crash a standalone node moves an offset back to the end of a log that has lost records.
        let may_be_lower = cluster.is_standalone() && !cluster.is_durable(TOPIC, PARTITION);
        let is_right = found.is_ok_and(|it| it.is_some_and(|it| it == offset || (may_be_lower && it < offset)));
        assert!(is_right, "{group} committed offset {offset}, and now has {found:?}");
    }
}
