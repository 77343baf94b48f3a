//! What a principal may do, by the rules of Kafka's `StandardAuthorizer` (docs/secure/AUTHORIZATION.md).

mod filter;
#[cfg(test)]
mod tests;

pub use corelog_metadata::image::acls::{Acl, AclsImage, Host, Operation, PatternType, Permission, ResourceType};
pub use filter::{ANY, AclFilter, FilterError, MATCH};

use super::Principal;
use corelog_config::AuthorizerConfig;
use corelog_metadata::image::acls::{EVERYONE, Grants, Patterns};
use std::sync::Arc;

/// The only name of the cluster resource.
pub const CLUSTER_NAME: &str = "kafka-cluster";
/// The name that Kafka tries first when it authorizes by resource type. It decides the outcome under
/// `allow.everyone.if.no.acl.found`.
const PROBE_NAME: &str = "hardcode";

const EVERY_OPERATION: i32 = !0;
const IMPLY_DESCRIBE: i32 =
    Operation::Read.bit() | Operation::Write.bit() | Operation::Delete.bit() | Operation::Alter.bit();

/// The decisions for one client under one set of ACLs.
#[derive(Clone, Copy)]
pub struct Authorizer<'a> {
    /// Super users and the default.
    pub config: &'a AuthorizerConfig,
    /// The ACLs.
    pub acls: &'a AclsImage,
    /// Who the client is.
    pub principal: &'a Principal,
    /// Where it connects from.
    pub host: Host,
}

impl<'a> Authorizer<'a> {
    /// Whether the client may do `operation` to one resource. Does not allocate.
    pub fn allows(&self, operation: Operation, resource_type: ResourceType, name: &str) -> bool {
        self.operations(resource_type, name) & operation.bit() != 0
    }

    /// All that the client may do to one resource, as a set of [`Operation::bit`].
    pub fn operations(&self, resource_type: ResourceType, name: &str) -> i32 {
        if self.config.super_users.contains(self.principal.as_str()) {
            return EVERY_OPERATION;
        }
        let mut grants = union(self.patterns(resource_type).flat_map(|patterns| patterns.matching(name)));
        // Groups only grant, because some paths lose them.
        for group in self.acls.groups_with_acls(resource_type, name).filter(|group| self.is_member(group)) {
            let patterns = self.acls.grants(resource_type, group, self.host);
            grants.allowed |= union(patterns.flat_map(|patterns| patterns.matching(name))).allowed;
        }
        if grants == Grants::default() && self.config.allow_if_no_acl && !self.acls.protects(resource_type, name) {
            return EVERY_OPERATION;
        }
        with_implied(expand_all(grants.allowed)) & !expand_all(grants.denied)
    }

    /// Whether the client may do `operation` to at least one resource of the type (`authorizeByResourceType`): some
    /// pattern that allows it is not wholly covered by one that denies it. Visits the client's own ACLs only.
    pub fn allows_any(&self, operation: Operation, resource_type: ResourceType) -> bool {
        let includes = |set: i32| expand_all(set) & operation.bit() != 0;
        let is_denied = |pattern_type, name: &str| {
            self.patterns(resource_type).any(|patterns| match pattern_type {
                PatternType::Literal => includes(union(patterns.matching(name)).denied),
                PatternType::Prefixed => includes(union(patterns.covering(name)).denied),
            })
        };
        let of_groups = self.groups().flat_map(|group| self.acls.grants(resource_type, group, self.host));
        let mut own = self.patterns(resource_type).chain(of_groups).flat_map(Patterns::iter);
        self.allows(operation, resource_type, PROBE_NAME)
            || own.any(|(pattern_type, name, grants)| includes(grants.allowed) && !is_denied(pattern_type, name))
    }

    /// For a client whose address is unknown. False only if no address can be allowed: `host` is not, and no ACL of the client
    /// names a host.
    pub fn may_allow_from_any_host(&self, operation: Operation, resource_type: ResourceType, name: &str) -> bool {
        self.allows(operation, resource_type, name)
            || [self.principal.as_str(), EVERYONE]
                .into_iter()
                .chain(self.groups())
                .any(|it| self.acls.names_hosts(resource_type, it))
    }

    /// The principals of the client's groups: those of its token, then the stored ones.
    pub fn groups(&self) -> impl Iterator<Item = &'a str> {
        let stored = self.acls.stored_groups(self.principal.as_str()).filter(|group| !self.is_membership_denied(group));
        self.principal.groups().chain(stored)
    }

    fn is_member(&self, group: &str) -> bool {
        self.principal.has_group(group)
            || self.acls.is_member(self.principal.as_str(), group) && !self.is_membership_denied(group)
    }

    /// A stored membership is the right to read a consumer group, so every DENY of that right ends it.
    fn is_membership_denied(&self, group: &str) -> bool {
        let grants = union(self.patterns(ResourceType::Group).flat_map(|patterns| patterns.matching(group)));
        expand_all(grants.denied) & Operation::Read.bit() != 0
    }

    fn patterns(&self, resource_type: ResourceType) -> impl Iterator<Item = &'a Patterns<Grants>> {
        let own = self.acls.grants(resource_type, self.principal.as_str(), self.host);
        own.chain(self.acls.grants(resource_type, EVERYONE, self.host))
    }
}

fn union<'a>(grants: impl Iterator<Item = &'a Grants>) -> Grants {
    grants.fold(Grants::default(), |a, b| Grants { allowed: a.allowed | b.allowed, denied: a.denied | b.denied })
}

fn expand_all(set: i32) -> i32 {
    if set & Operation::All.bit() != 0 { EVERY_OPERATION } else { set }
}

/// Only ALLOW implies other operations: denying READ does not deny DESCRIBE.
fn with_implied(mut allowed: i32) -> i32 {
    if allowed & IMPLY_DESCRIBE != 0 {
        allowed |= Operation::Describe.bit();
    }
    if allowed & Operation::AlterConfigs.bit() != 0 {
        allowed |= Operation::DescribeConfigs.bit();
    }
    allowed
}

/// The operations that responses report for a type of resource (KIP-430).
pub fn supported_operations(resource_type: ResourceType) -> i32 {
    use Operation::*;
    let operations: &[Operation] = match resource_type {
        ResourceType::Topic => &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs],
        ResourceType::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
        ResourceType::Cluster => {
            &[Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite]
        }
        ResourceType::TransactionalId => &[Write, Describe, TwoPhaseCommit],
        ResourceType::DelegationToken => &[Describe],
        ResourceType::User => &[CreateTokens, DescribeTokens],
    };
    operations.iter().fold(0, |set, operation| set | operation.bit())
}

/// A client on whose behalf work is done after its request, or on another core.
#[derive(Clone, Debug)]
pub struct Requester {
    /// Super users and the default.
    pub config: Arc<AuthorizerConfig>,
    /// Who the client is.
    pub principal: Principal,
    /// Where it connects from.
    pub host: Host,
}

impl Requester {
    /// The decisions for this client under `acls`.
    pub fn authorizer<'a>(&'a self, acls: &'a AclsImage) -> Authorizer<'a> {
        Authorizer { config: &self.config, acls, principal: &self.principal, host: self.host }
    }
}
