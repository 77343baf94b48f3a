//! APIs that need a permission on the cluster, and the response of each where it is missing.

use super::{Verdict, message, table};
use crate::api::RequestContext;
use crate::api::transactions::write_txn_markers;
use crate::base::ErrorCode;
use crate::protocol::Str;
use crate::protocol::messages::*;
use crate::security::acl::CLUSTER_NAME;
use std::collections::BTreeSet;

const DENIED: i16 = ErrorCode::ClusterAuthorizationFailed as i16;

/// Any one of the operations in the API's row of the table is enough.
pub fn guard<Q: ClusterRequest>(ctx: &RequestContext, request: &mut Q) -> Verdict<Q::Response> {
    let allowed = table::checks(ctx.api_key).split_last().is_some_and(|(&(operation, cluster), others)| {
        others.iter().any(|&(other, _)| ctx.is_authorized(other, cluster, CLUSTER_NAME))
            || ctx.authorize(operation, cluster, CLUSTER_NAME)
    });
    if allowed { Verdict::Pass } else { Verdict::Refuse(request.refused(ctx.api_version)) }
}

/// A request that is refused as a whole.
pub trait ClusterRequest {
    /// Its response.
    type Response;

    /// CLUSTER_AUTHORIZATION_FAILED in the fields in which Kafka's `getErrorResponse` puts it.
    fn refused(&self, version: i16) -> Self::Response;
}

fn reason() -> Option<Str> {
    message(ErrorCode::ClusterAuthorizationFailed)
}

/// For responses with one error code for the whole request.
macro_rules! top_level_error {
    ($($request:ident => $response:ident { $($field:ident: $value:expr),* })*) => {$(
        impl ClusterRequest for $request {
            type Response = $response;

            fn refused(&self, _: i16) -> $response {
                $response { error_code: DENIED, $($field: $value,)* ..Default::default() }
            }
        }
    )*};
}

top_level_error! {
    DescribeAclsRequest => DescribeAclsResponse { error_message: reason() }
    DescribeLogDirsRequest => DescribeLogDirsResponse {}
    DescribeClientQuotasRequest => DescribeClientQuotasResponse { error_message: None, entries: None }
    DescribeQuorumRequest => DescribeQuorumResponse { error_message: reason() }
    UpdateFeaturesRequest => UpdateFeaturesResponse { error_message: reason() }
    UnregisterBrokerRequest => UnregisterBrokerResponse { error_message: reason() }
    ListConfigResourcesRequest => ListConfigResourcesResponse {}
    AddRaftVoterRequest => AddRaftVoterResponse { error_message: reason() }
    RemoveRaftVoterRequest => RemoveRaftVoterResponse { error_message: reason() }
}

/// For the share coordinator's responses, which have an error code for each partition.
macro_rules! share_state_error {
    ($($request:ident => $module:ident::{$response:ident, $topic:ident})*) => {$(
        impl ClusterRequest for $request {
            type Response = $response;

            #[allow(clippy::needless_update, reason = "only some of the results have further fields")]
            fn refused(&self, _: i16) -> $response {
                let refused = |partition| $module::PartitionResult {
                    partition,
                    error_code: DENIED,
                    error_message: reason(),
                    ..Default::default()
                };
                let results = self.topics.iter().map(|topic| $module::$topic {
                    topic_id: topic.topic_id,
                    partitions: topic.partitions.iter().map(|data| refused(data.partition)).collect(),
                });
                $response { results: results.collect() }
            }
        }
    )*};
}

share_state_error! {
    InitializeShareGroupStateRequest =>
        initialize_share_group_state_response::{InitializeShareGroupStateResponse, InitializeStateResult}
    ReadShareGroupStateRequest =>
        read_share_group_state_response::{ReadShareGroupStateResponse, ReadStateResult}
    WriteShareGroupStateRequest =>
        write_share_group_state_response::{WriteShareGroupStateResponse, WriteStateResult}
    DeleteShareGroupStateRequest =>
        delete_share_group_state_response::{DeleteShareGroupStateResponse, DeleteStateResult}
    ReadShareGroupStateSummaryRequest =>
        read_share_group_state_summary_response::{ReadShareGroupStateSummaryResponse, ReadStateSummaryResult}
}

impl ClusterRequest for CreateAclsRequest {
    type Response = CreateAclsResponse;

    fn refused(&self, _: i16) -> Self::Response {
        use create_acls_response::AclCreationResult;
        let result = AclCreationResult { error_code: DENIED, error_message: reason() };
        CreateAclsResponse { results: vec![result; self.creations.len()], ..Default::default() }
    }
}

impl ClusterRequest for DeleteAclsRequest {
    type Response = DeleteAclsResponse;

    fn refused(&self, _: i16) -> Self::Response {
        use delete_acls_response::DeleteAclsFilterResult;
        let result = DeleteAclsFilterResult { error_code: DENIED, error_message: reason(), ..Default::default() };
        DeleteAclsResponse { filter_results: vec![result; self.filters.len()], ..Default::default() }
    }
}

impl ClusterRequest for WriteTxnMarkersRequest {
    type Response = WriteTxnMarkersResponse;

    fn refused(&self, _: i16) -> Self::Response {
        let markers =
            self.markers.iter().map(|marker| write_txn_markers::failed(marker, ErrorCode::ClusterAuthorizationFailed));
        WriteTxnMarkersResponse { markers: markers.collect() }
    }
}

impl ClusterRequest for AlterReplicaLogDirsRequest {
    type Response = AlterReplicaLogDirsResponse;

    fn refused(&self, _: i16) -> Self::Response {
        use alter_replica_log_dirs_response::{AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult};
        let refused = |&partition_index| AlterReplicaLogDirPartitionResult { partition_index, error_code: DENIED };
        let results = self.dirs.iter().flat_map(|dir| &dir.topics).map(|topic| AlterReplicaLogDirTopicResult {
            topic_name: topic.name.clone(),
            partitions: topic.partitions.iter().map(refused).collect(),
        });
        AlterReplicaLogDirsResponse { results: results.collect(), ..Default::default() }
    }
}

impl ClusterRequest for ElectLeadersRequest {
    type Response = ElectLeadersResponse;

    fn refused(&self, version: i16) -> Self::Response {
        use elect_leaders_response::{PartitionResult, ReplicaElectionResult};
        let refused = |&partition_id| PartitionResult { partition_id, error_code: DENIED, error_message: reason() };
        let results = self.topic_partitions.iter().flatten().map(|topic| ReplicaElectionResult {
            topic: topic.topic.clone(),
            partition_result: topic.partitions.iter().map(refused).collect(),
        });
        let error_code = if version == 0 { 0 } else { DENIED };
        ElectLeadersResponse { error_code, replica_election_results: results.collect(), ..Default::default() }
    }
}

impl ClusterRequest for AlterPartitionReassignmentsRequest {
    type Response = AlterPartitionReassignmentsResponse;

    fn refused(&self, _: i16) -> Self::Response {
        use alter_partition_reassignments_response::{ReassignablePartitionResponse, ReassignableTopicResponse};
        let refused = |partition_index| ReassignablePartitionResponse {
            partition_index,
            error_code: DENIED,
            error_message: reason(),
        };
        let responses = self.topics.iter().map(|topic| ReassignableTopicResponse {
            name: topic.name.clone(),
            partitions: topic.partitions.iter().map(|partition| refused(partition.partition_index)).collect(),
        });
        AlterPartitionReassignmentsResponse {
            error_code: DENIED,
            error_message: reason(),
            responses: responses.collect(),
            ..Default::default()
        }
    }
}

impl ClusterRequest for ListPartitionReassignmentsRequest {
    type Response = ListPartitionReassignmentsResponse;

    fn refused(&self, _: i16) -> Self::Response {
        use list_partition_reassignments_response::{OngoingPartitionReassignment, OngoingTopicReassignment};
        let refused = |&partition_index| OngoingPartitionReassignment { partition_index, ..Default::default() };
        let topics = self.topics.iter().flatten().map(|topic| OngoingTopicReassignment {
            name: topic.name.clone(),
            partitions: topic.partition_indexes.iter().map(refused).collect(),
        });
        ListPartitionReassignmentsResponse {
            error_code: DENIED,
            error_message: reason(),
            topics: topics.collect(),
            ..Default::default()
        }
    }
}

impl ClusterRequest for AlterClientQuotasRequest {
    type Response = AlterClientQuotasResponse;

    fn refused(&self, _: i16) -> Self::Response {
        use alter_client_quotas_response::{EntityData, EntryData};
        let entries = self.entries.iter().map(|entry| {
            let entity = entry.entity.iter().map(|part| EntityData {
                entity_type: part.entity_type.clone(),
                entity_name: part.entity_name.clone(),
            });
            EntryData { error_code: DENIED, error_message: reason(), entity: entity.collect() }
        });
        AlterClientQuotasResponse { entries: entries.collect(), ..Default::default() }
    }
}

impl ClusterRequest for DescribeUserScramCredentialsRequest {
    type Response = DescribeUserScramCredentialsResponse;

    fn refused(&self, _: i16) -> Self::Response {
        use describe_user_scram_credentials_response::DescribeUserScramCredentialsResult;
        let result =
            DescribeUserScramCredentialsResult { error_code: DENIED, error_message: None, ..Default::default() };
        let results = vec![result; self.users.as_ref().map_or(0, Vec::len)];
        DescribeUserScramCredentialsResponse { error_code: DENIED, error_message: None, results, ..Default::default() }
    }
}

impl ClusterRequest for AlterUserScramCredentialsRequest {
    type Response = AlterUserScramCredentialsResponse;

    fn refused(&self, _: i16) -> Self::Response {
        use alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
        let deleted = self.deletions.iter().map(|deletion| &deletion.name);
        let users: BTreeSet<_> = deleted.chain(self.upsertions.iter().map(|upsertion| &upsertion.name)).collect();
        let results = users.into_iter().cloned().map(|user| AlterUserScramCredentialsResult {
            user,
            error_code: DENIED,
            error_message: reason(),
        });
        AlterUserScramCredentialsResponse { results: results.collect(), ..Default::default() }
    }
}
