//! The last step of a move between log directories: the log goes on in its complete copy.

use super::Partition;
use corelog_log::LogDir;

impl Partition {
    /// While writes are held, batches are accepted and wait; nothing is lost. Mark the partition dirty when they go on.
    pub fn hold_writes(&self, hold: bool) {
        self.held.set(hold);
    }

    /// Follows `Log::begin_move`. Without a `target` the log stays where it is.
    pub fn end_move(&self, target: Option<&LogDir>) {
        self.with_log(|log| log.end_move(target));
        self.replaced.notify();
        self.stored();
    }
}
