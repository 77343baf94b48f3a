//! Certificate policies (RFC 5280, section 6.1). Any policy is acceptable, so the only question is whether one holds along
//! the whole path where an authority demands that. The last level of the RFC's tree answers it; the whole tree can grow
//! exponentially.

use super::certificate::Certificate;
use crate::tls::failure::Rejection;
use std::collections::BTreeSet;
use x509_parser::oid_registry as oids;
use x509_parser::prelude::ParsedExtension;

/// 2.5.29.32.0
const ANY_POLICY: &[u8] = &[0x55, 0x1D, 0x20, 0];

type Policies<'a> = BTreeSet<&'a [u8]>;

/// How many more certificates may follow before each restriction begins.
struct Countdowns {
    explicit_policy: u32,
    policy_mapping: u32,
    any_policy: u32,
}

/// `path` begins with the peer's own certificate and ends below the trust anchor.
pub fn check(path: &[&Certificate]) -> Result<(), Rejection> {
    let mut left = Countdowns { explicit_policy: u32::MAX, policy_mapping: u32::MAX, any_policy: u32::MAX };
    let mut valid = Policies::from([ANY_POLICY]);
    for (depth, certificate) in path.iter().enumerate().rev() {
        let is_own = depth == 0;
        let allows_any = left.any_policy > 0 || (!is_own && certificate.is_self_issued());
        valid = narrow(valid, certificate, allows_any)?;
        if !is_own {
            valid = map(valid, certificate, left.policy_mapping > 0)?;
        }
        let was_required = left.explicit_policy == 0;
        left.pass(certificate);
        if valid.is_empty() && (was_required || (is_own && left.explicit_policy == 0)) {
            return Err(certificate.rejected("has none of the certificate policies that its chain requires"));
        }
    }
    Ok(())
}

impl Countdowns {
    fn pass(&mut self, certificate: &Certificate) {
        if !certificate.is_self_issued() {
            for left in [&mut self.explicit_policy, &mut self.policy_mapping, &mut self.any_policy] {
                *left = left.saturating_sub(1);
            }
        }
        for extension in certificate.x509.extensions() {
            match extension.parsed_extension() {
                ParsedExtension::PolicyConstraints(limits) => {
                    self.explicit_policy = self.explicit_policy.min(limits.require_explicit_policy.unwrap_or(u32::MAX));
                    self.policy_mapping = self.policy_mapping.min(limits.inhibit_policy_mapping.unwrap_or(u32::MAX));
                }
                ParsedExtension::InhibitAnyPolicy(limit) => self.any_policy = self.any_policy.min(limit.skip_certs),
                _ => {}
            }
        }
    }
}

/// Those of the `expected` policies that the certificate has.
fn narrow<'a>(
    expected: Policies<'a>,
    certificate: &'a Certificate,
    allows_any: bool,
) -> Result<Policies<'a>, Rejection> {
    let mut valid = Policies::new();
    let extension = certificate.extension(&oids::OID_X509_EXT_CERTIFICATE_POLICIES).filter(|_| !expected.is_empty());
    let Some(extension) = extension else { return Ok(valid) };
    let ParsedExtension::CertificatePolicies(listed) = extension.parsed_extension() else { return Ok(valid) };
    let mut has_any = false;
    for policy in listed {
        let id = policy.policy_id.as_bytes();
        if id == ANY_POLICY {
            has_any = true;
        } else if extension.critical && policy.policy_qualifiers.is_some() {
            // RFC 5280 demands that the qualifiers of a critical extension are interpreted. Java refuses them too.
            return Err(certificate.rejected("has critical certificate policies with qualifiers"));
        } else if expected.contains(id) || expected.contains(ANY_POLICY) {
            valid.insert(id);
        }
    }
    if has_any && allows_any {
        valid.extend(expected);
    }
    Ok(valid)
}

/// The `valid` policies by the names that they have below this authority.
fn map<'a>(valid: Policies<'a>, authority: &'a Certificate, allows_mapping: bool) -> Result<Policies<'a>, Rejection> {
    let extension = authority.parsed_extension(&oids::OID_X509_EXT_POLICY_MAPPINGS).filter(|_| !valid.is_empty());
    let Some(ParsedExtension::PolicyMappings(listed)) = extension else { return Ok(valid) };
    let (mut kept, mut mapped) = (valid.clone(), Policies::new());
    for mapping in &listed.mappings {
        let (from, to) = (mapping.issuer_domain_policy.as_bytes(), mapping.subject_domain_policy.as_bytes());
        if from == ANY_POLICY || to == ANY_POLICY {
            return Err(authority.rejected("has a policy mapping from or to anyPolicy"));
        }
        kept.remove(from);
        if allows_mapping && (valid.contains(from) || valid.contains(ANY_POLICY)) {
            mapped.insert(to);
        }
    }
    kept.extend(mapped);
    Ok(kept)
}
