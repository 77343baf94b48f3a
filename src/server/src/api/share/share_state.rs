//! What the requests of the share coordinator have in common (keys 83-87): their partitions are asked one by one, as
//! each may belong to another coordinator.

use crate::api::RequestContext;
use crate::api::pace::Pace;
use crate::api::rounds::join_in_rounds;
use crate::shard::coordination::ask_share_state;
use corelog_base::{ErrorCode, TopicIdPartition, Uuid};
use corelog_coordinator::share::{Answer, Key, Refusal, Request};
use corelog_protocol::Str;
use std::future::Future;
use std::pin::Pin;

/// What is told of partitions that do not exist, where Kafka looks for the partition first.
pub const UNKNOWN_PARTITION: Refusal = Refusal { error: ErrorCode::UnknownTopicOrPartition, message: None };
/// Where it looks for the state first: there is none of a partition that does not exist.
pub const READ_UNINITIALIZED: Refusal =
    Refusal { error: ErrorCode::InvalidRequest, message: Some(corelog_coordinator::share::READ_UNINITIALIZED) };
/// The same of writes.
pub const WRITE_UNINITIALIZED: Refusal =
    Refusal { error: ErrorCode::InvalidRequest, message: Some(corelog_coordinator::share::WRITE_UNINITIALIZED) };

const NEGATIVE_PARTITION: Refusal =
    Refusal { error: ErrorCode::InvalidRequest, message: Some("The partition id cannot be a negative number.") };

/// The answers for the partitions of one topic.
pub struct TopicAnswers {
    pub topic_id: Uuid,
    answers: Vec<(i32, Answer)>,
}

impl TopicAnswers {
    /// Makes a result of each partition's index and answer.
    pub fn results<R>(self, result: impl Fn(i32, Answer) -> R) -> Vec<R> {
        self.answers.into_iter().map(|(partition, answer)| result(partition, answer)).collect()
    }
}

/// Sends `request` for each partition, and returns the answers in the same order. Partitions that do not exist get
/// `unknown`. An empty group id or a topic without partitions gets no answers at all.
pub async fn ask_each<'a, P: 'a>(
    ctx: &RequestContext,
    group: &str,
    topics: impl Iterator<Item = (Uuid, &'a [P])> + Clone,
    index: impl Fn(&P) -> i32,
    unknown: Refusal,
    request: impl Fn(Key, &P) -> Request,
) -> Vec<TopicAnswers> {
    if group.is_empty() || topics.clone().any(|(_, partitions)| partitions.is_empty()) {
        return Vec::new();
    }
    let partitions = topics.clone().flat_map(|(topic_id, partitions)| partitions.iter().map(move |it| (topic_id, it)));
    let asked = partitions.map(|(topic_id, partition)| {
        let id = TopicIdPartition { topic_id, partition: index(partition) };
        ask(ctx, group, id, unknown.clone(), |key| request(key, partition))
    });
    let mut answers = join_in_rounds(asked).await.into_iter();
    let of_topic = |(topic_id, partitions): (Uuid, &[P])| TopicAnswers {
        topic_id,
        answers: partitions.iter().map(&index).zip(&mut answers).collect(),
    };
    Pace::collect(topics.map(of_topic)).await
}

fn ask(
    ctx: &RequestContext,
    group: &str,
    id: TopicIdPartition,
    unknown: Refusal,
    request: impl FnOnce(Key) -> Request,
) -> Pin<Box<dyn Future<Output = Answer>>> {
    let refused = if id.partition < 0 {
        Some(NEGATIVE_PARTITION)
    } else if ctx.shard.image().partition(&id).is_none() {
        Some(unknown)
    } else {
        None
    };
    let asked = match refused {
        Some(refusal) => Err(Answer::Refused(refusal)),
        None => {
            let key = Key::new(group, id);
            Ok(ask_share_state(&ctx.shard, request(key)))
        }
    };
    Box::pin(async move {
        match asked {
            Ok(asked) => asked.await,
            Err(refused) => refused,
        }
    })
}

/// Code and words of an answer.
pub fn told(answer: &Answer) -> (i16, Option<Str>) {
    match answer {
        Answer::Refused(refusal) => (refusal.error.code(), refusal.message.map(Str::from_static)),
        Answer::Done | Answer::State(..) | Answer::Summary(_) => (0, None),
    }
}
