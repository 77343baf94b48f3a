//! ShareGroupDescribe (key 77, v1): members and assignments of share groups (KIP-932).

use crate::api::RequestContext;
use crate::api::coordinate::by_partition;
use crate::api::coordinator_reads::{describe, single};
use crate::api::pace::Pace;
use crate::api::reply::Close;
use crate::api::share::share_member::enabled;
use corelog_base::ErrorCode;
use corelog_coordinator::group::{Groups, Request};
use corelog_protocol::Str;
use corelog_protocol::messages::share_group_describe_response::DescribedGroup;
use corelog_protocol::messages::{ShareGroupDescribeRequest, ShareGroupDescribeResponse};
use corelog_security::acl::ResourceType;

/// Answers one request.
pub async fn handle(
    ctx: &RequestContext,
    request: ShareGroupDescribeRequest,
) -> Result<ShareGroupDescribeResponse, Close> {
    let refused = |id: &Str, error: ErrorCode| DescribedGroup {
        group_id: id.clone(),
        error_code: error.code(),
        ..DescribedGroup::default()
    };
    if !enabled(ctx) {
        let groups = request.group_ids.iter().map(|id| refused(id, ErrorCode::UnsupportedVersion)).collect();
        return Ok(ShareGroupDescribeResponse { groups, ..Default::default() });
    }
    let (nameless, named): (Vec<Str>, Vec<Str>) = request.group_ids.into_iter().partition(|id| id.is_empty());
    let (homeless, shares) = by_partition::<Groups, _>(ctx, named);
    let mut groups: Vec<DescribedGroup> = nameless.iter().map(|id| refused(id, ErrorCode::InvalidGroupId)).collect();
    groups.extend(homeless.iter().map(|id| refused(id, ErrorCode::CoordinatorNotAvailable)));
    groups.extend(describe::<Groups, _>(ctx, shares, |id, _| Request::ShareDescribe(vec![id]), single).await);
    if request.include_authorized_operations {
        let mut pace = Pace::default();
        for (step, group) in groups.iter_mut().filter(|group| group.error_code == 0).enumerate() {
            pace.yield_if_due_at_step(step).await;
            group.authorized_operations = ctx.authorized_operations(ResourceType::Group, &group.group_id);
        }
    }
    Ok(ShareGroupDescribeResponse { groups, ..Default::default() })
}
