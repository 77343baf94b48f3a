//! What the store has done since the start.

use crate::error::StorageError;
use crate::executor::lock;
use corelog_base::TimestampMs;
use std::sync::Mutex;

/// A request counts once, however often it was retried.
#[derive(Clone, Debug, Default)]
pub struct StorageStats {
    pub get_requests: u64,
    pub put_requests: u64,
    pub delete_requests: u64,
    pub list_requests: u64,
    pub failed_requests: u64,
    pub downloaded_bytes: u64,
    pub uploaded_bytes: u64,
    /// The bytes of batches that reads returned.
    pub served_bytes: u64,
    pub cache_hits: u64,
    pub cache_misses: u64,
    pub cache_bytes: u64,
    pub cache_capacity_bytes: u64,
    pub pending_reads: u64,
    /// The part of the turns for downloads that is free, from 0 to 1.
    pub idle_read_ratio: f64,
    pub last_error: Option<(TimestampMs, StorageError)>,
    pub last_success: Option<TimestampMs>,
}

#[derive(Default)]
pub(crate) struct Counters(Mutex<StorageStats>);

impl Counters {
    pub fn update(&self, change: impl FnOnce(&mut StorageStats)) {
        change(&mut lock(&self.0));
    }

    pub fn snapshot(&self) -> StorageStats {
        lock(&self.0).clone()
    }
}
