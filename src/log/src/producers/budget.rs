//! Charges a log's producer ids to the state budget and to their users, and admits new ones.

use super::{ProducerEntry, Producers};
use crate::error::AppendError;
use corelog_base::state_budget::{Account, AccountId, Budget, Charge, Claim, Exceeded, room_for_others};
use corelog_base::{ProducerId, footprint};
use std::sync::Arc;

/// The memory of one producer with all its batches.
const PRODUCER_BYTES: usize = producers_bytes(MANY_PRODUCERS) / MANY_PRODUCERS;
/// A log with this many producers cannot take the last part of the budget, so a flood of ids spares other partitions.
const MANY_PRODUCERS: usize = 1_000;

const fn producers_bytes(count: usize) -> usize {
    footprint::tree(count, size_of::<(i64, usize)>()) + count * footprint::block(size_of::<ProducerEntry>())
}

/// How many of a log's producer ids each user holds.
#[derive(Clone, Debug, Default)]
pub(super) struct Users {
    /// Sorted by user. Most logs have one, for which a tree node would be larger than the producer.
    held: Vec<Held>,
    producers: usize,
}

#[derive(Clone, Debug)]
struct Held {
    user: AccountId,
    producers: usize,
    /// Only to the account: the log's own charge counts in the budget.
    charge: Charge,
}

impl Held {
    fn set(&mut self, producers: usize) {
        self.producers = producers;
        Budget::default().set(&mut self.charge, producers * PRODUCER_BYTES);
    }
}

impl Users {
    fn find(&self, user: AccountId) -> Result<usize, usize> {
        self.held.binary_search_by_key(&user, |held| held.user)
    }

    fn bytes_of(&self, user: AccountId) -> usize {
        self.find(user).map_or(0, |at| self.held[at].producers * PRODUCER_BYTES)
    }

    fn add(&mut self, account: &Arc<Account>) {
        let at = self.find(account.id()).unwrap_or_else(|at| {
            self.held.reserve_exact(1);
            self.held.insert(at, Held { user: account.id(), producers: 0, charge: Charge::default() });
            at
        });
        let held = &mut self.held[at];
        held.charge.attribute(Some(account));
        held.set(held.producers + 1);
        self.producers += 1;
    }

    /// The log has forgotten a producer id of `user`.
    pub(super) fn release(&mut self, user: Option<AccountId>) {
        let Some(at) = user.and_then(|user| self.find(user).ok()) else { return };
        let held = &mut self.held[at];
        held.set(held.producers - 1);
        self.producers -= 1;
    }

    /// Closes the accounts of users without producer ids, in one pass however many there are.
    pub(super) fn shrink(&mut self) {
        self.held.retain(|held| held.producers > 0);
        self.held.shrink_to_fit();
    }
}

/// An admitted producer id that is new to the log, and its user.
pub struct NewProducer(ProducerId, Arc<Account>);

impl Producers {
    /// Brings the charge up to date. It does not change while known producers write.
    pub fn charge_to(&mut self, budget: &Budget) {
        let bytes = producers_bytes(self.entries.len()) + self.verifying.bytes(self.entries.len());
        budget.set(&mut self.charge, bytes);
    }

    /// Whether `user` may write as `producer`: it is known, or both the partition and the node have room for it.
    /// The result is for [`attribute`](Self::attribute).
    ///
    /// # Errors
    /// [`AppendError::TooManyProducers`].
    #[inline]
    pub fn admit(
        &self,
        producer: ProducerId,
        user: Option<AccountId>,
        budget: &Budget,
    ) -> Result<Option<NewProducer>, AppendError> {
        if self.get(producer).is_some() {
            return Ok(None);
        }
        let account = user.and_then(|user| budget.account_by_id(user));
        self.admit_new(account.as_ref(), budget).map_err(|_| AppendError::TooManyProducers)?;
        Ok(account.map(|account| NewProducer(producer, account)))
    }

    #[cold]
    fn admit_new(&self, account: Option<&Arc<Account>>, budget: &Budget) -> Result<(), Exceeded> {
        let held = self.charge.bytes();
        let unknown = held.saturating_sub(self.users.producers * PRODUCER_BYTES);
        // The account may have been closed with its last connection. Disconnecting must not gain a client any room.
        let own = account.map_or(unknown, |account| self.users.bytes_of(account.id()));
        let for_others = room_for_others(own, unknown, PRODUCER_BYTES);
        budget.admit_for(account, Claim::Growth(held + for_others), PRODUCER_BYTES)?;
        if account.is_none() || held >= MANY_PRODUCERS * PRODUCER_BYTES {
            budget.admit_for(account, Claim::New, PRODUCER_BYTES)?;
        }
        Ok(())
    }

    /// Charges a new producer id to its user, if the log now has an entry or a verification for it.
    #[inline]
    pub fn attribute(&mut self, new: Option<&NewProducer>) {
        let Some(NewProducer(producer, account)) = new else { return };
        let of_entry = self.entries.get_mut(producer.0).map(|entry| &mut entry.user);
        if let Some(user @ None) = of_entry.or_else(|| self.verifying.user_mut(*producer)) {
            *user = Some(account.id());
            self.users.add(account);
        }
    }
}
