//! The offsets of the groups that this broker coordinates. Only the partitions of `__consumer_offsets` that have grown are
//! asked again.

use super::Result;
use super::offsets::{LedPartitions, Listed};
use corelog_base::ErrorCode;
use corelog_base::java_hash::partition_for;
use corelog_base::topic::GROUP_METADATA_TOPIC;
use corelog_cluster::peer::leader::OffsetSpec;
use corelog_protocol::Str;
use corelog_protocol::messages::ListGroupsRequest;
use corelog_protocol::messages::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestGroup};
use corelog_remote_storage::catalog::GroupOffsets;
use corelog_ring::runtime;
use corelog_server::local::NodeClient;
use std::collections::BTreeMap;
use std::sync::Arc;

const GROUPS_PER_REQUEST: usize = 16;

type ByGroup = BTreeMap<String, GroupOffsets>;

/// What was read of one partition.
#[derive(Clone)]
struct Known {
    end: Listed,
    /// It was read twice at this end. The first time, its coordinator may not have applied the last records yet.
    is_settled: bool,
    groups: Arc<ByGroup>,
}

/// By partition of `__consumer_offsets`. A clone shares the offsets.
#[derive(Clone, Default)]
pub(super) struct Groups(BTreeMap<i32, Known>);

impl Groups {
    /// True if an offset has changed. It fails, and changes nothing, rather than leave a group out.
    pub async fn update(&mut self, leader: &LedPartitions<'_>) -> Result<bool> {
        let (mut next, mut names, mut has_changed) = (BTreeMap::new(), None, false);
        for end in leader.list_all(GROUP_METADATA_TOPIC, OffsetSpec::HighWatermark).await? {
            let (index, before) = (end.id.partition, self.0.get(&end.id.partition));
            if let Some(known) = before.filter(|known| known.end == end && known.is_settled) {
                next.insert(index, known.clone());
                continue;
            }
            if names.is_none() {
                names = Some(names_by_partition(leader).await?);
            }
            let of_partition = names.as_mut().and_then(|names| names.remove(&index)).unwrap_or_default();
            let groups = Arc::new(committed_offsets(leader.client, &of_partition).await?);
            has_changed |= before.is_none_or(|known| known.groups != groups);
            next.insert(index, Known { end, is_settled: before.is_some_and(|known| known.end == end), groups });
        }
        has_changed |= next.len() != self.0.len();
        self.0 = next;
        Ok(has_changed)
    }

    pub fn all(&self) -> ByGroup {
        self.0.values().flat_map(|known| (*known.groups).clone()).collect()
    }
}

fn check(code: i16) -> Result<()> {
    match ErrorCode::from_wire(code) {
        // A share group has no such offsets.
        ErrorCode::None | ErrorCode::GroupIdNotFound => Ok(()),
        error => Err(format!("cannot read the offsets of groups: {error}").into()),
    }
}

async fn names_by_partition(leader: &LedPartitions<'_>) -> Result<BTreeMap<i32, Vec<Str>>> {
    let count = leader.image.topic_by_name(GROUP_METADATA_TOPIC).map_or(1, |topic| topic.partition_count());
    let listed = leader.client.send_locally(&ListGroupsRequest::default()).await?;
    check(listed.error_code)?;
    let mut names = BTreeMap::<_, Vec<_>>::new();
    for group in listed.groups {
        names.entry(partition_for(&group.group_id, count)).or_default().push(group.group_id);
    }
    Ok(names)
}

async fn committed_offsets(client: &NodeClient, names: &[Str]) -> Result<ByGroup> {
    let mut groups = ByGroup::new();
    for some in names.chunks(GROUPS_PER_REQUEST) {
        let all_topics = |group_id| OffsetFetchRequestGroup { group_id, topics: None, ..Default::default() };
        let asked = some.iter().cloned().map(all_topics).collect();
        for group in client.send_locally(&OffsetFetchRequest { groups: asked, ..Default::default() }).await?.groups {
            check(group.error_code)?;
            for topic in group.topics {
                let committed = topic.partitions.iter().filter(|it| it.error_code == 0 && it.committed_offset >= 0);
                let offsets = committed.map(|it| {
                    (it.partition_index, (it.committed_offset, it.metadata.as_deref().unwrap_or_default().to_owned()))
                });
                let of_group = groups.entry(group.group_id.to_string()).or_default();
                of_group.insert(topic.topic_id.to_string(), offsets.collect());
            }
        }
        runtime::yield_now().await;
    }
    Ok(groups)
}
