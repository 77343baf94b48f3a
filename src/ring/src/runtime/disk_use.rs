//! Lets the checks for hung disks sleep while no disk is used.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Mutex, PoisonError};

static IS_AWAITED: AtomicBool = AtomicBool::new(false);
static SENDERS: Mutex<Vec<Box<dyn Send>>> = Mutex::new(Vec::new());

/// Drops `sender`, which wakes its receiver, when any disk is next used. A use that begins at the same moment may be missed.
pub fn drop_at_next_disk_use(sender: impl Send + 'static) {
    // Simulated nodes share the process, so their checks never pause.
    if crate::sim::is_active() {
        return;
    }
    let mut senders = SENDERS.lock().unwrap_or_else(PoisonError::into_inner);
    senders.push(Box::new(sender));
    IS_AWAITED.store(true, Relaxed);
}

#[inline]
pub(crate) fn note_disk_use() {
    if IS_AWAITED.load(Relaxed) {
        let mut senders = SENDERS.lock().unwrap_or_else(PoisonError::into_inner);
        IS_AWAITED.store(false, Relaxed);
        senders.clear();
    }
}
