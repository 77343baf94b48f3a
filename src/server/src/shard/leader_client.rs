//! The broker's own requests to one partition: to its core if this broker leads it, else to its leader over the
//! inter-broker listener.

use super::Shard;
use crate::partition::{OffsetAsk, Partition, ReadAsk, Reader};
use bytes::Bytes;
use corelog_base::{BrokerId, ErrorCode, LeaderEpoch, Offset, TopicIdPartition};
use corelog_cluster::peer::PeerError;
use corelog_cluster::peer::leader::{
    FetchOptions, Fetched, Leader, OffsetSpec, appended_at, check, fetch_request, list_offsets_request, listed_offset,
    produce_request,
};
use corelog_log::{AppendOrigin, Verification};
use corelog_protocol::Request;
use corelog_protocol::messages::ListOffsetsRequest;
use std::rc::Rc;
use std::time::Duration;

const FETCH_BYTES: u32 = 1 << 20;
const TIMEOUT_MAX: Duration = Duration::from_secs(10);

/// Why a request has no result.
#[derive(Debug, thiserror::Error)]
pub(super) enum RequestError {
    #[error("{0}")]
    Refused(ErrorCode),
    #[error("{0}")]
    Peer(PeerError),
    #[error(transparent)]
    Disk(#[from] std::io::Error),
}

impl From<ErrorCode> for RequestError {
    fn from(code: ErrorCode) -> Self {
        Self::Refused(code)
    }
}

const ABSENT: RequestError = RequestError::Refused(ErrorCode::NotLeaderOrFollower);

/// Requests from this core to the leader of a partition.
pub(super) struct LeaderClient<'a> {
    pub shard: &'a Rc<Shard>,
    pub leader: Leader,
}

impl<'a> LeaderClient<'a> {
    pub(super) fn of(shard: &'a Rc<Shard>, id: TopicIdPartition) -> Result<Self, RequestError> {
        let leader = shard.with_image(|image| Leader::of(image, &id)).filter(|it| it.broker != BrokerId::NONE);
        Ok(Self { shard, leader: leader.ok_or(ErrorCode::LeaderNotAvailable)? })
    }

    fn is_local(&self) -> bool {
        self.leader.broker == self.shard.shared.identity.node_id
    }

    fn timeout(&self) -> Duration {
        Duration::from_millis(self.shard.shared.config.settings.number("request.timeout.ms")).min(TIMEOUT_MAX)
    }

    pub(super) async fn send<R: Request>(&self, request: &R) -> Result<R::Response, RequestError> {
        self.shard
            .cluster
            .send_to_broker(self.shard, self.leader.broker, request, self.timeout())
            .await
            .map_err(RequestError::Peer)
    }

    /// ListOffsets for a marker. A consumer's `replica_id` makes a new leader wait for its high watermark (KIP-207).
    pub(super) async fn list_offset(&self, timestamp: i64, replica_id: BrokerId) -> Result<Offset, RequestError> {
        if self.is_local() {
            let ask = OffsetAsk { timestamp, current_leader_epoch: self.leader.epoch, reader: Reader::Consumer };
            let answer = on_owner(self.shard, self.leader.id, move |_, it| async move { it.list_offset(ask).await });
            let answer = answer.await.ok_or(ABSENT)?;
            return Ok(check(answer.error.code()).map(|()| Offset(answer.offset))?);
        }
        let partitions = std::slice::from_ref(&self.leader);
        let request = list_offsets_request(partitions, OffsetSpec::Timestamp(timestamp), self.timeout());
        Ok(listed_offset(&self.send(&ListOffsetsRequest { replica_id: replica_id.0, ..request }).await?)?)
    }

    /// Committed batches from `offset` on. It does not wait for any.
    pub(super) async fn fetch(&self, offset: Offset) -> Result<Bytes, RequestError> {
        if self.is_local() {
            return self.read_locally(offset).await;
        }
        let request = fetch_request(&[(&self.leader, offset)], FetchOptions::of_bytes(FETCH_BYTES as i32));
        Ok(Fetched::only(self.send(&request).await?)?.records)
    }

    async fn read_locally(&self, offset: Offset) -> Result<Bytes, RequestError> {
        let ask = ReadAsk {
            offset,
            max_bytes: FETCH_BYTES,
            current_leader_epoch: self.leader.epoch,
            last_fetched_epoch: LeaderEpoch::UNKNOWN,
            reader: Reader::Consumer,
        };
        let read = on_owner(self.shard, self.leader.id, move |owner, partition| {
            let owner = owner.clone();
            async move {
                let fetched = partition.read(ask, true).await;
                owner.maintenance.open_files.track(&owner.shared, &partition);
                check(fetched.error.code())?;
                let Some(range) = fetched.records else { return Ok(Bytes::new()) };
                Ok(range.file.read(range.position, range.len as usize).await?)
            }
        });
        read.await.ok_or(ABSENT)?
    }

    /// Appends with `acks=all`, and returns the base offset. After an error the batch may still have been appended.
    pub(super) async fn append(&self, batch: Bytes) -> Result<Offset, RequestError> {
        let (id, timeout) = (self.leader.id, self.timeout());
        if self.is_local() {
            let append = on_owner(self.shard, id, move |owner, _| {
                let terms = (AppendOrigin::Coordinator, Verification::Off);
                owner.append_internal(&id, batch, terms, owner.now().mono.plus(timeout)).finish()
            });
            let outcome = append.await.ok_or(ABSENT)?;
            return Ok(check(outcome.error.code()).map(|()| Offset(outcome.base_offset))?);
        }
        let request = produce_request(&[(self.leader.clone(), batch)], timeout);
        Ok(appended_at(&self.send(&request).await?, &self.leader)?)
    }
}

/// Starts `work` on the core that owns the partition. `None` where this broker does not have it open.
pub(super) async fn on_owner<R, F>(
    shard: &Rc<Shard>,
    id: TopicIdPartition,
    work: impl FnOnce(&Rc<Shard>, Rc<Partition>) -> F + Send + 'static,
) -> Option<R>
where
    R: Send + 'static,
    F: Future<Output = R> + 'static,
{
    shard.placement.locations.until_settled([id].into_iter()).await;
    let call = shard.call(shard.placement.owner_of(&id), move |owner| {
        let started = owner.partition(&id).map(|partition| work(&owner, partition));
        async move { Some(started?.await) }
    });
    call.await.ok().flatten()
}
