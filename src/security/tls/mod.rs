//! TLS by Kafka's `ssl.*` keys: key stores and trust stores in, rustls configurations and principals out (docs/TLS.md).
//! Loading reads files and blocks.

mod certificate;
mod client;
mod der;
mod jks;
mod keys;
mod listeners;
mod pem;
mod principal_rules;
mod server;
mod stores;
mod suites;
#[cfg(test)]
mod tests;
mod trust;

pub use certificate::CertificateInfo;
pub use client::{advice, client_config};
pub use listeners::TlsListeners;
pub use server::ServerTls;
pub(super) use stores::fingerprint;
