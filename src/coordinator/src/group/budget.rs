//! Charges groups to the state budget, and decides whether a request may make one larger.
//!
//! A group knows its size. After a step that may have changed it, [`Groups::settle`] makes its charge equal to that.

use super::consumer::Refusal;
use super::{Groups, Request};
use corelog_base::ErrorCode;
use corelog_base::footprint::{self, slot};
use corelog_base::state_budget::{Account, Charge, Claim, Exceeded, KEY, StateKind, User};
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

/// A request that joins a group. Any other request of a member is an update.
pub(super) struct Joining {
    pub group: Str,
    /// The group has this member or instance already, so this is an update too.
    is_rejoin: bool,
    pub account: Option<Arc<Account>>,
}

impl Groups {
    pub(super) fn joining_of(&self, request: &Request) -> Option<Joining> {
        let is_member = |group: &str, id: &str| self.groups.get(group).is_some_and(|it| it.member(id).is_some());
        let (caller, group) = match request {
            Request::Join(caller, it) if !is_member(&it.group_id, &it.member_id) => (caller, &it.group_id),
            Request::ConsumerHeartbeat(caller, it) if it.member_epoch == 0 => (caller, &it.group_id),
            Request::ShareHeartbeat(caller, it) if it.member_epoch == 0 => (caller, &it.group_id),
            Request::StreamsHeartbeat(caller, it) if it.member_epoch == 0 => (caller, &it.group_id),
            _ => return None,
        };
        let account = self.account(group, caller.user.as_ref());
        Some(Joining { group: group.clone(), is_rejoin: self.is_rejoin(group, request), account })
    }

    fn is_rejoin(&self, id: &str, request: &Request) -> bool {
        let (member, instance): (&str, Option<&str>) = match request {
            Request::Join(_, it) => (&*it.member_id, it.group_instance_id.as_deref()),
            Request::ConsumerHeartbeat(_, it) => (&*it.member_id, it.instance_id.as_deref()),
            Request::StreamsHeartbeat(_, it) => (&*it.member_id, it.instance_id.as_deref()),
            Request::ShareHeartbeat(_, it) => (&*it.member_id, None),
            _ => return false,
        };
        if let Some(group) = self.groups.get(id) {
            instance.is_some_and(|it| group.static_member(it).is_some())
        } else if let Some(group) = self.consumers.get(id) {
            group.member(member).is_some() || instance.is_some_and(|it| group.static_member(it).is_some())
        } else if let Some(group) = self.streams.get(id) {
            group.has_place_for(member, instance)
        } else {
            self.shares.get(id).is_some_and(|group| group.tail.members.contains_key(member))
        }
    }

    /// The account that group `id` is charged to, or else that of `user`.
    pub(super) fn account(&self, id: &str, user: Option<&User>) -> Option<Arc<Account>> {
        let known = self.charge(id).and_then(Charge::account).or_else(|| self.offsets.account(id));
        known.cloned().or_else(|| self.budget.of(StateKind::Groups).account(user?))
    }

    /// Charges group `id` and its offsets to `account`, unless they have a user.
    pub(super) fn attribute(&mut self, id: &str, account: Option<&Arc<Account>>) {
        if account.is_none() {
            return;
        }
        let charge = (self.groups.get_mut(id).map(|group| &mut group.charge))
            .or_else(|| self.consumers.get_mut(id).map(|group| &mut group.charge))
            .or_else(|| self.streams.get_mut(id).map(|group| &mut group.charge))
            .or_else(|| self.shares.get_mut(id).map(|group| &mut group.charge));
        if let Some(charge) = charge {
            charge.attribute(account);
            self.offsets.attribute(id, charge.account());
        }
    }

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
        self.charge(id).map_or(0, Charge::bytes)
    }

    fn charge(&self, id: &str) -> Option<&Charge> {
        (self.groups.get(id).map(|group| &group.charge))
            .or_else(|| self.consumers.get(id).map(|group| &group.charge))
            .or_else(|| self.streams.get(id).map(|group| &group.charge))
            .or_else(|| self.shares.get(id).map(|group| &group.charge))
    }

    /// Whether group `id` may have `bytes`, in so many `records`. It may if that is no more than it has.
    pub(super) fn admit_group(&self, id: &str, bytes: usize, records: usize) -> Result<(), Exceeded> {
        let held = self.charged(id);
        if bytes <= held {
            return Ok(());
        }
        check_records(id, records)?;
        let (claim, account) = match &self.joining {
            Some(joining) if joining.is_rejoin => (Claim::Update(held), joining.account.as_ref()),
            Some(joining) => (addition(held), joining.account.as_ref()),
            None if held == 0 => (Claim::New, None),
            None => (Claim::Update(held), self.charge(id).and_then(Charge::account)),
        };
        self.budget.of(StateKind::Groups).admit_for(account, claim, bytes - held)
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

/// The claim for new members or offsets of a group that has `held` bytes of them.
pub fn addition(held: usize) -> Claim {
    if held == 0 { Claim::New } else { Claim::Growth(held) }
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
