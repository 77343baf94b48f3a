//! ConsumerGroupDescribe (key 69, v0-1): state, epochs, members and assignments of consumer groups (KIP-848).

use crate::api::RequestContext;
use crate::api::coordinate::by_partition;
use crate::api::coordinator_reads::{describe, single};
use crate::api::groups::consumer_group_heartbeat::is_enabled;
use crate::api::pace::Pace;
use crate::api::reply::Close;
use corelog_base::ErrorCode;
use corelog_coordinator::group::{Answer, Groups, Request};
use corelog_protocol::messages::{ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse};
use corelog_security::acl::ResourceType;

/// Answers one request.
pub async fn handle(
    ctx: &RequestContext,
    request: ConsumerGroupDescribeRequest,
) -> Result<ConsumerGroupDescribeResponse, Close> {
    let enabled = is_enabled(ctx);
    let (nameless, named): (Vec<_>, Vec<_>) =
        request.group_ids.into_iter().partition(|group| enabled && group.is_empty());
    let (homeless, shares, error) = match enabled {
        true => {
            let (homeless, shares) = by_partition::<Groups, _>(ctx, named);
            (homeless, shares, ErrorCode::NotCoordinator)
        }
        false => (named, Vec::new(), ErrorCode::UnsupportedVersion),
    };
    let mut groups = Vec::new();
    for (refused, error) in [(nameless, ErrorCode::InvalidGroupId), (homeless, error)] {
        if let Answer::ConsumerDescribe(refused) = Request::ConsumerDescribe(refused).refuse(error) {
            groups.extend(refused);
        }
    }
    groups.extend(describe::<Groups, _>(ctx, shares, |id, _| Request::ConsumerDescribe(vec![id]), single).await);
    if request.include_authorized_operations {
        let mut pace = Pace::default();
        for (step, group) in groups.iter_mut().filter(|g| g.error_code == 0).enumerate() {
            pace.yield_if_due_at_step(step).await;
            group.authorized_operations = ctx.authorized_operations(ResourceType::Group, &group.group_id);
        }
    }
    Ok(ConsumerGroupDescribeResponse { groups, ..ConsumerGroupDescribeResponse::default() })
}
