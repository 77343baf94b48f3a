//! A core's part of security: logins, certificates, signing keys, quotas and connection limits.

pub mod authentication;
pub(super) mod certificates;
pub mod connection_limits;
pub(super) mod quotas;
pub(super) mod signing_keys;

pub use certificates::{load_certificates, reload_certificates};
pub use signing_keys::reload_signing_keys;
