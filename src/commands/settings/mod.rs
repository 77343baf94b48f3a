//! Tools for configurations, quotas, credentials and ACLs.

pub mod acls;
pub mod configs;
pub mod delegation_tokens;
