//! TLS by Kafka's `ssl.*` keys (docs/security/TLS.md): key and trust stores in, rustls configurations and
//! principals out.
//! Loading reads files and blocks.

mod certificate;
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
mod suites;
#[cfg(test)]
mod tests;
mod trust;

pub use certificate::CertificateInfo;
pub use client::client_config;
pub use failure::{TlsError, advice};
pub use listeners::TlsListeners;
pub use server::ServerTls;
pub(super) use stores::fingerprint;
pub use stores::parse as parse_store;
pub use trust::Trust;
