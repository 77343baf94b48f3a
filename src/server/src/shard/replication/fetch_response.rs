//! What a follower does with a fetch response: append, truncate, or retry later.

use super::by_topic;
use super::fetcher::Fetcher;
use super::gaps::{end_open_transaction, record_gap, record_missed_marker};
use super::remote_restart::start_restart;
use super::throttles::Side;
use super::truncation::start_truncation;
use crate::partition::{EARLIEST, FollowerError, LATEST, LeaderOffsets, PREFETCHED_MAX, Partition, Watch};
use crate::shard::remote::PrefixRequest;
use crate::shard::replicas::WarningKind;
use crate::shard::{Shard, prefetch_partitions};
use bytes::Bytes;
use corelog_base::local::Event;
use corelog_base::{ErrorCode, LeaderEpoch, Now, Offset, TopicIdPartition};
use corelog_cluster::peer::{Connection, PeerError};
use corelog_cluster::replication::{FetchPosition, reported_compaction};
use corelog_log::{Access, EpochEnd, Truncation};
use corelog_protocol::Records;
use corelog_protocol::messages::fetch_response::{FetchResponse, PartitionData};
use corelog_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use corelog_ring::{prefetch, runtime};
use futures_lite::future::or;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::hint::black_box;
use std::rc::Rc;
use std::time::Duration;

/// The core's other tasks run after so many bytes were checked and written.
const YIELD_AFTER_BYTES: usize = 256 << 10;
/// The next fetch goes without the partitions whose disk takes longer.
const WRITE_WAIT_MAX: Duration = Duration::from_millis(100);
/// The same for a write to the page cache, if the partitions of other log directories may be waiting.
const SLOW_DISK_WAIT_MAX: Duration = Duration::from_millis(10);
/// Errors are normal while metadata spreads. So many in a row take over two seconds.
const FAILURES_BEFORE_WARNING: u32 = 10;

type Requested = (TopicIdPartition, FetchPosition);

fn records_of(data: &PartitionData) -> &[u8] {
    if let Some(Records::Bytes(records)) = &data.records { records } else { &[] }
}

/// What responses leave to do before the next request.
#[derive(Default)]
pub(super) struct Unfinished {
    /// The partitions whose write or flush is still running.
    writing: Vec<TopicIdPartition>,
    out_of_range: Vec<Requested>,
}

impl Unfinished {
    pub(super) async fn finish(self, shard: &Rc<Shard>, connection: &mut Connection) -> Result<(), PeerError> {
        if !self.writing.is_empty() {
            or(until_written(shard, &self.writing), until_overdue(shard, &self.writing)).await;
        }
        if self.out_of_range.is_empty() {
            Ok(())
        } else {
            Box::pin(reset_offsets(shard, connection, self.out_of_range)).await
        }
    }
}

impl Fetcher {
    /// Returns the bytes that were appended.
    pub(super) async fn take_response(
        &self,
        shard: &Rc<Shard>,
        response: FetchResponse,
        rest: &mut Unfinished,
    ) -> usize {
        let Unfinished { writing, out_of_range } = rest;
        let (mut bytes, mut total) = (0, 0);
        // Written together afterwards: each write would push the prefetched state of the others out of the CPU's caches.
        let mut accepted = Vec::with_capacity(PREFETCHED_MAX);
        let mut now = shard.now();
        for topic in response.responses {
            let id_of =
                |data: &PartitionData| TopicIdPartition { topic_id: topic.topic_id, partition: data.partition_index };
            let load = |group: &[PartitionData]| {
                // In a loop of their own, the cache misses of these lookups overlap.
                let session = self.session.borrow();
                black_box(group.iter().filter_map(|it| session.requested(&id_of(it))).count());
                prefetch_partitions(shard, group.iter().map(|it| (id_of(it), Access::append_of(records_of(it)))))
            };
            for data in prefetch::in_groups(topic.partitions, PREFETCHED_MAX, load) {
                if bytes >= YIELD_AFTER_BYTES {
                    bytes = 0;
                    write_all(shard, &std::mem::take(&mut accepted), writing);
                    runtime::yield_now().await;
                    now = shard.now();
                }
                let id = id_of(&data);
                let Some(position) = self.session.borrow().requested(&id) else { continue };
                let follower = if !response.pipelined {
                    follower_at(shard, (id, position)).zip(Some(position))
                } else if data.generation == self.session.borrow().generation(&id).id {
                    follower_ending_at(shard, id, position.leader_epoch, Offset(data.read_offset))
                } else {
                    continue;
                };
                let Some((partition, position)) = follower else {
                    self.retry_partition(shard, id, "the log changed during the fetch");
                    continue;
                };
                if data.error_code == ErrorCode::OffsetOutOfRange.code() {
                    out_of_range.push((id, position));
                } else if data.error_code == ErrorCode::OffsetMovedToTieredStorage.code() {
                    let (name, log_start) = (partition.name.clone(), Offset(data.log_start_offset.max(0)));
                    start_restart(shard, PrefixRequest { id, name, leader: self.leader, position, log_start });
                }
                let appended = self.take_partition_data(shard, &partition, data, now);
                if appended > 0 {
                    (bytes, total) = (bytes + appended, total + appended);
                    shard.placement.meter.record(&partition, appended);
                    accepted.push(partition);
                }
            }
        }
        write_all(shard, &accepted, writing);
        total
    }

    /// Returns the bytes that were appended.
    fn take_partition_data(
        &self,
        shard: &Rc<Shard>,
        partition: &Rc<Partition>,
        data: PartitionData,
        now: Now,
    ) -> usize {
        let id = partition.id;
        if data.error_code != 0 {
            self.retry_partition(shard, id, ErrorCode::from_wire(data.error_code));
            return 0;
        }
        let (epoch, end_offset) = (LeaderEpoch(data.diverging_epoch.epoch), Offset(data.diverging_epoch.end_offset));
        let compaction = reported_compaction(&data);
        let mut records = match data.records {
            Some(Records::Bytes(records)) if !self.is_offsets_only => records,
            _ => Bytes::new(),
        };
        // A full backlog refuses nothing here: the partition is not fetched again before these are written.
        partition.charge_backlog(&mut records, shard.shared.log_dirs.dirs());
        let leader = LeaderOffsets {
            high_watermark: Offset(data.high_watermark),
            log_start: Offset(data.log_start_offset),
            compaction,
        };
        let appended = if end_offset.0 >= 0 {
            Err(FollowerError::Truncate(partition.divergence(EpochEnd { epoch, end_offset })))
        } else {
            partition.append_fetched(&records, leader, now)
        };
        match appended {
            Ok(bytes) => {
                if data.generation == 0 || bytes == records.len() {
                    self.session.borrow_mut().partition_fetched(id);
                } else {
                    self.retry_partition(shard, id, "the leader has sent a batch that cannot be appended");
                }
                if compaction.is_some() && partition.has_missed_marker(&leader, Offset(data.last_stable_offset)) {
                    record_missed_marker(shard.clone(), partition.clone());
                }
                shard.replication.throttles.record(shard, Side::Follower, &id, bytes);
                return bytes;
            }
            Err(FollowerError::Truncate(truncation)) => {
                self.retry_partition(shard, id, "the logs diverge");
                truncate_to_leader(shard, partition.clone(), truncation);
            }
            Err(FollowerError::MayMissMarker(fetch, free_epoch)) => {
                self.retry_partition(shard, id, "the leader may have removed the marker of an open transaction");
                end_open_transaction(shard.clone(), partition.clone(), fetch, free_epoch);
            }
            Err(FollowerError::UnrecordedGap(fetch)) => {
                self.retry_partition(shard, id, "the state of compaction is not on the disk yet");
                record_gap(shard.clone(), partition.clone(), fetch);
            }
            Err(FollowerError::StartsInsideBatch(first)) => {
                self.retry_partition(shard, id, "the leader's log starts inside a batch");
                let disposal =
                    partition.disposal_for(&Truncation::StartAt(leader.log_start.max(partition.start_offset())));
                start_truncation(
                    shard,
                    partition.clone(),
                    (Truncation::StartAt(first), disposal),
                    Some((records, leader)),
                );
            }
            Err(FollowerError::Append(error)) => self.retry_partition(shard, id, error),
        }
        0
    }

    fn retry_partition(&self, shard: &Shard, id: TopicIdPartition, cause: impl Display) {
        let now = shard.now().mono;
        let failures = self.session.borrow_mut().partition_failed(id, shard.live().replication.fetch_backoff, now);
        if let Some(partition) = shard.partition(&id).filter(|_| failures >= FAILURES_BEFORE_WARNING) {
            let (name, offset, leader) = (&partition.name, partition.end_offset(), self.leader);
            tracing::warn!(
                topic = %name.topic, partition = %name, broker = %leader, error = %cause,
                "fetch of offset {offset} from the leader failed {failures} times"
            );
        }
    }
}

/// Starts the writes, and adds the partitions whose write or flush is still running to `writing`.
fn write_all(shard: &Rc<Shard>, accepted: &[Rc<Partition>], writing: &mut Vec<TopicIdPartition>) {
    shard.maintenance.flusher.write(shard, accepted.to_vec());
    writing.extend(accepted.iter().filter(|it| it.fetch_position().is_none()).map(|it| it.id));
}

pub(super) fn follower_at(shard: &Shard, (id, position): Requested) -> Option<Rc<Partition>> {
    shard.partition(&id).filter(|partition| partition.is_at(position) && !shard.is_stopping())
}

/// The same for a pipelined result, which may follow records that are still being written.
fn follower_ending_at(
    shard: &Shard,
    id: TopicIdPartition,
    epoch: LeaderEpoch,
    offset: Offset,
) -> Option<(Rc<Partition>, FetchPosition)> {
    let partition = shard.partition(&id).filter(|_| !shard.is_stopping())?;
    let position = partition.end_position().filter(|it| (it.leader_epoch, it.offset) == (epoch, offset))?;
    Some((partition, position))
}

pub(super) fn truncate_to_leader(shard: &Rc<Shard>, partition: Rc<Partition>, truncation: Truncation) {
    let disposal = partition.disposal_for(&truncation);
    start_truncation(shard, partition, (truncation, disposal), None);
}

async fn until_overdue(shard: &Shard, ids: &[TopicIdPartition]) {
    let deadline = shard.now().mono.plus(WRITE_WAIT_MAX);
    if shard.shared.log_dirs.dirs().len() > 1 {
        runtime::sleep(SLOW_DISK_WAIT_MAX).await;
        if ids.iter().filter_map(|id| shard.partition(id)).any(|it| it.written_offset() < it.end_offset()) {
            return;
        }
    }
    runtime::sleep_until(deadline).await;
}

async fn until_written(shard: &Shard, ids: &[TopicIdPartition]) {
    let changed = Rc::new(Event::default());
    let watch = Watch::notifying(changed.clone());
    for id in ids {
        while let Some(partition) = shard.partition(id).filter(|partition| partition.fetch_position().is_none()) {
            watch.take_changed();
            partition.write_watches.add(&watch, 0);
            drop(partition);
            changed.listen().await;
        }
    }
}

/// The leader's log ends before these positions, or begins after them.
async fn reset_offsets(
    shard: &Rc<Shard>,
    connection: &mut Connection,
    mut all: Vec<Requested>,
) -> Result<(), PeerError> {
    all.sort_by_key(|(id, _)| *id);
    let ends = leader_offsets(shard, connection, &all, LATEST).await?;
    let starts = leader_offsets(shard, connection, &all, EARLIEST).await?;
    for (id, position) in all {
        let truncation = match (starts.get(&id), ends.get(&id)) {
            (_, Some(end)) if *end < position.offset => Truncation::To(*end),
            (Some(start), _) if *start > position.offset => Truncation::StartAt(*start),
            _ => {
                report_wrong_epoch(shard, (id, position));
                continue;
            }
        };
        if let Some(partition) = follower_at(shard, (id, position)) {
            truncate_to_leader(shard, partition, truncation);
        }
    }
    Ok(())
}

/// No checksum covers a batch's leader epoch, and a leader refuses every fetch that follows one which it does not know.
fn report_wrong_epoch(shard: &Shard, (id, position): Requested) {
    let epoch = position.last_fetched_epoch;
    let Some(partition) = follower_at(shard, (id, position)).filter(|_| epoch > position.leader_epoch) else { return };
    let name = &partition.name;
    let cause = format!(
        "the replica cannot follow: its last batch has the leader epoch {epoch}, which is later than the partition's. \
         `corelog replica --rebuild` copies the leader's log"
    );
    if shard.shared.log_warnings.set(WarningKind::Repair, id, name, &cause) {
        tracing::error!(topic = %name.topic, partition = %name, "{cause}");
    }
}

async fn leader_offsets(
    shard: &Shard,
    connection: &mut Connection,
    partitions: &[Requested],
    timestamp: i64,
) -> Result<BTreeMap<TopicIdPartition, Offset>, PeerError> {
    let image = shard.image();
    let partition = |(id, position): &Requested| ListOffsetsPartition {
        partition_index: id.partition,
        current_leader_epoch: position.leader_epoch.0,
        timestamp,
        ..ListOffsetsPartition::default()
    };
    let topics = by_topic(partitions, |(id, _)| *id).filter_map(|(topic_id, partitions)| {
        let name = (&*image.topic_by_id(&topic_id)?.name).into();
        Some(ListOffsetsTopic { name, partitions: partitions.iter().map(partition).collect() })
    });
    let replica_id = shard.shared.identity.node_id.0;
    let request = ListOffsetsRequest { replica_id, topics: topics.collect(), ..ListOffsetsRequest::default() };
    let mut offsets = BTreeMap::new();
    for topic in connection.send(&request, shard.live().replication.socket_timeout).await?.topics {
        let Some(topic_id) = image.topic_by_name(&topic.name).map(|topic| topic.id) else { continue };
        for found in topic.partitions.iter().filter(|found| found.error_code == 0 && found.offset >= 0) {
            offsets.insert(TopicIdPartition { topic_id, partition: found.partition_index }, Offset(found.offset));
        }
    }
    Ok(offsets)
}
