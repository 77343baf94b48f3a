//! The remote segments that were missing or damaged when they were read. Their readers turn to an overlapping one, if any,
//! and a replica that still has their records uploads them again.
//!
//! A restore can record a duplicate upload that the store's former owner then deletes.

use corelog_base::{Instant, Offset, TopicIdPartition, Uuid};
use corelog_remote_log::{Lineage, Span};
use corelog_remote_storage::{ErrorKind, StorageError};
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

const SEGMENTS_MAX: usize = 1024;

/// The latest failure is last.
#[derive(Default)]
pub(super) struct UnreadableSegments(Mutex<Vec<Uuid>>);

impl UnreadableSegments {
    pub fn note(&self, segment: Uuid, error: &StorageError) {
        if matches!(error.kind, ErrorKind::NotFound | ErrorKind::Corrupt) {
            let mut ids = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            ids.retain(|id| *id != segment);
            if ids.len() == SEGMENTS_MAX {
                ids.remove(0);
            }
            ids.push(segment);
        }
    }

    /// Looks at [`Lineage::readable_chain`].
    pub fn with_chain<'a, R>(
        &self,
        lineage: Lineage<'a>,
        offset: Offset,
        look: impl FnOnce(&mut dyn Iterator<Item = Span<'a>>) -> R,
    ) -> R {
        // A copy, because all cores scan at once.
        let failed = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        look(&mut lineage.readable_chain(offset, &failed))
    }

    pub fn avoid<'a>(&self, lineage: Lineage<'a>, span: Span<'a>) -> Span<'a> {
        lineage.avoiding(span, &self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// The led partitions with offsets that a listing of the store has not found, and from when on consumers skip those.
#[derive(Default)]
pub(super) struct ConfirmedGaps(Mutex<BTreeMap<TopicIdPartition, Instant>>);

impl ConfirmedGaps {
    pub fn deadlines(&self) -> MutexGuard<'_, BTreeMap<TopicIdPartition, Instant>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn may_skip(&self, id: &TopicIdPartition, now: Instant) -> bool {
        self.deadlines().get(id).is_some_and(|deadline| *deadline <= now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_failures_are_kept_and_a_busy_store_is_none() {
        let (segments, id) = (UnreadableSegments::default(), |number: usize| Uuid((number as u128).to_be_bytes()));
        for number in (0..=SEGMENTS_MAX).chain([1]) {
            segments.note(id(number), &StorageError::new(ErrorKind::NotFound, ""));
        }
        segments.note(id(0), &StorageError::new(ErrorKind::Busy, ""));
        assert_eq!(*segments.0.lock().unwrap(), Vec::from_iter((2..=SEGMENTS_MAX).chain([1]).map(id)));
    }
}
