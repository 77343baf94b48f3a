//! Describing, creating and deleting ACLs (KIP-140, KIP-290).

use super::cluster::At;
use super::{ClientError, Cluster};
use corelog_protocol::messages::create_acls_request::AclCreation;
use corelog_protocol::messages::delete_acls_request::DeleteAclsFilter;
use corelog_protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};
use std::collections::{BTreeMap, BTreeSet};

/// In a filter, the code for any resource type, pattern type, operation or permission.
pub const ANY: i8 = 1;
/// The pattern type of a filter for all patterns that apply to a name.
pub const MATCH: i8 = 2;

/// A resource pattern, or a filter for patterns. Types are wire codes: a newer broker may know more of them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Resource {
    /// Topic, group, cluster and so on.
    pub resource_type: i8,
    /// A name, a prefix or `*`.
    pub name: String,
    /// Literal or prefixed; in a filter also [`ANY`] or [`MATCH`].
    pub pattern_type: i8,
}

/// Who may or may not do what (`AccessControlEntry`).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    /// `User:alice`
    pub principal: String,
    /// An address or `*`.
    pub host: String,
    /// The operation's code.
    pub operation: i8,
    /// The code of allow or deny.
    pub permission: i8,
}

/// Entries by resource.
pub type Acls = BTreeMap<Resource, BTreeSet<Entry>>;

impl Cluster {
    /// The ACLs of the resources that match the filter, or all.
    pub fn describe_acls(&mut self, filter: Option<&Resource>) -> Result<Acls, ClientError> {
        let request = DescribeAclsRequest {
            resource_type_filter: filter.map_or(ANY, |filter| filter.resource_type),
            resource_name_filter: filter.map(|filter| filter.name.as_str().into()),
            pattern_type_filter: filter.map_or(ANY, |filter| filter.pattern_type),
            principal_filter: None,
            host_filter: None,
            operation: ANY,
            permission_type: ANY,
        };
        let answer = self.call(|cluster| {
            let answer = cluster.ask(At::Any, &request)?;
            ClientError::check(answer.error_code, answer.error_message.as_deref()).map(|()| answer)
        })?;
        let mut acls = Acls::new();
        for found in &answer.resources {
            let name = found.resource_name.to_string();
            let resource = Resource { resource_type: found.resource_type, name, pattern_type: found.pattern_type };
            acls.entry(resource).or_default().extend(found.acls.iter().map(|acl| Entry {
                principal: acl.principal.to_string(),
                host: acl.host.to_string(),
                operation: acl.operation,
                permission: acl.permission_type,
            }));
        }
        Ok(acls)
    }

    /// Adds entries to a resource. The error is that of the first entry refused.
    pub fn create_acls(&mut self, resource: &Resource, entries: &BTreeSet<Entry>) -> Result<(), ClientError> {
        let creations = entries.iter().map(|entry| AclCreation {
            resource_type: resource.resource_type,
            resource_name: resource.name.as_str().into(),
            resource_pattern_type: resource.pattern_type,
            principal: entry.principal.as_str().into(),
            host: entry.host.as_str().into(),
            operation: entry.operation,
            permission_type: entry.permission,
        });
        let request = CreateAclsRequest { creations: creations.collect() };
        self.call(|cluster| {
            let results = cluster.ask(At::Any, &request)?.results;
            results.iter().try_for_each(|result| ClientError::check(result.error_code, result.error_message.as_deref()))
        })
    }

    /// Removes entries, where `None` stands for all, from the resources that match. Returns what was removed.
    pub fn delete_acls(&mut self, filter: &Resource, entries: &[Option<&Entry>]) -> Result<Acls, ClientError> {
        let filters = entries.iter().map(|entry| DeleteAclsFilter {
            resource_type_filter: filter.resource_type,
            resource_name_filter: Some(filter.name.as_str().into()),
            pattern_type_filter: filter.pattern_type,
            principal_filter: entry.map(|entry| entry.principal.as_str().into()),
            host_filter: entry.map(|entry| entry.host.as_str().into()),
            operation: entry.map_or(ANY, |entry| entry.operation),
            permission_type: entry.map_or(ANY, |entry| entry.permission),
        });
        let request = DeleteAclsRequest { filters: filters.collect() };
        let mut removed = Acls::new();
        self.call(|cluster| {
            for result in &cluster.ask(At::Any, &request)?.filter_results {
                ClientError::check(result.error_code, result.error_message.as_deref())?;
                for acl in &result.matching_acls {
                    ClientError::check(acl.error_code, acl.error_message.as_deref())?;
                    let name = acl.resource_name.to_string();
                    let resource = Resource { resource_type: acl.resource_type, name, pattern_type: acl.pattern_type };
                    removed.entry(resource).or_default().insert(Entry {
                        principal: acl.principal.to_string(),
                        host: acl.host.to_string(),
                        operation: acl.operation,
                        permission: acl.permission_type,
                    });
                }
            }
            Ok(())
        })?;
        Ok(removed)
    }
}
