//! `controller_mutation_rate` as one request sees it (`ControllerMutationQuota`; KIP-599).

use super::Bucket;
use corelog_base::Instant;
use std::sync::Arc;

/// Decides whether a request may create or delete partitions.
#[derive(Clone, Debug)]
pub enum MutationQuota {
    /// No quota applies.
    Unlimited,
    /// Refuses while the bucket is in debt at the time of the request.
    Strict(Arc<Bucket>, Instant),
    /// For versions that do not know THROTTLING_QUOTA_EXCEEDED: admits everything, and the client is paused afterwards.
    Permissive(Arc<Bucket>, Instant),
}

impl MutationQuota {
    /// Charges the partitions of one topic; false if it is refused. A topic larger than the bucket is admitted too.
    pub fn admit(&self, partitions: usize) -> bool {
        match self {
            Self::Unlimited => true,
            Self::Strict(bucket, now) if !bucket.throttle_time(*now).is_zero() => false,
            Self::Strict(bucket, now) | Self::Permissive(bucket, now) => {
                bucket.charge(partitions as u64, *now);
                true
            }
        }
    }
}
