//! ApiVersions (key 18, v0-5): what is served, straight from the table (KIP-511, 584, 1242).

use crate::api::RequestContext;
use crate::api::reply::{Close, Reply, Response};
use crate::api::table;
use crate::telemetry::ClientAttributes;
use bytes::Bytes;
use corelog_base::ErrorCode;
use corelog_metadata::features;
use corelog_protocol::messages::api_versions_request::ApiVersionsRequest;
use corelog_protocol::messages::api_versions_response::{
    ApiVersion, ApiVersionsResponse, FinalizedFeatureKey, SupportedFeatureKey,
};
use corelog_protocol::{ApiKey, Str, decode_request, messages};
use std::rc::Rc;

/// Answers any version: one that is not served gets a v0 body that names ours.
pub async fn handle(ctx: Rc<RequestContext>, body: Bytes) -> Reply {
    let served = table::find(ApiKey::ApiVersions as i16).is_some_and(|api| api.versions.contains(&ctx.api_version));
    if !served {
        let own = table::APIS.iter().filter(|api| api.key == ApiKey::ApiVersions).map(line).collect();
        let code = ErrorCode::UnsupportedVersion.code();
        return send(&ApiVersionsResponse { error_code: code, api_keys: own, ..ApiVersionsResponse::default() }, 0);
    }
    let request: ApiVersionsRequest = match decode_request(body, ctx.api_version) {
        Ok(request) => request,
        Err(e) => return Reply::Close(Close::Malformed(e)),
    };
    if let Err(error) = check(&ctx, &request) {
        let code = error.code();
        return send(&ApiVersionsResponse { error_code: code, ..ApiVersionsResponse::default() }, ctx.api_version);
    }
    if ctx.api_version >= 3 {
        let software = [&request.client_software_name, &request.client_software_version];
        *ctx.connection.software.borrow_mut() = Some(software.map(|text| ClientAttributes::shortened(text)).into());
        ctx.connection.count_software(&ctx.shard.stats);
    }
    ctx.connection.throttle.incarnation_id.set(request.sender_incarnation_id);
    let mut response = answer(&ctx);
    ctx.throttle(&mut response);
    send(&response, ctx.api_version)
}

fn check(ctx: &RequestContext, request: &ApiVersionsRequest) -> Result<(), ErrorCode> {
    let names_software = is_software(&request.client_software_name) && is_software(&request.client_software_version);
    if (ctx.api_version >= 3 && !names_software) || request.cluster_id.is_some() != (request.node_id != -1) {
        return Err(ErrorCode::InvalidRequest);
    }
    let own = &ctx.shard.shared.identity;
    let is_misrouted =
        request.cluster_id.as_deref().is_some_and(|id| (id, request.node_id) != (&*own.cluster_id, own.node_id.0));
    // As in Kafka, only brokers check this.
    if is_misrouted && !ctx.shard.is_controller() { Err(ErrorCode::RebootstrapRequired) } else { Ok(()) }
}

fn answer(ctx: &RequestContext) -> ApiVersionsResponse {
    let image = ctx.shard.image();
    let controller = ctx.shard.cluster.controller_versions();
    let in_cluster = ctx.shard.is_member() || ctx.shard.is_controller();
    let served = if in_cluster { features::REGISTERED } else { features::SUPPORTED };
    // Kafka leaves out a feature whose lowest version is 0 before v4: older clients cannot read it.
    let supported = served.iter().filter(|f| ctx.api_version >= 4 || f.min > 0);
    // The quorum's own feature is not in the image.
    let of_quorum = controller.iter().flat_map(|it| &it.finalized_features).filter(|f| f.name == "kraft.version");
    ApiVersionsResponse {
        api_keys: match ctx.shard.is_controller() {
            true => table::controller_apis().map(line).collect(),
            false => table::APIS.iter().filter_map(|api| offered(api, controller.as_deref())).collect(),
        },
        supported_features: supported
            .map(|f| SupportedFeatureKey { name: Str::from(f.name), min_version: f.min, max_version: f.max })
            .collect(),
        finalized_features_epoch: image.offset().0,
        finalized_features: image
            .features()
            .filter(|(name, _)| in_cluster || features::is_served(name))
            .chain(
                ctx.shard
                    .control
                    .quorum()
                    .map(|quorum| ("kraft.version", quorum.kraft_version()))
                    .filter(|it| it.1 > 0),
            )
            .chain(of_quorum.map(|feature| (&*feature.name, feature.max_version_level)))
            .map(|(name, level)| FinalizedFeatureKey {
                name: Str::from(name),
                max_version_level: level,
                min_version_level: level,
            })
            .collect(),
        ..ApiVersionsResponse::default()
    }
}

/// A forwarded request keeps its version, which the controller must therefore support too.
fn offered(api: &table::Api, controller: Option<&messages::ApiVersionsResponse>) -> Option<ApiVersion> {
    let ours = line(api);
    let Some(controller) = controller.filter(|_| api.forwardable) else { return Some(ours) };
    let theirs = controller.api_keys.iter().find(|theirs| theirs.api_key == ours.api_key)?;
    let (min_version, max_version) =
        (ours.min_version.max(theirs.min_version), ours.max_version.min(theirs.max_version));
    (min_version <= max_version).then_some(ApiVersion { min_version, max_version, ..ours })
}

fn line(api: &table::Api) -> ApiVersion {
    ApiVersion { api_key: api.key as i16, min_version: api.advertised_from, max_version: *api.versions.end() }
}

/// KIP-511: letters, digits, dashes and dots, beginning and ending with a letter or digit.
fn is_software(name: &str) -> bool {
    let inner = |b: u8| b.is_ascii_alphanumeric() || b == b'-' || b == b'.';
    let edge = |b: Option<&u8>| b.is_some_and(u8::is_ascii_alphanumeric);
    let bytes = name.as_bytes();
    bytes.iter().all(|b| inner(*b)) && edge(bytes.first()) && edge(bytes.last())
}

fn send(response: &ApiVersionsResponse, version: i16) -> Reply {
    match Response::of(response, version) {
        Ok(response) => Reply::Send(response),
        Err(close) => Reply::Close(close),
    }
}
