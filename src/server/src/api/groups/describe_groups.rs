//! DescribeGroups (key 15, v0-6): state, members and assignments of classic groups.

use crate::api::RequestContext;
use crate::api::coordinate::{by_partition, caller};
use crate::api::coordinator_reads::{describe, single};
use crate::api::pace::Pace;
use crate::api::reply::Close;
use corelog_base::ErrorCode;
use corelog_coordinator::group::{Answer, Caller, Groups, Request};
use corelog_protocol::messages::{DescribeGroupsRequest, DescribeGroupsResponse};
use corelog_security::acl::ResourceType;

/// Since this version the allowed operations can be asked for (KIP-430).
const OPERATIONS_FROM: i16 = 3;

/// Answers one request.
pub async fn handle(ctx: &RequestContext, request: DescribeGroupsRequest) -> Result<DescribeGroupsResponse, Close> {
    let (homeless, shares) = by_partition::<Groups, _>(ctx, request.groups);
    let mut groups = match Request::Describe(caller(ctx), homeless).refuse(ErrorCode::NotCoordinator) {
        Answer::Describe(refused) => refused,
        _ => Vec::new(),
    };
    // The coordinator needs only the version of the caller.
    let request_for = |id, api_version| Request::Describe(Caller { api_version, ..Caller::default() }, vec![id]);
    groups.extend(describe::<Groups, _>(ctx, shares, request_for, single).await);
    if ctx.api_version >= OPERATIONS_FROM && request.include_authorized_operations {
        let mut pace = Pace::default();
        for (step, group) in groups.iter_mut().filter(|g| g.error_code == 0).enumerate() {
            pace.yield_if_due_at_step(step).await;
            group.authorized_operations = ctx.authorized_operations(ResourceType::Group, &group.group_id);
        }
    }
    Ok(DescribeGroupsResponse { groups, ..DescribeGroupsResponse::default() })
}
