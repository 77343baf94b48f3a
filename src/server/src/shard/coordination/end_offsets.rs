//! The high watermarks of partitions that other brokers lead, for the lag of groups.

use super::remote_leader;
use crate::shard::Shard;
use corelog_base::local::join_all;
use corelog_base::{BrokerId, TopicPartition};
use corelog_cluster::peer::leader::{Leader, OffsetSpec, list_offsets_request};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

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
    let mut by_leader: BTreeMap<BrokerId, Vec<Leader>> = BTreeMap::new();
    for name in partitions {
        let leader = image.topic_by_name(&name.topic).and_then(|topic| Leader::in_topic(topic, name.partition));
        if leader.is_some_and(|leader| leader.broker != shard.shared.identity.node_id) {
            ends.insert(name, None);
        }
    }
    for leader in ends.keys().filter_map(|name| Leader::in_topic(image.topic_by_name(&name.topic)?, name.partition)) {
        if let Some(broker) = remote_leader(shard, &leader.id) {
            by_leader.entry(broker).or_default().push(leader.in_any_epoch());
        }
    }
    let request = |partitions| list_offsets_request(partitions, OffsetSpec::HighWatermark, timeout);
    let requests: Vec<_> = by_leader.iter().map(|(&broker, partitions)| (broker, request(partitions))).collect();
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
