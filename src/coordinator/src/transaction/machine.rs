//! Transactions as the shell runs them.

use super::TxnState;
use super::request::{Answer, Request, Work};
use super::timers::Timer;
use super::{Effects, Step, TransactionNumbers, Transactions};
use crate::machine::{AppendId, Entry, Machine, Token, Unreadable};
use corelog_base::invariants::ENTRIES_CHECKED_MAX;
use corelog_base::state_budget::{StateBudget, StateKind};
use corelog_base::{ErrorCode, Instant, LeaderEpoch, Now, Offset, Uuid};

impl Machine for Transactions {
    type Config = TransactionNumbers;
    type Request = Request;
    type Answer = Answer;
    type Work = Work;

    const WHAT: &'static str = "transactional ids";

    fn new(config: &TransactionNumbers) -> Self {
        Self::new(config.clone())
    }

    fn configure(&mut self, config: &TransactionNumbers) {
        self.numbers = config.clone();
    }

    fn set_budget(&mut self, budget: &StateBudget) {
        self.budget = budget.of(StateKind::Transactions).clone();
    }

    fn replay(&mut self, entry: Entry, began: Now) -> Result<(), Unreadable> {
        match entry {
            Entry::Record { offset, epoch, key, value, .. } => self.replay_record(offset, epoch, key, value, began),
            // Nobody writes a transaction into the log of transactions.
            Entry::Marker { .. } => Ok(()),
        }
    }

    fn loaded(&mut self, epoch: LeaderEpoch, step: &mut Step) {
        self.begin(epoch, step);
    }

    fn unload(self) -> impl Iterator<Item = usize> {
        self.by_id.into_values().map(|_| 1)
    }

    fn check_invariants(&self) {
        for (id, transaction) in self.by_id.iter().take(ENTRIES_CHECKED_MAX) {
            let metadata = &transaction.metadata;
            let has_ended =
                matches!(metadata.state, TxnState::Empty | TxnState::CompleteCommit | TxnState::CompleteAbort);
            assert!(!has_ended || metadata.partitions.is_empty(), "{id} has ended, but partitions lack their marker");
            assert!(transaction.pending.is_none_or(|next| metadata.state.may_become(next)), "{id}: {metadata:?}");
        }
        assert!(
            self.in_flight.iter().take(ENTRIES_CHECKED_MAX).is_sorted_by_key(|(id, _)| id),
            "appends complete in order"
        );
    }

    fn len(&self) -> usize {
        self.by_id.len()
    }

    fn handle(&mut self, request: Request, step: &mut Step) {
        match request {
            Request::Init(init) => self.init(init, step),
            Request::Add(add) => self.add(add, step),
            Request::End(end) => self.end(end, step),
            Request::Describe(ids) => {
                step.answer(Answer::Described(ids.iter().map(|id| self.describe(id)).collect()));
            }
            Request::List(filter) => step.answer(Answer::Listed(Ok(self.list(&filter, step.now.mono)))),
            Request::Abort(id) => self.abort(id, step),
            Request::Written(work, results) => self.written(&work, results, step),
            Request::NextId(id) => {
                let Some((token, waiting)) = self.waiting_for_ids.pop_front() else { return };
                match id {
                    Ok(id) => {
                        self.spare = Some(id);
                        let mut step = Step { token, now: step.now, random: step.random, fx: step.fx };
                        self.handle(waiting, &mut step);
                    }
                    Err(error) => {
                        step.fx.answer(token, waiting.refuse(error));
                        if let Request::Abort(id) = waiting {
                            let again = step.now.mono.plus_ms(self.numbers.abort_retry_ms);
                            self.timers.schedule(Timer::Timeout(id), again);
                        }
                    }
                }
            }
        }
    }

    fn on_timer(&mut self, step: &mut Step) {
        self.do_what_is_due(step);
    }

    fn next_deadline(&self) -> Option<Instant> {
        self.timers.next()
    }

    fn on_append(&mut self, id: AppendId, outcome: Result<Offset, ErrorCode>, step: &mut Step) {
        self.appended(id, outcome, step);
    }

    fn give_up(&mut self, token: Token, error: ErrorCode, fx: &mut Effects) {
        self.refuse_late(token, error, fx);
    }

    fn resign(&mut self, now: Now, fx: &mut Effects) {
        self.leave(now, fx);
    }

    /// Markers find out by themselves.
    fn topics_deleted(&mut self, _: &[(String, Uuid)], _: &mut Step) {}

    fn refuse(request: &Request, error: ErrorCode) -> Answer {
        request.refuse(error)
    }

    fn waits_for_log(request: &Request) -> bool {
        matches!(request, Request::Init(_) | Request::Add(_) | Request::End(_))
    }

    fn wants_random(_: &Request) -> bool {
        false
    }
}
