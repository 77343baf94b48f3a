//! The state of a share group and the entries that change it.

use super::Partitions;
use super::totals::Totals;
use crate::group::consumer::TargetEpoch;
use crate::group::effects::AppendId;
use crate::group::topic_names::TopicNames;
use crate::group::work::count_work;
use corelog_base::state_budget::Charge;
use corelog_base::{Instant, Now, Uuid};
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::rc::Rc;
use std::sync::Arc;

/// A member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// `client.rack`.
    pub rack: Option<Arc<str>>,
    /// `client.id`.
    pub client_id: Arc<str>,
    /// Its address as Java prints it.
    pub client_host: Arc<str>,
    /// The topics it wants, in order of their names.
    pub topics: TopicNames,
    /// The target it has reached.
    pub epoch: i32,
    /// The one before.
    pub previous_epoch: i32,
    /// What it may fetch.
    pub assigned: Rc<Partitions>,
}

/// What a member's own record says.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subscription {
    pub rack: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub topics: TopicNames,
}

/// What a member has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Current {
    pub epoch: i32,
    pub previous_epoch: i32,
    pub assigned: Rc<Partitions>,
}

/// The partitions whose progress the share coordinator keeps for this group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Being begun.
    pub initializing: BTreeMap<Uuid, Named>,
    /// Begun: they can be assigned.
    pub initialized: BTreeMap<Uuid, Named>,
    /// Topics whose progress is being deleted.
    pub deleting: BTreeMap<Uuid, Arc<str>>,
}

/// Partitions of a topic, and its name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Named {
    pub name: Arc<str>,
    pub partitions: BTreeSet<i32>,
}

impl Progress {
    pub fn is_empty(&self) -> bool {
        self.initializing.is_empty() && self.initialized.is_empty() && self.deleting.is_empty()
    }
}

/// Adds `partitions` of a topic.
pub fn add(to: &mut BTreeMap<Uuid, Named>, topic: Uuid, name: &Arc<str>, partitions: impl IntoIterator<Item = i32>) {
    let named = to.entry(topic).or_insert_with(|| Named { name: name.clone(), partitions: BTreeSet::new() });
    named.partitions.extend(partitions);
}

/// Takes `partitions` of a topic away.
pub fn take(from: &mut BTreeMap<Uuid, Named>, topic: Uuid, partitions: &BTreeSet<i32>) {
    if let Some(named) = from.get_mut(&topic) {
        named.partitions.retain(|partition| !partitions.contains(partition));
        if named.partitions.is_empty() {
            from.remove(&topic);
        }
    }
}

/// One change, one record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry {
    /// The group's epoch and the hash of its topics; none: its end.
    Epoch(Option<(i32, i64)>),
    /// A member's subscription, or its end.
    Subscription(Arc<str>, Option<Subscription>),
    /// The epoch of the target.
    TargetEpoch(Option<TargetEpoch>),
    /// A member's target.
    Target(Arc<str>, Option<Rc<Partitions>>),
    /// What a member has.
    Current(Arc<str>, Option<Current>),
    /// Which partitions' progress is kept.
    Progress(Option<Progress>),
}

impl Entry {
    /// False for a tombstone.
    pub fn is_value(&self) -> bool {
        match self {
            Self::Epoch(value) => value.is_some(),
            Self::TargetEpoch(value) => value.is_some(),
            Self::Subscription(_, value) => value.is_some(),
            Self::Target(_, value) => value.is_some(),
            Self::Current(_, value) => value.is_some(),
            Self::Progress(value) => value.is_some(),
        }
    }
}

/// All that is written of a group.
#[derive(Debug, PartialEq, Eq)]
pub struct State {
    pub epoch: i32,
    pub hash: i64,
    pub target_epoch: TargetEpoch,
    pub members: BTreeMap<Arc<str>, Member>,
    pub target: BTreeMap<Arc<str>, Rc<Partitions>>,
    pub progress: Progress,
    pub totals: Totals,
}

impl Default for State {
    /// A group that is not written of yet: its epochs begin at 1, as Kafka's do (`ModernGroup`).
    fn default() -> Self {
        Self {
            epoch: 1,
            hash: 0,
            target_epoch: TargetEpoch { epoch: 1, computed: Now::default() },
            members: BTreeMap::new(),
            target: BTreeMap::new(),
            progress: Progress::default(),
            totals: Totals::default(),
        }
    }
}

impl State {
    /// Takes an entry.
    pub fn apply(&mut self, entry: &Entry) {
        let (Entry::Subscription(id, _) | Entry::Target(id, _) | Entry::Current(id, _)) = entry else {
            return self.replace(entry);
        };
        self.totals.member_bytes -= self.member_bytes(id);
        self.replace(entry);
        self.totals.member_bytes += self.member_bytes(id);
    }

    fn replace(&mut self, entry: &Entry) {
        match entry {
            Entry::Epoch(value) => (self.epoch, self.hash) = value.unwrap_or((self.epoch, self.hash)),
            Entry::Subscription(id, None) => {
                if let Some(member) = self.members.remove(id) {
                    self.totals.resubscribe(&member.topics, &TopicNames::default());
                }
            }
            Entry::Subscription(id, Some(value)) => {
                let member = self.members.entry(id.clone()).or_default();
                member.rack.clone_from(&value.rack);
                member.client_id.clone_from(&value.client_id);
                member.client_host.clone_from(&value.client_host);
                member.topics = self.totals.resubscribe(&member.topics, &value.topics);
            }
            Entry::TargetEpoch(value) => {
                self.target_epoch = value.unwrap_or(TargetEpoch { epoch: -1, computed: Now::default() });
            }
            Entry::Target(id, None) => drop(self.target.remove(id)),
            Entry::Target(id, Some(value)) => drop(self.target.insert(id.clone(), value.clone())),
            Entry::Current(id, value) => {
                if let Some(member) = self.members.get_mut(id) {
                    let value = value.clone().unwrap_or_default();
                    (member.epoch, member.previous_epoch) = (value.epoch, value.previous_epoch);
                    member.assigned = value.assigned;
                } else if let Some(value) = value {
                    let member = Member {
                        epoch: value.epoch,
                        previous_epoch: value.previous_epoch,
                        assigned: value.assigned.clone(),
                        ..Member::default()
                    };
                    self.members.insert(id.clone(), member);
                }
            }
            Entry::Progress(value) => {
                self.progress = value.clone().unwrap_or_default();
                let topics = self.progress.initializing.values().chain(self.progress.initialized.values());
                self.totals.partitions = topics.map(|it| it.partitions.len()).sum();
            }
        }
    }

    /// The partitions whose progress is kept or is being begun.
    pub fn partitions(&self) -> usize {
        self.totals.partitions
    }

    /// The entry that restores the present value of `entry`'s key.
    pub fn undo_of(&self, entry: &Entry) -> Entry {
        let subscription = |it: &Member| Subscription {
            rack: it.rack.clone(),
            client_id: it.client_id.clone(),
            client_host: it.client_host.clone(),
            topics: it.topics.clone(),
        };
        let current =
            |it: &Member| Current { epoch: it.epoch, previous_epoch: it.previous_epoch, assigned: it.assigned.clone() };
        match entry {
            Entry::Epoch(_) => Entry::Epoch(Some((self.epoch, self.hash))),
            Entry::Subscription(id, _) => Entry::Subscription(id.clone(), self.members.get(id).map(subscription)),
            Entry::TargetEpoch(_) => Entry::TargetEpoch(Some(self.target_epoch)),
            Entry::Target(id, _) => Entry::Target(id.clone(), self.target.get(id).cloned()),
            Entry::Current(id, _) => Entry::Current(id.clone(), self.members.get(id).map(current)),
            Entry::Progress(_) => Entry::Progress(Some(self.progress.clone())),
        }
    }

    /// Visits all members and topics, which is too much for a heartbeat or a timer.
    pub fn deep_copy(&self) -> Self {
        count_work(self.members.len() + self.totals.subscribers.len());
        Self {
            members: self.members.clone(),
            target: self.target.clone(),
            progress: self.progress.clone(),
            totals: self.totals.clone(),
            ..*self
        }
    }

    /// All subscribed topics, in order of their names.
    pub fn subscribed(&self) -> impl Iterator<Item = &Arc<str>> {
        count_work(self.totals.subscribers.len());
        self.totals.subscribers.keys()
    }

    /// Whether the target has exactly the initialized partitions of each subscribed topic.
    pub fn is_target_complete(&self) -> bool {
        count_work(self.target.len());
        let mut assigned = Partitions::new();
        for (topic, partitions) in self.target.values().flat_map(|target| target.iter()) {
            assigned.entry(*topic).or_default().extend(partitions);
        }
        self.progress
            .initialized
            .iter()
            .filter(|(_, named)| self.totals.subscribers.contains_key(&named.name))
            .all(|(topic, named)| assigned.remove(topic).unwrap_or_default() == named.partitions)
    }
}

/// Results of checks of the whole group, which later heartbeats need not repeat. By default all checks are due.
#[derive(Clone, Copy, Debug, Default)]
pub struct Checked {
    /// [`State::is_target_complete`] is known to hold.
    pub is_target_complete: bool,
    /// No partition needs to be initialized before this time.
    pub initialize_at: Instant,
}

/// A share group.
#[derive(Debug, Default)]
pub struct ShareGroup {
    /// With what is on its way into the log.
    pub tail: State,
    /// As the log says.
    pub committed: State,
    /// Appends under way.
    pub in_flight: usize,
    /// How many of them are already undone, because they fail with an earlier one.
    pub undone: usize,
    /// The newest append.
    pub newest: AppendId,
    /// Topics may have changed since the hash was computed.
    pub look_again: bool,
    /// Reset when topics, subscriptions, the target or the progress change.
    pub checked: Checked,
    /// When to retry a target or new partitions that exceeded a limit.
    pub grow_at: Instant,
    /// When the share coordinator was last asked to begin a topic's partitions.
    pub asked_at: BTreeMap<Uuid, Instant>,
    /// Its part of the state budget.
    pub charge: Charge,
}

impl ShareGroup {
    /// The name of the state clients and tools see: that of what is committed, as Kafka tells it.
    pub fn state_name(&self) -> &'static str {
        if self.committed.members.is_empty() { "Empty" } else { "Stable" }
    }

    /// False before anything of it is in the log.
    pub fn is_written(&self) -> bool {
        self.committed != State::default()
    }

    /// True without members.
    pub fn is_empty(&self) -> bool {
        self.tail.members.is_empty()
    }

    /// Makes the next heartbeat check the group's topics if one of them has `changed`.
    pub fn look_again_if_any(&mut self, changed: &HashSet<&Arc<str>>) {
        let subscribers = &self.tail.totals.subscribers;
        self.look_again |= if changed.len() < subscribers.len() {
            changed.iter().any(|topic| subscribers.contains_key(*topic))
        } else {
            subscribers.keys().any(|topic| changed.contains(topic))
        };
    }

    /// Takes an entry out of the log.
    pub fn replay(&mut self, entry: &Entry) {
        self.committed.apply(entry);
        self.tail.apply(entry);
    }
}
