//! The transaction coordinator of one partition of `__transaction_state`, as a pure state machine
//! (`TransactionCoordinator`, `TransactionStateManager`, `TransactionMarkerChannelManager` of Kafka 4.3).
//!
//! In: requests, outcomes of appends, producer ids and markers written, time. Out: [`Effects`].
//! See docs/internals/COORDINATORS.md.

mod add;
mod config;
mod end;
mod expiry;
mod in_flight;
mod init;
mod list;
mod machine;
mod markers;
mod metadata;
mod parked;
mod records;
mod replay;
mod request;
mod state;
mod survey;
#[cfg(test)]
mod tests;
mod timers;
mod transit;

pub use config::{TransactionNumbers, bumps_epochs};
pub use list::Filter;
pub use request::{Add, AddKind, Answer, End, Init, InitAnswer, MarkerWork, Request, Work};
pub use state::TxnState;
pub use survey::{Counts, TransactionFacts};

use super::machine::{AppendId, Token};
use corelog_base::state_budget::{Budget, Charge};
use corelog_base::{Instant, LeaderEpoch, Now, ProducerId, footprint};
use in_flight::Then;
use metadata::{Metadata, TIMEOUT_NEVER_MS};
use parked::Parked;
use std::collections::{BinaryHeap, HashMap, VecDeque};
use std::sync::Arc;
use timers::Timers;

/// The outcome of one step, in order.
pub type Effects = super::machine::Effects<Transactions>;
/// One step of the machine.
pub type Step<'a> = super::machine::Step<'a, Transactions>;

/// The transactions of one partition. Owned by the partition's shard.
pub struct Transactions {
    numbers: TransactionNumbers,
    /// The leader epoch of the partition; markers carry it.
    epoch: LeaderEpoch,
    by_id: HashMap<Arc<str>, Transaction>,
    timers: Timers,
    /// Expired ids whose tombstones are left for later steps, in an order that is the same in every run.
    expiring: BinaryHeap<Arc<str>>,
    in_flight: VecDeque<(AppendId, Then)>,
    last_append: AppendId,
    /// An id that nobody has yet.
    spare: Option<ProducerId>,
    /// Requests that need an id, oldest first; one was asked for each.
    waiting_for_ids: VecDeque<(Token, Request)>,
    /// Records of unknown versions, met while loading.
    passed_over: u64,
    counts: Counts,
    budget: Budget,
}

/// One transactional id.
struct Transaction {
    /// What stands in the log, less the partitions whose marker is written.
    metadata: Metadata,
    /// The leader epoch of the first record with its producer id; `None` if this coordinator has given the id.
    loaded_id_epoch: Option<LeaderEpoch>,
    /// The leader epoch of its last record. After the load it stays only for an open transaction from before a recovery.
    inherited_epoch: Option<LeaderEpoch>,
    /// When its transaction began; what the time out counts from.
    began: Instant,
    /// When it last changed; what its expiry counts from.
    changed: Instant,
    /// What it is about to become; nothing else may begin meanwhile.
    pending: Option<TxnState>,
    /// An epoch was raised to fence a producer and could not be written: it is not raised again.
    fence_failed: bool,
    /// How often markers were tried in vain.
    marker_tries: u32,
    /// Who waits for `pending` to be over.
    parked: Vec<Parked>,
    /// Stays at the size of the last transaction, so that the next one like it needs nothing of the budget.
    charge: Charge,
}

impl Transaction {
    /// The memory of `id` with `metadata`, including a timer and the copies of the id that it holds.
    fn bytes(id: &str, metadata: Option<&Metadata>) -> usize {
        let own = footprint::slot(size_of::<(Arc<str>, Self)>()) + 2 * footprint::text(id);
        own + metadata.map_or(0, Metadata::bytes)
    }

    /// As the log says at `now`.
    fn new(id: &str, metadata: Metadata, budget: &Budget, now: Now) -> Self {
        let charge = budget.charge(Self::bytes(id, Some(&metadata)));
        let (began, changed) = (now.recorded_at(metadata.started).mono, now.recorded_at(metadata.updated).mono);
        Self {
            metadata,
            loaded_id_epoch: None,
            inherited_epoch: None,
            began,
            changed,
            pending: None,
            fence_failed: false,
            marker_tries: 0,
            parked: Vec::new(),
            charge,
        }
    }

    /// Becomes `to`.
    fn change(&mut self, to: Metadata, now: Instant) {
        if to.state == TxnState::Ongoing && self.metadata.state != TxnState::Ongoing {
            self.began = now;
        }
        self.changed = now;
        self.inherited_epoch.take_if(|_| to.state != TxnState::Ongoing);
        self.loaded_id_epoch.take_if(|_| to.producer != self.metadata.producer);
        self.metadata = to;
    }

    /// When its transaction has been open for too long; `None` where it may be open for ever, or is not.
    fn times_out(&self) -> Option<Instant> {
        let ends = self.metadata.state == TxnState::Ongoing && self.metadata.timeout_ms != TIMEOUT_NEVER_MS;
        ends.then(|| match self.inherited_epoch {
            // The lost history may have aborted it, and its producer's next commit would include it.
            Some(_) => Instant(0),
            None => self.began.plus_ms(i64::from(self.metadata.timeout_ms)),
        })
    }
}

impl Transactions {
    /// Nothing loaded yet.
    pub fn new(numbers: TransactionNumbers) -> Self {
        Self {
            numbers,
            epoch: LeaderEpoch::UNKNOWN,
            by_id: HashMap::new(),
            timers: Timers::default(),
            expiring: BinaryHeap::new(),
            in_flight: VecDeque::new(),
            last_append: AppendId(0),
            spare: None,
            waiting_for_ids: VecDeque::new(),
            passed_over: 0,
            counts: Counts::default(),
            budget: Budget::default(),
        }
    }

    /// Lets `request` wait for an id that it needs; it is begun anew then.
    fn wait_for_id(&mut self, request: Request, step: &mut Step) {
        self.waiting_for_ids.push_back((step.token, request));
        step.fx.work.push(Work::ProducerId);
    }
}
