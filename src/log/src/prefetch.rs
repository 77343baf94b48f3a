//! What an append will touch behind the pointers of a log: see [`corelog_ring::prefetch`].

use super::core::Log;
use corelog_base::ProducerId;
use corelog_ring::prefetch;

impl Log {
    /// The first level.
    #[inline]
    pub fn prefetch_end(&self) {
        prefetch::value(self.active());
        self.epochs.prefetch();
        self.hints.prefetch();
        self.suspects.prefetch();
    }

    /// The second level.
    #[inline]
    pub fn prefetch_files_and_producer(&self, producer: Option<ProducerId>) {
        let active = self.active();
        active.file.iter().for_each(|file| file.prefetch());
        prefetch::next_slot(active.offset_index.tail());
        prefetch::next_slot(active.time_index.tail());
        if let Some(entry) = producer.and_then(|producer| self.producers.get(producer)) {
            prefetch::value(entry);
        }
    }
}
