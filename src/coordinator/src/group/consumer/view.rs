//! A consumer group as list and describe requests see it. It has none of the group's indexes, so undoing an uncommitted
//! write visits no topic and no partition.

use super::advance::most_wanted;
use super::assignor::Assignor;
use super::{ConsumerGroup, ConsumerMember, ConsumerState, Partitions, Undo, subscription};
use crate::group::put;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

/// See the module.
pub struct ConsumerView<'a> {
    pub(super) epoch: i32,
    pub(super) target_epoch: i32,
    pub(super) members: Cow<'a, BTreeMap<Arc<str>, Rc<ConsumerMember>>>,
    pub(super) target: Cow<'a, BTreeMap<Arc<str>, Rc<Partitions>>>,
}

impl ConsumerGroup {
    /// The group with its uncommitted writes.
    pub fn view(&self) -> ConsumerView<'_> {
        ConsumerView {
            epoch: self.epoch.epoch,
            target_epoch: self.target_epoch.epoch,
            members: Cow::Borrowed(&self.members),
            target: Cow::Borrowed(&self.target),
        }
    }
}

impl ConsumerView<'_> {
    /// Hides an uncommitted entry.
    pub fn undo(&mut self, undo: &Undo) {
        match undo {
            Undo::Member(id, member) => drop(put(self.members.to_mut(), id, member.clone())),
            Undo::Target(id, partitions) => drop(put(self.target.to_mut(), id, partitions.clone())),
            Undo::Epoch(before) => self.epoch = before.epoch,
            Undo::TargetEpoch(before) => self.target_epoch = before.epoch,
            Undo::OldMetadata(_) | Undo::Regex(..) => {}
        }
    }

    /// The group's state. Looks at every member.
    pub fn state(&self) -> ConsumerState {
        if self.members.is_empty() {
            ConsumerState::Empty
        } else if self.epoch > self.target_epoch {
            ConsumerState::Assigning
        } else if self.members.values().all(|member| member.is_reconciled_to(self.target_epoch)) {
            ConsumerState::Stable
        } else {
            ConsumerState::Reconciling
        }
    }

    /// The assignor that most members want.
    pub(super) fn wanted_assignor(&self) -> Option<Assignor> {
        let mut counts = BTreeMap::new();
        for assignor in self.members.values().filter_map(|member| member.assignor.as_ref()) {
            subscription::count(&mut counts, assignor, true);
        }
        most_wanted(&counts)
    }
}
