//! Finds and validates a path from a peer's certificate to the trust store (RFC 5280, section 6), with the verdicts of
//! Java's PKIX trust manager. docs/reference/DIFFERENCES.md#tls lists the differences, and
//! tests/scenarios/security/test_certificate_paths.py compares the two.

mod certificate;
mod name_constraints;
mod policies;

pub use certificate::{Certificate, Purpose};

use super::distinguished_name::Name;
use super::failure::{Rejection, RejectionKind};
use super::signature::{Algorithms, SUPPORTED_KEYS, SignatureError};
use name_constraints::{COMPARISONS_MAX, NameConstraints, Names};
use rustls::pki_types::CertificateDer;
use std::collections::BTreeMap;

/// Java takes chains of ten certificates, the peer's own included.
const INTERMEDIATES_MAX: usize = 9;
/// Issuers that are tried in one handshake. Each costs a signature check, and certificates that share a name can form
/// exponentially many paths.
const ISSUERS_TRIED_MAX: usize = 100;

/// The trusted certificates, by subject.
#[derive(Debug)]
pub struct TrustStore {
    by_subject: BTreeMap<Name, Vec<CertificateDer<'static>>>,
    pub algorithms: Algorithms,
}

impl TrustStore {
    /// Leaves out certificates that cannot be parsed.
    pub fn new(trusted: Vec<CertificateDer<'static>>, algorithms: Algorithms) -> Self {
        let mut by_subject = BTreeMap::<_, Vec<_>>::new();
        for encoded in trusted {
            if let Some(subject) = Certificate::parse(&encoded).map(|parsed| parsed.subject) {
                by_subject.entry(subject).or_default().push(encoded);
            }
        }
        Self { by_subject, algorithms }
    }

    pub fn certificates(&self) -> impl Iterator<Item = Certificate<'_>> {
        self.by_subject.values().flatten().filter_map(|encoded| Certificate::parse(encoded))
    }

    /// Checks that a trusted certificate may issue others. Java lets every certificate of version 1 issue. Only a
    /// self-signed one does here, because `openssl x509 -req` gives that version to ordinary clients.
    pub fn check_anchor(&self, trusted: &Certificate) -> Result<(), Rejection> {
        let is_self_signed = || {
            trusted.is_self_issued()
                && self.algorithms.verify_certificate(trusted.x509.public_key(), &trusted.x509)
                    != Err(SignatureError::Mismatch)
        };
        if trusted.predates_extensions() && is_self_signed() { Ok(()) } else { trusted.check_authority().map(drop) }
    }

    /// Checks the peer's `own` certificate. `presented` are the others that it sent, in any order. `now` is in seconds
    /// since 1970; the caller has checked `own` against it.
    pub fn verify(
        &self,
        own: &Certificate,
        presented: &[CertificateDer<'_>],
        purpose: Purpose,
        now: i64,
    ) -> Result<(), Rejection> {
        if self.named(&own.subject).iter().any(|trusted| **trusted == *own.x509.as_raw()) {
            return Ok(());
        }
        let presented: Vec<_> = presented.iter().filter_map(|encoded| Certificate::parse(encoded)).collect();
        let mut search = Search {
            store: self,
            presented: &presented,
            now,
            issuers_left: ISSUERS_TRIED_MAX,
            comparisons_left: COMPARISONS_MAX,
            failure: None,
        };
        if search.extend(&mut vec![own]) {
            return own.check_purpose(purpose);
        }
        Err(search.failure.map_or_else(|| unknown_issuer(own), |(_, rejection)| rejection))
    }

    fn named(&self, subject: &Name) -> &[CertificateDer<'static>] {
        self.by_subject.get(subject).map(Vec::as_slice).unwrap_or_default()
    }
}

/// How far an attempt got. The error reports the first attempt that got furthest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Progress {
    NoIssuer,
    IssuerByName,
    LimitReached,
    WholePath,
}

/// A depth-first search for a valid path.
struct Search<'a> {
    store: &'a TrustStore,
    presented: &'a [Certificate<'a>],
    now: i64,
    issuers_left: usize,
    comparisons_left: usize,
    failure: Option<(Progress, Rejection)>,
}

impl<'a> Search<'a> {
    /// Whether `path`, which begins with the peer's own certificate, can be continued to a valid one.
    fn extend(&mut self, path: &mut Vec<&'a Certificate<'a>>) -> bool {
        let Some(&last) = path.last() else { return false };
        for anchor in self.store.named(&last.issuer) {
            if !self.may_try_issuer(last) {
                return false;
            }
            if let Some(anchor) = Certificate::parse(anchor).filter(|anchor| self.has_signed(anchor, last)) {
                match self.store.check_anchor(&anchor).and_then(|()| self.validate(path, &anchor)) {
                    Ok(()) => return true,
                    Err(rejection) => self.fail(Progress::WholePath, || rejection),
                }
            }
        }
        for issuer in self.presented.iter().filter(|issuer| issuer.subject == last.issuer) {
            if path.iter().any(|below| below.x509.as_raw() == issuer.x509.as_raw()) {
                continue;
            }
            if !self.may_try_issuer(last) {
                return false;
            }
            if path.len() > INTERMEDIATES_MAX {
                let reason = format!("is in a chain of more than {INTERMEDIATES_MAX} intermediate certificates");
                self.fail(Progress::LimitReached, || last.rejected(&reason));
            } else if self.has_signed(issuer, last) {
                path.push(issuer);
                if self.extend(path) {
                    return true;
                }
                path.pop();
            }
        }
        self.fail(Progress::NoIssuer, || unknown_issuer(last));
        false
    }

    fn fail(&mut self, progress: Progress, rejection: impl FnOnce() -> Rejection) {
        if self.failure.as_ref().is_none_or(|(furthest, _)| progress > *furthest) {
            self.failure = Some((progress, rejection()));
        }
    }

    fn may_try_issuer(&mut self, of: &Certificate) -> bool {
        if self.issuers_left == 0 {
            let reason =
                || of.rejected(&format!("has no valid path among the first {ISSUERS_TRIED_MAX} issuers tried"));
            self.fail(Progress::LimitReached, reason);
            return false;
        }
        self.issuers_left -= 1;
        true
    }

    fn has_signed(&mut self, issuer: &Certificate, issued: &Certificate) -> bool {
        let Err(error) = self.store.algorithms.verify_certificate(issuer.x509.public_key(), &issued.x509) else {
            return true;
        };
        self.fail(Progress::IssuerByName, || match error {
            SignatureError::Mismatch => {
                let issuer = Rejection::quote_name(issuer.x509.subject());
                let reason =
                    format!("is not signed by the known authority {issuer}, but by another key with that name");
                issued.rejected(&reason).of_kind(RejectionKind::Untrusted)
            }
            SignatureError::UnsupportedAlgorithm => {
                let algorithm = Rejection::quote(&issued.x509.signature_algorithm.algorithm.to_id_string());
                issued.rejected(&format!(
                    "is signed with the unsupported algorithm {algorithm}: the hash must be SHA-256, SHA-384 or SHA-512"
                ))
            }
            SignatureError::UnsupportedKey => unsupported_key(&issuer.x509),
        });
        false
    }

    /// Everything but the signatures, which the search has checked.
    fn validate(&mut self, path: &[&Certificate], anchor: &Certificate) -> Result<(), Rejection> {
        let mut authorities_below = 0;
        for (depth, certificate) in path.iter().enumerate() {
            certificate.check_form()?;
            if depth == 0 {
                continue;
            }
            certificate.check_validity(self.now)?;
            if let Some(allowed) = certificate.check_authority()?.filter(|allowed| authorities_below > *allowed) {
                let reason = format!("has a path length of {allowed}, and more authorities than that below it");
                return Err(certificate.rejected(&reason));
            }
            authorities_below += u32::from(!certificate.is_self_issued());
        }
        self.check_names(path, anchor)?;
        policies::check(path)
    }

    /// Java ignores the name constraints of a trust anchor. Here they bind the names that a certificate lists, but not
    /// those that its subject implies: a common name such as `alice` need not lie in a permitted domain.
    fn check_names(&mut self, path: &[&Certificate], anchor: &Certificate) -> Result<(), Rejection> {
        let mut above = Vec::from_iter(NameConstraints::of(anchor)?.map(|constraints| (constraints, false)));
        for (depth, certificate) in path.iter().enumerate().rev() {
            if !above.is_empty() && (depth == 0 || !certificate.is_self_issued()) {
                let names = Names::of(certificate)?;
                for (constraints, with_implied) in &above {
                    constraints.check(&names, *with_implied, &mut self.comparisons_left)?;
                }
            }
            if depth > 0 {
                above.extend(NameConstraints::of(certificate)?.map(|constraints| (constraints, true)));
            }
        }
        Ok(())
    }
}

fn unknown_issuer(certificate: &Certificate) -> Rejection {
    let reason = match certificate.is_self_issued() {
        true => "is self-signed and not in the trust store".to_owned(),
        false => {
            format!(
                "is issued by {}, which is not in the trust store",
                Rejection::quote_name(certificate.x509.issuer())
            )
        }
    };
    certificate.rejected(&reason).of_kind(RejectionKind::Untrusted)
}

pub fn unsupported_key(certificate: &x509_parser::prelude::X509Certificate) -> Rejection {
    Rejection::new(certificate, &format!("has an unsupported key: it must be {SUPPORTED_KEYS}"))
}
