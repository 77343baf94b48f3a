//! DescribeGroups (key 15, v0-6): state, members and assignments of classic groups.

use crate::api::RequestContext;
use crate::api::coordinate::{ask_all, by_partition, caller};
use crate::api::reply::Close;
use crate::base::ErrorCode;
use crate::coordinator::group::{Answer, Groups, Request};
use crate::protocol::messages::{DescribeGroupsRequest, DescribeGroupsResponse};
use crate::security::acl::ResourceType;

/// Since this version the allowed operations can be asked for (KIP-430).
const OPERATIONS_FROM: i16 = 3;

/// Answers one request.
pub async fn handle(ctx: &RequestContext, request: DescribeGroupsRequest) -> Result<DescribeGroupsResponse, Close> {
    let (homeless, shares) = by_partition::<Groups, _>(ctx, request.groups);
    let mut groups = match Request::Describe(caller(ctx), homeless).refuse(ErrorCode::NotCoordinator) {
        Answer::Describe(refused) => refused,
        _ => Vec::new(),
    };
    let requests = shares.into_iter().map(|(id, share)| (id, Request::Describe(caller(ctx), share))).collect();
    for answer in ask_all::<Groups>(ctx, requests).await {
        let Answer::Describe(described) = answer else { return Err(Close::Stopping) };
        groups.extend(described);
    }
    if ctx.api_version >= OPERATIONS_FROM && request.include_authorized_operations {
        for group in groups.iter_mut().filter(|g| g.error_code == 0) {
            group.authorized_operations = ctx.authorized_operations(ResourceType::Group, &group.group_id);
        }
    }
    Ok(DescribeGroupsResponse { groups, ..DescribeGroupsResponse::default() })
}
