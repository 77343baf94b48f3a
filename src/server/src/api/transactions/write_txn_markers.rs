//! WriteTxnMarkers (key 27, v1-2): the end of transactions, written to partitions: another coordinator's, or that of a
//! hanging transaction by an administrator (KIP-98, 664).

use crate::api::RequestContext;
use crate::api::pace::Pace;
use crate::api::reply::Close;
use crate::api::rounds::{CALLS_PER_ROUND, Rounds};
use crate::shard::coordination::end_transaction_in;
use corelog_base::{ErrorCode, ProducerEpoch, ProducerId, TopicIdPartition};
use corelog_coordinator::group::TxnEnd;
use corelog_coordinator::transaction::bumps_epochs;
use corelog_metadata::MetadataImage;
use corelog_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use corelog_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use corelog_protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use corelog_record::control::EndTxnMarker;
use std::collections::HashMap;

/// Answers one request.
pub async fn handle(ctx: &RequestContext, request: WriteTxnMarkersRequest) -> Result<WriteTxnMarkersResponse, Close> {
    let image = ctx.shard.image();
    let (mut rounds, mut round, mut pace) = (Rounds::new(), Vec::new(), Pace::default());
    let mut markers = Vec::with_capacity(request.markers.len());
    for (index, marker) in request.markers.iter().enumerate() {
        pace.yield_if_due_at_step(index).await;
        markers.push(failed(marker, ErrorCode::UnknownTopicOrPartition));
        for ((topic, partition), id) in known(&image, marker) {
            if round.len() == CALLS_PER_ROUND {
                rounds.run(write(ctx, &request, &round).await).await;
                round.clear();
            }
            round.push((Slot { marker: index, topic, partition }, id));
        }
    }
    for (slot, error) in rounds.finish(write(ctx, &request, &round).await).await.into_iter().flatten() {
        markers[slot.marker].topics[slot.topic].partitions[slot.partition].error_code = error.code();
    }
    Ok(WriteTxnMarkersResponse { markers: merge_by_producer(markers) })
}

/// The indexes of a partition in the request.
#[derive(Clone, Copy)]
struct Slot {
    marker: usize,
    topic: usize,
    partition: usize,
}

/// Returns one call for each marker. They must be polled at once, before a partition can move to another core.
async fn write(
    ctx: &RequestContext,
    request: &WriteTxnMarkersRequest,
    partitions: &[(Slot, TopicIdPartition)],
) -> Vec<impl Future<Output = Vec<(Slot, ErrorCode)>> + Unpin + use<>> {
    ctx.shard.placement.locations.until_settled(partitions.iter().map(|(_, id)| *id)).await;
    let calls = partitions.chunk_by(|(a, _), (b, _)| a.marker == b.marker).map(|of_marker| {
        let (first, _) = of_marker[0];
        Box::pin(end_transaction_in(&ctx.shard, end_of(&request.markers[first.marker]), of_marker.to_vec()))
    });
    calls.collect()
}

/// A Java coordinator may send several markers of one producer and reads only one result per producer id. It would
/// wait forever for the partitions of the others.
fn merge_by_producer(results: Vec<WritableTxnMarkerResult>) -> Vec<WritableTxnMarkerResult> {
    let mut merged: Vec<WritableTxnMarkerResult> = Vec::with_capacity(results.len());
    let mut positions = HashMap::new();
    for result in results {
        let position = *positions.entry(result.producer_id).or_insert(merged.len());
        match merged.get_mut(position) {
            Some(first) => first.topics.extend(result.topics),
            None => merged.push(result),
        }
    }
    merged
}

fn end_of(marker: &WritableTxnMarker) -> TxnEnd {
    TxnEnd {
        producer: ProducerId(marker.producer_id),
        epoch: ProducerEpoch(marker.producer_epoch),
        marker: EndTxnMarker { commit: marker.transaction_result, coordinator_epoch: marker.coordinator_epoch },
        raised: bumps_epochs(i16::from(marker.transaction_version)),
    }
}

/// The partitions there are, under their places in the request.
fn known(image: &MetadataImage, marker: &WritableTxnMarker) -> Vec<((usize, usize), TopicIdPartition)> {
    let mut known = Vec::new();
    for (at, topic) in marker.topics.iter().enumerate() {
        let Some(found) = image.topic_by_name(&topic.name) else { continue };
        for (place, &partition) in topic.partition_indexes.iter().enumerate() {
            if found.partition(partition).is_some() {
                known.push(((at, place), TopicIdPartition { topic_id: found.id, partition }));
            }
        }
    }
    known
}

/// `error` for every partition of a marker.
pub fn failed(marker: &WritableTxnMarker, error: ErrorCode) -> WritableTxnMarkerResult {
    let partition =
        |&partition_index: &i32| WritableTxnMarkerPartitionResult { partition_index, error_code: error.code() };
    let topic = |topic: &WritableTxnMarkerTopic| WritableTxnMarkerTopicResult {
        name: topic.name.clone(),
        partitions: topic.partition_indexes.iter().map(partition).collect(),
    };
    WritableTxnMarkerResult { producer_id: marker.producer_id, topics: marker.topics.iter().map(topic).collect() }
}
