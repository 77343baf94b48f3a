//! The guard of the APIs that need a permission on the cluster.

use super::{Verdict, catching_up, message, table};
use crate::api::RequestContext;
use crate::api::error_response::ErrorResponse;
use corelog_base::ErrorCode;
use corelog_security::acl::{CLUSTER_NAME, Operation, ResourceType};

const DENIED: ErrorCode = ErrorCode::ClusterAuthorizationFailed;

/// Any one of the operations in the API's row of the table is enough.
pub fn guard<Q: ErrorResponse>(ctx: &RequestContext, request: &mut Q) -> Verdict<Q::Response> {
    let allowed = table::checks(ctx.api_key).split_last().is_some_and(|(&(operation, cluster), others)| {
        others.iter().any(|&(other, _)| ctx.is_authorized(other, cluster, CLUSTER_NAME))
            || ctx.authorize(operation, cluster, CLUSTER_NAME)
    });
    verdict(ctx, request, allowed)
}

/// For the requests that brokers and voters send to a controller.
pub fn cluster_action<Q: ErrorResponse>(ctx: &RequestContext, request: &mut Q) -> Verdict<Q::Response> {
    let allowed = ctx.authorize(Operation::ClusterAction, ResourceType::Cluster, CLUSTER_NAME);
    ctx.check_voter_is_super_user(allowed);
    if !allowed && !ctx.awaits_acls() && !ctx.connection.reported_as_no_super_user.replace(true) {
        // The other node cannot tell its own principal, which depends on this node's mapping rules.
        tracing::warn!(
            peer = %ctx.connection.peer,
            "{:?} is denied ClusterAction, which {} needs. If this is the principal of a broker or controller, add it \
             to super.users on all nodes",
            ctx.connection.principal.borrow().as_str(),
            ctx.api_key
        );
    }
    verdict(ctx, request, allowed)
}

fn verdict<Q: ErrorResponse>(ctx: &RequestContext, request: &Q, allowed: bool) -> Verdict<Q::Response> {
    if allowed {
        Verdict::Pass
    } else {
        let error = if ctx.awaits_acls() { catching_up::NOT_READY } else { DENIED };
        Verdict::Refuse(request.error_response(ctx.api_version, error, message(error)))
    }
}
