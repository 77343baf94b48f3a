//! Requests to the leaders of partitions.

use super::{Chunk, Epochs, Position, Positions};
use crate::context::{Context, OPERATION_TIMEOUT, Unavailable, back_off, within};
use corelog_base::local::join_all;
use corelog_base::{BrokerId, ErrorCode, LeaderEpoch, Offset, ProducerId, TopicIdPartition};
use corelog_cluster::peer::leader::{FetchOptions, Fetched, Leader, OffsetSpec, check, list_offsets_request};
use corelog_protocol::messages::WriteTxnMarkersRequest;
use corelog_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use corelog_ring::clock;
use corelog_ring::runtime;
use corelog_server::local::{PartitionError, REQUEST_TIMEOUT};
use std::collections::BTreeMap;
use std::time::Duration;

/// For one partition. A larger first batch still comes whole.
pub const READ_BYTES_MAX: usize = 256 << 10;
/// How long a log may seem too short before its leader has to prove that it leads.
const STALE_LEADER_TIMEOUT: Duration = Duration::from_secs(1);
/// No controller gives out this id.
const PROBING_PRODUCER: ProducerId = ProducerId(i64::MAX);
pub(super) const FETCH: FetchOptions =
    FetchOptions { partition_bytes_max: READ_BYTES_MAX as i32, ..FetchOptions::of_bytes(1 << 20) };
/// A larger batch is skipped.
const BATCH_BYTES_MAX: usize = 128 << 20;

/// `None` if the partition does not exist.
pub(super) fn leader(context: &Context, id: &TopicIdPartition) -> Option<Leader> {
    context.node.with_image(|image| Leader::of(image, id))
}

/// After so long, one partition no longer keeps the clients of the others from connecting or subscribing.
pub const PARTITION_PATIENCE: Duration = Duration::from_secs(3);

/// Whether the partition exists and has no leader.
pub fn is_leaderless(context: &Context, id: &TopicIdPartition) -> bool {
    context.node.with_image(|image| image.partition(id).is_some_and(|it| it.leader == BrokerId::NONE))
}

/// `None` if the partition has no leader.
pub fn current_epoch(context: &Context, id: &TopicIdPartition) -> Option<LeaderEpoch> {
    context
        .node
        .with_image(|image| image.partition(id).filter(|it| it.leader != BrokerId::NONE).map(|it| it.leader_epoch))
}

/// The leader epoch, if this broker leads the partition.
pub fn own_leader_epoch(context: &Context, id: &TopicIdPartition) -> Option<LeaderEpoch> {
    leader(context, id).filter(|it| it.broker == context.broker_id()).map(|it| it.epoch)
}

/// Warns of an error that a retry or an election does not cure.
pub(super) fn report(action: &str, topic: &str, error: ErrorCode) {
    match error {
        ErrorCode::TopicAuthorizationFailed | ErrorCode::ClusterAuthorizationFailed => {
            tracing::warn!(
                topic,
                %error,
                "MQTT cannot {action} on another broker: make the brokers' principal a super user"
            );
        }
        _ => tracing::debug!(topic, %error, "MQTT cannot {action}"),
    }
}

/// One partition's part of a fetch response. After an offset that is out of range, the chunk is empty and ends at the
/// nearest one that is in range.
pub(super) async fn chunk_of(
    context: &Context,
    Position { partition, offset }: Position,
    fetched: Result<Fetched, ErrorCode>,
) -> Result<Chunk, ErrorCode> {
    if let Err(error @ ErrorCode::OffsetOutOfRange) = fetched {
        let start = offset_at(context, partition, OffsetSpec::LogStart).await.map_err(|_| error)?;
        let end = offset_at(context, partition, OffsetSpec::HighWatermark).await.map_err(|_| error)?;
        let mut chunk = Chunk::empty(partition, offset, offset.min(end).max(start));
        chunk.removed = start.since(offset).max(0).unsigned_abs();
        return Ok(chunk);
    }
    let fetched = fetched?;
    let batches = fetched.batches(offset, BATCH_BYTES_MAX);
    let is_compressed = batches.has_compression();
    let decode = move || Chunk::decode(partition, batches);
    let mut chunk = if is_compressed { runtime::blocking_for_requests(decode).await } else { decode() };
    chunk.last_stable = (chunk.next >= fetched.high_watermark).then_some(fetched.last_stable_offset);
    Ok(chunk)
}

/// The records from a position on, without waiting for new ones. `None` if the partition does not exist.
pub async fn read(context: &Context, from: Position) -> Result<Option<Chunk>, Unavailable> {
    read_up_to(context, from, READ_BYTES_MAX).await
}

pub(super) async fn read_up_to(context: &Context, from: Position, bytes: usize) -> Result<Option<Chunk>, Unavailable> {
    let options = FetchOptions { partition_bytes_max: bytes.min(READ_BYTES_MAX) as i32, ..FETCH };
    let attempts = async {
        loop {
            let leader = leader(context, &from.partition)?;
            let fetched = context.client.read(&leader, from.offset, options).await.map_err(|error| match error {
                PartitionError::Refused(code) => code,
                PartitionError::NoLeader | PartitionError::Request(_) => ErrorCode::NetworkException,
            });
            match chunk_of(context, from, fetched).await {
                Ok(chunk) => return Some(chunk),
                Err(error) => report("read", &leader.topic, error),
            }
            back_off().await;
        }
    };
    within(OPERATION_TIMEOUT, attempts).await
}

/// Waits until this core can read up to `end`, which some broker has seen committed. The log seems shorter on a former
/// leader, and on a new one whose high watermark lags. False if the partition is deleted, or has lost those records.
pub async fn await_end(context: &Context, end: Position) -> Result<bool, Unavailable> {
    let (began, mut is_proven) = (clock::mono(), !context.node.is_member());
    loop {
        let ends = offsets_at(context, vec![end.partition], OffsetSpec::HighWatermark).await?;
        let is_reached = ends.get(&end.partition) >= Some(&end.offset);
        if is_reached || is_proven || ends.is_empty() {
            return Ok(is_reached);
        }
        is_proven = clock::mono().since(began) > STALE_LEADER_TIMEOUT;
        if is_proven {
            // Only the current leader can commit a marker.
            fence_producer(context, end.partition, PROBING_PRODUCER).await?;
        } else {
            back_off().await;
        }
    }
}

/// One of the bounds of a partition.
pub async fn offset_at(
    context: &Context,
    partition: TopicIdPartition,
    spec: OffsetSpec,
) -> Result<Offset, Unavailable> {
    offsets_at(context, vec![partition], spec).await?.remove(&partition).ok_or(Unavailable)
}

/// The same for partitions of one topic. Those that no longer exist are left out.
pub async fn offsets_at(
    context: &Context,
    partitions: Vec<TopicIdPartition>,
    spec: OffsetSpec,
) -> Result<Positions, Unavailable> {
    ask_leaders(context, &partitions, true, async |led| list_offsets(context, led, spec).await).await
}

/// Which partitions [`high_watermarks`] waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Awaited {
    All,
    /// Those with a leader. One that still cannot tell after [`PARTITION_PATIENCE`], as below its minimum ISR, gives `None`.
    WithLeader,
    /// The same, but one whose leader does not answer by then gives `None` too.
    Responsive,
}

/// The high watermarks, each with its leader epoch.
pub(super) async fn high_watermarks(
    context: &Context,
    partitions: &[TopicIdPartition],
    awaited: Awaited,
) -> Result<BTreeMap<TopicIdPartition, (Option<Offset>, LeaderEpoch)>, Unavailable> {
    let deadline = clock::mono().plus(PARTITION_PATIENCE);
    let ask = async |led: &[Leader]| {
        let listing = list_results(context, led, OffsetSpec::HighWatermark);
        let results = match awaited {
            Awaited::Responsive => within(PARTITION_PATIENCE, listing).await.unwrap_or_default(),
            Awaited::All | Awaited::WithLeader => listing.await,
        };
        let is_late = awaited != Awaited::All && clock::mono() >= deadline;
        let end_of = |leader: &Leader| match results.get(&leader.id) {
            Some(Ok(offset)) => Some(Some(*offset)),
            Some(Err(ErrorCode::OffsetNotAvailable)) => is_late.then_some(None),
            _ => (is_late && awaited == Awaited::Responsive).then_some(None),
        };
        Vec::from_iter(led.iter().filter_map(|it| Some((it.id, (end_of(it)?, it.epoch)))))
    };
    ask_leaders(context, partitions, awaited == Awaited::All, ask).await
}

/// As [`corelog_server::local::NodeClient::epoch_ends`]. Only partitions that have no leader are left out.
pub async fn epoch_ends(context: &Context, epochs: &Epochs) -> Result<Positions, Unavailable> {
    let ask = async |led: &[Leader]| {
        context.client.epoch_ends(&Vec::from_iter(led.iter().map(|it| (it, epochs[&it.id])))).await
    };
    ask_leaders(context, &Vec::from_iter(epochs.keys().copied()), false, ask).await
}

/// Calls `ask` for each topic and leader, until all partitions have an answer.
async fn ask_leaders<T, Answers: IntoIterator<Item = (TopicIdPartition, T)>>(
    context: &Context,
    partitions: &[TopicIdPartition],
    awaits_leaders: bool,
    ask: impl AsyncFn(&[Leader]) -> Answers,
) -> Result<BTreeMap<TopicIdPartition, T>, Unavailable> {
    let attempts = async {
        let mut found = BTreeMap::new();
        loop {
            let mut by_leader = BTreeMap::<_, Vec<Leader>>::new();
            let leaders = partitions.iter().filter(|id| !found.contains_key(*id)).filter_map(|id| leader(context, id));
            for leader in leaders.filter(|it| awaits_leaders || it.broker != BrokerId::NONE) {
                by_leader.entry((leader.broker, leader.id.topic_id)).or_default().push(leader);
            }
            let wanted = found.len() + by_leader.values().map(Vec::len).sum::<usize>();
            let requests = by_leader.values().map(|led| Box::pin(ask(led)));
            found.extend(join_all(requests.collect()).await.into_iter().flatten());
            if found.len() >= wanted {
                return found;
            }
            back_off().await;
        }
    };
    within(OPERATION_TIMEOUT, attempts).await
}

/// One request for partitions of one topic and leader. Those that fail are left out.
pub(super) async fn list_offsets(context: &Context, led: &[Leader], spec: OffsetSpec) -> Positions {
    list_results(context, led, spec).await.into_iter().filter_map(|(id, result)| Some((id, result.ok()?))).collect()
}

/// Empty if the leader does not answer.
async fn list_results(
    context: &Context,
    led: &[Leader],
    spec: OffsetSpec,
) -> BTreeMap<TopicIdPartition, Result<Offset, ErrorCode>> {
    let Some(Leader { id, broker, topic, .. }) = led.first() else { return BTreeMap::new() };
    let request = list_offsets_request(led, spec, REQUEST_TIMEOUT);
    let response = context.client.send(*broker, &request, REQUEST_TIMEOUT).await.unwrap_or_default();
    let mut results = BTreeMap::new();
    for listed in response.topics.into_iter().flat_map(|topic| topic.partitions) {
        let result = check(listed.error_code).inspect_err(|error| report("list offsets", topic, *error));
        results.insert(
            TopicIdPartition { partition: listed.partition_index, ..*id },
            result.map(|()| Offset(listed.offset)),
        );
    }
    results
}

/// Makes a partition refuse all further batches of one of the listener's producers, as a transaction coordinator fences
/// a producer: with an abort marker of the next epoch. Consumers see no record. When this returns, the marker is
/// committed.
pub async fn fence_producer(
    context: &Context,
    partition: TopicIdPartition,
    producer: ProducerId,
) -> Result<(), Unavailable> {
    let attempts = async {
        while let Some(Leader { broker, topic, .. }) = leader(context, &partition) {
            let marker = WritableTxnMarker {
                producer_id: producer.0,
                producer_epoch: 1,
                topics: vec![WritableTxnMarkerTopic {
                    name: topic.clone(),
                    partition_indexes: vec![partition.partition],
                }],
                ..Default::default()
            };
            let request = WriteTxnMarkersRequest { markers: vec![marker] };
            let response = context.client.send(broker, &request, REQUEST_TIMEOUT).await.ok();
            match response.and_then(|mut it| it.markers.pop()?.topics.pop()?.partitions.pop()) {
                Some(result) if result.error_code == 0 => return,
                Some(result) => report("fence a producer", &topic, ErrorCode::from_wire(result.error_code)),
                None => {}
            }
            back_off().await;
        }
    };
    within(OPERATION_TIMEOUT, attempts).await
}
