//! ListTransactions (key 66, v0-2): the transactional ids of this broker's coordinators (KIP-664), by state, producer,
//! duration (KIP-994) and pattern (KIP-1152).

use crate::api::RequestContext;
use crate::api::coordinate::all_partitions;
use crate::api::coordinator_reads::{Read, list_bytes};
use crate::api::reply::Close;
use corelog_base::ErrorCode;
use corelog_base::pattern::re2::{Alphabet, EFFORT_MAX, Re2, TooExpensive};
use corelog_coordinator::transaction::{Answer, Filter, Request, Transactions, TxnState};
use corelog_protocol::Str;
use corelog_protocol::messages::list_transactions_response::TransactionState;
use corelog_protocol::messages::{ListTransactionsRequest, ListTransactionsResponse};
use corelog_ring::isolation::{IsolationError, Threads};
use corelog_security::acl::Operation::Describe;
use corelog_security::acl::ResourceType::TransactionalId;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Answers one request.
pub async fn handle(ctx: &RequestContext, request: ListTransactionsRequest) -> Result<ListTransactionsResponse, Close> {
    let listed = match request.transactional_id_pattern.clone().filter(|pattern| !pattern.is_empty()) {
        Some(pattern) => list_matching(ctx, &request, pattern).await,
        None => list(ctx, &request).await,
    };
    let unknown = request.state_filters.iter().filter(|name| TxnState::from_name(name).is_none());
    Ok(match listed {
        Ok(transaction_states) => ListTransactionsResponse {
            transaction_states,
            unknown_state_filters: unknown.cloned().collect(),
            ..Default::default()
        },
        Err(error) => ListTransactionsResponse { error_code: error.code(), ..Default::default() },
    })
}

async fn list(ctx: &RequestContext, request: &ListTransactionsRequest) -> Result<Vec<TransactionState>, ErrorCode> {
    let names = &request.state_filters;
    let known: BTreeSet<&str> = names.iter().filter_map(|name| TxnState::from_name(name)).map(TxnState::name).collect();
    let filter = Arc::new(Filter {
        states: (!names.is_empty()).then(|| known.into_iter().filter_map(TxnState::from_name).collect()),
        producers: request.producer_id_filters.iter().copied().collect(),
        duration_ms: request.duration_filter,
    });
    let keys = all_partitions::<Transactions>(ctx).into_iter().map(|id| (id, filter.clone())).collect();
    let read: Read<Transactions, Arc<Filter>, _> = Read {
        request: |filter, _| Request::List(Filter::clone(&filter)),
        result: |answer| if let Answer::Listed(listed) = answer { Some(listed) } else { None },
        bytes: list_bytes,
    };
    let mut listed = Vec::new();
    for states in read.each(ctx, keys).await.into_iter().flatten() {
        match states {
            Ok(states) => listed.extend(states),
            // Half a list would pass for a whole one.
            Err(error @ (ErrorCode::CoordinatorLoadInProgress | ErrorCode::PolicyViolation)) => return Err(error),
            Err(_) => {}
        }
    }
    Ok(listed)
}

async fn list_matching(
    ctx: &RequestContext,
    request: &ListTransactionsRequest,
    pattern: Str,
) -> Result<Vec<TransactionState>, ErrorCode> {
    Re2::check(&pattern, Alphabet::Unicode).map_err(|_| ErrorCode::InvalidRegularExpression)?;
    // The error after which clients repeat this request.
    let slot = ctx.shard.shared.pattern_listings.take().ok_or(ErrorCode::CoordinatorLoadInProgress)?;
    let mut listed = list(ctx, request).await?;
    let (requester, image) = (ctx.acl_requester(), ctx.shard.image());
    let matched = ctx.shard.shared.pattern_isolation.run(Threads::Patterns, move || {
        // The job goes on if the client disconnects, and keeps the slot until it ends.
        let _slot = slot;
        // First, or the error for too much effort would tell of ids that the client may not see.
        if let Some(authorizer) = requester.as_ref().map(|requester| requester.authorizer(image.acls())) {
            listed.retain(|state| authorizer.allows(Describe, TransactionalId, &state.transactional_id));
        }
        matching(listed, &pattern, EFFORT_MAX).ok_or(ErrorCode::InvalidRegularExpression)
    });
    matched.await.map_err(|error| match error {
        IsolationError::Panicked => ErrorCode::InvalidRegularExpression,
        IsolationError::Disabled => ErrorCode::UnknownServerError,
    })?
}

/// Those whose whole id matches. `None` if the pattern takes more than `effort_max`.
fn matching(listed: Vec<TransactionState>, pattern: &str, effort_max: u64) -> Option<Vec<TransactionState>> {
    if listed.is_empty() {
        return Some(listed);
    }
    let compiled = Re2::compile(pattern, Alphabet::Unicode).ok()?;
    let mut matcher = compiled.matcher(effort_max);
    let if_matching = |state: TransactionState| Ok(matcher.matches(&state.transactional_id)?.then_some(state));
    listed.into_iter().map(if_matching).filter_map(Result::transpose).collect::<Result<_, TooExpensive>>().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(pattern: &str, id: &str, effort_max: u64) -> Option<usize> {
        let state = TransactionState { transactional_id: id.into(), ..Default::default() };
        matching(vec![state], pattern, effort_max).map(|found| found.len())
    }

    #[test]
    fn a_pattern_matches_the_whole_id() {
        let matches = |text: &str, id: &str| count(text, id, EFFORT_MAX).unwrap() == 1;
        assert!(matches("app-.*", "app-7") && !matches("app", "app-7") && !matches("pp-7", "app-7"));
        assert!(matches("a|b", "b") && !matches("a|b", "ab"));
        assert!(count("(", "a", EFFORT_MAX).is_none() && count("(?:a{1000}){1000}", "a", EFFORT_MAX).is_none());
    }

    #[test]
    fn a_pattern_that_takes_too_much_effort_lists_nothing() {
        assert_eq!([EFFORT_MAX, 1000].map(|effort| count(".*a.{50}", &"a".repeat(100), effort)), [Some(1), None]);
    }
}
