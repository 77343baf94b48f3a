//! DeleteTopics (key 20, v0-6), by name and by id (KIP-516).

use crate::api::RequestContext;
use crate::api::reply::Close;
use crate::api::service_topics::ServiceTopics;
use crate::shard::change_metadata_for_request;
use corelog_base::Uuid;
use corelog_cluster::controller::{Refusal, delete_topics};
use corelog_config::topic_rules::ProtectedTopics;
use corelog_metadata::ResourceType;
use corelog_protocol::Str;
use corelog_protocol::messages::delete_topics_request::DeleteTopicsRequest;
use corelog_protocol::messages::delete_topics_response::{DeletableTopicResult, DeleteTopicsResponse};

/// Answers one request.
pub async fn handle(ctx: &RequestContext, mut request: DeleteTopicsRequest) -> Result<DeleteTopicsResponse, Close> {
    let refused = take_guarded_topics(ctx, &mut request).await;
    let mut response = if ctx.shard.is_member() { ctx.forward(&request).await? } else { delete(ctx, request).await };
    response.responses.extend(refused);
    Ok(response)
}

async fn take_guarded_topics(ctx: &RequestContext, request: &mut DeleteTopicsRequest) -> Vec<DeletableTopicResult> {
    let image = ctx.shard.image();
    let name_of = |id: &Uuid| image.topic_by_id(id).map_or("", |topic| &topic.name);
    let names = request.topics.iter().map(|topic| topic.name.as_deref().unwrap_or(name_of(&topic.topic_id)));
    let guarded = ServiceTopics::among(&ctx.shard, names.chain(request.topic_names.iter().map(|name| &**name))).await;
    let (protected, mut refused) = (ProtectedTopics::of(&image.config(ResourceType::Broker, "")), Vec::new());
    let mut is_allowed = |name: &str, topic_id| {
        let violation = image.topic_by_name(name).and_then(|_| protected.check_deletion(name).err());
        let refusal = violation.map(Refusal::by_policy).or_else(|| guarded.check(name, "cannot be deleted").err());
        let Some(refusal) = refusal else { return true };
        let (name, error_code, error_message) = (Some(Str::from(name)), refusal.code.code(), refusal.text());
        refused.push(DeletableTopicResult { name, topic_id, error_code, error_message });
        false
    };
    request.topic_names.retain(|name| is_allowed(name, Uuid::ZERO));
    request
        .topics
        .retain(|topic| is_allowed(topic.name.as_deref().unwrap_or(name_of(&topic.topic_id)), topic.topic_id));
    refused
}

async fn delete(ctx: &RequestContext, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
    let enabled = ctx.shard.shared.config.topics.delete_enable;
    let version = ctx.api_version;
    let named = request.topics.iter().map(|topic| (topic.name.clone(), topic.topic_id));
    let named: Vec<_> =
        named.chain(request.topic_names.iter().map(|name| (Some(name.clone()), Default::default()))).collect();
    let quota = ctx.mutation_quota();
    let deleted = change_metadata_for_request(&ctx.shard, ctx.charged_bytes.get(), move |image, _| {
        delete_topics(image, &request, version, enabled, &quota)
    });
    let responses = deleted.await.unwrap_or_else(|error| {
        let failed =
            |(name, topic_id)| DeletableTopicResult { name, topic_id, error_code: error.code(), ..Default::default() };
        named.into_iter().map(failed).collect()
    });
    DeleteTopicsResponse { responses, ..Default::default() }
}
