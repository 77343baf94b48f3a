//! Whether a peer's certificate is trusted (Java's trust manager).
//!
//! rustls decides, but for three kinds of certificates that the web has given up and Kafka clusters are full of: one
//! that is itself in the trust store; one of X.509 version 1, which `openssl x509 -req` makes; and a host name that
//! stands only in the common name.

use super::{certificate, der};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme};
use std::sync::Arc;
use x509_parser::prelude::{GeneralName, ParsedExtension, X509Certificate, X509Version};

/// Intermediate certificates that are looked at above one of version 1.
const INTERMEDIATES_MAX: usize = 6;
/// The names of the authorities have to fit into one handshake message, of which Java takes 32 KiB.
const AUTHORITY_NAMES_BYTES_MAX: usize = 30_000;

/// A trust store, as the verifier of clients or of servers.
#[derive(Debug)]
pub struct Trust {
    trusted: Vec<CertificateDer<'static>>,
    roots: Arc<RootCertStore>,
    /// `None` where no trusted certificate is an authority.
    of_clients: Option<Arc<dyn ClientCertVerifier>>,
    subjects: Vec<DistinguishedName>,
    algorithms: WebPkiSupportedAlgorithms,
    /// A client without a certificate is refused.
    pub requires_client_certificate: bool,
    /// A server's certificate has to name the host that was connected to.
    pub checks_host_name: bool,
}

impl Trust {
    /// Trusts `trusted`, or the system's authorities where there is no trust store.
    pub fn new(trusted: Option<Vec<CertificateDer<'static>>>, provider: &Arc<CryptoProvider>) -> Result<Self, String> {
        let trusted = trusted.unwrap_or_else(|| rustls_native_certs::load_native_certs().certs);
        let parsed = || trusted.iter().filter_map(|encoded| Some((encoded, parse(encoded).ok()?)));
        let mut subjects: Vec<DistinguishedName> =
            parsed().map(|(_, one)| one.subject().as_raw().to_vec().into()).collect();
        if subjects.is_empty() {
            return Err("no certificate is trusted: set ssl.truststore.location".into());
        }
        if subjects.iter().map(|name| name.as_ref().len() + 2).sum::<usize>() > AUTHORITY_NAMES_BYTES_MAX {
            subjects.clear();
        }
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(parsed().filter(|(_, one)| is_anchor(one)).map(|(one, _)| one.clone()));
        let roots = Arc::new(roots);
        Ok(Self {
            of_clients: WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone()).build().ok(),
            algorithms: provider.signature_verification_algorithms,
            trusted,
            roots,
            subjects,
            requires_client_certificate: true,
            checks_host_name: true,
        })
    }

    /// One warning for each trusted certificate that may issue others without being marked as an authority.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        let unmarked = self.trusted.iter().filter(|one| parse(one).is_ok_and(|one| is_anchor(&one) && !one.is_ca()));
        unmarked.filter_map(|one| certificate::CertificateInfo::of(one).ok()).map(|one| {
            format!(
                "the trusted certificate {:?} is self-signed and of X.509 version 1, so its key can issue \
                 certificates for any user; if it belongs to a client, replace it by one with CA:FALSE",
                one.subject
            )
        })
    }

    fn verify(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
        by_rustls: impl FnOnce() -> Result<(), Error>,
    ) -> Result<(), Error> {
        let parsed = parse(own)?;
        check_validity(&parsed, now)?;
        if self.trusted.iter().any(|trusted| **trusted == **own) {
            Ok(())
        } else if parsed.version() == X509Version::V1 && parsed.extensions().is_empty() {
            self.verify_version_1(own, intermediates, now)
        } else {
            by_rustls()
        }
    }

    /// Follows the signatures up to the trust store. Constraints on names or purposes are not evaluated, so an
    /// authority that has any does not count.
    fn verify_version_1(&self, own: &[u8], intermediates: &[CertificateDer<'_>], now: UnixTime) -> Result<(), Error> {
        let mut current = own;
        for below in 0..=INTERMEDIATES_MAX {
            let issuer_name = parse(current)?.issuer().as_raw().to_vec();
            let has_issued = |issuer: &X509Certificate| {
                issuer.subject().as_raw() == issuer_name
                    && matches!(issuer.name_constraints(), Ok(None))
                    && self.has_signed(issuer, current)
            };
            if self.trusted.iter().any(|anchor| parse(anchor).is_ok_and(|it| is_anchor(&it) && has_issued(&it))) {
                return Ok(());
            }
            let next = intermediates.iter().take(INTERMEDIATES_MAX).find(|issuer| {
                parse(issuer)
                    .is_ok_and(|it| may_issue(&it, below) && check_validity(&it, now).is_ok() && has_issued(&it))
            });
            current = next.ok_or(CertificateError::UnknownIssuer)?;
        }
        Err(CertificateError::UnknownIssuer.into())
    }

    fn has_signed(&self, issuer: &X509Certificate, encoded: &[u8]) -> bool {
        let Some(&[signed, algorithm, signature]) = der::children(encoded).as_deref() else { return false };
        let [0, signature @ ..] = signature.content else { return false };
        let mut named = self.algorithms.all.iter().filter(|known| *known.signature_alg_id() == *algorithm.content);
        named.any(|algorithm| is_signature_of(issuer, *algorithm, signed.encoded, signature))
    }

    fn verify_tls12(&self, message: &[u8], own: &[u8], signed: &DigitallySignedStruct) -> Signature {
        let own = parse(own)?;
        let named = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let mut named = named.flat_map(|(_, algorithms)| *algorithms);
        match named.any(|algorithm| is_signature_of(&own, *algorithm, message, signed.signature())) {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }

    fn verify_tls13(&self, message: &[u8], own: &[u8], signed: &DigitallySignedStruct) -> Signature {
        verify_tls13_signature_with_raw_key(message, &parse(own)?.public_key().raw.into(), signed, &self.algorithms)
    }
}

type Signature = Result<HandshakeSignatureValid, Error>;

fn parse(encoded: &[u8]) -> Result<X509Certificate<'_>, Error> {
    certificate::parse(encoded).map_err(|_| CertificateError::BadEncoding.into())
}

fn check_validity(certificate: &X509Certificate, now: UnixTime) -> Result<(), Error> {
    match i64::try_from(now.as_secs()).unwrap_or(i64::MAX) {
        now if now < certificate.validity().not_before.timestamp() => Err(CertificateError::NotValidYet.into()),
        now if now > certificate.validity().not_after.timestamp() => Err(CertificateError::Expired.into()),
        _ => Ok(()),
    }
}

/// Whether a trusted certificate may issue others. Before version 3 a certificate cannot say so, and Java lets each of
/// them issue. Only a root does here: `openssl x509 -req` gives version 1 to ordinary clients.
fn is_anchor(trusted: &X509Certificate) -> bool {
    if trusted.version() != X509Version::V3 && trusted.extensions().is_empty() {
        return trusted.subject().as_raw() == trusted.issuer().as_raw();
    }
    trusted.is_ca() && trusted.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()))
}

/// Whether it is an authority that may have `below` other authorities under it.
fn may_issue(issuer: &X509Certificate, below: usize) -> bool {
    issuer.is_ca()
        && issuer.extensions().iter().all(|extension| match extension.parsed_extension() {
            ParsedExtension::BasicConstraints(basic) => basic.path_len_constraint.is_none_or(|n| below <= n as usize),
            ParsedExtension::KeyUsage(usage) => usage.key_cert_sign(),
            ParsedExtension::ExtendedKeyUsage(usage) => usage.any || (usage.client_auth && usage.server_auth),
            ParsedExtension::ParseError { .. } => false,
            _ => !extension.critical,
        })
}

fn is_signature_of(
    signer: &X509Certificate,
    algorithm: &dyn SignatureVerificationAlgorithm,
    message: &[u8],
    signature: &[u8],
) -> bool {
    let key = signer.public_key();
    let key_type = der::children(key.raw).and_then(|parts| Some(parts.first()?.content));
    key_type == Some(&*algorithm.public_key_alg_id())
        && algorithm.verify_signature(&key.subject_public_key.data, message, signature).is_ok()
}

/// Whether the certificate is one for `host`. As in Java, the common name counts where no DNS name is listed.
pub fn has_name(own: &CertificateDer<'_>, host: &ServerName<'_>) -> Result<(), Error> {
    let parsed = parse(own)?;
    let listed = parsed.subject_alternative_name().map_err(|_| CertificateError::BadEncoding)?;
    let mut listed = listed.iter().flat_map(|names| &names.value.general_names);
    if let ServerName::DnsName(host) = host
        && !listed.any(|name| matches!(name, GeneralName::DNSName(_)))
        && let Some(Ok(name)) = parsed.subject().iter_common_name().last().map(|name| name.as_str())
    {
        let domains = name.strip_prefix("*.").zip(host.as_ref().split_once('.').map(|(_, domain)| domain));
        let (name, host) = domains.unwrap_or((name, host.as_ref()));
        if name.eq_ignore_ascii_case(host) {
            return Ok(());
        }
    }
    verify_server_name(&ParsedCertificate::try_from(own).map_err(|_| CertificateError::NotValidForName)?, host)
}

impl ClientCertVerifier for Trust {
    fn client_auth_mandatory(&self) -> bool {
        self.requires_client_certificate
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify(own, intermediates, now, || {
            let verifier = self.of_clients.as_ref().ok_or(CertificateError::UnknownIssuer)?;
            verifier.verify_client_cert(own, intermediates, now).map(drop)
        })?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer,
        signed: &DigitallySignedStruct,
    ) -> Signature {
        self.verify_tls12(message, own, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer,
        signed: &DigitallySignedStruct,
    ) -> Signature {
        self.verify_tls13(message, own, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify(own, intermediates, now, || {
            let own = ParsedCertificate::try_from(own)?;
            verify_server_cert_signed_by_trust_anchor(&own, &self.roots, intermediates, now, self.algorithms.all)
        })?;
        if self.checks_host_name {
            has_name(own, host)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer,
        signed: &DigitallySignedStruct,
    ) -> Signature {
        self.verify_tls12(message, own, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer,
        signed: &DigitallySignedStruct,
    ) -> Signature {
        self.verify_tls13(message, own, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
