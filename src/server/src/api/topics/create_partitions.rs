//! CreatePartitions (key 37, v0-3): more partitions for a topic (KIP-195).

use crate::api::RequestContext;
use crate::api::reply::Close;
use crate::api::service_topics::ServiceTopics;
use crate::shard::change_metadata_for_request;
use corelog_cluster::controller::{Unresponsive, create_partitions};
use corelog_protocol::messages::create_partitions_request::CreatePartitionsRequest;
use corelog_protocol::messages::create_partitions_response::{CreatePartitionsResponse, CreatePartitionsTopicResult};

/// Answers one request.
pub async fn handle(
    ctx: &RequestContext,
    mut request: CreatePartitionsRequest,
) -> Result<CreatePartitionsResponse, Close> {
    let guarded = ServiceTopics::among(&ctx.shard, request.topics.iter().map(|topic| &*topic.name)).await;
    let mut refused = Vec::new();
    request.topics.retain(|topic| {
        let Err(refusal) = guarded.check(&topic.name, "cannot get more partitions") else { return true };
        let (name, error_code, error_message) = (topic.name.clone(), refusal.code.code(), refusal.text());
        refused.push(CreatePartitionsTopicResult { name, error_code, error_message });
        false
    });
    let mut response = if ctx.shard.is_member() { ctx.forward(&request).await? } else { create(ctx, request).await };
    response.results.extend(refused);
    Ok(response)
}

async fn create(ctx: &RequestContext, request: CreatePartitionsRequest) -> CreatePartitionsResponse {
    let (seed, mode) = (ctx.shard.random_u64(), ctx.controller_mode());
    let names: Vec<_> = request.topics.iter().map(|topic| topic.name.clone()).collect();
    let (quota, hung_dirs) = (ctx.mutation_quota(), ctx.shard.shared.hung_dir_ids());
    let created = change_metadata_for_request(&ctx.shard, ctx.charged_bytes.get(), move |image, circumstances| {
        let unresponsive = Unresponsive { dirs: &hung_dirs, brokers: &circumstances.unreachable_brokers };
        create_partitions(image, &request, seed, mode, unresponsive, &quota)
    });
    let results = created.await.unwrap_or_else(|error| {
        let failed = |name| CreatePartitionsTopicResult { name, error_code: error.code(), ..Default::default() };
        names.into_iter().map(failed).collect()
    });
    CreatePartitionsResponse { results, ..Default::default() }
}
