//! AlterConfigs (key 33, v0-2): the configuration of a resource as a whole.

use super::{forwarded, risky_changes, sasl_changes, tls_changes};
use crate::api::RequestContext;
use crate::api::reply::Close;
use crate::api::service_topics::ServiceTopics;
use crate::shard::change_metadata_for_request;
use crate::shard::security::reload_certificates;
use corelog_base::logging;
use corelog_cluster::controller::{
    AlterContext, Alteration, KeyChange, QuorumRequest, Refusal, SET, alter_configs, alter_configs_in_quorum,
    apply_log_levels,
};
use corelog_metadata::{MetadataImage, ResourceType};
use corelog_protocol::Str;
use corelog_protocol::messages::alter_configs_request::{AlterConfigsRequest, AlterConfigsResource};
use corelog_protocol::messages::alter_configs_response::{AlterConfigsResourceResponse, AlterConfigsResponse};
use corelog_ring::{fs, runtime};
use std::collections::HashMap;
use std::sync::Arc;

/// Answers one request.
pub async fn handle(ctx: &RequestContext, request: AlterConfigsRequest) -> Result<AlterConfigsResponse, Close> {
    let alteration = |resource: &AlterConfigsResource| Alteration {
        resource_type: resource.resource_type,
        resource_name: resource.resource_name.clone(),
        changes: resource
            .configs
            .iter()
            .map(|config| KeyChange { key: config.name.clone(), operation: SET, value: config.value.clone() })
            .collect(),
        replaces_all: true,
    };
    let alterations = request.resources.iter().map(alteration).collect();
    let outcomes = alter(ctx, alterations, request.validate_only).await?;
    let responses = request.resources.into_iter().zip(outcomes).map(|(resource, outcome)| {
        let (error_code, error_message) = told(outcome);
        AlterConfigsResourceResponse {
            error_code,
            error_message,
            resource_type: resource.resource_type,
            resource_name: resource.resource_name,
            ..Default::default()
        }
    });
    Ok(AlterConfigsResponse { responses: responses.collect(), ..Default::default() })
}

/// `error_code` and `error_message` of an answer.
pub(in crate::api) fn told(outcome: Result<(), Refusal>) -> (i16, Option<Str>) {
    outcome.err().map_or((0, None), |refusal| (refusal.code.code(), refusal.text()))
}

/// Lets the controller alter configurations. On a standalone node the answers come when every core acts on them.
pub(in crate::api) async fn alter(
    ctx: &RequestContext,
    alterations: Vec<Alteration>,
    validate_only: bool,
) -> Result<Vec<Result<(), Refusal>>, Close> {
    let mut mentions: HashMap<_, usize> = HashMap::new();
    let resource = |alteration: &Alteration| (alteration.resource_type, alteration.resource_name.clone());
    alterations.iter().for_each(|alteration| *mentions.entry(resource(alteration)).or_default() += 1);
    let (mut outcomes, mut accepted) = (Vec::new(), Vec::new());
    let service_topics = ServiceTopics::among(&ctx.shard, alterations.iter().map(|it| &*it.resource_name)).await;
    for alteration in alterations {
        // The controller refuses a resource that is named twice, so it must see both.
        let is_repeated = mentions.get(&resource(&alteration)) != Some(&1);
        let checked = if is_repeated { Ok(()) } else { check_security(ctx, &alteration).await };
        let checked = checked.and_then(|()| service_topics.check_config(&ctx.shard, &alteration));
        outcomes.push(checked.map(|()| accepted.push(alteration)));
    }
    let applied = apply(ctx, accepted, validate_only).await?;
    for (outcome, applied) in outcomes.iter_mut().filter(|outcome| outcome.is_ok()).zip(applied) {
        *outcome = applied;
    }
    Ok(outcomes)
}

/// A failure does not fail the request: a full disk is one of the reasons to turn on debug lines.
async fn save_log_levels(ctx: &RequestContext) {
    let file = ctx.shard.shared.config.log_levels_file();
    let disk = runtime::Disk::of(&file);
    let save = move || {
        if let Err(error) = logging::save(|levels| fs::write_atomic(&file, levels.as_bytes())) {
            tracing::warn!(file = %file.display(), %error, "cannot save the log levels; they apply until the next restart");
        }
    };
    disk.run(save).await;
}

async fn apply(
    ctx: &RequestContext,
    alterations: Vec<Alteration>,
    validate_only: bool,
) -> Result<Vec<Result<(), Refusal>>, Close> {
    let alterations = Arc::new(alterations);
    let outcomes = if ctx.shard.is_member() {
        forwarded::alter(ctx, &alterations, validate_only).await?
    } else {
        decide(ctx, alterations.clone(), validate_only).await
    };
    for (alteration, outcome) in alterations.iter().zip(&outcomes) {
        if outcome.is_ok() && !validate_only && is_for_this_node(ctx, alteration) {
            if ResourceType::of(alteration.resource_type) == Some(ResourceType::BrokerLogger) {
                apply_log_levels(alteration);
                save_log_levels(ctx).await;
            }
            if sasl_changes::concerns_sasl(alteration) {
                tracing::warn!("the changed SASL configuration is stored and takes effect at the next start");
            }
            if tls_changes::concerns_tls(alteration) {
                reload_certificates(&ctx.shard).await;
            }
        }
    }
    Ok(outcomes)
}

async fn decide(
    ctx: &RequestContext,
    alterations: Arc<Vec<Alteration>>,
    validate_only: bool,
) -> Vec<Result<(), Refusal>> {
    let (shared, count) = (ctx.shard.shared.clone(), alterations.len());
    let (quorum, is_forwarded) = (ctx.quorum_view(), ctx.connection.forwarded.is_some());
    // Log levels are not stored, so a controller need not be active to change its own.
    let is_local = alterations.iter().all(|alteration| alteration.resource_type == ResourceType::BrokerLogger.id());
    let decide = move |image: &MetadataImage| {
        let context = AlterContext { config: &shared.config, node: shared.identity.node_id };
        let Some(quorum) = quorum else { return alter_configs(image, &alterations, validate_only, context) };
        let request = QuorumRequest { is_forwarded, voters: &quorum.voters };
        alter_configs_in_quorum(image, &alterations, validate_only, context, request)
    };
    if is_local {
        return decide(&ctx.shard.image()).response;
    }
    let altered = change_metadata_for_request(&ctx.shard, ctx.charged_bytes.get(), move |image, _| decide(image));
    altered.await.unwrap_or_else(|error| vec![Err(error.into()); count])
}

/// A controller also stores the configurations of other nodes, and those that a broker has checked and forwarded.
fn is_for_this_node(ctx: &RequestContext, alteration: &Alteration) -> bool {
    ctx.connection.forwarded.is_none() && alteration.resource_name.parse() == Ok(ctx.shard.shared.identity.node_id.0)
}

async fn check_security(ctx: &RequestContext, alteration: &Alteration) -> Result<(), Refusal> {
    if !is_for_this_node(ctx, alteration) {
        return Ok(());
    }
    let is_of_broker = ResourceType::of(alteration.resource_type) == Some(ResourceType::Broker);
    if is_of_broker && let Some(after) = tls_changes::settings_after(&ctx.shard, alteration) {
        risky_changes::check(ctx.shard.shared.config.clone(), ctx.shard.live(), after).await?;
    }
    tls_changes::check(&ctx.shard, alteration).await?;
    sasl_changes::check(&ctx.shard, alteration).await
}
