//! Consumer groups against the state budget and the limits on subscriptions.

use super::support::*;
use crate::group::Request;
use crate::group::tests::budget::fill;
use corelog_base::state_budget::StateKind;
use corelog_base::{ErrorCode, Uuid};
use corelog_protocol::messages::ConsumerGroupHeartbeatRequest;

fn joining_many(member: &str, names: std::ops::Range<u32>) -> ConsumerGroupHeartbeatRequest {
    let subscribed_topic_names = Some(names.map(|n| n.to_string().into()).collect());
    ConsumerGroupHeartbeatRequest { subscribed_topic_names, ..joining(member, &[]) }
}

#[test]
fn with_a_full_budget_members_go_on_and_take_over_partitions() {
    let mut w = consumer_world();
    let budget = w.limit(1 << 20, StateKind::Groups);
    let mut members = [w.member("a", &["t"]), w.member("b", &["t"])];
    w.settle(&mut members);
    let full = fill(&budget);
    assert_eq!(w.beat(joining("c", &["t"])).error, ErrorCode::CoordinatorNotAvailable.code());
    w.metadata(topic("t", T, 3..300));
    w.settle(&mut members);
    assert_eq!(members[0].2.len() + members[1].2.len(), 3, "a larger target waits for memory");
    w.beat(beating("b", -1));
    drop(full);
    w.pass(1_000);
    w.settle(&mut members[..1]);
    assert_eq!(members[0].2.len(), 300);
    w.pass(60_000);
    w.ask(Request::Delete(vec!["g".into()]));
    assert_eq!(budget.used(), 0);
}

#[test]
fn a_group_too_large_for_its_limit_is_not_created() {
    let mut w = consumer_world();
    let budget = w.limit(1 << 20, StateKind::Groups);
    w.metadata(topic("wide", Uuid([3; 16]), 0..5_000));
    assert_eq!(w.beat(joining("a", &["wide"])).error, ErrorCode::GroupMaxSizeReached.code());
    assert_eq!(w.beat(joining_many("a", 0..5_000)).error, ErrorCode::GroupMaxSizeReached.code());
    assert_eq!((w.groups.len(), budget.used()), (0, 0));
}

#[test]
fn a_target_whose_keys_fit_no_batch_is_refused_before_they_are_built() {
    let mut w = consumer_world();
    w.limit(1 << 30, StateKind::Groups);
    w.config.consumer.assignment_interval_ms.default = 1_000;
    w.groups.config = w.config.clone();
    let group_id: corelog_protocol::Str = "g".repeat(32_000).into();
    let join = |n: i32| ConsumerGroupHeartbeatRequest { group_id: group_id.clone(), ..joining(&n.to_string(), &["t"]) };
    assert!((0..50).all(|n| w.beat(join(n)).error == 0));
    w.pass(1_000);
    assert_eq!(w.beat(join(50)).error, ErrorCode::UnknownServerError.code());
}

#[test]
fn subscriptions_have_a_limited_number_of_topics() {
    let mut w = consumer_world();
    assert_eq!(w.beat(joining_many("a", 0..100_001)).error, ErrorCode::InvalidRequest.code());
    let errors = [("a", 0), ("b", 1), ("c", 2)].map(|(id, from)| w.beat(joining_many(id, from..from + 90_000)).error);
    assert_eq!(errors, [0, 0, ErrorCode::GroupMaxSizeReached.code()]);
}

#[test]
fn the_topics_of_a_pattern_wait_for_memory() {
    let mut w = consumer_world();
    let budget = w.limit(1 << 20, StateKind::Groups);
    let told = w.beat(ConsumerGroupHeartbeatRequest { subscribed_topic_regex: Some("t".into()), ..joining("a", &[]) });
    let full = fill(&budget);
    w.pass(1);
    assert!(!w.groups.consumers["g"].is_subscribed("t"));
    drop(full);
    w.beat(beating("a", told.epoch));
    w.pass(1);
    assert!(w.groups.consumers["g"].is_subscribed("t"));
}

#[test]
fn a_known_member_rejoins_with_more_topics_when_new_ones_are_refused() {
    let mut w = consumer_world();
    let budget = w.limit(1 << 20, StateKind::Groups);
    w.member("a", &["t"]);
    let _full = budget.charge(budget.limit() - budget.used());
    assert_eq!(w.beat(joining("b", &["t"])).error, ErrorCode::CoordinatorNotAvailable.code());
    assert_eq!(w.beat(joining_many("a", 0..30)).error, 0);
}
