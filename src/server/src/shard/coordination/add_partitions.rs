//! AddPartitionsToTxn from a partition's leader to the transaction's coordinator (KIP-890;
//! `AddPartitionsToTxnManager`).

use super::batch_queue::Batched;
use super::channel::{Call, Channels, call_broker};
use super::{CoordinationChannels, PartitionErrors, by_topic, remote_leader};
use crate::shard::Shard;
use corelog_base::topic::TRANSACTION_STATE_TOPIC;
use corelog_base::{ErrorCode, TopicIdPartition, TopicPartition, java_hash};
use corelog_cluster::peer::{Connection, PeerError};
use corelog_coordinator::transaction::{Add, AddKind, Answer, Request, Transactions};
use corelog_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use corelog_protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use corelog_ring::runtime;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// Adds or verifies partitions at the coordinator, on whichever broker it is. An add is retried for
/// `add.partitions.to.txn.retry.backoff.max.ms` while the previous transaction is being completed.
pub async fn add_partitions_in_cluster(shard: &Rc<Shard>, add: &Add) -> Vec<(TopicPartition, ErrorCode)> {
    let settings = &shard.shared.config.transactions;
    let deadline = shard.now().mono.plus_ms(i64::from(settings.add_partitions_backoff_ms_max));
    loop {
        let retry_at = shard.now().mono.plus_ms(i64::from(settings.add_partitions_backoff_ms));
        let errors = add_partitions_once(shard, add.clone()).await.unwrap_or_else(|error| add.all(error));
        let concurrent = errors.iter().any(|(_, error)| *error == ErrorCode::ConcurrentTransactions);
        if !concurrent || add.kind != AddKind::Implicit || shard.now().mono >= deadline {
            return errors;
        }
        runtime::sleep_until(retry_at.min(deadline)).await;
    }
}

async fn add_partitions_once(shard: &Rc<Shard>, add: Add) -> Result<PartitionErrors, ErrorCode> {
    let id = shard.with_image(|image| {
        let topic = image.topic_by_name(TRANSACTION_STATE_TOPIC)?;
        let partition = java_hash::partition_for(&add.transactional_id, topic.partition_count());
        Some(TopicIdPartition { topic_id: topic.id, partition })
    });
    let id = id.ok_or(ErrorCode::CoordinatorNotAvailable)?;
    if let Some(coordinator) = remote_leader(shard, &id) {
        return call_broker(shard, coordinator, add).await.map_err(|_| ErrorCode::NetworkException);
    }
    let ask =
        move |owner: Rc<Shard>| owner.coordinators.ask::<Transactions>(&owner, &id, Request::Add(add), owner.now());
    match shard.call(shard.placement.owner_of(&id), ask).await {
        Ok(Ok(Answer::Added(errors))) => Ok(errors),
        _ => Err(ErrorCode::NotCoordinator),
    }
}

impl Batched for Add {
    type Key = Arc<str>;

    fn key(&self) -> Arc<str> {
        self.transactional_id.clone()
    }
}

impl Call for Add {
    type Reply = PartitionErrors;

    const PURPOSE: &'static str = "add-partitions-to-txn";

    fn channels(all: &CoordinationChannels) -> &Channels<Self> {
        &all.add_partitions
    }

    async fn exchange(to: &mut Connection, calls: &[Self], timeout: Duration) -> Result<Vec<Self::Reply>, PeerError> {
        let transactions = calls.iter().map(transaction).collect();
        let response = to.send(&AddPartitionsToTxnRequest { transactions, ..Default::default() }, timeout).await?;
        if response.error_code != 0 {
            let (broker, error) = (to.node().id.0, ErrorCode::from_wire(response.error_code));
            tracing::error!(broker, %error, "the transaction coordinator refused this broker's AddPartitionsToTxn");
        }
        Ok(calls.iter().map(|add| reply(add, &response)).collect())
    }
}

fn transaction(add: &Add) -> AddPartitionsToTxnTransaction {
    let topic = |(name, partitions)| AddPartitionsToTxnTopic { name, partitions };
    AddPartitionsToTxnTransaction {
        transactional_id: (&*add.transactional_id).into(),
        producer_id: add.producer.0,
        producer_epoch: add.epoch.0,
        verify_only: add.kind == AddKind::Verify,
        topics: by_topic(&add.partitions).map(topic).collect(),
    }
}

fn reply(add: &Add, response: &AddPartitionsToTxnResponse) -> PartitionErrors {
    match ErrorCode::from_wire(response.error_code) {
        ErrorCode::None => {}
        // It is this broker that lacks the permission, not the client.
        ErrorCode::ClusterAuthorizationFailed => return add.all(ErrorCode::InvalidTxnState),
        error => return add.all(error),
    }
    let mut errors = BTreeMap::new();
    let results = response.results_by_transaction.iter().filter(|r| *r.transactional_id == *add.transactional_id);
    for topic in results.flat_map(|result| &result.topic_results) {
        for partition in &topic.results_by_partition {
            errors.insert(
                (&*topic.name, partition.partition_index),
                ErrorCode::from_wire(partition.partition_error_code),
            );
        }
    }
    let error = |partition: &TopicPartition| match errors.get(&(&*partition.topic, partition.partition)) {
        // The coordinator has not seen a new topic yet. Producers would not retry OPERATION_NOT_ATTEMPTED.
        None | Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::OperationNotAttempted) => {
            ErrorCode::CoordinatorNotAvailable
        }
        Some(error) => *error,
    };
    add.partitions.iter().map(|partition| (partition.clone(), error(partition))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::{ProducerEpoch, ProducerId};
    use corelog_protocol::messages::add_partitions_to_txn_response::{
        AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
    };

    /// What transaction `a` learns of `t-0` from a response about `id`.
    fn verdict(top_level: ErrorCode, id: &str, error: ErrorCode) -> ErrorCode {
        let add = Add {
            transactional_id: "a".into(),
            producer: ProducerId(1),
            epoch: ProducerEpoch(0),
            partitions: [TopicPartition::new("t", 0)].into(),
            kind: AddKind::Verify,
        };
        let partition = AddPartitionsToTxnPartitionResult { partition_index: 0, partition_error_code: error.code() };
        let topic = AddPartitionsToTxnTopicResult { name: "t".into(), results_by_partition: vec![partition] };
        let result = AddPartitionsToTxnResult { transactional_id: id.into(), topic_results: vec![topic] };
        let response = AddPartitionsToTxnResponse {
            error_code: top_level.code(),
            results_by_transaction: vec![result],
            ..Default::default()
        };
        reply(&add, &response)[0].1
    }

    #[test]
    fn a_partition_is_verified_only_by_a_result_of_its_own_transaction() {
        assert_eq!(verdict(ErrorCode::None, "a", ErrorCode::None), ErrorCode::None);
        assert_eq!(verdict(ErrorCode::None, "a", ErrorCode::ProducerFenced), ErrorCode::ProducerFenced);
        assert_eq!(verdict(ErrorCode::None, "b", ErrorCode::None), ErrorCode::CoordinatorNotAvailable);
    }

    #[test]
    fn errors_between_brokers_become_errors_that_producers_know() {
        assert_eq!(verdict(ErrorCode::ClusterAuthorizationFailed, "a", ErrorCode::None), ErrorCode::InvalidTxnState);
        assert_eq!(verdict(ErrorCode::None, "a", ErrorCode::OperationNotAttempted), ErrorCode::CoordinatorNotAvailable);
    }
}
