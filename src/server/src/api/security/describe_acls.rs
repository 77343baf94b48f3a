//! DescribeAcls (key 29, v1-3): the ACLs that a filter matches, by resource pattern.

use crate::api::RequestContext;
use crate::api::reply::Close;
use corelog_base::ErrorCode;
use corelog_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use corelog_protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};
use corelog_ring::runtime;
use corelog_security::acl::{AclFilter, AclsImage};
use std::collections::BTreeMap;

/// Answers one request. A filter of unknown elements closes the connection, as in Apache Kafka.
pub async fn handle(ctx: &RequestContext, request: DescribeAclsRequest) -> Result<DescribeAclsResponse, Close> {
    let elements =
        [request.resource_type_filter, request.pattern_type_filter, request.operation, request.permission_type];
    if elements.contains(&0) {
        return Err(Close::Unanswerable("an ACL filter with unknown elements"));
    }
    if !ctx.has_authorizer() {
        return Ok(DescribeAclsResponse {
            error_code: ErrorCode::SecurityDisabled.code(),
            error_message: Some("No Authorizer is configured on the broker".into()),
            ..Default::default()
        });
    }
    let filter = AclFilter {
        resource_type: request.resource_type_filter,
        resource_name: request.resource_name_filter.as_deref().map(str::to_owned),
        pattern_type: request.pattern_type_filter,
        principal: request.principal_filter.as_deref().map(str::to_owned),
        host: request.host_filter.as_deref().map(str::to_owned),
        operation: request.operation,
        permission: request.permission_type,
    };
    let image = ctx.shard.image();
    // Reads every ACL.
    let resources = runtime::blocking(move || describe(image.acls(), &filter)).await;
    Ok(DescribeAclsResponse { resources, ..Default::default() })
}

fn describe(acls: &AclsImage, filter: &AclFilter) -> Vec<DescribeAclsResource> {
    let mut patterns: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (_, acl) in acls.iter().filter(|(_, acl)| filter.matches(acl)) {
        patterns.entry((acl.resource_type, &*acl.resource_name, acl.pattern_type)).or_default().push(AclDescription {
            principal: (&*acl.principal).into(),
            host: (&*acl.host).into(),
            operation: acl.operation,
            permission_type: acl.permission,
        });
    }
    let resources = patterns.into_iter().map(|((resource_type, name, pattern_type), acls)| DescribeAclsResource {
        resource_type,
        resource_name: name.into(),
        pattern_type,
        acls,
    });
    resources.collect()
}
