//! What a core does for its logs beside requests: writing, flushing, retention, compaction, checkpoints, open files.

mod backup;
mod cleanable;
pub(super) mod cleaner;
mod cohort;
mod copied_segments;
pub(super) mod disk_full;
pub mod fill_rates;
pub(super) mod flush;
pub(super) mod housekeeping;
pub(super) mod index_repair;
pub(super) mod journal;
pub mod log_start;
pub(super) mod metadata_snapshots;
pub(super) mod open_files;
pub(super) mod recovery_hold;
pub(super) mod retention;
pub mod stray_logs;
pub(super) mod stray_room;
mod token_expiry;
pub mod tombstones;
mod write_batch;
mod write_slots;

pub use backup::{BackupError, stage_backup};
pub use disk_full::{hold_reserves, release_reserves};
pub use flush::flush_dirty;
pub use housekeeping::expire_producers;
pub use index_repair::repair_damaged_indexes;
pub use open_files::files_are_scarce;
pub use retention::enforce_retention;
pub use token_expiry::sweep_delegation_tokens;

/// The parts of it on one core.
#[derive(Default)]
pub struct Maintenance {
    pub(super) flusher: flush::Flusher,
    journals: journal::Journals,
    /// Writes the checkpoint files.
    pub checkpoints: housekeeping::Checkpoints,
    /// Keeps the logs within the budget for open files.
    pub open_files: open_files::OpenFiles,
    /// Compacts logs.
    pub cleaner: cleaner::Cleaner,
    pub(super) full_disks: disk_full::FullDisks,
    pub(super) metadata_snapshots: metadata_snapshots::MetadataSnapshots,
    stray_logs: stray_logs::Wakeup,
    backup: backup::Backup,
}
