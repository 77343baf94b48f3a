//! The high watermarks of partitions that other brokers lead, for the lag of groups.

use super::{by_topic, remote_leader};
use crate::shard::Shard;
use corelog_base::local::join_all;
use corelog_base::{BrokerId, TopicIdPartition, TopicPartition};
use corelog_protocol::messages::ListOffsetsRequest;
use corelog_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

const LATEST: i64 = -1;
const CONSUMER: i32 = -1;

/// Asks each leader once. The result has an entry for each of `partitions` that exists and that this member does
/// not lead: `None` if it has no leader or the leader did not answer within `timeout`.
pub async fn remote_end_offsets(
    shard: &Rc<Shard>,
    partitions: impl IntoIterator<Item = TopicPartition>,
    timeout: Duration,
) -> BTreeMap<TopicPartition, Option<i64>> {
    let mut ends = BTreeMap::new();
    if !shard.is_member() {
        return ends;
    }
    let image = shard.image();
    let mut by_leader: BTreeMap<BrokerId, BTreeSet<TopicPartition>> = BTreeMap::new();
    for name in partitions {
        let Some(topic) = image.topic_by_name(&name.topic) else { continue };
        if topic.partition(name.partition).is_none_or(|p| p.leader == shard.shared.identity.node_id)
            || ends.insert(name.clone(), None).is_some()
        {
            continue;
        }
        let id = TopicIdPartition { topic_id: topic.id, partition: name.partition };
        if let Some(leader) = remote_leader(shard, &id) {
            by_leader.entry(leader).or_default().insert(name);
        }
    }
    let requests: Vec<_> = by_leader.iter().map(|(&leader, partitions)| (leader, request(partitions))).collect();
    let sent = requests
        .iter()
        .map(|(leader, request)| Box::pin(shard.cluster.send_to_broker(shard, *leader, request, timeout)));
    let responses = join_all(sent.collect()).await.into_iter().flatten();
    for topic in responses.flat_map(|response| response.topics) {
        for partition in topic.partitions.iter().filter(|p| p.error_code == 0 && p.offset >= 0) {
            if let Some(end) = ends.get_mut(&TopicPartition::new(&*topic.name, partition.partition_index)) {
                *end = Some(partition.offset);
            }
        }
    }
    ends
}

fn request(partitions: &BTreeSet<TopicPartition>) -> ListOffsetsRequest {
    let latest = |partition_index| ListOffsetsPartition { partition_index, timestamp: LATEST, ..Default::default() };
    let topics = by_topic(partitions)
        .map(|(name, indexes)| ListOffsetsTopic { name, partitions: indexes.into_iter().map(latest).collect() });
    ListOffsetsRequest { replica_id: CONSUMER, topics: topics.collect(), ..Default::default() }
}
