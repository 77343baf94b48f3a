//! Consumers: one for each partition during the faults, and one that reads everything at the end.

use super::client::{Client, Route};
use super::{PARTITIONS, TOPIC, TRIMMED_PARTITION, partition_name, producer, transactions};
use crate::cluster::Cluster;
use crate::coverage::count;
use crate::random::{one_in, pick};
use crate::replica_log::{self, Batch};
use crate::wire::status;
use corelog::base::{BrokerId, ErrorCode};
use corelog::protocol::Records;
use corelog::protocol::messages::fetch_response::PartitionData;
use corelog::protocol::messages::*;
use corelog::record::{self, BatchView};
use corelog::ring::sim;
use std::collections::BTreeSet;
use std::rc::Rc;

const SEEKS_MAX: usize = 30;

const LATEST_TIMESTAMP: i64 = -1;

struct Cursor {
    partition: usize,
    offset: i64,
    read_committed: bool,
}

/// Reads from leaders and followers, and asks for the end offset.
pub async fn consume(mut client: Client, partition: usize) {
    let mut cursor = Cursor { partition, offset: 0, read_committed: false };
    while client.next_round(300).await && client.cluster.is_durable(TOPIC, partition) {
        if (client.cluster.store.is_some() || client.cluster.features.moves) && one_in(6) {
            cursor.offset = client.history(partition).deleted_before;
        }
        let read = async |client: &mut Client| {
            let route = client.route(partition).await?;
            if one_in(3) {
                return end_offset(client, partition, route).await.map(drop);
            }
            cursor.fetch(client, route, if one_in(2) { route.any_replica } else { route.leader }).await.map(drop)
        };
        match client.retry(read).await {
            Ok(()) => {}
            // A replica that lags, or deleted records.
            Err(ErrorCode::OffsetOutOfRange) => {
                cursor.offset = cursor.offset.max(client.history(partition).deleted_before)
            }
            Err(error) => panic!("{}: {error} for a consumer at {}", partition_name(partition), cursor.offset),
        }
    }
}

/// ListOffsets never goes back, not even with a new leader (KIP-207).
async fn end_offset(client: &mut Client, partition: usize, route: Route) -> Result<i64, ErrorCode> {
    let asked = list_offsets_request::ListOffsetsPartition {
        partition_index: partition as i32,
        current_leader_epoch: route.leader_epoch,
        timestamp: LATEST_TIMESTAMP,
        ..Default::default()
    };
    let topics = vec![list_offsets_request::ListOffsetsTopic { name: TOPIC.into(), partitions: vec![asked] }];
    let request = ListOffsetsRequest { replica_id: BrokerId::NONE.0, topics, ..Default::default() };
    let earlier = client.history(partition).highest_watermark(0..=route.leader_epoch);
    let response = client.send(route.leader, &request).await?.topics.remove(0).partitions.remove(0);
    status(response.error_code)?;
    check_watermark(client, partition, route, earlier, response.offset);
    Ok(response.offset)
}

fn check_watermark(client: &Client, partition: usize, route: Route, earlier: i64, watermark: i64) {
    assert!(
        watermark >= earlier || !client.cluster.is_durable(TOPIC, partition),
        "{}: the high watermark went back from {earlier} to {watermark} on broker {}",
        partition_name(partition),
        route.leader
    );
    client.history(partition).saw_watermark(route.leader_epoch, watermark);
}

/// The last batch of a response may be cut off.
pub fn batches(response: &PartitionData) -> impl Iterator<Item = BatchView<'_>> {
    let bytes = if let Some(Records::Bytes(bytes)) = &response.records { &bytes[..] } else { &[] };
    record::batches(bytes).map_while(Result::ok)
}

impl Cursor {
    /// Fetches, checks what came, and moves on.
    async fn fetch(&mut self, client: &mut Client, route: Route, broker: BrokerId) -> Result<PartitionData, ErrorCode> {
        let (partition, name) = (self.partition, partition_name(self.partition));
        // As in Kafka, a new leader's fetch responses may show a lower high watermark than the old one's.
        let earlier = client.history(partition).highest_watermark(route.leader_epoch..=route.leader_epoch);
        let mut response = client.send(broker, &self.request(route)).await?.responses.remove(0).partitions.remove(0);
        status(response.error_code)?;
        if client.cluster.node(broker).losses.was_damaged(&name) && !self.keep_intact(&mut response, client) {
            // Batches are sent without being read. The broker checks them when a consumer does not get on.
            return Err(ErrorCode::KafkaStorageError);
        }
        if !client.cluster.is_durable(TOPIC, partition) {
            return Ok(response);
        }
        if broker == route.leader {
            check_watermark(client, partition, route, earlier, response.high_watermark);
        }
        assert!(
            response.log_start_offset <= client.history(partition).deleted_before,
            "{name}: broker {broker} deleted too much"
        );
        for view in batches(&response) {
            let batch = Batch::of(&view);
            assert!(view.check_crc().is_ok(), "{name}: broker {broker} served the corrupt {batch:?}");
            assert!(batch.offset == self.offset, "{name}: broker {broker} served {batch:?} for {}", self.offset);
            assert!(batch.end_offset <= response.high_watermark, "{name}: {batch:?} is above the high watermark");
            count(if broker == route.leader { "batches read from a leader" } else { "batches read from a follower" });
            if client.cluster.store.is_some()
                && batch.offset < replica_log::start(client.cluster.node(broker).machine, &name)
            {
                count("batches read from the remote tier");
            }
            client.cluster.committed(partition, batch);
            self.offset = batch.end_offset;
        }
        Ok(response)
    }

    /// Cuts the response before a corrupt batch. False if that is the first, or the replica skips what only an absent one has.
    fn keep_intact(&self, response: &mut PartitionData, client: &Client) -> bool {
        let len: usize = batches(response).take_while(|it| it.check_crc().is_ok()).map(|it| it.size()).sum();
        let skips = batches(response).next().is_some_and(|first| Batch::of(&first).offset > self.offset);
        let Some(Records::Bytes(bytes)) = &mut response.records else { return true };
        let is_corrupt = !bytes.split_off(len).is_empty() && len == 0;
        !(is_corrupt || (skips && client.cluster.is_durable(TOPIC, self.partition)))
    }

    fn request(&self, Route { topic_id, leader_epoch, .. }: Route) -> FetchRequest {
        let partition = fetch_request::FetchPartition {
            partition: self.partition as i32,
            current_leader_epoch: leader_epoch,
            fetch_offset: self.offset,
            partition_max_bytes: if one_in(4) { 500 } else { 1 << 20 },
            ..Default::default()
        };
        let topic = fetch_request::FetchTopic { topic_id, partitions: vec![partition].into(), ..Default::default() };
        let isolation_level = self.read_committed.into();
        FetchRequest {
            max_wait_ms: 600,
            min_bytes: 1,
            isolation_level,
            topics: vec![topic].into(),
            ..Default::default()
        }
    }
}

/// Jumps between old offsets without a pause, so that lookups overlap whatever the broker does to the log.
pub async fn seek_rapidly(mut client: Client, broker: BrokerId, partition: usize) -> Result<(), ErrorCode> {
    let route = client.route(partition).await?;
    let offsets = Vec::from_iter(client.history(partition).committed.keys().copied());
    for _ in 0..SEEKS_MAX.min(offsets.len()) {
        let mut cursor = Cursor {
            partition,
            offset: pick(&offsets[..=sim::random(offsets.len() as u64) as usize]),
            read_committed: false,
        };
        if !client.cluster.is_durable(TOPIC, partition) {
            break;
        }
        if let Err(error) = cursor.fetch(&mut client, route, broker).await {
            let is_expected = error == ErrorCode::OffsetOutOfRange || client.is_retriable(error);
            assert!(is_expected, "{}: {error} for a seek to {}", partition_name(partition), cursor.offset);
            return Err(error);
        }
    }
    Ok(())
}

/// A broker does not read its flushed segments at the start. It finds a damaged one when a reader gets there.
pub async fn read_damaged_log(cluster: &Rc<Cluster>) {
    let replicas = cluster.brokers().iter().flat_map(|node| (0..PARTITIONS).map(move |partition| (node, partition)));
    for (node, partition) in replicas.filter(|(node, partition)| node.losses.was_damaged(&partition_name(*partition))) {
        let mut client = Client::new(cluster);
        let mut cursor = Cursor { partition, offset: client.history(partition).deleted_before, read_committed: false };
        let is_replica =
            || cluster.metadata().partition(TOPIC, partition).is_some_and(|it| it.replicas.contains(&node.id));
        // True at the end of the log.
        let mut read = async |client: &mut Client| {
            if !is_replica() {
                return Ok(true);
            }
            let route = client.route(partition).await?;
            let response = cursor.fetch(client, route, node.id).await?;
            let last = batches(&response).last().map(|batch| Batch::of(&batch).end_offset);
            cursor.offset = last.unwrap_or(cursor.offset);
            Ok(last.is_none())
        };
        while client.retry(&mut read).await == Ok(false) {}
    }
}

/// Every committed batch is at its offset, none is there twice, and transactions are atomic and finished.
pub async fn verify_records(cluster: &Rc<Cluster>) {
    let (mut client, mut visible) = (Client::new(cluster), BTreeSet::new());
    let read_committed = transactions::are_durable(cluster);
    for partition in (0..PARTITIONS).filter(|partition| cluster.is_durable(TOPIC, *partition)) {
        let name = partition_name(partition);
        let ask = async |client: &mut Client| {
            let route = client.route(partition).await?;
            end_offset(client, partition, route).await
        };
        let end = client.retry(ask).await.expect("the end offset");
        let end = end.max(client.history(partition).last().map_or(0, |batch| batch.end_offset));
        let mut cursor = Cursor { partition, offset: client.history(partition).deleted_before, read_committed };
        while cursor.offset < end {
            let fetch = async |client: &mut Client| {
                let route = client.route(partition).await?;
                cursor.fetch(client, route, route.any_replica).await
            };
            let response = client.retry(fetch).await.unwrap_or_else(|error| panic!("{name}: {error} below {end}"));
            for batch in visible_batches(&response) {
                let (id, offset) = (producer::id_of(&batch), batch.header().base_offset());
                assert!(visible.insert(id) || partition == TRIMMED_PARTITION, "{name}: a duplicate at {offset}");
            }
        }
    }
    if read_committed {
        cluster.history.borrow().transactions.iter().for_each(|transaction| transaction.check(&visible));
    }
}

/// The batches that are neither markers nor aborted.
pub fn visible_batches(response: &PartitionData) -> Vec<BatchView<'_>> {
    let mut aborted = response.aborted_transactions.clone().unwrap_or_default();
    let mut visible = Vec::new();
    for batch in batches(response) {
        let (producer_id, offset) = (batch.header().producer_id().0, batch.header().base_offset().0);
        let covers =
            |txn: &fetch_response::AbortedTransaction| txn.producer_id == producer_id && txn.first_offset <= offset;
        if batch.header().is_control() {
            aborted.retain(|txn| !covers(txn));
        } else if !aborted.iter().any(covers) {
            visible.push(batch);
        }
    }
    visible
}
