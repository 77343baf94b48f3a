//! How fast the disks fill. Samples go with work that writes cause anyway, so an idle node takes none.

use corelog_cluster::health::disk_space::FillRate;
use corelog_ring::{clock, fs};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// By log directory. The lock is never held during a call to a disk.
#[derive(Default)]
pub struct FillRates(Mutex<BTreeMap<PathBuf, FillRate>>);

impl FillRates {
    /// Blocking.
    pub fn sample(&self, dir: &Path) {
        if let Ok((free, _)) = fs::free_and_total_bytes(dir) {
            let mut rates = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            rates.entry(dir.to_owned()).or_default().add(clock::mono(), free);
        }
    }

    /// See [`FillRate::full_in`].
    pub fn full_in(&self, dir: &Path, free_bytes: u64) -> Option<Duration> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get(dir)?.full_in(clock::mono(), free_bytes)
    }
}
