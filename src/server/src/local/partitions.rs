//! The partition client of services: offsets and records from a partition's leader, on this broker or another.
//! Each call is one attempt.

use super::{BrokerConnection, NodeClient, RequestError};
use corelog_base::{BrokerId, ErrorCode, LeaderEpoch, Offset, TopicIdPartition};
use corelog_cluster::peer::leader::{
    FetchOptions, Fetched, Leader, OffsetSpec, epoch_ends_request, fetch_request, list_offsets_request, listed_offset,
};
use std::time::Duration;

/// Beyond the time for which a request waits on purpose.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a request for a partition has no result.
#[derive(Debug, thiserror::Error)]
pub enum PartitionError {
    #[error("it has no leader")]
    NoLeader,
    #[error("{0}")]
    Refused(ErrorCode),
    #[error(transparent)]
    Request(#[from] RequestError),
}

impl From<ErrorCode> for PartitionError {
    fn from(code: ErrorCode) -> Self {
        Self::Refused(code)
    }
}

impl NodeClient {
    pub async fn offset(&self, leader: &Leader, spec: OffsetSpec) -> Result<Offset, PartitionError> {
        let request = list_offsets_request(std::slice::from_ref(leader), spec, REQUEST_TIMEOUT);
        Ok(listed_offset(&self.send(elected(leader)?, &request, REQUEST_TIMEOUT).await?)?)
    }

    /// Where each of these leader epochs ends, for partitions of one topic and leader. Other records have replaced those from
    /// there on that were read in the epoch (KIP-320). It is the highest offset if the leader cannot tell, and partitions that
    /// fail are left out.
    pub async fn epoch_ends(&self, epochs: &[(&Leader, LeaderEpoch)]) -> Vec<(TopicIdPartition, Offset)> {
        let Some((first, _)) = epochs.first() else { return Vec::new() };
        let response = self.send(first.broker, &epoch_ends_request(epochs), REQUEST_TIMEOUT).await.unwrap_or_default();
        let answers = response.topics.into_iter().flat_map(|topic| topic.partitions).filter(|it| it.error_code == 0);
        let ends = answers.map(|it| (it.partition, Offset(if it.end_offset < 0 { i64::MAX } else { it.end_offset })));
        ends.map(|(partition, end)| (TopicIdPartition { partition, ..first.id }, end)).collect()
    }

    /// What the partition has now. `options` must not wait, because the connection is a pooled one.
    pub async fn read(&self, leader: &Leader, from: Offset, options: FetchOptions) -> Result<Fetched, PartitionError> {
        let request = fetch_request(&[(leader, from)], options);
        Ok(Fetched::only(self.send(elected(leader)?, &request, REQUEST_TIMEOUT).await?)?)
    }

    /// A long poll, over a connection of its own.
    pub async fn follow(
        &self,
        connection: &mut BrokerConnection,
        leader: &Leader,
        from: Offset,
        options: FetchOptions,
    ) -> Result<Fetched, PartitionError> {
        let request = fetch_request(&[(leader, from)], options);
        let response = self.send_over(connection, elected(leader)?, &request, options.wait + REQUEST_TIMEOUT).await;
        Ok(Fetched::only(response?)?)
    }
}

fn elected(leader: &Leader) -> Result<BrokerId, PartitionError> {
    Some(leader.broker).filter(|broker| *broker != BrokerId::NONE).ok_or(PartitionError::NoLeader)
}
