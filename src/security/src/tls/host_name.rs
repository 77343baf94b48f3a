//! Whether a certificate names a host, by the rules of `HostnameChecker` in Java 17.

use super::certificate;
use super::failure::{Rejection, RejectionKind};
use rustls::pki_types::ServerName;
use std::net::IpAddr;
use x509_parser::prelude::{GeneralName, X509Certificate};

/// An error lists no more names than this.
const SHOWN_NAMES_MAX: usize = 8;

/// The common name counts only for a DNS name, and only where the certificate lists none.
pub fn check(own: &X509Certificate, host: &ServerName<'_>) -> Result<(), Rejection> {
    let (mut names, mut addresses) = (Vec::new(), Vec::new());
    for name in own.subject_alternative_name().ok().flatten().iter().flat_map(|names| &names.value.general_names) {
        match name {
            GeneralName::DNSName(name) => names.push((*name).to_owned()),
            GeneralName::IPAddress(bytes) => addresses.extend(address(bytes)),
            _ => {}
        }
    }
    if names.is_empty() && matches!(host, ServerName::DnsName(_)) {
        names.extend(certificate::common_name(own));
    }
    let is_named = match host {
        ServerName::DnsName(host) => names.iter().any(|pattern| matches(pattern, host.as_ref())),
        ServerName::IpAddress(host) => addresses.contains(&IpAddr::from(*host).to_canonical()),
        _ => false,
    };
    if is_named {
        return Ok(());
    }
    names.extend(addresses.iter().map(ToString::to_string));
    let shown: Vec<_> = names.iter().take(SHOWN_NAMES_MAX).map(|name| Rejection::quote(name)).collect();
    let shown = if shown.is_empty() { "no subject alternative name".to_owned() } else { shown.join(", ") };
    let reason = format!("is not valid for the host {}: it lists {shown}", host.to_str());
    Err(Rejection::new(own, &reason).of_kind(RejectionKind::HostName))
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    let version_4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    version_4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok().map(|it| it.to_canonical())
}

/// A `*` stands for any part of one label, in any label but the last.
fn matches(pattern: &str, host: &str) -> bool {
    let (pattern, host) = (pattern.to_ascii_lowercase(), host.strip_suffix('.').unwrap_or(host).to_ascii_lowercase());
    pattern.split('.').count() == host.split('.').count()
        && pattern.rsplit('.').next() == host.rsplit('.').next()
        && pattern.split('.').zip(host.split('.')).all(|(pattern, label)| matches_label(pattern, label))
}

fn matches_label(pattern: &str, label: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else { return pattern == label };
    let (inner, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    let Some(label) = label.strip_prefix(first) else { return false };
    let unmatched = inner.split('*').try_fold(label, |unmatched, piece| Some(unmatched.split_once(piece)?.1));
    unmatched.is_some_and(|unmatched| unmatched.ends_with(last))
}
