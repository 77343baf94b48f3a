//! DeleteAcls (key 31, v1-3): answered when the ACLs are gone on every core.

use super::create_acls::no_authorizer;
use crate::api::RequestContext;
use crate::api::reply::Close;
use crate::shard::change_metadata;
use corelog_cluster::controller::{AclMatches, Refusal, delete_acls, find_acls_to_delete};
use corelog_protocol::messages::delete_acls_request::{DeleteAclsFilter, DeleteAclsRequest};
use corelog_protocol::messages::delete_acls_response::{
    DeleteAclsFilterResult, DeleteAclsMatchingAcl, DeleteAclsResponse,
};
use corelog_ring::runtime;
use corelog_security::acl::AclFilter;

/// Answers one request. Filters of unknown elements close the connection, as in Apache Kafka.
pub async fn handle(ctx: &RequestContext, request: DeleteAclsRequest) -> Result<DeleteAclsResponse, Close> {
    for filter in &request.filters {
        let elements =
            [filter.resource_type_filter, filter.pattern_type_filter, filter.operation, filter.permission_type];
        if elements.contains(&0) {
            return Err(Close::Unanswerable("an ACL filter with unknown elements"));
        }
    }
    let filter_results = match delete(ctx, request.filters.iter().map(filter).collect()).await {
        Ok(outcomes) => outcomes.into_iter().map(result).collect(),
        Err(refusal) => vec![result(Err(refusal)); request.filters.len()],
    };
    Ok(DeleteAclsResponse { filter_results, ..Default::default() })
}

async fn delete(ctx: &RequestContext, filters: Vec<AclFilter>) -> Result<Vec<AclMatches>, Refusal> {
    if !ctx.has_authorizer() {
        return Err(no_authorizer());
    }
    let image = ctx.shard.image();
    let found = runtime::blocking(move || find_acls_to_delete(image.acls(), &filters)).await?;
    Ok(change_metadata(&ctx.shard, move |image, _| delete_acls(image.acls(), found)).await?)
}

fn filter(filter: &DeleteAclsFilter) -> AclFilter {
    AclFilter {
        resource_type: filter.resource_type_filter,
        resource_name: filter.resource_name_filter.as_deref().map(str::to_owned),
        pattern_type: filter.pattern_type_filter,
        principal: filter.principal_filter.as_deref().map(str::to_owned),
        host: filter.host_filter.as_deref().map(str::to_owned),
        operation: filter.operation,
        permission: filter.permission_type,
    }
}

fn result(outcome: AclMatches) -> DeleteAclsFilterResult {
    let (error_code, error_message) =
        outcome.as_ref().err().map_or((0, None), |refusal| (refusal.code.code(), refusal.text()));
    let deleted = outcome.into_iter().flatten().map(|(_, acl)| DeleteAclsMatchingAcl {
        error_code: 0,
        error_message: None,
        resource_type: acl.resource_type,
        resource_name: (&*acl.resource_name).into(),
        pattern_type: acl.pattern_type,
        principal: (&*acl.principal).into(),
        host: (&*acl.host).into(),
        operation: acl.operation,
        permission_type: acl.permission,
    });
    DeleteAclsFilterResult { error_code, error_message, matching_acls: deleted.collect() }
}
