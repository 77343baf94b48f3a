//! TLS by Kafka's `ssl.*` keys (docs/secure/TLS.md): key and trust stores in, rustls configurations and
//! principals out.
//! Loading reads files and blocks.

mod certificate;
pub(crate) mod cipher;
mod client;
mod der;
mod distinguished_name;
mod failure;
mod host_name;
mod jks;
mod keys;
mod listeners;
mod path;
mod pbe;
mod pem;
mod pkcs12;
mod principal_rules;
mod server;
mod signature;
mod stores;
pub(crate) mod suites;
#[cfg(test)]
mod tests;
mod trust;

pub use certificate::{CertificateInfo, MalformedCertificate};
pub use client::{ClientTlsError, client_config};
pub use failure::{TlsError, advice};
pub use listeners::{ListenerTlsError, TlsListeners};
pub use server::{MissingTrustStore, ServerTls, unsupported};
pub(super) use stores::fingerprint;
pub use stores::{StoreFormatError, parse as parse_store};
pub use trust::{NoTrustedCertificate, Trust};
