//! Records of consumer and streams groups on their way into the log.
//!
//! Unlike offsets, a consumer group changes when its entries are handed to the log, as in Kafka: the next member's step
//! builds on them, and only the answers wait. A failed write is taken back, with all that the group has on its way
//! since: none of that is written (see [`pipeline`](crate)).
//!
//! What turns a group into one of the other kind, or ends it, goes alone: nothing else of the group may be on its
//! way, and requests wait until it is done.

use super::Groups;
use super::classic::group::ClassicGroup;
use super::consumer::{ConsumerGroup, ConsumerView, Entry, Undo};
use super::effects::{Effects, Record, Step, Token};
use super::in_flight::Then;
use super::replay::answer_parked;
use super::request::Request;
use super::streams::{self, StreamsGroup};
use super::timers::Timer;
use corelog_base::{ErrorCode, Now};
use std::sync::Arc;

/// Every member of a group may have a request that waits for it.
const DEFERRED_PER_STEP: usize = 16;

/// What a write did to its group.
pub struct Write {
    group: Arc<str>,
    done: Done,
}

/// What became of the group meanwhile.
pub enum Done {
    /// Entries were applied: what takes them back; true: the group came into being with them.
    Entries(Vec<Undo>, bool),
    /// The same of a streams group.
    Streams(Vec<streams::Entry>, bool),
    /// The group as it was before it went, or became one of the other kind.
    Replaced(Before),
}

/// A group as it was.
pub enum Before {
    /// A classic group.
    Classic(Box<ClassicGroup>),
    /// A consumer group.
    Consumer(Box<ConsumerGroup>),
    /// A streams group.
    Streams(Box<StreamsGroup>),
}

/// What a group is from now on.
pub enum After {
    /// Nothing.
    Nothing,
    /// A classic group.
    Classic(Box<ClassicGroup>),
    /// A consumer group.
    Consumer(Box<ConsumerGroup>),
    /// A streams group.
    Streams(Box<StreamsGroup>),
}

impl Write {
    /// Whose it is.
    pub fn group(&self) -> &Arc<str> {
        &self.group
    }

    /// Takes what takes the entries of the streams group `id` back, where the write is one of its.
    pub fn streams_undo(&mut self, id: &Arc<str>) -> Option<Vec<streams::Entry>> {
        match &mut self.done {
            Done::Streams(undo, _) if self.group == *id => Some(std::mem::take(undo)),
            Done::Streams(..) | Done::Entries(..) | Done::Replaced(_) => None,
        }
    }
}

impl From<ClassicGroup> for After {
    fn from(group: ClassicGroup) -> Self {
        Self::Classic(Box::new(group))
    }
}

/// A request that waits until its group is one of a kind again.
pub struct Deferred {
    token: Token,
    random: [u8; 16],
    request: Request,
}

impl Groups {
    /// Applies `entries` to the consumer group `id`, which comes into being if need be, and writes them.
    pub(super) fn change(&mut self, id: &Arc<str>, entries: Vec<Entry>, fx: &mut Effects) {
        if entries.is_empty() {
            return;
        }
        let records = entries.iter().map(|entry| entry.record(id)).collect();
        self.counts.consumer_rebalances +=
            u64::from(entries.iter().any(|entry| matches!(entry, Entry::Epoch(Some(_)))));
        let is_new = !self.consumers.contains_key(id);
        let group = self.consumers.entry(id.clone()).or_insert_with(|| ConsumerGroup::new(id.clone()));
        let undo = entries.iter().map(|entry| group.apply(entry)).collect();
        self.write(id, records, Done::Entries(undo, is_new), fx);
    }

    /// Puts `after` in the place of `before`, alone: [`is_writing`](Self::is_writing) must say no.
    pub(super) fn replace(
        &mut self,
        id: &Arc<str>,
        before: Before,
        after: After,
        records: Vec<Record>,
        fx: &mut Effects,
    ) {
        match after {
            After::Nothing => {}
            After::Classic(group) => drop(self.groups.insert(id.clone(), *group)),
            After::Consumer(group) => drop(self.consumers.insert(id.clone(), *group)),
            After::Streams(group) => drop(self.streams.insert(id.clone(), *group)),
        }
        self.make_busy(id);
        self.write(id, records, Done::Replaced(before), fx);
    }

    /// The group cannot be asked until its writes are done.
    pub(super) fn make_busy(&mut self, id: &Arc<str>) {
        self.busy.entry(id.clone()).or_default();
        self.timers.cancel(&Timer::Deferred(id.clone()));
    }

    /// Has the records of a change written.
    pub(super) fn write(&mut self, id: &Arc<str>, records: Vec<Record>, done: Done, fx: &mut Effects) {
        let next = self.next_append();
        let (count, newest) = self.writing.entry(id.clone()).or_default();
        (*count, *newest) = (*count + 1, next);
        self.append(records, Then::Group(Box::new(Write { group: id.clone(), done })), fx);
        self.settle(id);
    }

    /// True while something of the group is on its way into the log.
    pub(super) fn is_writing(&self, id: &str) -> bool {
        self.writing.contains_key(id)
    }

    /// The uncommitted writes of a group, newest first.
    pub(super) fn uncommitted(&self, id: &str) -> Vec<&Done> {
        let writes = self.in_flight.iter().rev().filter_map(|(_, then)| match then {
            Then::Group(write) if *write.group == *id => Some(&write.done),
            _ => None,
        });
        writes.take(self.writing.get(id).map_or(0, |(count, _)| *count)).collect()
    }

    /// The group without its uncommitted writes. `None` where the log has none.
    pub(super) fn committed_consumer(&self, id: &str) -> Option<ConsumerView<'_>> {
        let mut group = self.consumers.get(id).map(ConsumerGroup::view);
        for done in self.uncommitted(id) {
            match (done, &mut group) {
                (Done::Replaced(Before::Consumer(before)), group) => *group = Some(before.view()),
                (Done::Replaced(Before::Classic(_) | Before::Streams(_)) | Done::Entries(_, true), group) => {
                    *group = None;
                }
                (Done::Entries(undo, false), Some(group)) => undo.iter().rev().for_each(|undo| group.undo(undo)),
                (Done::Entries(..), None) | (Done::Streams(..), _) => {}
            }
        }
        group
    }

    /// True while the group cannot be asked.
    pub(super) fn is_busy(&self, id: &str) -> bool {
        self.busy.contains_key(id)
    }

    /// The id of a group that cannot be asked.
    pub(super) fn busy_id(&self, id: &str) -> Option<Arc<str>> {
        self.busy.get_key_value(id).map(|(id, _)| id.clone())
    }

    /// The request waits until nothing of its group is on its way.
    pub(super) fn defer(&mut self, id: &Arc<str>, request: Request, step: &Step) {
        let deferred = Deferred { token: step.token, random: step.random, request };
        self.busy.entry(id.clone()).or_default().push_back(deferred);
    }

    /// The outcome of a write.
    pub(super) fn write_done(&mut self, write: Write, outcome: Result<(), ErrorCode>, step: &mut Step) {
        let id = write.group;
        let count = self.writing.get_mut(&id).map_or(0, |(count, _)| {
            *count = count.saturating_sub(1);
            *count
        });
        match (outcome, write.done) {
            (Err(_), Done::Entries(undo, is_new)) => self.take_back(&id, undo, is_new, step.now),
            (Err(_), Done::Streams(undo, is_new)) => self.take_back_streams(&id, undo, is_new, step.now),
            (Err(_), Done::Replaced(before)) => self.restore(&id, before, step),
            (Ok(()), _) => {}
        }
        self.settle(&id);
        if count == 0 {
            self.writing.remove(&id);
            self.serve_deferred(&id, step);
        }
    }

    /// Takes back a failed write and, before it, all that the group has on its way since.
    fn take_back(&mut self, id: &Arc<str>, undo: Vec<Undo>, is_new: bool, now: Now) {
        if undo.is_empty() && !is_new {
            // Already undone with an earlier write, which also restarted the timers of all members.
            return;
        }
        let later = self.in_flight.iter_mut().rev().filter_map(|(_, then)| match then {
            Then::Group(write) if write.group == *id => match &mut write.done {
                Done::Entries(undo, _) => Some(std::mem::take(undo)),
                Done::Streams(..) | Done::Replaced(_) => None,
            },
            _ => None,
        });
        let later: Vec<Vec<Undo>> = later.collect();
        let all: Vec<Undo> = later.into_iter().chain([undo]).flat_map(|undo| undo.into_iter().rev()).collect();
        let Some(group) = self.consumers.get_mut(id) else { return };
        all.into_iter().for_each(|undo| group.undo(undo));
        group.refresh = None;
        if is_new && group.is_empty() {
            self.consumers.remove(id);
        } else {
            self.schedule_members(id, now);
        }
    }

    fn restore(&mut self, id: &Arc<str>, before: Before, step: &mut Step) {
        self.consumers.remove(id);
        self.streams.remove(id);
        let after = self.groups.remove(id);
        match before {
            Before::Classic(group) => drop(self.groups.insert(id.clone(), *group)),
            Before::Consumer(group) => drop(self.consumers.insert(id.clone(), *group)),
            Before::Streams(group) => drop(self.streams.insert(id.clone(), *group)),
        }
        if let Some(mut after) = after {
            answer_parked(&mut after, ErrorCode::CoordinatorNotAvailable, step.fx);
        }
        self.schedule_members(id, step.now);
    }

    /// Serves the oldest requests that waited. The group stays busy while more wait, so that none is overtaken.
    pub(super) fn serve_deferred(&mut self, id: &Arc<str>, step: &mut Step) {
        let Some(mut waiting) = self.busy.remove(id) else { return };
        self.timers.cancel(&Timer::Deferred(id.clone()));
        for _ in 0..DEFERRED_PER_STEP {
            let Some(next) = waiting.pop_front() else { return };
            let mut own = Step { token: next.token, now: step.now, random: next.random, fx: &mut *step.fx };
            self.handle(next.request, &mut own);
            // It may itself need the group alone: the others go on waiting behind it.
            if let Some(busy) = self.busy.get_mut(id) {
                busy.append(&mut waiting);
            }
        }
        if !waiting.is_empty() {
            self.busy.insert(id.clone(), waiting);
            self.timers.schedule(Timer::Deferred(id.clone()), step.now.mono);
        }
    }

    /// Refuses whoever waits for its group.
    pub(super) fn refuse_deferred(&mut self, error: ErrorCode, fx: &mut Effects) {
        for waiting in std::mem::take(&mut self.busy).into_values() {
            waiting.into_iter().for_each(|waiting| fx.answer(waiting.token, waiting.request.refuse(error)));
        }
    }

    /// The request of `token` waits no longer; false when it is not among those that wait.
    pub(super) fn give_up_deferred(&mut self, token: Token, error: ErrorCode, fx: &mut Effects) -> bool {
        for waiting in self.busy.values_mut() {
            if let Some(at) = waiting.iter().position(|waiting| waiting.token == token)
                && let Some(waiting) = waiting.remove(at)
            {
                fx.answer(token, waiting.request.refuse(error));
                return true;
            }
        }
        false
    }
}
