//! Transaction timeouts and expiration of transactional ids (`TransactionStateManager.removeExpiredTransactionalIds`).

use super::in_flight::Then;
use super::state::TxnState;
use super::timers::Timer;
use super::{Step, Transactions, records};
use corelog_base::{Now, footprint};
use std::sync::Arc;

/// One step writes tombstones up to this size, in one append.
const TOMBSTONE_BYTES: usize = 32 << 10;

impl Transactions {
    pub(super) fn do_what_is_due(&mut self, step: &mut Step) {
        if let Some(timer) = self.timers.pop_due(step.now.mono) {
            match timer {
                Timer::Timeout(id) => self.abort(id, step),
                Timer::Markers(id) => self.write_markers(&id, step),
                Timer::Completion(id) => self.complete(&id, step),
                Timer::Parked(id) => self.parked_too_long(id, step),
                Timer::Expiry => self.expire(step),
            }
        }
    }

    /// Removes the transactional ids that nobody has used for `transactional.id.expiration.ms`.
    fn expire(&mut self, step: &mut Step) {
        let now = step.now.mono;
        let expiration_ms = self.numbers.id_expiration_ms;
        let old = |t: &super::Transaction| {
            t.pending.is_none() && t.metadata.state.may_expire() && t.changed.plus_ms(expiration_ms) <= now
        };
        let mut ids = std::mem::take(&mut self.expiring);
        if ids.is_empty() {
            ids = self.by_id.iter().filter(|(_, t)| old(t)).map(|(id, _)| id.clone()).collect();
            if !ids.is_empty() {
                tracing::info!(ids = ids.len(), "removing expired transactional ids");
            }
        }
        let mut chunk = Vec::new();
        let mut bytes = 0;
        while bytes <= TOMBSTONE_BYTES
            && let Some(id) = ids.pop()
        {
            bytes += id.len() + 64;
            // Its producer may have returned since the first step.
            if let Some(transaction) = self.by_id.get_mut(&id).filter(|t| old(t)) {
                transaction.pending = Some(TxnState::Dead);
                chunk.push(id);
            }
        }
        if !chunk.is_empty() {
            self.bury(chunk, step);
        }
        if ids.is_empty() {
            return self.schedule_expiry(step.now);
        }
        self.expiring = ids;
        self.timers.schedule(Timer::Expiry, now);
    }

    fn bury(&mut self, ids: Vec<Arc<str>>, step: &mut Step) {
        let tombstones = ids.iter().map(|id| records::tombstone(id)).collect();
        self.append(tombstones, Then::Expired(ids), step);
    }

    /// The tombstones are in the log, or could not be written.
    pub(super) fn expired(&mut self, ids: Vec<Arc<str>>, gone: bool, step: &mut Step) {
        for id in ids {
            let Some(transaction) = self.by_id.get_mut(&id) else { continue };
            transaction.pending = None;
            if gone && transaction.parked.is_empty() {
                self.by_id.remove(&id);
            } else {
                self.settled(&id, step);
            }
        }
        footprint::shrink(&mut self.by_id);
    }

    pub(super) fn schedule_expiry(&mut self, now: Now) {
        self.timers.schedule(Timer::Expiry, now.mono.plus_ms(self.numbers.expiry_interval_ms.max(1)));
    }
}
