//! What holds for a log after every change.

use crate::core::Log;
use corelog_base::invariants::{self, ENTRIES_CHECKED_MAX, Violation, require};

impl Log {
    fn invariants(&self) -> Result<(), Violation> {
        let (written, end) = (self.written_offset(), self.end_offset());
        require(
            self.start <= self.flushed && self.flushed <= written && written <= end,
            "start <= flushed <= written <= accepted",
        )?;
        if !invariants::is_strict() {
            return Ok(());
        }
        require(self.durable_offset() <= written, "the journal has only what is written")?;
        require(self.active().base <= self.accepted_base, "batches go to the active segment or a later one")?;
        require(
            self.config.tiered.is_some() || self.segments[0].base <= self.start,
            "a segment holds the log start offset",
        )?;
        let newest = || self.segments.iter().rev().take(ENTRIES_CHECKED_MAX);
        require(
            newest().all(|segment| segment.base <= segment.written.next),
            "a segment ends at or after its base offset",
        )?;
        let mut pairs = newest().zip(newest().skip(1));
        require(
            pairs.all(|(next, it)| it.base < next.base && it.written.next <= next.base),
            "segments ascend without overlap",
        )?;
        let mut epochs = self.epochs.entries().windows(2).rev().take(ENTRIES_CHECKED_MAX);
        require(
            epochs.all(|two| two[0].epoch < two[1].epoch && two[0].start <= two[1].start),
            "leader epochs ascend with the offsets",
        )?;
        self.producers.invariants(end)
    }

    #[inline]
    pub(crate) fn check_invariants(&mut self) {
        // An offline log has dropped its queue without undoing it.
        if let Err(violation) = self.invariants()
            && !self.is_offline()
        {
            self.set_inconsistent(violation);
        }
    }

    /// Stops all work on the log, so that wrong state does not reach its files. Its owner has to take the replica offline.
    #[cold]
    pub fn set_inconsistent(&mut self, violation: Violation) {
        let (name, offsets) = (&self.partition, [self.start, self.flushed, self.written_offset(), self.end_offset()]);
        assert!(!invariants::is_strict(), "{name}: {violation}: {offsets:?}");
        tracing::error!(topic = %name.topic, partition = %name, ?offsets, "{violation}; the replica goes offline. Please report this bug");
        self.set_offline();
        self.is_inconsistent = true;
    }

    #[inline]
    pub fn is_inconsistent(&self) -> bool {
        self.is_inconsistent
    }
}
