//! A compacted topic. One writer puts new keys and deletes old ones, also in transactions. A deleted key is never put
//! again, so nothing hides a tombstone that a replica has missed.

use super::client::Client;
use super::producer::NewBatch;
use super::transactions::{self, Producer};
use crate::cluster::Cluster;
use crate::coverage::count;
use crate::random::one_in;
use crate::replica_log;
use crate::wire::status;
use corelog::base::{BrokerId, ErrorCode, Offset, ProducerEpoch, ProducerId};
use corelog::protocol::messages::InitProducerIdRequest;
use corelog::record::control::EndTxnMarker;
use corelog::record::{self, BatchBuilder};
use corelog::ring::clock;
use corelog::ring::sim::{self, Machine};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

pub const TOPIC: &str = "table";
pub const PARTITION_NAME: &str = "table-0";
const TRANSACTIONAL_ID: &str = "table";
const CONFIGS: &[(&str, &str)] = &[
    ("cleanup.policy", "compact"),
    ("segment.ms", "400"),
    ("delete.retention.ms", "300"),
    ("min.cleanable.dirty.ratio", "0.01"),
];

/// What the writer was told. A key whose last write has an unknown outcome is in neither set.
#[derive(Default)]
pub struct Keys {
    present: BTreeSet<u64>,
    absent: BTreeSet<u64>,
    next: u64,
}

/// A key, and whether it is put or deleted.
type Change = (u64, bool);

/// What a read-committed consumer makes of a replica.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Table {
    keys: BTreeSet<u64>,
    /// The changes of transactions without a marker, by producer id.
    open: BTreeMap<i64, Vec<(i64, Change)>>,
}

impl Table {
    pub fn read(machine: Machine) -> Self {
        let (mut table, mut changes) = (Self::default(), Vec::new());
        for batch in record::batches(&replica_log::bytes(machine, PARTITION_NAME)).map_while(Result::ok) {
            let (header, producer) = (batch.header(), batch.header().producer_id().0);
            for record in batch.records().map_while(Result::ok) {
                if header.is_control() {
                    let ended = table.open.remove(&producer).unwrap_or_default();
                    changes.extend(ended.into_iter().filter(|_| EndTxnMarker::of(&record).is_some_and(|it| it.commit)));
                    continue;
                }
                let key = u64::from_be_bytes(record.key.and_then(|key| key.try_into().ok()).expect("a key"));
                let target =
                    if header.is_transactional() { table.open.entry(producer).or_default() } else { &mut changes };
                target.push((header.base_offset().0, (key, record.value.is_some())));
            }
        }
        changes.sort();
        for (_, (key, is_put)) in changes {
            let _ = if is_put { table.keys.insert(key) } else { table.keys.remove(&key) };
        }
        table
    }
}

pub async fn create(cluster: &Rc<Cluster>) {
    super::create(cluster, TOPIC, 1, CONFIGS).await;
}

fn is_durable(cluster: &Cluster) -> bool {
    cluster.is_durable(TOPIC, 0) && cluster.is_durable("__transaction_state", 0)
}

pub async fn write(mut client: Client) {
    let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
    let plain = client.retry(async |client| client.send_to_any(&request).await).await.expect("a producer id");
    let (mut transactional, mut sequence) = (None, 0);
    while client.next_round(250).await && is_durable(&client.cluster) {
        let changes = client.cluster.history.borrow_mut().keys.choose_changes();
        let outcome = if one_in(3) {
            transact(&mut client, &mut transactional, &changes).await
        } else {
            let (id, epoch) = (ProducerId(plain.producer_id), ProducerEpoch(plain.producer_epoch));
            let batch = batch_of(BatchBuilder::new(Offset::ZERO).producer(id, epoch, sequence), &changes);
            sequence += changes.len() as i32;
            let delivered = deliver(&mut client, &batch).await;
            assert!(delivered.is_ok() || !is_durable(&client.cluster), "{PARTITION_NAME}: {delivered:?} for a write");
            Some(true)
        };
        client.cluster.history.borrow_mut().keys.note(&changes, outcome);
    }
}

impl Keys {
    fn choose_changes(&mut self) -> Vec<Change> {
        self.next += 1;
        let deleted = self.present.iter().nth(sim::random(self.present.len() as u64 * 3 / 2 + 3) as usize);
        [(self.next, true)].into_iter().chain(deleted.map(|key| (*key, false))).collect()
    }

    fn note(&mut self, changes: &[Change], took_effect: Option<bool>) {
        for &(key, is_put) in changes {
            self.present.remove(&key);
            match took_effect {
                Some(took_effect) if took_effect == is_put => self.present.insert(key),
                Some(_) => self.absent.insert(key),
                None => false,
            };
        }
    }
}

fn batch_of(mut builder: BatchBuilder, changes: &[Change]) -> NewBatch {
    for (key, is_put) in changes {
        builder.append(clock::now().wall, Some(&key.to_be_bytes()), is_put.then_some(b"value"), &[]);
    }
    NewBatch::of(builder, TRANSACTIONAL_ID)
}

async fn deliver(client: &mut Client, batch: &NewBatch) -> Result<(), ErrorCode> {
    let send = async |client: &mut Client| {
        let topic = client.describe(TOPIC).await?;
        status(topic.error_code)?;
        let state = &topic.partitions[0];
        status(state.error_code)?;
        let request = batch.request(topic.topic_id, 0, (-1, client.timeout_ms * 3 / 4));
        let response = client.send(BrokerId(state.leader_id), &request).await?;
        match status(response.responses[0].partition_responses[0].error_code) {
            // A deposed leader has not seen the producer's latest batches.
            Err(ErrorCode::OutOfOrderSequenceNumber)
                if client.cluster.has_newer_leader(TOPIC, 0, state.leader_epoch) =>
            {
                Err(ErrorCode::NotLeaderOrFollower)
            }
            status => status,
        }
    };
    client.retry(send).await
}

/// Whether the changes took effect, if that is known.
async fn transact(client: &mut Client, producer: &mut Option<Producer>, changes: &[Change]) -> Option<bool> {
    let (id, epoch) = match producer.take() {
        Some(producer) => producer,
        None => transactions::init(client, TRANSACTIONAL_ID).await.ok()?,
    };
    let batch = batch_of(BatchBuilder::new(Offset::ZERO).producer(id, epoch, 0).transactional(), changes);
    deliver(client, &batch).await.ok()?;
    // A replica that leaves now has the records without their marker.
    client.next_round(300).await;
    let committed = one_in(2);
    *producer = Some(transactions::end(client, TRANSACTIONAL_ID, (id, epoch), committed).await.ok()?);
    Some(committed)
}

/// The table has the keys that were put, and none that was deleted or aborted. All replicas have the same by now.
pub fn verify(cluster: &Cluster) -> Result<(), String> {
    let leader = cluster.metadata().partition(TOPIC, 0).map_or(BrokerId(1), |state| state.leader);
    let (table, keys) = (Table::read(cluster.node(leader).machine), &cluster.history.borrow().keys);
    if !is_durable(cluster) {
        return Ok(());
    }
    let (missing, back) = (keys.present.difference(&table.keys).next(), keys.absent.intersection(&table.keys).next());
    if missing.or(back).is_some() || !table.open.is_empty() {
        return Err(format!(
            "{PARTITION_NAME} lacks key {missing:?}, has the deleted {back:?}, and open {:?}",
            table.open
        ));
    }
    Ok(())
}

/// Counts what the cleaner has removed.
pub fn count_removed(cluster: &Cluster) {
    let leader = cluster.metadata().partition(TOPIC, 0).map_or(BrokerId(1), |state| state.leader);
    let bytes = replica_log::bytes(cluster.node(leader).machine, PARTITION_NAME);
    let records = record::batches(&bytes).map_while(Result::ok).flat_map(|batch| batch.records().map_while(Result::ok));
    let stored = BTreeSet::from_iter(records.filter_map(|record| record.key));
    let absent = &cluster.history.borrow().keys.absent;
    absent.iter().filter(|key| !stored.contains(&key.to_be_bytes()[..])).for_each(|_| count("keys compacted away"));
}
