//! Entries on their way into the log, as those of consumer groups: they count when they are handed to the log, answers
//! wait, and a failed write is taken back with all that the group has on its way since.

use super::view::StreamsView;
use super::{Entry, StreamsGroup};
use crate::group::Groups;
use crate::group::effects::Effects;
use crate::group::in_flight::Then;
use crate::group::write::{Before, Done};
use corelog_base::Now;
use std::sync::Arc;

impl Groups {
    /// Applies `entries` to the streams group `id`, which comes into being if need be, and writes them.
    pub(super) fn change_streams(&mut self, id: &Arc<str>, entries: Vec<Entry>, fx: &mut Effects) {
        if entries.is_empty() {
            return;
        }
        let records = entries.iter().map(|entry| entry.record(id)).collect();
        self.counts.streams_rebalances += u64::from(self.begins_epoch(id, &entries));
        let is_new = !self.streams.contains_key(id);
        let group = self.streams.entry(id.clone()).or_insert_with(|| StreamsGroup::new(id.clone()));
        let undo = entries.iter().map(|entry| group.apply(entry)).collect();
        self.write(id, records, Done::Streams(undo, is_new), fx);
    }

    /// An epoch may be written again with what else its record says.
    fn begins_epoch(&self, id: &str, entries: &[Entry]) -> bool {
        let before = self.streams.get(id).map_or(1, StreamsGroup::group_epoch);
        entries.iter().any(|entry| matches!(entry, Entry::Epoch(Some(epoch)) if epoch.epoch > before))
    }

    /// The group without its uncommitted writes. `None` where the log has none.
    pub(in crate::group) fn committed_streams(&self, id: &str) -> Option<StreamsView<'_>> {
        let mut group = self.streams.get(id).map(StreamsGroup::view);
        for done in self.uncommitted(id) {
            match (done, &mut group) {
                (Done::Replaced(Before::Streams(before)), group) => *group = Some(before.view()),
                (Done::Replaced(Before::Classic(_) | Before::Consumer(_)) | Done::Streams(_, true), group) => {
                    *group = None;
                }
                (Done::Streams(undo, false), Some(group)) => undo.iter().rev().for_each(|undo| group.undo(undo)),
                (Done::Streams(..), None) | (Done::Entries(..), _) => {}
            }
        }
        group
    }

    /// Takes back a failed write and, before it, all that the group has on its way since.
    pub(in crate::group) fn take_back_streams(&mut self, id: &Arc<str>, undo: Vec<Entry>, is_new: bool, now: Now) {
        if undo.is_empty() && !is_new {
            // Already undone with an earlier write, which also restarted the timers of all members.
            return;
        }
        let later = self.in_flight.iter_mut().rev().filter_map(|(_, then)| match then {
            Then::Group(write) => write.streams_undo(id),
            _ => None,
        });
        let later: Vec<Vec<Entry>> = later.collect();
        let Some(group) = self.streams.get_mut(id) else { return };
        for undo in later.into_iter().chain([undo]) {
            undo.iter().rev().for_each(|entry| drop(group.apply(entry)));
        }
        group.refresh = None;
        group.configured = None;
        if is_new && group.is_empty() {
            self.streams.remove(id);
        } else {
            self.schedule_streams(id, now);
        }
    }
}
