//! Transactional ids against the state budget.

use super::harness::*;
use crate::machine::Machine;
use crate::transaction::AddKind;
use corelog_base::ErrorCode;
use corelog_base::state_budget::{StateBudget, StateKind};

#[test]
fn with_a_full_budget_known_ids_repeat_their_transactions_and_nothing_grows() {
    let (mut w, budget) = (world(2), StateBudget::new(1 << 20));
    w.machine.set_budget(&budget);
    let budget = budget.of(StateKind::Transactions);
    let partitions = [tp("t", 0), tp("t", 1)];
    let who = w.init("a").unwrap();
    assert_eq!(w.add("a", who, &partitions, AddKind::Implicit), ErrorCode::None);
    let who = w.end("a", who, true, 2).unwrap();
    w.write_markers();
    let full = budget.charge(budget.limit() - budget.used());
    assert_eq!(w.init("b"), Err(ErrorCode::CoordinatorNotAvailable));
    assert_eq!(w.add("a", who, &partitions, AddKind::Implicit), ErrorCode::None);
    assert_eq!(w.add("a", who, &[tp("t", 2)], AddKind::Implicit), ErrorCode::CoordinatorNotAvailable);
    assert!(w.end("a", who, true, 2).is_ok());
    w.write_markers();
    assert!(w.init("a").is_ok());
    w.tick(w.numbers.id_expiration_ms);
    assert_eq!(budget.used(), full.bytes());
}

#[test]
fn ids_expire_in_steps_and_one_that_is_used_meanwhile_stays() {
    let mut w = world(2);
    let id = |i: usize| format!("{i:01000}");
    for i in 0..100 {
        w.init(&id(i)).unwrap();
    }
    w.now.mono = w.now.mono.plus_ms(w.numbers.id_expiration_ms);
    w.step(|machine, step| machine.on_timer(step));
    assert!((50..100).contains(&w.machine.len()));
    w.init(&id(0)).unwrap();
    w.tick(0);
    assert_eq!(w.machine.len(), 1);
}
