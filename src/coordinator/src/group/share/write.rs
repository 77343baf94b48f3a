//! Entries on their way into the log.

use super::records::record;
use super::state::{Checked, Entry, ShareGroup, State};
use crate::group::effects::Token;
use crate::group::in_flight::Then;
use crate::group::request::{Answer, Request};
use crate::group::timers::Timer;
use crate::group::{Groups, Step};
use crate::machine::append_error;
use corelog_base::ErrorCode;
use corelog_base::state_budget::Exceeded;
use std::sync::Arc;

/// What follows the append of a share group's entries.
pub struct ShareWrite {
    /// Which group.
    pub group: Arc<str>,
    entries: Vec<Entry>,
    /// Who waits, and the answer; none once it was given up.
    waiting: Option<(Token, Answer, Request)>,
}

impl ShareWrite {
    /// The request of `token` has waited too long.
    pub fn give_up(&mut self, token: Token) -> Option<Request> {
        self.waiting.take_if(|(waiting, ..)| *waiting == token).map(|(_, _, request)| request)
    }
}

impl Groups {
    /// Whether `group` may become `next`.
    pub(super) fn admit_share(&self, group: &str, next: &State) -> Result<(), Exceeded> {
        self.admit_group(group, next.bytes(group), next.members.len() + next.partitions())
    }

    /// A request was refused: a group that it made is forgotten.
    pub(super) fn share_refused(&mut self, group: &str) {
        let Some(share) = self.shares.get(group) else { return };
        if share.in_flight == 0 && is_nothing(share) {
            self.shares.remove(group);
        }
    }

    /// Takes `entries` and has them written; `answer` is given when they are committed, and all that the group had
    /// on its way before. `request` says no if they are not.
    pub(super) fn share_write(
        &mut self,
        group: &Arc<str>,
        entries: Vec<Entry>,
        waiting: Option<(Answer, Request)>,
        step: &mut Step,
    ) {
        let token = step.token;
        if entries.is_empty() {
            let newest = self.shares.get(group).filter(|share| share.in_flight > 0).map(|share| share.newest);
            match (waiting, newest) {
                (Some((answer, _)), None) => step.fx.answer(token, answer),
                (Some((answer, refused)), Some(newest)) => self.answer_with(newest, token, answer, refused),
                (None, _) => {}
            }
            return;
        }
        let records = entries.iter().map(|entry| record(group, entry)).collect();
        self.counts.share_rebalances += u64::from(entries.iter().any(|entry| matches!(entry, Entry::Epoch(Some(_)))));
        let newest = self.next_append();
        let share = self.shares.entry(group.clone()).or_default();
        share.newest = newest;
        entries.iter().for_each(|entry| share.tail.apply(entry));
        if entries.iter().any(|entry| matches!(entry, Entry::Progress(_))) {
            share.checked = Checked::default();
        } else if entries.iter().any(|entry| !matches!(entry, Entry::Current(..))) {
            share.checked.is_target_complete = false;
        }
        share.in_flight += 1;
        let waiting = waiting.map(|(answer, request)| (token, answer, request));
        let write = ShareWrite { group: group.clone(), entries, waiting };
        self.append(records, Then::Share(Box::new(write)), step.fx);
        self.settle(group);
    }

    pub(in crate::group) fn share_written(&mut self, write: ShareWrite, done: Result<(), ErrorCode>, step: &mut Step) {
        if let Some(share) = self.shares.get_mut(&write.group) {
            share.in_flight = share.in_flight.saturating_sub(1);
            match done {
                Ok(()) => write.entries.iter().for_each(|entry| share.committed.apply(entry)),
                Err(_) if share.undone > 0 => share.undone -= 1,
                Err(_) => {
                    // The group's later appends fail with this one, so one copy undoes them all.
                    share.tail = share.committed.deep_copy();
                    share.undone = share.in_flight;
                    share.look_again = true;
                    // A member whose removal failed needs its session timeout back.
                    let timeout_ms = self.config.share_settings(&self.image, &write.group).session_timeout_ms;
                    for id in share.tail.members.keys() {
                        if !self.timers.is_set(&Timer::Session(write.group.clone(), id.clone())) {
                            self.timers.restart_session(&write.group, id, timeout_ms, step.now);
                        }
                    }
                }
            }
            let ended = done.is_ok() && write.entries.contains(&Entry::Epoch(None));
            if (ended || is_nothing(share)) && share.in_flight == 0 {
                self.shares.remove(&write.group);
            }
        }
        self.settle(&write.group);
        if let Some((token, answer, request)) = write.waiting {
            let answer = match done {
                Ok(()) => answer,
                Err(error) => request.refuse(append_error(error)),
            };
            step.fx.answer(token, answer);
        }
    }
}

/// A group whose first entries were not written.
fn is_nothing(share: &ShareGroup) -> bool {
    share.committed == State::default() && share.tail == share.committed
}
