//! UpdateFeatures (key 57, v0-2): finalized levels of features (KIP-584).

use crate::api::RequestContext;
use crate::api::reply::Close;
use crate::shard::change_metadata;
use corelog_base::ErrorCode;
use corelog_cluster::controller::{Decision, Refusal, update_features};
use corelog_protocol::messages::update_features_request::UpdateFeaturesRequest;
use corelog_protocol::messages::update_features_response::{UpdatableFeatureResult, UpdateFeaturesResponse};

/// The last version that answers for each feature.
const RESULTS_UNTIL: i16 = 1;

/// Answers one request.
pub async fn handle(ctx: &RequestContext, request: UpdateFeaturesRequest) -> Result<UpdateFeaturesResponse, Close> {
    let version = ctx.api_version;
    let named: Vec<_> = request.feature_updates.iter().map(|update| update.feature.clone()).collect();
    let Err(refusal) = update(ctx, request).await else {
        let result = |feature| UpdatableFeatureResult {
            feature,
            error_code: ErrorCode::None.code(),
            error_message: Some(ErrorCode::None.name().into()),
        };
        let results = if version <= RESULTS_UNTIL { named.into_iter().map(result).collect() } else { Vec::new() };
        return Ok(UpdateFeaturesResponse { results, error_message: None, ..Default::default() });
    };
    let why = refusal.message.unwrap_or_else(|| refusal.code.name().to_owned());
    let text = format!("The update failed for all features since the following feature had an error: {why}");
    Ok(UpdateFeaturesResponse {
        error_code: refusal.code.code(),
        error_message: Some(text.into()),
        ..Default::default()
    })
}

async fn update(ctx: &RequestContext, request: UpdateFeaturesRequest) -> Result<(), Refusal> {
    let (version, node, view) = (ctx.api_version, ctx.local_node(), ctx.quorum_view());
    let Some(quorum) = ctx.shard.control.quorum() else {
        let updated =
            change_metadata(&ctx.shard, move |image, _| update_features(image, &request, version, node, None));
        return updated.await?.map(drop);
    };
    let updated = ctx.shard.control.decide(move |_, image, _| {
        let decision = update_features(image, &request, version, node, view.as_ref());
        if let Ok(Some(level)) = decision.response
            && let Err(reason) = quorum.upgrade_kraft_version(level, request.validate_only)
        {
            return Decision::unchanged(Err(Refusal {
                code: ErrorCode::InvalidUpdateVersion,
                message: Some(reason.to_string()),
            }));
        }
        decision
    });
    updated.await?.map(drop)
}
