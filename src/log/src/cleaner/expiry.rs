//! When a tombstone or transaction marker may go. Pure.

use corelog_base::{Offset, TimestampMs};
use std::cell::Cell;

/// How long past their delete horizon tombstones and markers stay for a replica that is out of sync, and how many of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TombstoneHold {
    pub ms: i64,
    pub bytes: u64,
}

/// The decisions of one round.
#[derive(Debug)]
pub struct Expiry {
    now: TimestampMs,
    hold: TombstoneHold,
    pub(super) held_bytes: Cell<u64>,
    pub(super) removed_before: Cell<Offset>,
}

impl Expiry {
    pub(super) fn new(now: TimestampMs, hold: TombstoneHold) -> Self {
        Self { now, hold, held_bytes: Cell::new(0), removed_before: Cell::new(Offset::ZERO) }
    }

    /// Decides on the tombstone or marker at `offset`, which takes `bytes`.
    pub(super) fn removes(&self, offset: Offset, horizon: Option<TimestampMs>, bytes: u64) -> bool {
        let Some(overdue_ms @ 0..) = horizon.map(|horizon| self.now.0.saturating_sub(horizon.0)) else { return false };
        let is_held = overdue_ms < self.hold.ms && self.held_bytes.get() + bytes <= self.hold.bytes;
        if is_held {
            self.held_bytes.update(|held| held + bytes);
        } else {
            self.removed_before.set(offset.plus(1));
        }
        !is_held
    }
}
