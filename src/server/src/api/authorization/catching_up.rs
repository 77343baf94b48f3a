//! A controller serves only super users until it has caught up, as Kafka's `StandardAuthorizer` does. Its own log may lack
//! the ACLs that protect a resource, or hold some that were deleted since.

use crate::api::RequestContext;
use corelog_base::ErrorCode;
use corelog_protocol::ApiKey;

/// As in Kafka. Java nodes retry after this error, but exit after CLUSTER_AUTHORIZATION_FAILED.
pub(super) const NOT_READY: ErrorCode = ErrorCode::UnknownServerError;

impl RequestContext {
    /// Whether the client is denied everything for now.
    pub(super) fn awaits_acls(&self) -> bool {
        self.shard.control.quorum().is_some_and(|quorum| !quorum.has_caught_up()) && !self.is_super_user()
    }

    fn is_super_user(&self) -> bool {
        let config = self.shard.shared.config.authorizer.as_deref();
        config.is_none_or(|config| config.super_users.contains(self.connection.principal.borrow().as_str()))
    }

    /// Warns, once per connection, of a voter that is no super user. It does so also where the ACLs admit the voter, because
    /// such a quorum works only until all of its nodes are down at once.
    pub(super) fn check_voter_is_super_user(&self, is_allowed: bool) {
        let is_election = matches!(self.api_key, ApiKey::Vote | ApiKey::BeginQuorumEpoch);
        if is_election
            && !self.is_super_user()
            && (is_allowed || self.awaits_acls())
            && !self.connection.reported_as_no_super_user.replace(true)
        {
            tracing::warn!(
                peer = %self.connection.peer,
                "{:?} takes part in elections but is not in super.users. A controller serves only super users until it has \
                 caught up, so controllers that start together elect no leader. If this is a controller's principal, add it to \
                 super.users on all controllers",
                self.connection.principal.borrow().as_str()
            );
        }
    }
}
