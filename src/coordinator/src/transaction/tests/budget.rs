//! Transactional ids against the state budget.

use super::harness::*;
use crate::machine::Machine;
use crate::transaction::{AddKind, Init, Request};
use corelog_base::ErrorCode;
use corelog_base::state_budget::{StateBudget, StateKind, User};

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
    let full = budget.charge(2 * budget.limit());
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

#[test]
fn a_user_with_too_many_ids_uses_them_and_leaves_room_for_others() {
    let (mut w, budget) = (world(2), StateBudget::new(100_000));
    w.machine.set_budget(&budget);
    let mut init = |user: &str, id: &str| {
        w.producer(Request::Init(Init { user: Some(User::Principal(user.into())), ..init_of(id) }))
    };
    let who = init("a", "first").unwrap();
    assert!((100..500).contains(&(0..500).take_while(|n| init("a", &n.to_string()).is_ok()).count()));
    assert!(init("b", "other").is_ok());
    let _full = budget.of(StateKind::Offsets).charge(15_000);
    assert_eq!(w.add("first", who, &[tp("t", 0)], AddKind::Implicit), ErrorCode::None);
}
