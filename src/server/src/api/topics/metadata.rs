//! Metadata (key 3, v0-13): brokers, topics, leaders; creates topics on demand (KIP-4, 516).

use crate::api::RequestContext;
use crate::api::pace::Pace;
use crate::api::reply::Close;
use crate::api::topics::topic_view::{View, raw};
use crate::shard::replication::has_session_expired;
use corelog_base::topic::{is_internal, validate_topic_name};
use corelog_base::{ErrorCode, Uuid};
use corelog_metadata::TopicImage;
use corelog_protocol::Str;
use corelog_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use corelog_protocol::messages::metadata_response::{
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use corelog_security::acl::{Operation, ResourceType};
use std::collections::HashSet;

/// In v0 no topics means all of them.
const EMPTY_MEANS_ALL: i16 = 0;
/// Up to here a replica that is not in service is left out and reported as an error.
const HIDES_OFFLINE: i16 = 0;
/// From here a leader without the client's listener is told apart from no leader.
const LISTENER_ERRORS_FROM: i16 = 6;
/// From here topics may be asked for by id.
const IDS_FROM: i16 = 12;
/// From here the response as a whole has an error, too.
const ERROR_FROM: i16 = 13;
/// Up to here the response can say what the client may do to the cluster.
const CLUSTER_OPERATIONS_UPTO: i16 = 10;
/// The memory for one partition of the response, with its encoded form. A topic takes as much as two.
const PARTITION_BYTES: usize = 224;

/// Answers one request.
pub async fn handle(ctx: &RequestContext, request: MetadataRequest) -> Result<MetadataResponse, Close> {
    if ctx.connection.needs_other_metadata.take() && has_session_expired(&ctx.shard, ctx.now.mono) {
        return Err(Close::StaleMetadata);
    }
    let image = ctx.shard.image();
    let view = View { image: &image, listener: &ctx.connection.listener };
    let named = request.topics.as_deref().filter(|topics| !(ctx.api_version == EMPTY_MEANS_ALL && topics.is_empty()));
    let found = match named {
        None => {
            let may_describe = |name: &str| ctx.is_authorized(Operation::Describe, ResourceType::Topic, name);
            let visible = image.topics().map(|topic| may_describe(&topic.name).then_some(&**topic));
            Pace::collect(visible).await.into_iter().flatten().map(Ok).collect()
        }
        Some(named) => match wrongly_named(named, ctx.api_version) {
            Some(error) => return Ok(refused(named, ctx.api_version, error)),
            None => asked(ctx, view, named, request.allow_auto_topic_creation).await,
        },
    };
    ctx.charge_memory(found.iter().flatten().map(|topic| (topic.partitions.len() + 2) * PARTITION_BYTES).sum()).await?;
    let (mut topics, mut pace) = (Vec::with_capacity(found.len()), Pace::default());
    for found in found {
        pace.yield_if_due().await;
        let mut topic = found.map_or_else(|failed| failed, |topic| describe(ctx, view, topic));
        if request.include_topic_authorized_operations
            && topic.error_code != ErrorCode::TopicAuthorizationFailed.code()
            && let Some(name) = &topic.name
        {
            topic.topic_authorized_operations = ctx.authorized_operations(ResourceType::Topic, name);
        }
        topics.push(topic);
    }
    let brokers = view.live_brokers().map(|(broker, endpoint)| MetadataResponseBroker {
        node_id: broker.id.0,
        host: (&*endpoint.host).into(),
        port: i32::from(endpoint.port),
        rack: broker.rack.as_deref().map(Into::into),
    });
    let operations = request.include_cluster_authorized_operations && ctx.api_version <= CLUSTER_OPERATIONS_UPTO;
    Ok(MetadataResponse {
        brokers: brokers.collect(),
        cluster_id: Some((&*ctx.shard.shared.identity.cluster_id).into()),
        controller_id: view.controller(ctx.shard.random_u64()).0,
        topics,
        cluster_authorized_operations: if operations { ctx.authorized_cluster_operations() } else { i32::MIN },
        ..Default::default()
    })
}

/// Versions 10 and 11 have the fields of later ones and not their meaning. Later ones want names where no ids are: Apache
/// Kafka fails inside.
fn wrongly_named(topics: &[MetadataRequestTopic], version: i16) -> Option<ErrorCode> {
    let (unnamed, by_id) = (topics.iter().any(|t| t.name.is_none()), topics.iter().any(|t| !t.topic_id.is_zero()));
    match version < IDS_FROM {
        true => (unnamed || by_id).then_some(ErrorCode::InvalidRequest),
        false => (unnamed && !by_id).then_some(ErrorCode::UnknownServerError),
    }
}

fn refused(topics: &[MetadataRequestTopic], version: i16, error: ErrorCode) -> MetadataResponse {
    let topic = |asked: &MetadataRequestTopic| {
        let name = asked.name.clone().unwrap_or_default();
        MetadataResponseTopic { name: Some(name), topic_id: asked.topic_id, ..failed(None, error) }
    };
    let error_code = if version >= ERROR_FROM { error.code() } else { 0 };
    MetadataResponse { topics: topics.iter().map(topic).collect(), error_code, ..Default::default() }
}

fn failed(name: Option<Str>, error: ErrorCode) -> MetadataResponseTopic {
    MetadataResponseTopic {
        error_code: error.code(),
        is_internal: name.as_deref().is_some_and(is_internal),
        name,
        ..Default::default()
    }
}

/// The topics a request names, each once. Where it has ids, its names do not count (as in Kafka).
async fn asked<'a>(
    ctx: &RequestContext,
    view: View<'a>,
    named: &[MetadataRequestTopic],
    may_create: bool,
) -> Vec<Result<&'a TopicImage, MetadataResponseTopic>> {
    let may_describe = |name: &str| ctx.authorize(Operation::Describe, ResourceType::Topic, name);
    let mut seen = HashSet::new();
    let ids: Vec<Uuid> = named.iter().map(|t| t.topic_id).filter(|id| !id.is_zero() && seen.insert(*id)).collect();
    if !ids.is_empty() {
        let by_id = |id: &Uuid| match view.image.topic_by_id(id) {
            Some(topic) if !may_describe(&topic.name) => {
                Err(MetadataResponseTopic { topic_id: *id, ..failed(None, ErrorCode::TopicAuthorizationFailed) })
            }
            Some(topic) => Ok(&**topic),
            None => Err(MetadataResponseTopic { topic_id: *id, ..failed(None, ErrorCode::UnknownTopicId) }),
        };
        return Pace::collect(ids.iter().map(by_id)).await;
    }
    let may_create = may_create && ctx.shard.shared.config.topics.auto_create;
    let (mut seen, mut to_create) = (HashSet::new(), Vec::new());
    let names = named.iter().filter_map(|topic| topic.name.as_ref()).filter(|name| seen.insert(&***name));
    let (mut topics, mut pace) = (Vec::with_capacity(named.len()), Pace::default());
    for (step, name) in names.enumerate() {
        pace.yield_if_due_at_step(step).await;
        topics.push(match view.image.topic_by_name(name) {
            _ if !may_describe(name) => Err(MetadataResponseTopic {
                name: Some(name.clone()),
                ..failed(None, ErrorCode::TopicAuthorizationFailed)
            }),
            Some(topic) => Ok(&**topic),
            None if may_create && !ctx.authorize_topic_creation(name) => {
                Err(failed(Some(name.clone()), ErrorCode::TopicAuthorizationFailed))
            }
            None if validate_topic_name(name).is_err() => {
                Err(failed(Some(name.clone()), ErrorCode::InvalidTopicException))
            }
            None => {
                if may_create {
                    to_create.push(name.copied());
                }
                Err(failed(Some(name.clone()), ErrorCode::UnknownTopicOrPartition))
            }
        });
    }
    if !to_create.is_empty() {
        ctx.shard.auto_create.create_topics(&ctx.shard, to_create, ctx.requester());
    }
    topics
}

fn describe(ctx: &RequestContext, view: View<'_>, topic: &TopicImage) -> MetadataResponseTopic {
    let hides = ctx.api_version == HIDES_OFFLINE;
    let partitions = topic.partitions.iter().map(|(index, partition)| {
        let leader = view.leader(partition, ctx.api_version >= LISTENER_ERRORS_FROM);
        let shown = |ids| if hides { view.reachable(ids) } else { raw(ids) };
        let (replicas, isr) = (shown(&partition.replicas), shown(&partition.isr));
        let hidden = replicas.len() < partition.replicas.len() || isr.len() < partition.isr.len();
        let error = if leader.error.is_ok() && hidden { ErrorCode::ReplicaNotAvailable } else { leader.error };
        MetadataResponsePartition {
            error_code: error.code(),
            partition_index: *index,
            leader_id: leader.id.0,
            leader_epoch: partition.leader_epoch.0,
            replica_nodes: replicas,
            isr_nodes: isr,
            offline_replicas: view.offline_replicas(partition),
        }
    });
    MetadataResponseTopic {
        name: Some((&*topic.name).into()),
        topic_id: topic.id,
        is_internal: is_internal(&topic.name),
        partitions: partitions.collect(),
        ..Default::default()
    }
}
