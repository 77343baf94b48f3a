//! Creating and deleting topics, and placing their replicas.

pub mod auto_create;
pub mod create_partitions;
pub mod create_topics;
pub mod delete_topics;
pub mod placement;
mod striping;
mod topic_config;

use super::Refusal;
use corelog_base::ErrorCode;
use corelog_security::quota::MutationQuota;

/// Charges the partitions that one topic gains or loses.
fn charge(quota: &MutationQuota, partitions: usize) -> Result<(), Refusal> {
    if quota.admit(partitions) {
        return Ok(());
    }
    Err(Refusal::new(ErrorCode::ThrottlingQuotaExceeded, "The throttling quota has been exceeded."))
}
