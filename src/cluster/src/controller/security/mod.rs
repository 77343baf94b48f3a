//! ACLs, SCRAM credentials, delegation tokens and client quotas.

pub mod acls;
pub mod client_quotas;
pub mod delegation_tokens;
pub mod scram;
