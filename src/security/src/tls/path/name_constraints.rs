//! The names that an authority may issue certificates for (RFC 5280, section 4.2.1.10), matched as Java matches them.

use super::certificate::Certificate;
use crate::tls::certificate::{common_name, rfc2253};
use crate::tls::der::{self, Element};
use crate::tls::distinguished_name::Name;
use crate::tls::failure::Rejection;
use std::net::IpAddr;
use x509_parser::oid_registry::{OID_X509_EXT_NAME_CONSTRAINTS, OID_X509_EXT_SUBJECT_ALT_NAME};

/// Comparisons of a name with a constraint in one handshake.
pub const COMPARISONS_MAX: usize = 250_000;

/// The tags of a GeneralName.
const MAIL: u8 = 0x81;
const DNS: u8 = 0x82;
const DIRECTORY: u8 = 0xA4;
const URI: u8 = 0x86;
const IP: u8 = 0x87;

const PERMITTED: u8 = 0xA0;
const EXCLUDED: u8 = 0xA1;

/// A name or a constraint.
struct GeneralName {
    tag: u8,
    /// Text is in lower case.
    value: Vec<u8>,
    directory: Option<Name>,
    uri_host: Option<Vec<u8>>,
}

/// The constraints of one authority.
pub struct NameConstraints<'a> {
    authority: &'a Certificate<'a>,
    permitted: Vec<GeneralName>,
    excluded: Vec<GeneralName>,
}

/// The names of one certificate.
pub struct Names<'a> {
    certificate: &'a Certificate<'a>,
    /// The subject and the alternative names.
    listed: Vec<GeneralName>,
    /// Attributes of the subject that stand in for missing alternative names.
    implied: Vec<GeneralName>,
}

impl<'a> NameConstraints<'a> {
    /// `None` for an authority without constraints.
    pub fn of(authority: &'a Certificate<'a>) -> Result<Option<Self>, Rejection> {
        let Some(extension) = authority.extension(&OID_X509_EXT_NAME_CONSTRAINTS) else { return Ok(None) };
        let unreadable = || authority.rejected("has name constraints that are malformed or have a minimum or maximum");
        Self::parse(authority, extension.value).map(Some).ok_or_else(unreadable)
    }

    /// x509-parser passes over subtrees that it cannot read, which would lift their constraints.
    fn parse(authority: &'a Certificate<'a>, encoded: &[u8]) -> Option<Self> {
        const MINIMUM_0: &[u8] = &[0x80, 1, 0];
        let mut constraints = Self { authority, permitted: Vec::new(), excluded: Vec::new() };
        for subtrees in der::children(encoded)? {
            let list = match subtrees.tag() {
                PERMITTED => &mut constraints.permitted,
                EXCLUDED => &mut constraints.excluded,
                _ => return None,
            };
            for subtree in der::children(subtrees.encoded)? {
                let ([base] | [base, Element { encoded: MINIMUM_0, .. }]) = der::children(subtree.encoded)?[..] else {
                    return None;
                };
                list.push(GeneralName::new(base.tag(), base.content)?);
            }
        }
        Some(constraints)
    }

    /// Checks the listed names, and the implied ones if asked to. Takes the work from `comparisons_left`.
    pub fn check(&self, names: &Names, with_implied: bool, comparisons_left: &mut usize) -> Result<(), Rejection> {
        let rejected = |reason: &str| {
            let authority = Rejection::quote_name(self.authority.x509.subject());
            names.certificate.rejected(&format!("{reason} the name constraints of {authority}"))
        };
        for name in names.listed.iter().chain(names.implied.iter().filter(|_| with_implied)) {
            let Some(left) = comparisons_left.checked_sub(self.permitted.len() + self.excluded.len()) else {
                return Err(rejected(&format!("takes more than {COMPARISONS_MAX} comparisons with")));
            };
            *comparisons_left = left;
            if !self.allows(name) {
                return Err(rejected(&format!("has {}, which is outside", name.describe())));
            }
        }
        Ok(())
    }

    /// A form of name that cannot be compared is refused wherever there is a constraint on it.
    fn allows(&self, name: &GeneralName) -> bool {
        let mut permitted = self.permitted.iter().filter(|base| base.tag == name.tag).peekable();
        let mut excluded = self.excluded.iter().filter(|base| base.tag == name.tag);
        (permitted.peek().is_none() || permitted.any(|base| name.is_within(base) == Some(true)))
            && excluded.all(|base| name.is_within(base) == Some(false))
    }
}

impl<'a> Names<'a> {
    pub fn of(certificate: &'a Certificate<'a>) -> Result<Self, Rejection> {
        Self::parse(certificate).ok_or_else(|| certificate.rejected("has malformed subject alternative names"))
    }

    fn parse(certificate: &'a Certificate<'a>) -> Option<Self> {
        let (subject, mut listed, mut implied) = (certificate.x509.subject(), Vec::new(), Vec::new());
        if !certificate.subject.is_empty() {
            listed.push(GeneralName::new(DIRECTORY, subject.as_raw())?);
        }
        if let Some(extension) = certificate.extension(&OID_X509_EXT_SUBJECT_ALT_NAME) {
            for name in der::children(extension.value)? {
                listed.push(GeneralName::new(name.tag(), name.content)?);
            }
        } else {
            implied.extend(subject.iter_email().filter_map(|mail| GeneralName::new(MAIL, mail.as_slice())));
        }
        let host = common_name(&certificate.x509).and_then(|text| match text.parse() {
            Ok(IpAddr::V4(address)) => GeneralName::new(IP, &address.octets()),
            Ok(IpAddr::V6(address)) => GeneralName::new(IP, &address.octets()),
            Err(_) => GeneralName::new(DNS, text.as_bytes()).filter(|_| is_dns_name(&text)),
        });
        implied.extend(host.filter(|host| listed.iter().all(|name| name.tag != host.tag)));
        Some(Self { certificate, listed, implied })
    }
}

impl GeneralName {
    fn new(tag: u8, content: &[u8]) -> Option<Self> {
        let value = if matches!(tag, MAIL | DNS | URI) { content.to_ascii_lowercase() } else { content.to_vec() };
        let directory = if tag == DIRECTORY { Some(Name::parse(content)?) } else { None };
        let uri_host = if tag == URI { uri_host(&value) } else { None };
        Some(Self { tag, value, directory, uri_host })
    }

    /// `base` has the same form. `None` where the two cannot be compared.
    fn is_within(&self, base: &Self) -> Option<bool> {
        let (name, base_value) = (&self.value[..], &base.value[..]);
        let is_domain = base_value.starts_with(b".");
        let follows = |separator: &[u8]| name.strip_suffix(base_value).is_some_and(|head| head.ends_with(separator));
        Some(match self.tag {
            DIRECTORY => self.directory.as_ref()?.is_within(base.directory.as_ref()?),
            DNS | MAIL if is_domain || base_value.is_empty() => name.ends_with(base_value),
            DNS => name == base_value || follows(b"."),
            MAIL => name == base_value || (follows(b"@") && !base_value.contains(&b'@')),
            URI if is_domain => self.uri_host.as_ref()?.ends_with(base_value),
            URI => self.uri_host.as_deref()? == base_value,
            IP => base_value.split_at_checked(name.len()).is_some_and(|(network, mask)| {
                let masked = name.iter().zip(mask).map(|(byte, mask)| byte & mask);
                mask.len() == name.len() && masked.eq(network.iter().copied())
            }),
            _ => return None,
        })
    }

    fn describe(&self) -> String {
        let text = match (self.tag, <[u8; 4]>::try_from(&self.value[..]), <[u8; 16]>::try_from(&self.value[..])) {
            (DIRECTORY, ..) => rfc2253(&self.value).unwrap_or_default(),
            (MAIL | DNS | URI, ..) => String::from_utf8_lossy(&self.value).into_owned(),
            (IP, Ok(octets), _) => IpAddr::from(octets).to_string(),
            (IP, _, Ok(octets)) => IpAddr::from(octets).to_string(),
            _ => return "a name of an unsupported form".to_owned(),
        };
        format!("the name {}", Rejection::quote(&text))
    }
}

/// Whether Java takes a common name for a DNS name. It does for a single word, too.
fn is_dns_name(text: &str) -> bool {
    text.split('.').all(|label| {
        label.starts_with(|c: char| c.is_ascii_alphanumeric())
            && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
    })
}

/// `None` for a URI without a host.
fn uri_host(uri: &[u8]) -> Option<Vec<u8>> {
    let (_scheme, rest) = str::from_utf8(uri).ok()?.split_once(':')?;
    let authority = rest.strip_prefix("//")?.split(['/', '?', '#']).next()?;
    let host = authority.rsplit('@').next()?.split(':').next()?;
    (!host.is_empty()).then(|| host.into())
}
