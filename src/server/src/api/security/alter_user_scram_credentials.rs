//! AlterUserScramCredentials (key 51, v0): users' SCRAM credentials (KIP-554). A new password holds from the next
//! login on, and a deletion closes the user's connections.

use crate::api::RequestContext;
use crate::api::reply::Close;
use crate::shard::change_metadata_for_request;
use corelog_cluster::controller::alter_scram_credentials;
use corelog_protocol::messages::alter_user_scram_credentials_request::AlterUserScramCredentialsRequest;
use corelog_protocol::messages::alter_user_scram_credentials_response::{
    AlterUserScramCredentialsResponse, AlterUserScramCredentialsResult,
};
use std::collections::BTreeSet;

/// Answers one request.
pub async fn handle(
    ctx: &RequestContext,
    request: AlterUserScramCredentialsRequest,
) -> Result<AlterUserScramCredentialsResponse, Close> {
    let deleted = request.deletions.iter().map(|deletion| deletion.name.clone());
    let named: BTreeSet<_> = deleted.chain(request.upsertions.iter().map(|upsertion| upsertion.name.clone())).collect();
    let altered = change_metadata_for_request(&ctx.shard, ctx.charged_bytes.get(), move |image, _| {
        alter_scram_credentials(image, &request)
    });
    let outcomes =
        altered.await.unwrap_or_else(|error| named.into_iter().map(|name| (name, Err(error.into()))).collect());
    let results = outcomes.into_iter().map(|(user, outcome)| {
        let refusal = outcome.err();
        AlterUserScramCredentialsResult {
            user,
            error_code: refusal.as_ref().map_or(0, |refusal| refusal.code.code()),
            error_message: refusal.and_then(|refusal| refusal.message).map(Into::into),
        }
    });
    Ok(AlterUserScramCredentialsResponse { results: results.collect(), ..Default::default() })
}
