//! Transactions (KIP-98). A transaction begins with its first record.

use super::Producer;
use crate::client::ClientError;
use crate::client::cluster::Coordinates;
use corelog_base::{ProducerEpoch, ProducerId, TopicPartition};
use corelog_protocol::Str;
use corelog_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use corelog_protocol::messages::{AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest};
use std::collections::BTreeSet;

#[derive(Debug)]
pub(super) struct Transaction {
    id: Str,
    partitions: BTreeSet<TopicPartition>,
}

impl Transaction {
    pub(super) fn id(&self) -> Str {
        self.id.clone()
    }
}

impl Producer {
    /// Makes the producer transactional, before its first record.
    ///
    /// # Errors
    /// The producer is not idempotent, or the coordinator refused.
    pub fn init_transactions(&mut self, id: &str, transaction_timeout_ms: i32) -> Result<(), ClientError> {
        if !self.config.idempotence {
            return Err(ClientError::Config("Cannot set a transactional.id without also enabling idempotence.".into()));
        }
        let request =
            InitProducerIdRequest { transactional_id: Some(id.into()), transaction_timeout_ms, ..Default::default() };
        let response = self
            .cluster
            .ask_coordinator(Coordinates::Transaction, id, &request, |it| ClientError::check(it.error_code, None))?;
        self.id = Some((ProducerId(response.producer_id), ProducerEpoch(response.producer_epoch)));
        self.transaction = Some(Transaction { id: id.into(), partitions: BTreeSet::new() });
        Ok(())
    }

    pub(super) fn add_to_transaction(&mut self, at: &TopicPartition) -> Result<(), ClientError> {
        let lacking = self.transaction.as_mut().filter(|transaction| !transaction.partitions.contains(at));
        let (Some(transaction), Some((producer, epoch))) = (lacking, self.id) else { return Ok(()) };
        let topic = AddPartitionsToTxnTopic { name: (&*at.topic).into(), partitions: vec![at.partition] };
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: transaction.id(),
            v3_and_below_producer_id: producer.0,
            v3_and_below_producer_epoch: epoch.0,
            v3_and_below_topics: vec![topic],
            ..Default::default()
        };
        self.cluster.ask_coordinator(Coordinates::Transaction, &transaction.id, &request, |response| {
            let mut results = response.results_by_topic_v3_and_below.iter().flat_map(|it| &it.results_by_partition);
            results.try_for_each(|result| ClientError::check(result.partition_error_code, None))
        })?;
        transaction.partitions.insert(at.clone());
        self.queues.entry(at.clone()).or_default().is_transactional = true;
        Ok(())
    }

    /// Commits or aborts the open transaction, if there is one. Before a commit, the caller flushes and checks
    /// [`Self::failures`].
    ///
    /// # Errors
    /// The coordinator's.
    pub fn end_transaction(&mut self, committed: bool) -> Result<(), ClientError> {
        let open = self.transaction.as_mut().filter(|transaction| !transaction.partitions.is_empty());
        let (Some(transaction), Some((producer, epoch))) = (open, self.id) else { return Ok(()) };
        transaction.partitions.clear();
        let id = transaction.id();
        let request =
            EndTxnRequest { transactional_id: id.clone(), producer_id: producer.0, producer_epoch: epoch.0, committed };
        self.cluster
            .ask_coordinator(Coordinates::Transaction, &id, &request, |it| ClientError::check(it.error_code, None))?;
        Ok(())
    }
}
