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

pub mod appending;
pub mod backup;
pub mod cleaner;
pub mod close;
pub mod config;
pub mod core;
pub mod directories;
pub mod error;
pub mod format;
pub mod gaps;
mod invariants;
pub mod journal;
mod prefetch;
pub mod producers;
pub mod reading;
pub mod recovery;
pub mod removal;
mod segment;
#[cfg(any(test, feature = "test-support"))]
pub mod test_support;
#[cfg(test)]
mod tests;
pub mod tiered;

pub use appending::append::{AppendInfo, AppendOrigin};
pub use appending::check::{Check, Checked};
pub use appending::flush::FlushJob;
pub use appending::follower::FetchedBatches;
pub use appending::produced::check_produced;
pub use appending::schema_uses::SchemaUse;
pub use appending::validate::Refusal;
pub use appending::verification::{Guard, Seen, Verification};
pub use appending::write::Written;
pub use appending::write_job::WriteJob;
pub use close::Closed;
pub use config::{CompressionChoice, LogConfig, TieredConfig, TimestampType};
pub use core::Log;
pub use directories::dir::{LogDir, LogDirError};
pub use directories::dirs::{LogDirs, Wanted};
pub use error::{AppendError, FaultKind, ReadError, RecordFault, WriteError};
pub use format::epochs::EpochEnd;
pub use prefetch::Access;
pub use producers::FirstSequence;
pub use reading::aborted::AbortedLookup;
pub use reading::range::FileRange;
pub use reading::read::{Read, ReadLookup, ReadPlan};
pub use reading::timestamp::{TimestampLookup, TimestampOffset};
pub use recovery::recover::{Recovery, UnrecoveredLog};
pub use removal::truncate::Truncation;
