//! CreateAcls (key 30, v1-3): answered when the ACLs are in force on every core.

use crate::api::RequestContext;
use crate::api::reply::Close;
use crate::shard::change_metadata_for_request;
use corelog_base::ErrorCode;
use corelog_cluster::controller::{Refusal, create_acls};
use corelog_protocol::messages::create_acls_request::{AclCreation, CreateAclsRequest};
use corelog_protocol::messages::create_acls_response::{AclCreationResult, CreateAclsResponse};
use corelog_security::acl::Acl;

/// Answers one request. Unknown elements close the connection, as in Apache Kafka.
pub async fn handle(ctx: &RequestContext, request: CreateAclsRequest) -> Result<CreateAclsResponse, Close> {
    for acl in &request.creations {
        if [acl.resource_type, acl.resource_pattern_type, acl.operation, acl.permission_type].contains(&0) {
            return Err(Close::Unanswerable("an ACL with unknown elements"));
        }
    }
    let count = request.creations.len();
    let outcomes = if ctx.has_authorizer() {
        let wanted: Vec<Acl> = request.creations.iter().map(acl).collect();
        let created = change_metadata_for_request(&ctx.shard, ctx.charged_bytes.get(), move |image, circumstances| {
            create_acls(image.acls(), &wanted, image.metadata_version(), &mut || (circumstances.random)())
        });
        created.await.unwrap_or_else(|error| vec![Err(error.into()); count])
    } else {
        vec![Err(no_authorizer()); count]
    };
    let results = outcomes.into_iter().map(|outcome| match outcome {
        Ok(()) => AclCreationResult::default(),
        Err(refusal) => AclCreationResult { error_code: refusal.code.code(), error_message: refusal.text() },
    });
    Ok(CreateAclsResponse { results: results.collect(), ..Default::default() })
}

/// The answer to a change of ACLs that nothing would enforce.
pub fn no_authorizer() -> Refusal {
    Refusal { code: ErrorCode::SecurityDisabled, message: Some("No Authorizer is configured.".into()) }
}

fn acl(creation: &AclCreation) -> Acl {
    Acl {
        resource_type: creation.resource_type,
        resource_name: (&*creation.resource_name).into(),
        pattern_type: creation.resource_pattern_type,
        principal: (&*creation.principal).into(),
        host: (&*creation.host).into(),
        operation: creation.operation,
        permission: creation.permission_type,
    }
}
