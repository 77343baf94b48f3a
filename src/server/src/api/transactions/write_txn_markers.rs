//! WriteTxnMarkers (key 27, v1-2): the end of transactions, written to partitions: another coordinator's, or that of a
//! hanging transaction by an administrator (KIP-98, 664).

use crate::api::RequestContext;
use crate::api::reply::Close;
use crate::shard::coordination::end_transaction_in;
use corelog_base::local::join_all;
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
    let ends: Vec<_> = request.markers.iter().map(|marker| (end_of(marker), known(&image, marker))).collect();
    ctx.shard.placement.locations.until_settled(ends.iter().flat_map(|(_, known)| known).map(|(_, id)| *id)).await;
    let asked: Vec<_> =
        ends.into_iter().map(|(end, known)| Box::pin(end_transaction_in(&ctx.shard, end, known))).collect();
    // All at once: each core has its part before any has answered.
    let answers = join_all(asked).await;
    let mut markers = Vec::with_capacity(answers.len());
    for (marker, answers) in request.markers.iter().zip(answers) {
        let mut result = failed(marker, ErrorCode::UnknownTopicOrPartition);
        for ((topic, partition), error) in answers {
            if let Some(place) = result.topics.get_mut(topic).and_then(|t| t.partitions.get_mut(partition)) {
                place.error_code = error.code();
            }
        }
        markers.push(result);
    }
    Ok(WriteTxnMarkersResponse { markers: merge_by_producer(markers) })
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
