//! Asks this broker for the offsets of the partitions that it leads.

use super::Result;
use corelog_base::{BrokerId, ErrorCode, TopicIdPartition};
use corelog_cluster::peer::leader::{Leader, OffsetSpec, list_offsets_request};
use corelog_metadata::{MetadataImage, TopicImage};
use corelog_ring::runtime;
use corelog_server::local::{NodeClient, REQUEST_TIMEOUT};

/// With their topics they stay below the lowest `corelog.request.max.elements`.
const PARTITIONS_PER_REQUEST: usize = 400;

/// The ListOffsets result for one partition. The same end offset and leader epoch mean that its log is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Listed {
    pub id: TopicIdPartition,
    pub error: ErrorCode,
    pub offset: i64,
    pub leader_epoch: i32,
}

/// The requests of one update of the catalog.
pub(super) struct LedPartitions<'a> {
    pub client: &'a NodeClient,
    pub image: &'a MetadataImage,
    pub id: BrokerId,
}

impl LedPartitions<'_> {
    /// ListOffsets for those partitions of `topics` that this broker leads.
    pub async fn list(&self, topics: impl Iterator<Item = &TopicImage>, spec: OffsetSpec) -> Result<Vec<Listed>> {
        let mut led = topics.flat_map(|topic| {
            let led = topic.partitions.iter().filter(|(_, partition)| partition.leader == self.id);
            Leader::all_in_topic(topic, led.map(|(index, _)| *index)).map(Leader::in_any_epoch)
        });
        let mut listed = Vec::new();
        loop {
            let some: Vec<_> = led.by_ref().take(PARTITIONS_PER_REQUEST).collect();
            if some.is_empty() {
                return Ok(listed);
            }
            let request = list_offsets_request(&some, spec, REQUEST_TIMEOUT);
            for topic in self.client.send_locally(&request).await?.topics {
                let Some(topic_id) = self.image.topic_by_name(&topic.name).map(|topic| topic.id) else { continue };
                listed.extend(topic.partitions.iter().map(|answer| Listed {
                    id: TopicIdPartition { topic_id, partition: answer.partition_index },
                    error: ErrorCode::from_wire(answer.error_code),
                    offset: answer.offset,
                    leader_epoch: answer.leader_epoch,
                }));
            }
            runtime::yield_now().await;
        }
    }

    /// As [`Self::list`] for one topic, which need not exist. It fails rather than leave a partition out.
    pub async fn list_all(&self, topic: &str, spec: OffsetSpec) -> Result<Vec<Listed>> {
        let listed = self.list(self.image.topic_by_name(topic).map(|it| &**it).into_iter(), spec).await?;
        match listed.iter().find(|it| it.error != ErrorCode::None) {
            Some(failed) => Err(format!("cannot read {topic}-{}: {}", failed.id.partition, failed.error).into()),
            None => Ok(listed),
        }
    }
}
