//! Groups whose members and topics grow together. No step may cost their product.

use super::driver::Growth::{InSteps, Linear};
use super::driver::{Cost, topic};
use super::groups::{consumer, with_topics};
use corelog_base::ErrorCode;
use corelog_coordinator::group::{Answer, Caller, Request};
use corelog_protocol::Str;
use corelog_protocol::messages::ShareGroupHeartbeatRequest;

fn consumer_join(member: i32, topics: Vec<Str>) -> Request {
    let Request::ConsumerHeartbeat(caller, mut request) = consumer(member, 0, None) else { unreachable!() };
    request.subscribed_topic_names = Some(topics);
    Request::ConsumerHeartbeat(caller, request)
}

fn share_join(member: i32, topics: Vec<Str>) -> Request {
    let request = ShareGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: member.to_string().into(),
        subscribed_topic_names: Some(topics),
        ..Default::default()
    };
    Request::ShareHeartbeat(Caller::default(), request)
}

/// `n` members on `n` topics, with so many `different` subscriptions that each lack one topic.
fn members_and_topics(
    n: i32,
    different: i32,
    join: fn(i32, Vec<Str>) -> Request,
    describe: fn(Vec<Str>) -> Request,
) -> Vec<Cost> {
    let mut d = with_topics(n, 4);
    let join =
        |member| join(member, (0..n).filter(|it| *it != member % different).map(|it| topic(it).0.into()).collect());
    (0..n).for_each(|member| d.ask(join(member)));
    if matches!(d.answers[0], Answer::ShareHeartbeat(_)) {
        let partitions = (0..4 * n).map(|it| (topic(it / 4).1, it % 4)).collect();
        d.ask(Request::ShareInitialized("g".into(), partitions, true));
    }
    d.pass(2_000);
    d.requests("assignor", Linear, [join(n)]);
    d.requests("describe", Linear, [describe(vec!["g".into()])]);
    (n..2 * n).for_each(|member| d.send(join(member)));
    d.measure("describe during writes", Linear, |d| d.send(describe(vec!["g".into()])));
    d.measure("failed writes", Linear, |d| d.end_appends(Err(ErrorCode::NotEnoughReplicas)));
    d.costs
}

pub fn consumer_members_and_topics(n: i32) -> Vec<Cost> {
    members_and_topics(n, 1, consumer_join, Request::ConsumerDescribe)
}

pub fn consumers_with_different_topics(n: i32) -> Vec<Cost> {
    members_and_topics(n, 10, consumer_join, Request::ConsumerDescribe)
}

pub fn share_members_and_topics(n: i32) -> Vec<Cost> {
    members_and_topics(n, 1, share_join, Request::ShareDescribe)
}

pub fn share_members_with_different_topics(n: i32) -> Vec<Cost> {
    members_and_topics(n, 10, share_join, Request::ShareDescribe)
}

pub fn requests_behind_a_conversion(n: i32) -> Vec<Cost> {
    let mut d = with_topics(1, 1);
    let Request::Commit(caller, mut commit) = super::offsets::commit(0, 0..1) else { unreachable!() };
    commit.group_id = "g".into();
    d.ask(Request::Commit(caller, commit));
    (0..n).for_each(|member| d.send(consumer(member, 0, None)));
    d.measure("joins that waited", InSteps, |d| {
        d.end_next_append(Ok(()));
        d.send(consumer(n, 0, None));
        d.pass(1);
        d.end_appends(Ok(()));
    });
    let joined = d.answers.iter().map(|answer| match answer {
        Answer::ConsumerHeartbeat(answer) => answer.member_id.as_ref().unwrap().parse::<i32>().unwrap(),
        other => panic!("{other:?}"),
    });
    let behind_the_first = joined.filter(|member| *member > 0);
    assert_eq!(Vec::from_iter(behind_the_first), Vec::from_iter(1..=n), "no request is overtaken");
    d.costs
}
