//! Guards of the APIs that describe and alter configurations.

use super::{Refusals, Verdict, message};
use crate::api::RequestContext;
use corelog_base::ErrorCode;
use corelog_metadata::ResourceType as ConfigType;
use corelog_protocol::messages::*;
use corelog_security::acl::{CLUSTER_NAME, Operation, ResourceType};

pub fn describe(ctx: &RequestContext, request: &mut DescribeConfigsRequest) -> Verdict<DescribeConfigsResponse> {
    use describe_configs_response::DescribeConfigsResult;
    let refusals = Refusals::take(&mut request.resources, |resource| {
        let error = require(ctx, Operation::DescribeConfigs, resource.resource_type, &resource.resource_name).err()?;
        Some(DescribeConfigsResult {
            error_code: error.code(),
            error_message: message(error),
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone(),
            configs: Vec::new(),
        })
    });
    Verdict::amend(move |_, response: &mut DescribeConfigsResponse| refusals.merge_into(&mut response.results))
}

pub fn alter(ctx: &RequestContext, request: &mut AlterConfigsRequest) -> Verdict<AlterConfigsResponse> {
    use alter_configs_response::AlterConfigsResourceResponse;
    let refusals = Refusals::take(&mut request.resources, |resource| {
        let error = require(ctx, Operation::AlterConfigs, resource.resource_type, &resource.resource_name).err()?;
        Some(AlterConfigsResourceResponse {
            error_code: error.code(),
            error_message: message(error),
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone(),
        })
    });
    Verdict::amend(move |_, response: &mut AlterConfigsResponse| refusals.merge_into(&mut response.responses))
}

pub fn incremental(
    ctx: &RequestContext,
    request: &mut IncrementalAlterConfigsRequest,
) -> Verdict<IncrementalAlterConfigsResponse> {
    use incremental_alter_configs_response::AlterConfigsResourceResponse;
    let refusals = Refusals::take(&mut request.resources, |resource| {
        let is_logger = resource.resource_type == ConfigType::BrokerLogger.id();
        // As in Kafka's `ControllerApis`.
        let operation =
            if is_logger && ctx.shard.is_controller() { Operation::ClusterAction } else { Operation::AlterConfigs };
        let error = require(ctx, operation, resource.resource_type, &resource.resource_name).err()?;
        Some(AlterConfigsResourceResponse {
            error_code: error.code(),
            error_message: message(error).filter(|_| !is_logger),
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone(),
        })
    });
    Verdict::amend(move |_, response: &mut IncrementalAlterConfigsResponse| {
        refusals.merge_into(&mut response.responses)
    })
}

fn require(ctx: &RequestContext, operation: Operation, config_type: i8, name: &str) -> Result<(), ErrorCode> {
    match ConfigType::of(config_type) {
        Some(ConfigType::Topic) => ctx.require(operation, ResourceType::Topic, name),
        Some(ConfigType::Group) => ctx.require(operation, ResourceType::Group, name),
        Some(ConfigType::Broker | ConfigType::BrokerLogger | ConfigType::ClientMetrics) => {
            ctx.require(operation, ResourceType::Cluster, CLUSTER_NAME)
        }
        // The handlers refuse unknown types.
        None => Ok(()),
    }
}
