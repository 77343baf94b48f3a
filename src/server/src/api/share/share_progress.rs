//! A share group's progress is kept in two places: the group knows which partitions it has begun, the share coordinator
//! how far each has come. What changes both is done here, in tasks that go on when the client has gone.

use crate::api::RequestContext;
use crate::api::coordinate::ask;
use crate::api::rounds::join_in_rounds;
use crate::shard::coordination::ask_share_coordinator_for_client;
use corelog_base::local;
use corelog_base::{ErrorCode, TopicIdPartition, Uuid};
use corelog_coordinator::group::Request as GroupRequest;
use corelog_coordinator::group::share::Initialize;
use corelog_coordinator::share::{Answer, Key, Request};
use corelog_ring::runtime;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

/// Has partitions begun, and tells the group which were. The work goes on if the future is dropped.
pub fn initialize(
    ctx: &Rc<RequestContext>,
    initialize: Initialize,
) -> impl Future<Output = Result<(), ErrorCode>> + use<> {
    let (sender, receiver) = local::oneshot();
    let ctx = ctx.clone();
    runtime::spawn(async move {
        let Initialize { group, epoch, partitions } = initialize;
        let asks = partitions.iter().map(|(topic_id, partition, offset)| {
            Request::Initialize(key(&group, *topic_id, *partition), epoch, *offset)
        });
        let outcomes = ask_each(&ctx, asks).await;
        let error = outcomes.iter().find_map(|outcome| outcome.as_ref().err()).copied();
        let (mut begun, mut failed) = (Vec::new(), Vec::new());
        let results = || partitions.iter().zip(&outcomes);
        let incomplete: BTreeSet<_> = results().filter(|(_, outcome)| outcome.is_err()).map(|(it, _)| it.0).collect();
        for ((topic, partition, offset), outcome) in results() {
            // A new topic fails as a whole. Its other partitions would count as added ones, which start at 0.
            if outcome.is_ok() && !(*offset == -1 && incomplete.contains(topic)) {
                begun.push((*topic, *partition))
            } else {
                failed.push((*topic, *partition))
            }
        }
        let mut told = Ok(());
        for (partitions, done) in [(begun, true), (failed, false)] {
            if partitions.is_empty() {
                continue;
            }
            let request = GroupRequest::ShareInitialized(group.clone(), partitions, done);
            let answer: Result<Result<(), ErrorCode>, _> = ask(&ctx, &group, request).await;
            told = told.and(answer.unwrap_or(Err(ErrorCode::CoordinatorNotAvailable)));
        }
        sender.send(error.map_or(told, Err));
    })
    .detach();
    async move { receiver.await.unwrap_or(Err(ErrorCode::CoordinatorNotAvailable)) }
}

/// Has progress deleted, and tells the group which topics are done with. By topic, what went wrong.
pub async fn delete(
    ctx: &Rc<RequestContext>,
    group: &Arc<str>,
    partitions: Vec<(Uuid, i32)>,
) -> BTreeMap<Uuid, Result<(), ErrorCode>> {
    let (sender, receiver) = local::oneshot();
    let (ctx, group) = (ctx.clone(), group.clone());
    runtime::spawn(async move {
        let asks = partitions.iter().map(|(topic_id, partition)| Request::Delete(key(&group, *topic_id, *partition)));
        let outcomes = ask_each(&ctx, asks).await;
        let mut results = BTreeMap::new();
        for ((topic, _), outcome) in partitions.iter().zip(outcomes) {
            let result = results.entry(*topic).or_insert(outcome);
            *result = result.and(outcome);
        }
        let done: BTreeSet<Uuid> = results.iter().filter(|(_, result)| result.is_ok()).map(|(id, _)| *id).collect();
        if !done.is_empty() {
            let told: Result<Result<(), ErrorCode>, _> =
                ask(&ctx, &group, GroupRequest::ShareDeleted(group.clone(), done)).await;
            if let Err(error) = told.unwrap_or(Err(ErrorCode::CoordinatorNotAvailable)) {
                results.values_mut().for_each(|result| *result = Err(error));
            }
        }
        sender.send(results);
    })
    .detach();
    receiver.await.unwrap_or_default()
}

fn key(group: &str, topic_id: Uuid, partition: i32) -> Key {
    Key::new(group, TopicIdPartition { topic_id, partition })
}

/// Asks for each share partition; asks again while its coordinator is loading or its topic is being created.
async fn ask_each(ctx: &RequestContext, requests: impl Iterator<Item = Request>) -> Vec<Result<(), ErrorCode>> {
    let (shard, arrival) = (&ctx.shard, ctx.now.mono);
    let asked = requests.map(|request| Box::pin(ask_share_coordinator_for_client(shard, request, arrival)));
    let outcome = |answer| match answer {
        Answer::Refused(refusal) => Err(refusal.error),
        Answer::Done | Answer::State(..) | Answer::Summary(_) => Ok(()),
    };
    join_in_rounds(asked).await.into_iter().map(outcome).collect()
}
