//! DeleteGroups (key 42, v0-2): groups without members go, with their offsets (KIP-229).

use crate::api::RequestContext;
use crate::api::coordinate::ask;
use crate::api::coordinate::{ask_all, by_partition};
use crate::api::pace::Pace;
use crate::api::reply::Close;
use crate::api::share::share_progress;
use crate::base::ErrorCode;
use crate::base::local::join_all;
use crate::coordinator::group::share::Partitioned;
use crate::coordinator::group::{Answer, Groups, Request};
use crate::protocol::Str;
use crate::protocol::messages::delete_groups_response::DeletableGroupResult;
use crate::protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse};
use std::collections::HashSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The progress of so many groups is deleted at once.
const CONCURRENT_GROUPS_MAX: usize = 64;
/// Groups whose turn comes later get a retriable error.
const BEGIN_WITHIN: Duration = Duration::from_secs(5);

/// Answers one request.
pub async fn handle(ctx: &Rc<RequestContext>, request: DeleteGroupsRequest) -> Result<DeleteGroupsResponse, Close> {
    let mut seen = HashSet::new();
    let mut groups: Vec<Str> = request.groups_names.into_iter().filter(|id| seen.insert(id.clone())).collect();
    let failed = delete_progress(ctx, &mut groups).await?;
    let (homeless, shares) = by_partition::<Groups, _>(ctx, groups);
    let mut results = match Request::Delete(homeless).refuse(ErrorCode::NotCoordinator) {
        Answer::Delete(refused) => refused,
        _ => Vec::new(),
    };
    let requests = shares.into_iter().map(|(id, share)| (id, Request::Delete(share))).collect();
    for answer in ask_all::<Groups>(ctx, requests).await {
        let Answer::Delete(deleted) = answer else { return Err(Close::Stopping) };
        results.extend(deleted);
    }
    results.extend(failed);
    Ok(DeleteGroupsResponse { results, ..DeleteGroupsResponse::default() })
}

/// The progress of share groups goes before they do. Those of which it could not be deleted are taken out of `groups`.
///
/// Each group may wait many seconds for a coordinator. So they wait side by side, or the client would time out.
async fn delete_progress(ctx: &Rc<RequestContext>, groups: &mut Vec<Str>) -> Result<Vec<DeletableGroupResult>, Close> {
    let (mut failed, mut pace) = (Vec::new(), Pace::default());
    let deadline = ctx.shard.now().mono.plus(BEGIN_WITHIN);
    for ids in std::mem::take(groups).chunks(CONCURRENT_GROUPS_MAX) {
        pace.yield_if_due().await;
        let outcomes = match ctx.shard.now().mono < deadline {
            true => join_all(ids.iter().map(|id| Box::pin(delete_progress_of(ctx, id))).collect()).await,
            false => ids.iter().map(|_| Ok(Some(ErrorCode::CoordinatorNotAvailable))).collect(),
        };
        for (id, outcome) in ids.iter().cloned().zip(outcomes) {
            match outcome? {
                None => groups.push(id),
                Some(error) => failed.push(DeletableGroupResult { group_id: id, error_code: error.code() }),
            }
        }
    }
    Ok(failed)
}

/// The error that keeps the group from being deleted, if any.
async fn delete_progress_of(ctx: &Rc<RequestContext>, id: &str) -> Result<Option<ErrorCode>, Close> {
    let group: Arc<str> = Arc::from(id);
    let kept: Partitioned = ask(ctx, &group, Request::ShareDelete(group.clone(), None)).await?;
    Ok(match kept {
        Ok(partitions) => share_progress::delete(ctx, &group, partitions).await.iter().find_map(|(_, it)| it.err()),
        // It may be a share group, whose progress would stay for ever.
        Err(error @ (ErrorCode::CoordinatorNotAvailable | ErrorCode::CoordinatorLoadInProgress)) => Some(error),
        // Who is no share group, or has members, is told so when it is deleted.
        Err(_) => None,
    })
}
