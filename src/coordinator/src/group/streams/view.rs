//! A streams group as list and describe requests see it. It has none of the group's indexes, so undoing an uncommitted
//! write visits no task.

use super::configure::Configured;
use super::entry::{Current, Metadata};
use super::task_offsets::TaskOffsets;
use super::tasks::Tasks;
use super::{Entry, StreamsGroup, StreamsState};
use crate::group::put;
use corelog_protocol::messages::StreamsGroupTopologyValue;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

type ByMember<'a, T> = Cow<'a, BTreeMap<Arc<str>, Rc<T>>>;

/// See the module.
pub struct StreamsView<'a> {
    pub(super) epoch: i32,
    validated: i32,
    pub(super) target_epoch: i32,
    pub(super) topology: Option<&'a StreamsGroupTopologyValue>,
    pub(super) configured: Option<&'a Configured>,
    pub(super) members: ByMember<'a, Metadata>,
    pub(super) target: ByMember<'a, Tasks>,
    current: ByMember<'a, Current>,
    pub(super) task_offsets: &'a BTreeMap<Arc<str>, TaskOffsets>,
}

impl StreamsGroup {
    /// The group with its uncommitted writes.
    pub(super) fn view(&self) -> StreamsView<'_> {
        StreamsView {
            epoch: self.group_epoch(),
            validated: self.validated(),
            target_epoch: self.target_epoch(),
            topology: self.topology.as_deref(),
            configured: self.configured.as_deref(),
            members: Cow::Borrowed(&self.members),
            target: Cow::Borrowed(&self.target),
            current: Cow::Borrowed(&self.current),
            task_offsets: &self.task_offsets,
        }
    }
}

impl<'a> StreamsView<'a> {
    /// Hides an uncommitted entry, given the one that it replaced.
    pub(super) fn undo(&mut self, before: &'a Entry) {
        match before {
            Entry::Epoch(value) => {
                (self.epoch, self.validated) = value.as_ref().map_or((1, 0), |it| (it.epoch, it.validated));
            }
            Entry::Topology(value) => (self.topology, self.configured) = (value.as_deref(), None),
            Entry::TargetEpoch(value) => self.target_epoch = value.map_or(1, |it| it.epoch),
            Entry::Member(id, value) => drop(put(self.members.to_mut(), id, value.clone())),
            Entry::Target(id, value) => drop(put(self.target.to_mut(), id, value.clone())),
            Entry::Current(id, value) => drop(put(self.current.to_mut(), id, value.clone())),
        }
    }

    pub(super) fn current_of(&self, id: &str) -> Rc<Current> {
        self.current.get(id).cloned().unwrap_or_default()
    }

    /// The group's state. Looks at every member.
    pub fn state(&self) -> StreamsState {
        if self.members.is_empty() {
            StreamsState::Empty
        } else if self.topology.is_none_or(|topology| topology.epoch != self.validated) {
            StreamsState::NotReady
        } else if self.epoch > self.target_epoch {
            StreamsState::Assigning
        } else if self.members.keys().all(|id| self.current_of(id).is_reconciled_to(self.target_epoch)) {
            StreamsState::Stable
        } else {
            StreamsState::Reconciling
        }
    }
}
