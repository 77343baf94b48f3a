//! Producer ids against the state budget and the accounts of their users.

use crate::test_support::*;
use crate::{AppendError, Log, LogConfig, Seen, Verification};
use corelog_base::state_budget::{Account, Budget, StateBudget, StateKind, User};
use corelog_base::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use corelog_record::{BatchBuilder, BatchHeader};
use std::sync::Arc;
use tempfile::TempDir;

fn budget() -> (Budget, [Arc<Account>; 2]) {
    let budget = StateBudget::new(1 << 20).of(StateKind::Producers).clone();
    let users = ["a", "b"].map(|name| budget.account(&User::Principal(name.into())).unwrap());
    (budget, users)
}

fn log_in(budget: &Budget) -> (Log, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    (open(dir.path(), &LogConfig { producer_budget: budget.clone(), ..Default::default() }, CLEAN), dir)
}

fn produce(log: &mut Log, user: &Account, producer: i64, sequence: i32) -> Result<(), AppendError> {
    let checked = log.check(&idempotent(producer, 0, sequence, 1), now().wall).unwrap();
    log.append_checked(checked.sent_by(Some(user.id())), LeaderEpoch(0), now()).map(drop)
}

fn transact(log: &mut Log, user: &Account, producer: i64, verification: Verification) -> Result<(), AppendError> {
    let mut batch = BatchBuilder::new(Offset(0)).producer(ProducerId(producer), ProducerEpoch(0), 0).transactional();
    batch.append(now().wall, None, None, &[]);
    let checked = log.check(&batch.build(), now().wall).unwrap().verified(verification);
    log.append_checked(checked.sent_by(Some(user.id())), LeaderEpoch(0), now()).map(drop)
}

/// How many ids from `first` on are admitted.
fn flood(first: i64, mut send: impl FnMut(i64) -> Result<(), AppendError>) -> usize {
    (first..first + 10_000).position(|id| send(id) == Err(AppendError::TooManyProducers)).expect("a refusal")
}

const WANTED: Verification = Verification::Wanted { raises_epochs: false };

#[test]
fn a_flood_leaves_other_users_room_in_each_partition_and_on_the_node() {
    let (budget, [a, b]) = budget();
    let mut logs = [(); 4].map(|()| log_in(&budget));
    let admitted = logs.each_mut().map(|(log, _)| flood(0, |id| produce(log, &a, id, 0)));
    assert!(admitted[0] > 1_900 && admitted[3] == 0, "{admitted:?}");
    for (log, _) in &mut logs {
        (10_000..10_050).for_each(|id| produce(log, &b, id, 0).unwrap());
    }
    let counters = || (a.bytes(), b.bytes(), budget.used(), budget.refusals());
    let before = counters();
    produce(&mut logs[0].0, &a, 0, 1).unwrap();
    produce(&mut logs[0].0, &b, 0, 2).unwrap();
    assert_eq!(counters(), before, "a known producer asks for nothing");
    drop(logs);
    assert_eq!((a.bytes(), b.bytes(), budget.used()), (0, 0, 0));
}

#[test]
fn a_flood_of_unverified_transactions_leaves_other_users_room() {
    let (budget, [a, b]) = budget();
    let (mut log, _dir) = log_in(&budget);
    flood(0, |id| transact(&mut log, &a, id, WANTED));
    assert!(flood(10_000, |id| produce(&mut log, &b, id, 0)) > 100);
    log.producers.forget_verifications();
    assert_eq!(a.bytes(), 0);
}

#[test]
fn a_producer_id_is_charged_once_until_the_log_forgets_it() {
    let (budget, [a, _]) = budget();
    let (mut log, _dir) = log_in(&budget);
    let Err(AppendError::Unverified(guard)) = transact(&mut log, &a, 1, WANTED) else { panic!("no guard") };
    let each = a.bytes();
    assert_eq!(each / 10, 24, "the documented cost");
    transact(&mut log, &a, 1, Verification::Given(Some(guard))).unwrap();
    produce(&mut log, &a, 2, 0).unwrap();
    for producer in [3, 4].map(ProducerId) {
        let seen = Seen { producer, epoch: ProducerEpoch(0), sequence: -1, at: now().mono, raises_epochs: false };
        log.begin_verification(seen, Some(a.id())).unwrap();
    }
    let undo = log.producers.append(BatchHeader::of(&idempotent(4, 0, 0, 1)).unwrap(), Offset(2), now().wall);
    assert_eq!(a.bytes(), 4 * each);
    log.producers.undo(undo);
    assert_eq!(a.bytes(), 3 * each);
    log.producers.expire(now().mono, 0);
    assert_eq!(a.bytes(), each, "the open transaction stays");
    log.producers.clear();
    assert_eq!((a.bytes(), Arc::strong_count(&a)), (0, 1));
}
