//! Scenarios over whole logs on a real file system.

mod aborted;
mod append;
mod evidence;
mod faults;
mod flush;
mod formats;
mod gaps;
mod java;
mod lost_ids;
pub(crate) mod many;
mod mend;
mod model;
mod producer_budget;
mod read;
mod recovery;
mod recreate;
mod removal;
mod retention;
mod stray_logs;
mod tiered;
mod truncate;
