//! The controller listener's APIs that are about the quorum itself, and the Envelope of forwarded requests.

pub(super) mod describe_cluster;
pub(super) mod envelope;

/// Handlers that pass the request to the method of [`corelog_cluster::raft::Quorum`] with the same name.
macro_rules! answered_by_quorum {
    ($($method:ident($request:ident) -> $response:ident;)*) => {$(
        pub(super) mod $method {
            use crate::api::{Close, RequestContext};
            use corelog_protocol::messages::{$request, $response};

            pub async fn handle(ctx: &RequestContext, request: $request) -> Result<$response, Close> {
                let quorum = ctx.shard.control.quorum().ok_or(Close::Stopping)?;
                Ok(quorum.$method(request, ctx.api_version, &ctx.connection.listener).await)
            }
        }
    )*};
}

answered_by_quorum! {
    vote(VoteRequest) -> VoteResponse;
    begin_quorum_epoch(BeginQuorumEpochRequest) -> BeginQuorumEpochResponse;
    end_quorum_epoch(EndQuorumEpochRequest) -> EndQuorumEpochResponse;
    fetch(FetchRequest) -> FetchResponse;
    fetch_snapshot(FetchSnapshotRequest) -> FetchSnapshotResponse;
    describe_quorum(DescribeQuorumRequest) -> DescribeQuorumResponse;
    add_raft_voter(AddRaftVoterRequest) -> AddRaftVoterResponse;
    remove_raft_voter(RemoveRaftVoterRequest) -> RemoveRaftVoterResponse;
    update_raft_voter(UpdateRaftVoterRequest) -> UpdateRaftVoterResponse;
}
