//! One certificate of a path, and the rules that concern it alone.

use crate::tls::distinguished_name::Name;
use crate::tls::failure::{Rejection, utc};
use crate::tls::{certificate, der};
use std::collections::BTreeSet;
use x509_parser::asn1_rs::Oid;
use x509_parser::oid_registry as oids;
use x509_parser::prelude::{AlgorithmIdentifier, ParsedExtension, X509Certificate, X509Extension, X509Version};

/// The extensions that may be critical. Java's list is the same: it reads `nsCertType`, but refuses a critical one.
const UNDERSTOOD: [Oid<'static>; 9] = [
    oids::OID_X509_EXT_BASIC_CONSTRAINTS,
    oids::OID_X509_EXT_KEY_USAGE,
    oids::OID_X509_EXT_EXTENDED_KEY_USAGE,
    oids::OID_X509_EXT_SUBJECT_ALT_NAME,
    oids::OID_X509_EXT_NAME_CONSTRAINTS,
    oids::OID_X509_EXT_CERTIFICATE_POLICIES,
    oids::OID_X509_EXT_POLICY_MAPPINGS,
    oids::OID_X509_EXT_POLICY_CONSTRAINTS,
    oids::OID_X509_EXT_INHIBIT_ANY_POLICY,
];
/// Netscape's and Microsoft's "server gated cryptography", which Java takes for `serverAuth`.
const OLD_SERVER_PURPOSES: [&str; 2] = ["2.16.840.1.113730.4.1", "1.3.6.1.4.1.311.10.3.3"];

const DIGITAL_SIGNATURE: u8 = 0x80;
const KEY_CERT_SIGN: u8 = 0x04;
const NETSCAPE_CLIENT: u8 = 0x80;
const NETSCAPE_SERVER: u8 = 0x40;

/// The side of a connection that presents a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    Client,
    Server,
}

/// A parsed certificate with its names in canonical form.
pub struct Certificate<'a> {
    pub x509: X509Certificate<'a>,
    pub subject: Name,
    pub issuer: Name,
}

impl<'a> Certificate<'a> {
    pub fn parse(encoded: &'a [u8]) -> Option<Self> {
        let x509 = certificate::parse(encoded).ok()?;
        Some(Self {
            subject: Name::parse(x509.subject().as_raw())?,
            issuer: Name::parse(x509.issuer().as_raw())?,
            x509,
        })
    }

    pub fn rejected(&self, reason: &str) -> Rejection {
        Rejection::new(&self.x509, reason)
    }

    pub fn extension(&self, oid: &Oid) -> Option<&X509Extension<'a>> {
        self.x509.extensions().iter().find(|extension| extension.oid == *oid)
    }

    pub fn parsed_extension(&self, oid: &Oid) -> Option<&ParsedExtension<'a>> {
        self.extension(oid).map(X509Extension::parsed_extension)
    }

    pub fn is_self_issued(&self) -> bool {
        self.subject == self.issuer
    }

    /// Versions 1 and 2 have no extensions, so they cannot say whether they belong to an authority.
    pub fn predates_extensions(&self) -> bool {
        self.x509.version() != X509Version::V3 && self.x509.extensions().is_empty()
    }

    /// Checks that it is marked as an authority. Returns how many other authorities may be below it.
    pub fn check_authority(&self) -> Result<Option<u32>, Rejection> {
        match self.parsed_extension(&oids::OID_X509_EXT_BASIC_CONSTRAINTS) {
            Some(ParsedExtension::BasicConstraints(basic)) if basic.ca => {
                match self.allows(&oids::OID_X509_EXT_KEY_USAGE, KEY_CERT_SIGN) {
                    true => Ok(basic.path_len_constraint),
                    false => Err(self.rejected("may not issue certificates: its key usage lacks keyCertSign")),
                }
            }
            _ => Err(self.rejected("may not issue certificates: it is not a certificate authority (CA:TRUE)")),
        }
    }

    /// Checks that it may be the peer's own certificate. Every supported key exchange needs a signature from its key.
    pub fn check_purpose(&self, purpose: Purpose) -> Result<(), Rejection> {
        let (side, netscape_bit) = match purpose {
            Purpose::Client => ("client", NETSCAPE_CLIENT),
            Purpose::Server => ("server", NETSCAPE_SERVER),
        };
        let has_purpose = match self.parsed_extension(&oids::OID_X509_EXT_EXTENDED_KEY_USAGE) {
            Some(ParsedExtension::ExtendedKeyUsage(usage)) if purpose == Purpose::Client => {
                usage.any || usage.client_auth
            }
            Some(ParsedExtension::ExtendedKeyUsage(usage)) => {
                let is_old = |oid: &Oid| OLD_SERVER_PURPOSES.contains(&oid.to_id_string().as_str());
                usage.any || usage.server_auth || usage.other.iter().any(is_old)
            }
            other => other.is_none(),
        };
        let lack = if !self.allows(&oids::OID_X509_EXT_KEY_USAGE, DIGITAL_SIGNATURE) {
            "key usage lacks digitalSignature".to_owned()
        } else if !has_purpose {
            format!("extended key usage lacks {side}Auth")
        } else if !self.allows(&oids::OID_X509_EXT_CERT_TYPE, netscape_bit) {
            format!("nsCertType lacks {side}")
        } else {
            return Ok(());
        };
        Err(self.rejected(&format!("is not for a TLS {side}: its {lack}")))
    }

    /// Whether an extension that is a bit string is absent or has `bit` in its first byte.
    fn allows(&self, oid: &Oid, bit: u8) -> bool {
        self.extension(oid).is_none_or(|extension| {
            der::first(extension.value).and_then(|bits| bits.content.get(1)).is_some_and(|byte| byte & bit != 0)
        })
    }

    /// `now` is in seconds since 1970.
    pub fn check_validity(&self, now: i64) -> Result<(), Rejection> {
        let validity = self.x509.validity();
        match (validity.not_before.timestamp(), validity.not_after.timestamp()) {
            (first, _) if now < first => Err(self.rejected(&format!("is not valid before {}", utc(first)))),
            (_, last) if now > last => Err(self.rejected(&format!("expired at {}", utc(last)))),
            _ => Ok(()),
        }
    }

    /// Refuses what Java refuses to parse, and critical extensions that are not understood.
    pub fn check_form(&self) -> Result<(), Rejection> {
        let malformed = |why: &str| Err(self.rejected(&format!("is malformed: {why}")));
        let (inner, outer) = (&self.x509.tbs_certificate.signature, &self.x509.signature_algorithm);
        if inner.algorithm != outer.algorithm || parameters(inner) != parameters(outer) {
            return malformed("it names two different signature algorithms");
        }
        if self.x509.version() != X509Version::V3 && !self.predates_extensions() {
            return malformed("it has extensions, but is not of X.509 version 3");
        }
        let has_critical_names = self.extension(&oids::OID_X509_EXT_SUBJECT_ALT_NAME).is_some_and(|it| it.critical);
        if self.issuer.is_empty() || (self.subject.is_empty() && !has_critical_names) {
            return malformed("its issuer is empty, or its subject is empty without a critical subjectAltName");
        }
        let mut seen = BTreeSet::new();
        for extension in self.x509.extensions() {
            let name = || Rejection::quote(&extension.oid.to_id_string());
            if !seen.insert(extension.oid.as_bytes()) {
                return malformed(&format!("it has the extension {} twice", name()));
            }
            if extension.critical && !UNDERSTOOD.contains(&extension.oid) {
                return Err(self.rejected(&format!("has the unsupported critical extension {}", name())));
            }
            // The parser refuses a key usage with stray padding bits, which `allows` reads.
            let is_read =
                extension.parsed_extension().error().is_none() || extension.oid == oids::OID_X509_EXT_KEY_USAGE;
            if extension.critical && !is_read {
                return malformed(&format!("its critical extension {} cannot be read", name()));
            }
        }
        Ok(())
    }
}

/// Absent parameters and NULL are the same.
fn parameters<'a>(identifier: &AlgorithmIdentifier<'a>) -> &'a [u8] {
    identifier.parameters.as_ref().map(|any| any.data).unwrap_or_default()
}
