//! A member's replicas that cannot do their job: finding them, and repairing them on their core.
//! `node::member::repairs` says when. See docs/recover/UNHEALTHY_REPLICAS.md.

mod decisions;
mod detection;
mod faults;
mod holes;
mod orders;
mod steps;

pub use super::replication::repair_fetch::{read_for_repair, repair_addressee};
pub use detection::verify_suspects;
pub(super) use detection::{close_broken, close_inconsistent, note_opened, note_unopened};
pub use faults::{FaultRecord, ReplicaFaults, set_fault};
pub use orders::{OrderError, ReplicaOrder, perform_order};
pub use steps::{offer_for_comparison, repair};
