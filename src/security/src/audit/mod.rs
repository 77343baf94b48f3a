//! The audit log (docs/secure/AUDIT.md): one JSON line per refused request, failed login and administrative change.

mod entry;
mod log;
mod open;

pub use entry::{Actor, Entry, Event};
pub use log::{AuditCounts, AuditLog};
pub use open::{AuditError, is_enabled, open};
