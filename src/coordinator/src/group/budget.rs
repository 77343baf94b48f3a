//! Charges groups to the state budget, and decides whether a request may make one larger.
//!
//! A group knows its size. After a step that may have changed it, [`Groups::settle`] makes its charge equal to that.

use super::Groups;
use super::consumer::Refusal;
use corelog_base::ErrorCode;
use corelog_base::footprint::{self, slot};
use corelog_base::state_budget::{Claim, Exceeded, KEY, StateKind};
use corelog_protocol::Str;
use std::sync::Arc;

/// Topic names in the subscription of one member.
pub const SUBSCRIPTION_TOPICS_MAX: usize = 100_000;
/// Their bytes together.
const SUBSCRIPTION_BYTES_MAX: usize = 3 << 20;
/// Topic names in the subscriptions of one group. Assignors and heartbeats take time in proportion.
pub const GROUP_TOPICS_MAX: usize = 250_000;
/// The key of each record of a group repeats its id. What the id has beyond this length is charged per member, offset
/// and share partition, because one step can write a record for each of them.
const SHORT_ID_BYTES: usize = 255;
/// The most that a long id may add to all records of its group.
const LONG_ID_BYTES_MAX: usize = 4 << 20;

/// What a group's id adds to the charge of each of its records.
pub fn long_id_bytes(id: &str) -> usize {
    id.len().saturating_sub(SHORT_ID_BYTES)
}

/// A member's timer. Its two keys may each hold a copy of the ids.
pub fn timer_bytes(group: &str, member: &str) -> usize {
    2 * slot(size_of::<super::timers::Timer>() + 8) + footprint::text(group) + 2 * long_id_bytes(group) + member.len()
}

/// What a member is told. Clients find the coordinator again and retry after the first error, and fail on the second.
pub fn member_error(exceeded: Exceeded) -> ErrorCode {
    match exceeded {
        Exceeded::Node => ErrorCode::CoordinatorNotAvailable,
        Exceeded::Owner => ErrorCode::GroupMaxSizeReached,
    }
}

impl From<Exceeded> for Refusal {
    fn from(exceeded: Exceeded) -> Self {
        let text = match exceeded {
            Exceeded::Node => format!("The broker has no memory for more group state ({KEY})."),
            Exceeded::Owner => format!("The group has reached its size limit ({KEY})."),
        };
        Self::new(member_error(exceeded), text)
    }
}

impl Groups {
    /// Brings the charge of group `id` up to date.
    pub(super) fn settle(&mut self, id: &str) {
        let (bytes, charge) = if let Some(group) = self.groups.get_mut(id) {
            (group.bytes(), &mut group.charge)
        } else if let Some(group) = self.consumers.get_mut(id) {
            (group.bytes(), &mut group.charge)
        } else if let Some(group) = self.streams.get_mut(id) {
            (group.bytes(), &mut group.charge)
        } else if let Some(group) = self.shares.get_mut(id) {
            (group.tail.bytes(id), &mut group.charge)
        } else {
            footprint::shrink(&mut self.groups);
            footprint::shrink(&mut self.consumers);
            footprint::shrink(&mut self.streams);
            return footprint::shrink(&mut self.shares);
        };
        self.budget.of(StateKind::Groups).set(charge, bytes);
    }

    /// The ids of the groups of all kinds.
    pub(super) fn ids(&self) -> Vec<Arc<str>> {
        let ids = self.groups.keys().chain(self.consumers.keys()).chain(self.streams.keys()).chain(self.shares.keys());
        ids.cloned().collect()
    }

    /// The charge of group `id`; 0 where there is none.
    pub(super) fn charged(&self, id: &str) -> usize {
        let charge = (self.groups.get(id).map(|group| &group.charge))
            .or_else(|| self.consumers.get(id).map(|group| &group.charge))
            .or_else(|| self.streams.get(id).map(|group| &group.charge))
            .or_else(|| self.shares.get(id).map(|group| &group.charge));
        charge.map_or(0, |charge| charge.bytes())
    }

    /// Whether group `id` may have `bytes`, in so many `records`. It may if that is no more than it has.
    pub(super) fn admit_group(&self, id: &str, bytes: usize, records: usize) -> Result<(), Exceeded> {
        let held = self.charged(id);
        self.admit(StateKind::Groups, id, held, bytes.saturating_sub(held), records)
    }

    /// Whether group `id`, which has `held` bytes of `kind`, may have `more`, in so many `records` in all.
    pub(super) fn admit(
        &self,
        kind: StateKind,
        id: &str,
        held: usize,
        more: usize,
        records: usize,
    ) -> Result<(), Exceeded> {
        if more > 0 {
            check_records(id, records)?;
        }
        self.budget.of(kind).admit(if held == 0 { Claim::New } else { Claim::Growth(held) }, more)
    }

    /// Refuses records of at least `bytes` before they are built, with the error that the log would give.
    pub(super) fn check_append(&self, bytes: usize) -> Result<(), Refusal> {
        let limit_bytes = self.append_bytes_max;
        if bytes <= limit_bytes {
            return Ok(());
        }
        tracing::warn!(limit_bytes, "refusing a request whose records exceed max.message.bytes of __consumer_offsets");
        Err(Refusal::new(ErrorCode::UnknownServerError, "The records exceed max.message.bytes of __consumer_offsets."))
    }
}

/// Whether a group with this id may have so many members, offsets or share partitions.
pub fn check_records(id: &str, records: usize) -> Result<(), Exceeded> {
    if records.saturating_mul(long_id_bytes(id)) <= LONG_ID_BYTES_MAX {
        return Ok(());
    }
    tracing::warn!(id_bytes = id.len(), "refusing more members or offsets for a group with a very long id");
    Err(Exceeded::Owner)
}

/// Refuses a subscription to too many topics, before it is copied.
pub fn check_subscription(topics: &[Str]) -> Result<(), Refusal> {
    let bytes: usize = topics.iter().map(|name| name.as_bytes().len()).sum();
    if topics.len() <= SUBSCRIPTION_TOPICS_MAX && bytes <= SUBSCRIPTION_BYTES_MAX {
        return Ok(());
    }
    let text = format!(
        "A member can subscribe to at most {SUBSCRIPTION_TOPICS_MAX} topics by name, with {SUBSCRIPTION_BYTES_MAX} bytes in all."
    );
    Err(Refusal::new(ErrorCode::InvalidRequest, text))
}

/// The refusal of a group that would exceed [`GROUP_TOPICS_MAX`].
pub fn too_many_topics() -> Refusal {
    tracing::warn!(limit = GROUP_TOPICS_MAX, "refusing a change of a group whose subscriptions have too many topics");
    let text = format!("The subscriptions of a group can have at most {GROUP_TOPICS_MAX} topics together.");
    Refusal::new(ErrorCode::GroupMaxSizeReached, text)
}

#[cfg(test)]
impl Groups {
    /// After every step each group is charged its size. Tests with many groups would take quadratic time.
    pub(super) fn check_charges(&mut self) {
        if self.len() > 100 {
            return;
        }
        for id in self.ids() {
            let before = self.charged(&id);
            self.settle(&id);
            assert_eq!(before, self.charged(&id), "the charge of {id}");
        }
        self.offsets.check();
    }
}
