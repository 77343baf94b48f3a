//! CreatePartitions (key 37, v0-3): more partitions for a topic (KIP-195).

use crate::api::RequestContext;
use crate::api::reply::Close;
use crate::shard::change_metadata;
use corelog_cluster::controller::create_partitions;
use corelog_protocol::messages::create_partitions_request::CreatePartitionsRequest;
use corelog_protocol::messages::create_partitions_response::{CreatePartitionsResponse, CreatePartitionsTopicResult};

/// Answers one request.
pub async fn handle(ctx: &RequestContext, request: CreatePartitionsRequest) -> Result<CreatePartitionsResponse, Close> {
    let (seed, mode) = (ctx.shard.random_u64(), ctx.controller_mode());
    let names: Vec<_> = request.topics.iter().map(|topic| topic.name.clone()).collect();
    let quota = ctx.mutation_quota();
    let created = change_metadata(&ctx.shard, move |image, _| create_partitions(image, &request, seed, mode, &quota));
    let results = created.await.unwrap_or_else(|error| {
        let failed = |name| CreatePartitionsTopicResult { name, error_code: error.code(), ..Default::default() };
        names.into_iter().map(failed).collect()
    });
    Ok(CreatePartitionsResponse { results, ..Default::default() })
}
