//! One partition's log on disk: Kafka's segment files, byte for byte.
//!
//! A [`Log`] has one owner (its partition's shard); nothing in it blocks. Appending is two steps:
//!
//! 1. `check` validates, and `append_checked` assigns offsets and queues: the batch is *accepted*.
//! 2. `take_write` hands out everything queued as one [`WriteJob`] (one is in flight per log); the shard awaits
//!    `job.run()` without holding the log, then gives the job back to `complete_write`: the batches are *written*
//!    (in the page cache, readable). `begin_flush` / `complete_flush` make them *flushed* (on the device).
//!    The [`journal`] makes them durable sooner.
//!
//! ```text
//! start <= flushed <= written <= accepted
//! ```
//!
//! What has to look into files is split the same way: `read` and the look-ups by timestamp return an owned object
//! whose async `run` borrows nothing, so that nobody holds the log across an await.
//! `docs/internals/STORAGE.md` has the states and the recovery, `docs/internals/STORAGE_FORMAT.md` the files.

pub mod aborted;
pub mod append;
pub mod backup;
mod check;
pub mod checkpoint;
mod checkpoint_table;
pub mod cleaner;
pub mod close;
pub mod config;
pub mod core;
pub mod deleted;
pub mod dir;
pub mod dirs;
mod effort;
pub mod epochs;
pub mod error;
pub mod files;
pub mod flush;
mod follower;
mod found;
pub mod future;
pub mod health;
mod hints;
pub mod index;
pub mod journal;
pub mod loss;
pub mod mend;
pub mod names;
mod open;
mod opened_logs;
mod places;
mod prefetch;
mod produced;
pub mod producers;
pub mod progress;
mod queue;
mod range;
pub mod read;
mod rebuild;
mod recent_batches;
mod record_checks;
pub mod recover;
pub mod replace;
pub mod reserve;
pub mod retention;
mod scan;
mod schema_uses;
mod segment;
mod shut;
pub mod snapshot;
#[cfg(any(test, feature = "test-support"))]
pub mod test_support;
#[cfg(test)]
mod tests;
pub mod tiered;
pub mod timestamp;
mod truncate;
pub mod txn_index;
mod txn_rebuild;
pub mod upload;
mod validate;
mod verification;
mod walk;
pub mod write;

pub use aborted::AbortedLookup;
pub use append::{AppendInfo, AppendOrigin};
pub use check::{Check, Checked};
pub use close::Closed;
pub use config::{CompressionChoice, LogConfig, TieredConfig, TimestampType};
pub use core::Log;
pub use dir::{LogDir, LogDirError};
pub use dirs::{LogDirs, Wanted};
pub use epochs::EpochEnd;
pub use error::{AppendError, FaultKind, ReadError, RecordFault, WriteError};
pub use flush::FlushJob;
pub use follower::FetchedBatches;
pub use prefetch::Access;
pub use produced::check_produced;
pub use producers::FirstSequence;
pub use range::FileRange;
pub use read::{Read, ReadLookup, ReadPlan};
pub use recover::{Recovery, UnrecoveredLog};
pub use schema_uses::SchemaUse;
pub use timestamp::{TimestampLookup, TimestampOffset};
pub use truncate::Truncation;
pub use validate::Refusal;
pub use verification::{Guard, Seen, Verification};
pub use write::{WriteJob, Written};
