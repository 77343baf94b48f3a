//! DescribeTransactions (key 65, v0): what the coordinators know of transactional ids (KIP-664).

use crate::api::RequestContext;
use crate::api::coordinate::by_partition;
use crate::api::coordinator_reads::describe;
use crate::api::reply::Close;
use corelog_base::ErrorCode;
use corelog_coordinator::transaction::{Answer, Request, Transactions};
use corelog_protocol::messages::{DescribeTransactionsRequest, DescribeTransactionsResponse};
use std::collections::HashMap;

/// Answers one request, in the request's order.
pub async fn handle(
    ctx: &RequestContext,
    request: DescribeTransactionsRequest,
) -> Result<DescribeTransactionsResponse, Close> {
    let order: HashMap<_, usize> =
        request.transactional_ids.iter().enumerate().map(|(place, id)| (id.clone(), place)).collect();
    let (homeless, shares) = by_partition::<Transactions, _>(ctx, request.transactional_ids);
    let mut states = match Request::Describe(homeless).refuse(ErrorCode::NotCoordinator) {
        Answer::Described(states) => states,
        _ => Vec::new(),
    };
    let state = |answer| if let Answer::Described(mut states) = answer { states.pop() } else { None };
    states.extend(describe::<Transactions, _>(ctx, shares, |id, _| Request::Describe(vec![id]), state).await);
    states.sort_by_cached_key(|state| order.get(&state.transactional_id).copied());
    Ok(DescribeTransactionsResponse { transaction_states: states, ..Default::default() })
}
