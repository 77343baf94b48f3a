//! What a certificate says: its names as Java writes them, and how long it is valid.

use super::der::{self, Element, PRINTABLE_STRING, UTF8_STRING};
use std::collections::BTreeSet;
use std::fmt::Write;
use x509_parser::asn1_rs::FromDer;
use x509_parser::certificate::X509Certificate;

const DAY_SECONDS: i64 = 86_400;
/// A certificate expires soon within this time, or within the last quarter of its life where that is shorter.
const SOON_SECONDS: i64 = 30 * DAY_SECONDS;

/// The attributes that RFC 2253 has a keyword for. All others are written as OID and hexadecimal DER.
const KEYWORDS: &[(&str, &str)] = &[
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// What operators and principals need of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateInfo {
    /// As `X500Principal.getName` writes it.
    pub subject: String,
    /// Subject alternative names.
    pub alternative_names: BTreeSet<String>,
    /// Seconds since 1970.
    pub not_before: i64,
    /// Seconds since 1970.
    pub not_after: i64,
}

/// Which part of a certificate cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MalformedCertificate {
    #[error("a certificate is not valid X.509")]
    Encoding,
    #[error("a certificate has a malformed subject")]
    Subject,
}

impl CertificateInfo {
    pub fn of(encoded: &[u8]) -> Result<Self, MalformedCertificate> {
        let certificate = parse(encoded)?;
        let names = certificate.subject_alternative_name().ok().flatten();
        Ok(Self {
            subject: rfc2253(certificate.subject().as_raw()).ok_or(MalformedCertificate::Subject)?,
            alternative_names: names.iter().flat_map(|n| &n.value.general_names).map(ToString::to_string).collect(),
            not_before: certificate.validity().not_before.timestamp(),
            not_after: certificate.validity().not_after.timestamp(),
        })
    }

    /// What is worth a warning at `now`, in seconds since 1970.
    pub fn validity_warning(&self, now: i64) -> Option<String> {
        let left = self.not_after - now;
        let state = match left {
            ..0 => "has expired".to_owned(),
            _ if now < self.not_before => "is not valid yet".to_owned(),
            _ if left > SOON_SECONDS.min((self.not_after - self.not_before) / 4) => return None,
            _ if left < 2 * DAY_SECONDS => format!("expires in {} minutes", left / 60),
            _ => format!("expires in {} days", left / DAY_SECONDS),
        };
        Some(format!("the certificate {:?} {state}", self.subject))
    }
}

pub(super) fn parse(encoded: &[u8]) -> Result<X509Certificate<'_>, MalformedCertificate> {
    match X509Certificate::from_der(encoded) {
        Ok(([], certificate)) => Ok(certificate),
        _ => Err(MalformedCertificate::Encoding),
    }
}

/// The keyword of the attribute with this OID, if RFC 2253 has one.
pub(super) fn keyword(oid: &str) -> Option<&'static str> {
    KEYWORDS.iter().find(|(known, _)| *known == oid).map(|(_, keyword)| *keyword)
}

/// The most specific common name of the subject.
pub(super) fn common_name(certificate: &X509Certificate) -> Option<String> {
    let value = certificate.subject().iter_common_name().last()?.attr_value();
    text_of(u8::try_from(value.tag().0).ok()?, value.data)
}

/// The last component first, as RFC 2253 has it.
pub(super) fn rfc2253(name: &[u8]) -> Option<String> {
    let component = |set: &Element| {
        let attributes: Option<Vec<_>> = der::children(set.encoded)?.iter().map(attribute).collect();
        Some(attributes?.join("+"))
    };
    let components: Option<Vec<_>> = der::children(name)?.iter().rev().map(component).collect();
    Some(components?.join(","))
}

fn attribute(pair: &Element) -> Option<String> {
    let [oid, value] = der::children(pair.encoded)?[..] else { return None };
    let oid = der::oid(oid)?;
    let keyword = keyword(&oid);
    if let Some((keyword, text)) = keyword.zip(text_of(value.tag(), value.content)) {
        return Some(format!("{keyword}={}", escaped(&text)));
    }
    let mut out = format!("{}=#", keyword.unwrap_or(&oid));
    value.encoded.iter().try_for_each(|byte| write!(out, "{byte:02x}")).ok()?;
    Some(out)
}

fn text_of(tag: u8, content: &[u8]) -> Option<String> {
    const T61: u8 = 0x14;
    const IA5: u8 = 0x16;
    const GENERAL: u8 = 0x1B;
    const BMP: u8 = 0x1E;
    match tag {
        UTF8_STRING | PRINTABLE_STRING | IA5 | GENERAL => String::from_utf8(content.to_vec()).ok(),
        T61 => Some(content.iter().copied().map(char::from).collect()),
        BMP => {
            let units = content.chunks(2).map(|unit| Some(u16::from_be_bytes(unit.try_into().ok()?)));
            String::from_utf16(&units.collect::<Option<Vec<_>>>()?).ok()
        }
        _ => None,
    }
}

fn escaped(text: &str) -> String {
    const BLANK: [char; 2] = [' ', '\r'];
    let inner = text.len() - text.trim_start_matches(BLANK).len()..text.trim_end_matches(BLANK).len();
    let mut out = String::new();
    for (at, c) in text.char_indices() {
        match c {
            '\0' => out.push_str("\\00"),
            _ if ",=+<>#;\"\\".contains(c) || !inner.contains(&at) => out.extend(['\\', c]),
            _ => out.push(c),
        }
    }
    out
}
