//! CreateAcls and DeleteAcls (`AclApis`, `AclControlManager`).

use crate::controller::{Decision, RECORDS_PER_REQUEST_MAX, Refusal};
use corelog_base::{ErrorCode, Uuid};
use corelog_metadata::features::METADATA_VERSION_CIDR_ACLS;
use corelog_metadata::image::acls::{GROUP_PREFIX, WILDCARD, subnet_of};
use corelog_protocol::messages::RemoveAccessControlEntryRecord;
use corelog_security::acl::{
    ANY, Acl, AclFilter, AclsImage, CLUSTER_NAME, MATCH, Operation, PatternType, Permission, ResourceType,
};
use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

/// Bounds the search: each filter is compared with every ACL.
const FILTERS_MAX: usize = RECORDS_PER_REQUEST_MAX;
/// Bounds the response, which lists an ACL once for each filter that matches it.
const MATCHES_MAX: usize = 10 * RECORDS_PER_REQUEST_MAX;

/// The ACLs that one filter matches, with their ids.
pub type AclMatches = Result<Vec<(Uuid, Arc<Acl>)>, Refusal>;

/// One result for each of `wanted`. An ACL that exists already is a success without a record.
pub fn create_acls(
    existing: &AclsImage,
    wanted: &[Acl],
    metadata_version: i16,
    random: &mut dyn FnMut() -> [u8; 16],
) -> Decision<Vec<Result<(), Refusal>>> {
    // Kafka fails the whole request in this way.
    if wanted.iter().any(has_filter_code) {
        return Decision::unchanged(vec![Err(ErrorCode::UnknownServerError.into()); wanted.len()]);
    }
    let check = |acl: &Acl| {
        validate(acl)?;
        validate_host(&acl.host, metadata_version)?;
        // Tools that apply all their ACLs again must not fail for one that is already stored.
        if existing.contains(acl) { Ok(()) } else { validate_denial(acl) }
    };
    let response: Vec<_> = wanted.iter().map(check).collect();
    let mut seen = HashSet::new();
    let valid = wanted.iter().zip(&response).filter(|(_, result)| result.is_ok()).map(|(acl, _)| acl);
    let new = valid.filter(|acl| !existing.contains(acl) && seen.insert(*acl));
    let new: Vec<_> = new.take(RECORDS_PER_REQUEST_MAX + 1).collect();
    if new.len() > RECORDS_PER_REQUEST_MAX {
        let refusal = Refusal::new(ErrorCode::PolicyViolation, "Unable to perform excessively large batch operation.");
        return Decision::unchanged(response.into_iter().map(|result| result.and(Err(refusal.clone()))).collect());
    }
    let ids = std::iter::repeat_with(random).filter_map(Uuid::from_random).filter(|id| existing.get(*id).is_none());
    Decision { records: new.into_iter().zip(ids).map(|(acl, id)| acl.record(id).into()).collect(), response }
}

fn has_filter_code(acl: &Acl) -> bool {
    [acl.resource_type, acl.pattern_type, acl.operation, acl.permission].contains(&ANY) || acl.pattern_type == MATCH
}

fn invalid(message: impl ToString) -> Refusal {
    Refusal::new(ErrorCode::InvalidRequest, message)
}

fn validate(acl: &Acl) -> Result<(), Refusal> {
    if acl.resource_type == ResourceType::Cluster.code() && &*acl.resource_name != CLUSTER_NAME {
        return Err(invalid(format!("The only valid name for the CLUSTER resource is {CLUSTER_NAME}")));
    }
    if acl.resource_name.is_empty() {
        return Err(invalid("Invalid empty resource name"));
    }
    let unknown = |element: &str| invalid(format!("Invalid {element} UNKNOWN"));
    ResourceType::from_code(acl.resource_type).ok_or_else(|| unknown("resourceType"))?;
    PatternType::from_code(acl.pattern_type).ok_or_else(|| unknown("patternType"))?;
    Operation::from_code(acl.operation).ok_or_else(|| unknown("operation"))?;
    Permission::from_code(acl.permission).ok_or_else(|| unknown("permissionType"))?;
    if !acl.principal.contains(':') {
        // Cut, so that the message fits a string of the protocol.
        return Err(invalid(format!(
            "Could not parse principal from `{:.1000}` (no colon is present separating the principal type from the \
             principal name)",
            acl.principal
        )));
    }
    Ok(())
}

fn validate_host(host: &str, metadata_version: i16) -> Result<(), Refusal> {
    if host.is_empty() {
        Err(invalid("Host pattern cannot be null or empty"))
    } else if !host.contains('/') {
        Ok(())
    } else if metadata_version < METADATA_VERSION_CIDR_ACLS {
        Err(Refusal::new(
            ErrorCode::UnsupportedVersion,
            "A subnet as the host of an ACL requires metadata.version 4.4-IV1.",
        ))
    } else if subnet_of(host).is_some() {
        Ok(())
    } else {
        Err(invalid(format!("Invalid CIDR notation '{host:.1000}': write a subnet like 10.0.0.0/8 or 2001:db8::/32")))
    }
}

/// Kafka stores a DENY that can match no client, and its author believes that somebody is kept out.
fn validate_denial(acl: &Acl) -> Result<(), Refusal> {
    let (principal, host) = (&*acl.principal, &*acl.host);
    // No client connects from 0.0.0.0, which is often written for "everywhere".
    let has_clients =
        || subnet_of(host).is_some_and(|it| it.prefix_len() < it.max_prefix_len() || !it.addr().is_unspecified());
    if acl.permission != Permission::Deny.code() {
        Ok(())
    } else if principal.starts_with(GROUP_PREFIX) {
        Err(invalid(format!("A DENY for '{principal:.1000}' would match no client: groups only grant. Deny User:NAME")))
    } else if !principal.starts_with("User:") {
        Err(invalid(format!("A DENY for '{principal:.1000}' would match no client: write the principal as User:NAME")))
    } else if host != WILDCARD && !has_clients() {
        Err(invalid(format!(
            "A DENY for the host '{host:.1000}' would match no client: write the client's IP address, a subnet, or *"
        )))
    } else {
        Ok(())
    }
}

/// What each filter would delete. Reads every ACL, so it is run on the blocking pool.
///
/// # Errors
/// The request as a whole is too large.
pub fn find_acls_to_delete(acls: &AclsImage, filters: &[AclFilter]) -> Result<Vec<AclMatches>, Refusal> {
    if filters.len() > FILTERS_MAX {
        return Err(invalid(format!("Cannot use more than {FILTERS_MAX} filters in a single delete operation.")));
    }
    let mut results: Vec<AclMatches> =
        filters.iter().map(|filter| filter.validate().map(|()| Vec::new()).map_err(invalid)).collect();
    let (mut distinct, mut matches) = (0, 0);
    for (id, acl) in acls.iter() {
        let before = matches;
        for (filter, result) in filters.iter().zip(&mut results) {
            if let Ok(found) = result
                && filter.matches(acl)
            {
                found.push((id, acl.clone()));
                matches += 1;
            }
        }
        distinct += usize::from(matches > before);
        if distinct > RECORDS_PER_REQUEST_MAX || matches > MATCHES_MAX {
            let max = RECORDS_PER_REQUEST_MAX;
            return Err(invalid(format!("Cannot remove more than {max} acls in a single delete operation.")));
        }
    }
    Ok(results)
}

/// Deletes what [`find_acls_to_delete`] found. What another request has deleted since is left out: Kafka cannot replay
/// the removal of an ACL that does not exist.
pub fn delete_acls(existing: &AclsImage, mut found: Vec<AclMatches>) -> Decision<Vec<AclMatches>> {
    found.iter_mut().flatten().for_each(|matches| matches.retain(|(id, _)| existing.get(*id).is_some()));
    let ids: BTreeSet<Uuid> = found.iter().flatten().flatten().map(|(id, _)| *id).collect();
    let records = ids.into_iter().map(|id| RemoveAccessControlEntryRecord { id }.into()).collect();
    Decision { records, response: found }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EVERYTHING: AclFilter = AclFilter {
        resource_type: ANY,
        resource_name: None,
        pattern_type: ANY,
        principal: None,
        host: None,
        operation: ANY,
        permission: ANY,
    };

    fn acl(number: usize) -> Acl {
        Acl {
            resource_type: ResourceType::Topic.code(),
            resource_name: number.to_string().into(),
            pattern_type: PatternType::Literal.code(),
            principal: "User:a".into(),
            host: "*".into(),
            operation: Operation::Read.code(),
            permission: Permission::Allow.code(),
        }
    }

    fn image(count: usize) -> AclsImage {
        let mut image = AclsImage::default();
        (0..count).for_each(|number| image.insert(Uuid((number as u128).to_be_bytes()), acl(number)));
        image
    }

    #[test]
    fn an_acl_is_written_once() {
        let decision = create_acls(&image(1), &[acl(0), acl(1), acl(1)], METADATA_VERSION_CIDR_ACLS, &mut rand::random);
        assert_eq!((decision.records.len(), decision.response), (1, vec![Ok(()); 3]));
    }

    #[test]
    fn an_acl_is_removed_once_although_filters_and_requests_overlap() {
        let found = find_acls_to_delete(&image(3), &[EVERYTHING; 2]).unwrap();
        assert_eq!(delete_acls(&image(2), found).records.len(), 2);
    }

    #[test]
    fn a_subnet_needs_a_metadata_version_that_every_node_matches_it_in() {
        assert_eq!([31, 32].map(|level| validate_host("2001:db8::/32", level).is_ok()), [false, true]);
    }

    #[test]
    fn a_deny_that_matches_no_client_is_refused_unless_it_is_stored() {
        let create = |image: &AclsImage, acl: &Acl| {
            let decision = create_acls(image, std::slice::from_ref(acl), METADATA_VERSION_CIDR_ACLS, &mut rand::random);
            (decision.response[0].clone().map_err(|refusal| refusal.code), decision.records.len())
        };
        let deny = |principal: &str, host: &str| Acl {
            principal: principal.into(),
            host: host.into(),
            permission: Permission::Deny.code(),
            ..acl(0)
        };
        for host in ["*", "10.0.0.1", "::1", "fe80::1%eth0", "0.0.0.0/0"] {
            assert_eq!(create(&image(0), &deny("User:*", host)), (Ok(()), 1), "{host}");
        }
        let hosts = ["localhost", "10.0.0.*", "[::1]", "0.0.0.0", "::"].map(|host| deny("User:a", host));
        for useless in hosts.into_iter().chain(["user:a", "Group:a", "*:*"].map(|principal| deny(principal, "*"))) {
            let mut image = image(0);
            assert_eq!(create(&image, &useless), (Err(ErrorCode::InvalidRequest), 0), "{useless:?}");
            assert_eq!(create(&image, &Acl { permission: Permission::Allow.code(), ..useless.clone() }), (Ok(()), 1));
            image.insert(Uuid([1; 16]), useless.clone());
            assert_eq!(create(&image, &useless), (Ok(()), 0));
        }
    }

    #[test]
    fn requests_are_bounded() {
        let max = RECORDS_PER_REQUEST_MAX;
        let wanted: Vec<_> = (0..=max).map(acl).collect();
        assert_eq!(create_acls(&image(1), &wanted, METADATA_VERSION_CIDR_ACLS, &mut rand::random).records.len(), max);
        assert_eq!(create_acls(&image(0), &wanted, METADATA_VERSION_CIDR_ACLS, &mut rand::random).records.len(), 0);
        let fits = |acls, filters| find_acls_to_delete(&image(acls), &vec![EVERYTHING; filters]).is_ok();
        assert!(fits(max, 1) && !fits(max + 1, 1));
        assert!(fits(0, FILTERS_MAX) && !fits(0, FILTERS_MAX + 1));
        assert!(fits(100, MATCHES_MAX / 100) && !fits(101, MATCHES_MAX / 100));
    }
}
