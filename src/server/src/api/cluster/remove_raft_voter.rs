//! RemoveRaftVoter (key 81, v0; KIP-853), as a quorum with static voters answers it.

use crate::api::RequestContext;
use crate::api::cluster::add_raft_voter::check_cluster;
use crate::api::reply::Close;
use corelog_base::ErrorCode;
use corelog_protocol::messages::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};

/// Answers one request.
pub async fn handle(ctx: &RequestContext, request: RemoveRaftVoterRequest) -> Result<RemoveRaftVoterResponse, Close> {
    let (code, text) = match check_cluster(ctx, request.cluster_id.as_deref()) {
        Err(refused) => refused,
        Ok(()) if request.voter_id < 0 || request.voter_directory_id.is_zero() => {
            (ErrorCode::InvalidRequest, "Remove voter request didn't include a valid voter".into())
        }
        Ok(()) => {
            let text = "Cluster doesn't support removing voter because the kraft.version feature is 0";
            (ErrorCode::UnsupportedVersion, text.into())
        }
    };
    Ok(RemoveRaftVoterResponse { error_code: code.code(), error_message: Some(text.into()), ..Default::default() })
}
