//! Tools for configurations, quotas, credentials and ACLs.

pub mod acls;
pub mod client_metrics;
pub mod configs;
pub mod delegation_tokens;
