//! Committed offsets: committing, fetching, deleting, expiring, and those in transactions.

mod admission;
pub(super) mod bound;
pub(super) mod commit;
pub(super) mod committed;
pub(super) mod deleted_topics;
pub(super) mod expiry;
pub(super) mod fetch;
pub(super) mod offset_delete;
pub(super) mod open_transactions;
mod small_map;
mod topic_ids;
pub(super) mod transactions;

pub use admission::Reserved;
