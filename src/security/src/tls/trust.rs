//! Whether a peer's certificate is trusted (Java's trust manager), as the verifier that rustls calls.

use super::failure::Rejection;
use super::path::{self, Certificate, Purpose, TrustStore};
use super::signature::{Algorithms, SignatureError};
use super::{certificate, host_name};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use std::time::Duration;

/// The names of the authorities have to fit into one handshake message, of which Java takes 32 KiB.
const AUTHORITY_NAMES_BYTES_MAX: usize = 30_000;

/// A trust store, as the verifier of clients or of servers.
#[derive(Debug)]
pub struct Trust {
    store: TrustStore,
    /// No trust store is configured, and `store` holds the system's authorities.
    is_system_store: bool,
    /// Sent to clients, which choose their certificate by it.
    subjects: Vec<DistinguishedName>,
    /// A client without a certificate is refused.
    pub requires_client_certificate: bool,
    /// A server's certificate has to name the host that was connected to.
    pub checks_host_name: bool,
}

/// The trust store, or the system, has no usable certificate.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("no certificate is trusted: set ssl.truststore.location")]
pub struct NoTrustedCertificate;

impl Trust {
    /// Trusts `trusted`, or the system's authorities where there is no trust store.
    pub fn new(
        trusted: Option<Vec<CertificateDer<'static>>>,
        provider: &CryptoProvider,
    ) -> Result<Self, NoTrustedCertificate> {
        let is_system_store = trusted.is_none();
        let trusted = trusted.unwrap_or_else(|| rustls_native_certs::load_native_certs().certs);
        let store = TrustStore::new(trusted, Algorithms(provider.signature_verification_algorithms));
        let mut subjects: Vec<DistinguishedName> =
            store.certificates().map(|one| one.x509.subject().as_raw().to_vec().into()).collect();
        if subjects.is_empty() {
            return Err(NoTrustedCertificate);
        }
        if subjects.iter().map(|name| name.as_ref().len() + 2).sum::<usize>() > AUTHORITY_NAMES_BYTES_MAX {
            subjects.clear();
        }
        Ok(Self { store, is_system_store, subjects, requires_client_certificate: true, checks_host_name: true })
    }

    /// One warning for each trusted certificate that may issue others without being marked as an authority.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        let is_unmarked = |one: &Certificate| one.predates_extensions() && self.store.check_anchor(one).is_ok();
        self.store.certificates().filter(is_unmarked).map(|one| {
            format!(
                "the trusted certificate {} is self-signed and of X.509 version 1, so its key can issue \
                 certificates for any user; if it belongs to a client, replace it by one with CA:FALSE",
                Rejection::quote_name(one.x509.subject())
            )
        })
    }

    fn verify<'a>(
        &self,
        own: &'a CertificateDer<'_>,
        presented: &[CertificateDer<'_>],
        purpose: Purpose,
        now: UnixTime,
    ) -> Result<Certificate<'a>, Error> {
        let own = Certificate::parse(own).ok_or(CertificateError::BadEncoding)?;
        check_validity(&own, now)?;
        let verdict = self.store.verify(&own, presented, purpose, now.as_secs().cast_signed());
        verdict.map_err(|rejection| if self.is_system_store { rejection.without_trust_store() } else { rejection })?;
        Ok(own)
    }

    fn verify_handshake(
        &self,
        message: &[u8],
        own: &[u8],
        signed: &DigitallySignedStruct,
        is_tls13: bool,
    ) -> Signature {
        let own = certificate::parse(own).map_err(|_| CertificateError::BadEncoding)?;
        let rejection = match self.store.algorithms.verify_handshake(own.public_key(), message, signed, is_tls13) {
            Ok(()) => return Ok(HandshakeSignatureValid::assertion()),
            Err(SignatureError::Mismatch) => Rejection::new(&own, "does not match the key that signed the handshake"),
            Err(SignatureError::UnsupportedAlgorithm) => {
                Rejection::new(&own, "came with a handshake signature whose algorithm was not offered")
            }
            Err(SignatureError::UnsupportedKey) => path::unsupported_key(&own),
        };
        Err(rejection.into())
    }
}

type Signature = Result<HandshakeSignatureValid, Error>;

/// These errors of rustls tell the peer by their alert that its own certificate has expired.
fn check_validity(own: &Certificate, time: UnixTime) -> Result<(), CertificateError> {
    let validity = own.x509.validity();
    let [not_before, not_after] = [validity.not_before, validity.not_after]
        .map(|at| UnixTime::since_unix_epoch(Duration::from_secs(at.timestamp().try_into().unwrap_or(0))));
    match time {
        _ if time < not_before => Err(CertificateError::NotValidYetContext { time, not_before }),
        _ if time > not_after => Err(CertificateError::ExpiredContext { time, not_after }),
        _ => Ok(()),
    }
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
        self.verify(own, intermediates, Purpose::Client, now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer,
        signed: &DigitallySignedStruct,
    ) -> Signature {
        self.verify_handshake(message, own, signed, false)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer,
        signed: &DigitallySignedStruct,
    ) -> Signature {
        self.verify_handshake(message, own, signed, true)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.store.algorithms.schemes()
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
        let own = self.verify(own, intermediates, Purpose::Server, now)?;
        if self.checks_host_name {
            host_name::check(&own.x509, host)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer,
        signed: &DigitallySignedStruct,
    ) -> Signature {
        self.verify_handshake(message, own, signed, false)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer,
        signed: &DigitallySignedStruct,
    ) -> Signature {
        self.verify_handshake(message, own, signed, true)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.store.algorithms.schemes()
    }
}
