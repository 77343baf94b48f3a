//! Groups as the shell runs them.

use super::effects::{AppendId, Effects, Step, Token};
use super::request::{Answer, Request};
use super::{GroupConfig, Groups, RegexScan};
use crate::machine::{Crash, Entry, Machine, Unreadable};
use corelog_base::invariants::ENTRIES_CHECKED_MAX;
use corelog_base::state_budget::{StateBudget, StateKind};
use corelog_base::{ErrorCode, Instant, LeaderEpoch, Now, Offset, Uuid};
use corelog_metadata::{MetadataDelta, MetadataImage};
use std::sync::Arc;

impl Machine for Groups {
    type Config = GroupConfig;
    type Request = Request;
    type Answer = Answer;
    type Work = RegexScan;

    const WHAT: &'static str = "groups";

    fn new(config: &GroupConfig) -> Self {
        Self::new(config.clone())
    }

    fn configure(&mut self, config: &GroupConfig) {
        self.config = config.clone();
    }

    fn set_budget(&mut self, budget: &StateBudget) {
        self.budget = budget.clone();
        self.offsets.set_budget(budget.of(StateKind::Offsets).clone());
    }

    fn set_append_bytes_max(&mut self, bytes: usize) {
        self.append_bytes_max = bytes;
    }

    fn replay(&mut self, entry: Entry, began: Now) -> Result<(), Unreadable> {
        match entry {
            Entry::Record { offset, producer, key, value, .. } => self.replay(offset, producer, key, value, began),
            Entry::Marker { producer, committed } => {
                self.replay_marker(producer, committed);
                Ok(())
            }
        }
    }

    fn prepare(&mut self, crash: Option<Crash>, step: &mut Step) -> bool {
        self.prepare_next(crash, step)
    }

    fn loaded(&mut self, _: LeaderEpoch, step: &mut Step) {
        self.loaded(step);
    }

    fn check_invariants(&self) {
        let limit = if cfg!(test) { usize::MAX } else { ENTRIES_CHECKED_MAX };
        self.groups.values().take(limit).for_each(|group| group.check());
        self.consumers.values().take(limit).for_each(|group| group.check());
        self.streams.values().take(limit).for_each(|group| group.check());
    }

    fn len(&self) -> usize {
        self.len()
    }

    fn handle(&mut self, request: Request, step: &mut Step) {
        self.handle(request, step);
    }

    fn on_timer(&mut self, step: &mut Step) {
        self.on_timer(step);
    }

    fn next_deadline(&self) -> Option<Instant> {
        self.next_deadline()
    }

    fn on_append(&mut self, id: AppendId, outcome: Result<Offset, ErrorCode>, step: &mut Step) {
        self.on_append(id, outcome, step);
    }

    fn give_up(&mut self, token: Token, error: ErrorCode, fx: &mut Effects) {
        self.give_up(token, error, fx);
    }

    fn resign(&mut self, now: Now, fx: &mut Effects) {
        self.resign(now, fx);
    }

    fn on_metadata(&mut self, image: &Arc<MetadataImage>, delta: &MetadataDelta) {
        self.on_metadata(image, delta);
    }

    fn topics_deleted(&mut self, topics: &[(String, Uuid)], step: &mut Step) {
        self.topics_deleted(topics, step);
    }

    fn unload(self) -> impl Iterator<Item = usize> {
        (self.offsets.unload())
            .chain(self.groups.into_values().map(|group| 1 + group.members().len()))
            .chain(self.consumers.into_values().map(|group| 1 + group.members().len()))
            .chain(self.streams.into_values().map(|group| 1 + group.len()))
            .chain(self.shares.into_values().map(|group| 1 + group.tail.members.len()))
    }

    fn refuse(request: &Request, error: ErrorCode) -> Answer {
        request.refuse(error)
    }

    fn waits_for_log(request: &Request) -> bool {
        match request {
            Request::Fetch(_, stable) => *stable,
            Request::Join(..)
            | Request::Sync(_)
            | Request::Heartbeat(_)
            | Request::Describe(..)
            | Request::List(_)
            | Request::ConsumerDescribe(_)
            | Request::RegexScanned(_)
            | Request::EndTransaction(_)
            | Request::ShareDescribe(_)
            | Request::StreamsDescribe(_)
            | Request::SharePartitions(_) => false,
            Request::Commit(..)
            | Request::Leave(_)
            | Request::Delete(_)
            | Request::TxnCommit(..)
            | Request::OffsetDelete(_)
            | Request::ConsumerHeartbeat(..)
            | Request::ShareHeartbeat(..)
            | Request::StreamsHeartbeat(..)
            | Request::ShareInitialized(..)
            | Request::ShareAlter(..)
            | Request::ShareDelete(..)
            | Request::ShareDeleted(..) => true,
        }
    }

    fn may_write(request: &Request) -> bool {
        match request {
            Request::Join(..) | Request::Sync(_) => true,
            Request::Fetch(..) => false,
            other => Self::waits_for_log(other),
        }
    }

    fn wants_random(request: &Request) -> bool {
        match request {
            Request::Join(..) => true,
            Request::ConsumerHeartbeat(_, request) => request.member_id.is_empty(),
            _ => false,
        }
    }
}
