//! What an operation will touch behind the pointers of a log: see [`corelog_ring::prefetch`].

use crate::core::Log;
use corelog_base::ProducerId;
use corelog_record::BatchHeader;
use corelog_ring::prefetch;

/// What is about to be done with a log.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// A batch is accepted, of this producer if it is idempotent.
    Append(Option<ProducerId>),
    /// The accepted batches are written.
    Write,
    /// Its end is read.
    Read,
    /// A follower's progress is recorded, and its end is read for that follower.
    FollowerRead,
}

impl Access {
    /// For the first batch of `records`.
    #[inline]
    pub fn append_of(records: &[u8]) -> Self {
        Self::Append(BatchHeader::of(records).filter(|it| it.has_producer()).map(BatchHeader::producer_id))
    }
}

impl Log {
    /// The first level.
    #[inline]
    pub fn prefetch_end(&self, access: Access) {
        prefetch::value(self.active());
        match access {
            Access::Append(_) => self.epochs.prefetch(),
            Access::Write => {
                self.queue.front().into_iter().for_each(prefetch::value);
                self.hints.prefetch();
            }
            Access::Read => {
                self.hints.prefetch();
                self.suspects.prefetch();
            }
            Access::FollowerRead => {
                self.epochs.prefetch();
                self.hints.prefetch();
                self.suspects.prefetch();
            }
        }
    }

    /// The second level.
    #[inline]
    pub fn prefetch_files_and_producer(&self, access: Access) {
        if let Access::Append(producer) = access {
            return producer.and_then(|producer| self.producers.get(producer)).into_iter().for_each(prefetch::value);
        }
        let active = self.active();
        active.file.iter().for_each(|file| file.prefetch());
        if access == Access::Write {
            prefetch::next_slot(active.offset_index.tail());
            prefetch::next_slot(active.time_index.tail());
        }
    }
}
