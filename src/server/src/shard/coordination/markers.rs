//! WriteTxnMarkers to the leaders of a transaction's partitions (`TransactionMarkerChannelManager`).

use super::batch_queue::Batched;
use super::channel::{Call, Channels, call_broker};
use super::{CoordinationChannels, PartitionErrors, by_topic};
use crate::shard::Shard;
use corelog_base::local::join_all;
use corelog_base::{BrokerId, ErrorCode, TopicPartition};
use corelog_cluster::peer::{Connection, PeerError};
use corelog_coordinator::transaction::MarkerWork;
use corelog_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use corelog_protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// Queues the marker for each leader. Partitions without a response are left out; the coordinator retries them.
pub(super) fn send_markers(
    shard: &Rc<Shard>,
    work: &MarkerWork,
    by_leader: BTreeMap<BrokerId, BTreeSet<TopicPartition>>,
) -> impl Future<Output = PartitionErrors> + use<> {
    let send = |(leader, partitions)| {
        let transactional_id = work.transactional_id.clone();
        call_broker(shard, leader, MarkerWork { transactional_id, partitions, ..*work })
    };
    let replies = join_all(by_leader.into_iter().map(send).collect());
    async move { replies.await.into_iter().flatten().flatten().collect() }
}

impl Batched for MarkerWork {
    type Key = i64;

    fn key(&self) -> i64 {
        self.producer.0
    }
}

impl Call for MarkerWork {
    type Reply = PartitionErrors;

    const PURPOSE: &'static str = "txn-markers";

    fn channels(all: &CoordinationChannels) -> &Channels<Self> {
        &all.markers
    }

    async fn exchange(to: &mut Connection, calls: &[Self], timeout: Duration) -> Result<Vec<Self::Reply>, PeerError> {
        let request = WriteTxnMarkersRequest { markers: calls.iter().map(marker).collect() };
        let response = to.send(&request, timeout).await?;
        Ok(calls.iter().map(|work| reply(work, &response)).collect())
    }
}

fn marker(work: &MarkerWork) -> WritableTxnMarker {
    let topic = |(name, partition_indexes)| WritableTxnMarkerTopic { name, partition_indexes };
    WritableTxnMarker {
        producer_id: work.producer.0,
        producer_epoch: work.epoch.0,
        transaction_result: work.marker.commit,
        topics: by_topic(&work.partitions).map(topic).collect(),
        coordinator_epoch: work.marker.coordinator_epoch,
        transaction_version: i8::try_from(work.version).unwrap_or(i8::MAX),
    }
}

fn reply(work: &MarkerWork, response: &WriteTxnMarkersResponse) -> PartitionErrors {
    let mut errors = Vec::with_capacity(work.partitions.len());
    let results = response.markers.iter().filter(|result| result.producer_id == work.producer.0);
    for topic in results.flat_map(|result| &result.topics) {
        for partition in &topic.partitions {
            let asked = work.partitions.get(&TopicPartition::new(&*topic.name, partition.partition_index));
            errors.extend(asked.map(|asked| (asked.clone(), ErrorCode::from_wire(partition.error_code))));
        }
    }
    errors
}
