//! CreateTopics (key 19, v0-7): the controller decides, the answer comes when every core has the topics.

use crate::api::RequestContext;
use crate::api::reply::Close;
use crate::shard::change_metadata_for_request;
use corelog_cluster::controller::{TopicContext, Unresponsive, create_topics};
use corelog_protocol::messages::create_topics_request::CreateTopicsRequest;
use corelog_protocol::messages::create_topics_response::{CreatableTopicResult, CreateTopicsResponse};

/// The memory for one topic of the response, which lists all of the topic's configuration.
const TOPIC_BYTES: usize = 8 << 10;

/// Answers one request.
pub async fn handle(ctx: &RequestContext, request: CreateTopicsRequest) -> Result<CreateTopicsResponse, Close> {
    ctx.charge_memory(request.topics.len() * TOPIC_BYTES).await?;
    let (shared, live, mode) = (ctx.shard.shared.clone(), ctx.shard.live(), ctx.controller_mode());
    let names: Vec<_> = request.topics.iter().map(|topic| topic.name.clone()).collect();
    let quota = ctx.mutation_quota();
    let created = change_metadata_for_request(&ctx.shard, ctx.charged_bytes.get(), move |image, circumstances| {
        // Deriving the defaults anew costs more than creating a topic.
        let (own, all) = image.broker_configs(shared.identity.node_id);
        let is_outdated = *live.set_for(false) != *own || *live.set_for(true) != *all;
        let newer = is_outdated.then(|| shared.topic_defaults(image));
        let defaults = newer.as_deref().unwrap_or(&live.topic_defaults);
        let unresponsive = Unresponsive { dirs: &shared.hung_dir_ids(), brokers: &circumstances.unreachable_brokers };
        let context = TopicContext { policy: &shared.config.topics, defaults, quota: &quota, mode, unresponsive };
        create_topics(image, &request, context, &mut || (circumstances.random)())
    });
    let topics = created.await.unwrap_or_else(|error| {
        let failed =
            |name| CreatableTopicResult { name, error_code: error.code(), error_message: None, ..Default::default() };
        names.into_iter().map(failed).collect()
    });
    Ok(CreateTopicsResponse { topics, ..Default::default() })
}
