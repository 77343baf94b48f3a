//! A transactional producer (KIP-890) that writes one batch to each of two partitions, and commits or aborts.

use super::client::{Client, Coordinator};
use super::producer::{NewBatch, TRANSACTIONAL_ID, deliver};
use super::{PARTITIONS, TOPIC, TRIMMED_PARTITION};
use crate::cluster::Cluster;
use crate::coverage::count;
use crate::history::{Outcome, Transaction};
use crate::random::{one_in, pick};
use corelog::base::{ErrorCode, Offset, ProducerEpoch, ProducerId};
use corelog::protocol::messages::*;
use corelog::record::BatchBuilder;

pub type Producer = (ProducerId, ProducerEpoch);

fn partitions() -> impl Iterator<Item = usize> {
    (0..PARTITIONS).filter(|partition| *partition != TRIMMED_PARTITION)
}

/// Whether no unclean election may have lost a transaction's state, records or markers.
pub fn are_durable(cluster: &Cluster) -> bool {
    cluster.is_durable("__transaction_state", 0) && partitions().all(|partition| cluster.is_durable(TOPIC, partition))
}

pub async fn produce(mut client: Client) {
    let mut producer = None;
    while client.next_round(800).await && are_durable(&client.cluster) {
        let mut transaction = Transaction { batches: Vec::new(), outcome: Outcome::Aborted };
        let result = run(&mut client, producer, &mut transaction).await;
        tracing::info!("{transaction:?}: {result:?}");
        client.cluster.history.borrow_mut().transactions.push(transaction);
        producer = match result {
            Ok(next) => Some(next),
            // The transaction timed out, or a delayed InitProducerId fenced this epoch.
            Err(ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch | ErrorCode::InvalidTxnState) => None,
            // A deposed coordinator has not heard of the producer.
            Err(ErrorCode::InvalidProducerIdMapping) if !client.cluster.is_standalone() => None,
            Err(error) => return assert!(!are_durable(&client.cluster), "a transaction failed with {error}"),
        };
    }
}

pub async fn init(client: &mut Client, transactional_id: &str) -> Result<Producer, ErrorCode> {
    let request = InitProducerIdRequest {
        transactional_id: Some(transactional_id.into()),
        transaction_timeout_ms: client.transaction_timeout_ms.unwrap_or_else(|| pick(&[2000, 10_000])),
        ..Default::default()
    };
    let response =
        client.retry(async |client| client.send_to_coordinator(Coordinator::Transaction, &request).await).await?;
    Ok((ProducerId(response.producer_id), ProducerEpoch(response.producer_epoch)))
}

async fn run(
    client: &mut Client,
    producer: Option<Producer>,
    transaction: &mut Transaction,
) -> Result<Producer, ErrorCode> {
    let (id, epoch) = match producer {
        Some(producer) => producer,
        None => init(client, TRANSACTIONAL_ID).await?,
    };
    for partition in partitions() {
        let batch = NewBatch::new(BatchBuilder::new(Offset::ZERO).producer(id, epoch, 0).transactional());
        transaction.batches.push(batch.id);
        deliver(client, partition, &[batch]).await?;
    }
    let committed = !one_in(3);
    transaction.outcome = if committed { Outcome::Unknown } else { Outcome::Aborted };
    let next = end(client, TRANSACTIONAL_ID, (id, epoch), committed).await?;
    transaction.outcome = if committed { Outcome::Committed } else { Outcome::Aborted };
    Ok(next)
}

pub async fn end(
    client: &mut Client,
    transactional_id: &str,
    (id, epoch): Producer,
    committed: bool,
) -> Result<Producer, ErrorCode> {
    let request = EndTxnRequest {
        transactional_id: transactional_id.into(),
        producer_id: id.0,
        producer_epoch: epoch.0,
        committed,
    };
    let response =
        client.retry(async |client| client.send_to_coordinator(Coordinator::Transaction, &request).await).await?;
    count(if committed { "transactions committed" } else { "transactions aborted" });
    Ok((ProducerId(response.producer_id), ProducerEpoch(response.producer_epoch)))
}
