//! Guards of the APIs of producer ids and transactions.

use super::{Refusals, Verdict};
use crate::api::RequestContext;
use crate::api::transactions::add_partitions_to_txn::TRANSACTIONS_FROM;
use corelog_base::ErrorCode;
use corelog_base::topic::is_internal;
use corelog_protocol::messages::*;
use corelog_security::acl::CLUSTER_NAME;
use corelog_security::acl::Operation::{ClusterAction, Describe, IdempotentWrite, Read, TwoPhaseCommit, Write};
use corelog_security::acl::ResourceType::{Cluster, Group, Topic, TransactionalId};

/// Without a transactional id, WRITE on any topic is enough (KIP-679).
pub fn init_producer_id(ctx: &RequestContext, request: &mut InitProducerIdRequest) -> Verdict<InitProducerIdResponse> {
    let checked = match &request.transactional_id {
        Some(id) if request.enable2_pc => {
            ctx.require(Write, TransactionalId, id).and_then(|()| ctx.require(TwoPhaseCommit, TransactionalId, id))
        }
        Some(id) => ctx.require(Write, TransactionalId, id),
        None if ctx.with_authorizer(|authorizer| authorizer.allows_any(Write, Topic)) == Some(true) => Ok(()),
        None => ctx.require(IdempotentWrite, Cluster, CLUSTER_NAME),
    };
    Verdict::of(checked, |error_code| InitProducerIdResponse {
        error_code,
        producer_id: -1,
        producer_epoch: -1,
        ..Default::default()
    })
}

/// The newer versions are for brokers. In the older ones, one denied topic fails all partitions.
pub fn add_partitions(
    ctx: &RequestContext,
    request: &mut AddPartitionsToTxnRequest,
) -> Verdict<AddPartitionsToTxnResponse> {
    use add_partitions_to_txn_response::{AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult};
    if ctx.api_version >= TRANSACTIONS_FROM {
        let checked = ctx.require(ClusterAction, Cluster, CLUSTER_NAME);
        return Verdict::of(checked, |error_code| AddPartitionsToTxnResponse { error_code, ..Default::default() });
    }
    let of_id = ctx.require(Write, TransactionalId, &request.v3_and_below_transactional_id);
    let require = |name: &str| {
        of_id?;
        if is_internal(name) {
            ctx.denied(Write, Topic, name);
            return Err(ErrorCode::TopicAuthorizationFailed);
        }
        ctx.require(Write, Topic, name)
    };
    let checked: Vec<_> = request.v3_and_below_topics.iter().map(|topic| (topic, require(&topic.name))).collect();
    if of_id.is_ok() && checked.iter().all(|(topic, checked)| checked.is_ok() || topic.partitions.is_empty()) {
        return Verdict::Pass;
    }
    let image = ctx.shard.image();
    let results = checked.into_iter().map(|(topic, checked)| {
        let partitions = topic.partitions.iter().map(|&partition_index| {
            let found = image.topic_by_name(&topic.name).and_then(|topic| topic.partition(partition_index));
            let error = match (checked, found) {
                (Err(error), _) => error,
                (Ok(()), None) => ErrorCode::UnknownTopicOrPartition,
                (Ok(()), Some(_)) => ErrorCode::OperationNotAttempted,
            };
            AddPartitionsToTxnPartitionResult { partition_index, partition_error_code: error.code() }
        });
        AddPartitionsToTxnTopicResult { name: topic.name.clone(), results_by_partition: partitions.collect() }
    });
    Verdict::Refuse(AddPartitionsToTxnResponse {
        results_by_topic_v3_and_below: results.collect(),
        ..Default::default()
    })
}

pub fn add_offsets(ctx: &RequestContext, request: &mut AddOffsetsToTxnRequest) -> Verdict<AddOffsetsToTxnResponse> {
    let checked = ctx
        .require(Write, TransactionalId, &request.transactional_id)
        .and_then(|()| ctx.require(Read, Group, &request.group_id));
    Verdict::of(checked, |error_code| AddOffsetsToTxnResponse { error_code, ..Default::default() })
}

pub fn end_txn(ctx: &RequestContext, request: &mut EndTxnRequest) -> Verdict<EndTxnResponse> {
    let checked = ctx.require(Write, TransactionalId, &request.transactional_id);
    Verdict::of(checked, |error_code| EndTxnResponse { error_code, ..Default::default() })
}

pub fn describe(
    ctx: &RequestContext,
    request: &mut DescribeTransactionsRequest,
) -> Verdict<DescribeTransactionsResponse> {
    use describe_transactions_response::TransactionState;
    let refusals = Refusals::take(&mut request.transactional_ids, |id| {
        let error_code = ctx.require(Describe, TransactionalId, id).err()?.code();
        Some(TransactionState { transactional_id: id.clone(), error_code, ..Default::default() })
    });
    Verdict::amend(move |ctx, response: &mut DescribeTransactionsResponse| {
        for state in &mut response.transaction_states {
            state.topics.retain(|topic| ctx.is_authorized(Describe, Topic, &topic.topic));
        }
        refusals.merge_into(&mut response.transaction_states);
    })
}

pub fn list(_: &RequestContext, _: &mut ListTransactionsRequest) -> Verdict<ListTransactionsResponse> {
    Verdict::amend(move |ctx, response: &mut ListTransactionsResponse| {
        response
            .transaction_states
            .retain(|state| ctx.is_authorized(Describe, TransactionalId, &state.transactional_id));
    })
}
