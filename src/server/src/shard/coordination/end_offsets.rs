//! The high watermarks of partitions that other brokers lead, for the lag of groups.

use crate::shard::Shard;
use corelog_base::local::join_all;
use corelog_base::{BrokerId, TopicPartition};
use corelog_cluster::peer::leader::{Leader, OffsetSpec, list_offsets_request};
use std::collections::{BTreeMap, BTreeSet};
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
    let mut partitions = Vec::from_iter(BTreeSet::from_iter(partitions));
    let is_remote = |name: &TopicPartition| {
        let state = image.topic_by_name(&name.topic).and_then(|topic| topic.partition(name.partition));
        state.is_some_and(|state| state.leader != shard.shared.identity.node_id)
    };
    partitions.retain(is_remote);
    for names in partitions.chunk_by(|a, b| a.topic == b.topic) {
        let Some(topic) = image.topic_by_name(&names[0].topic) else { continue };
        for leader in Leader::all_in_topic(topic, names.iter().map(|name| name.partition)) {
            by_leader.entry(leader.broker).or_default().push(leader.in_any_epoch());
        }
    }
    by_leader.remove(&BrokerId::NONE);
    ends.extend(partitions.into_iter().map(|name| (name, None)));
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
