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
