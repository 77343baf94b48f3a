//! What a core does for its logs beside requests: writing, flushing, retention, compaction, checkpoints, open files.

mod backup;
pub(super) mod cleaner;
pub(super) mod disk_full;
pub(super) mod flush;
pub(super) mod housekeeping;
pub(super) mod index_repair;
pub(super) mod metadata_snapshots;
pub(super) mod open_files;
pub(super) mod retention;
mod token_expiry;

use crate::partition::Partition;
use corelog_base::TopicIdPartition;
use corelog_base::local::Event;
use std::cell::{Cell, RefCell};
use std::collections::HashSet;
use std::rc::Rc;

/// The state of it on one core.
#[derive(Default)]
pub(super) struct Maintenance {
    /// Partitions that accepted something which is not written yet.
    pub(super) dirty: RefCell<Vec<Rc<Partition>>>,
    pub(super) dirty_event: Event,
    /// Partitions whose writes wait until a backup has captured all logs.
    paused_for_backup: RefCell<Vec<Rc<Partition>>>,
    /// Partitions in which producers may be waiting.
    swept: RefCell<Vec<TopicIdPartition>>,
    pub(super) checkpointing: Cell<bool>,
    pub(super) open_files: open_files::OpenFiles,
    pub(super) cleaner: cleaner::Cleaner,
    pub(super) metadata_snapshots: metadata_snapshots::MetadataSnapshots,
    /// Wakes throttled work on logs, whose end a removal waits for.
    pub(super) replicas_removed: Event,
    /// Of the offline partitions those for whose logs there was no space.
    pub(super) without_space: RefCell<HashSet<TopicIdPartition>>,
}
