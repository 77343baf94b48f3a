//! Client quotas (KIP-13, 55, 124, 219, 599, 612): how much a user, a client id or an address may use. Quotas and the
//! time go in, throttle times come out. `api::throttle` charges requests and `network` pauses connections.

mod bucket;
mod mutation;
mod registry;
mod replication;
mod rules;
#[cfg(test)]
mod tests;

pub use bucket::{Bucket, QuotaWindow};
pub use mutation::MutationQuota;
pub use registry::{BucketUsage, ClientBuckets, QuotaRegistry, QuotaUsage};
pub use replication::ReplicationQuota;
pub use rules::{QuotaRules, QuotaType};
