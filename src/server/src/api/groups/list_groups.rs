//! ListGroups (key 16, v0-5): the groups of all partitions this node coordinates (KIP-518, 848).

use crate::api::RequestContext;
use crate::api::coordinate::all_partitions;
use crate::api::coordinator_reads::{Read, list_bytes};
use crate::api::reply::Close;
use corelog_base::ErrorCode;
use corelog_coordinator::group::{Groups, Request};
use corelog_protocol::messages::list_groups_response::ListedGroup;
use corelog_protocol::messages::{ListGroupsRequest, ListGroupsResponse};

/// There are fewer than ten states and types. Each filter is compared with each group.
const FILTERS_MAX: usize = 100;

/// Answers one request.
pub async fn handle(ctx: &RequestContext, request: ListGroupsRequest) -> Result<ListGroupsResponse, Close> {
    if request.states_filter.len() + request.types_filter.len() > FILTERS_MAX {
        return Ok(ListGroupsResponse { error_code: ErrorCode::InvalidRequest.code(), ..Default::default() });
    }
    let keys = all_partitions::<Groups>(ctx).into_iter().map(|id| (id, request.clone())).collect();
    let read: Read<Groups, _, Result<Vec<ListedGroup>, ErrorCode>> = Read {
        request: |request, _| Request::List(request),
        result: |answer| answer.try_into().ok(),
        bytes: list_bytes,
    };
    let mut response = ListGroupsResponse::default();
    for listed in read.each(ctx, keys).await.into_iter().flatten() {
        match listed {
            Ok(groups) => response.groups.extend(groups),
            // Led elsewhere: that node lists them.
            Err(ErrorCode::NotCoordinator) => {}
            Err(error) => return Ok(ListGroupsResponse { error_code: error.code(), ..Default::default() }),
        }
    }
    Ok(response)
}
