//! Every released message with its versions, and every field of its structs. Lines are only added.

use bytes::Bytes;
use corelog::base::Uuid;
use corelog::protocol::{Array, Element, Message, Records, Str, messages};
use std::fmt::Debug;

fn is_struct<T: Element + Clone + Debug + Default + PartialEq + Send + Sync>() {}

macro_rules! released {
    ($($module:ident::$message:ident $versions:expr => $($name:ident { $($field:ident: $type:ty),* })+;)+) => {
        #[test]
        fn messages_keep_their_fields_and_versions() {
            $({
                use messages::$module::*;
                $(
                    is_struct::<$name>();
                    let _ = |$($field: $type),*| $name { $($field),* };
                )+
                let kept = ($versions).all(|version| messages::$message::VERSIONS.contains(&version));
                assert!(kept, "{} has lost a version", $message::NAME);
            })+
        }
    };
}

released! {
    abort_transaction_record::AbortTransactionRecord 0..=0 => AbortTransactionRecord { reason: Option<Str> };
    access_control_entry_record::AccessControlEntryRecord 0..=0 => AccessControlEntryRecord { id: Uuid, resource_type: i8, resource_name: Str, pattern_type: i8, principal: Str, host: Str, operation: i8, permission_type: i8 };
    add_offsets_to_txn_request::AddOffsetsToTxnRequest 0..=4 => AddOffsetsToTxnRequest { transactional_id: Str, producer_id: i64, producer_epoch: i16, group_id: Str };
    add_offsets_to_txn_response::AddOffsetsToTxnResponse 0..=4 => AddOffsetsToTxnResponse { throttle_time_ms: i32, error_code: i16 };
    add_partitions_to_txn_request::AddPartitionsToTxnRequest 0..=5 => AddPartitionsToTxnTopic { name: Str, partitions: Vec<i32> }
        AddPartitionsToTxnTransaction { transactional_id: Str, producer_id: i64, producer_epoch: i16, verify_only: bool, topics: Vec<AddPartitionsToTxnTopic> }
        AddPartitionsToTxnRequest { transactions: Vec<AddPartitionsToTxnTransaction>, v3_and_below_transactional_id: Str, v3_and_below_producer_id: i64, v3_and_below_producer_epoch: i16, v3_and_below_topics: Vec<AddPartitionsToTxnTopic> };
    add_partitions_to_txn_response::AddPartitionsToTxnResponse 0..=5 => AddPartitionsToTxnTopicResult { name: Str, results_by_partition: Vec<AddPartitionsToTxnPartitionResult> }
        AddPartitionsToTxnPartitionResult { partition_index: i32, partition_error_code: i16 }
        AddPartitionsToTxnResult { transactional_id: Str, topic_results: Vec<AddPartitionsToTxnTopicResult> }
        AddPartitionsToTxnResponse { throttle_time_ms: i32, error_code: i16, results_by_transaction: Vec<AddPartitionsToTxnResult>, results_by_topic_v3_and_below: Vec<AddPartitionsToTxnTopicResult> };
    add_raft_voter_request::AddRaftVoterRequest 0..=1 => Listener { name: Str, host: Str, port: u16 }
        AddRaftVoterRequest { cluster_id: Option<Str>, timeout_ms: i32, voter_id: i32, voter_directory_id: Uuid, listeners: Vec<Listener>, ack_when_committed: bool };
    add_raft_voter_response::AddRaftVoterResponse 0..=1 => AddRaftVoterResponse { throttle_time_ms: i32, error_code: i16, error_message: Option<Str> };
    allocate_producer_ids_request::AllocateProducerIdsRequest 0..=0 => AllocateProducerIdsRequest { broker_id: i32, broker_epoch: i64 };
    allocate_producer_ids_response::AllocateProducerIdsResponse 0..=0 => AllocateProducerIdsResponse { throttle_time_ms: i32, error_code: i16, producer_id_start: i64, producer_id_len: i32 };
    alter_client_quotas_request::AlterClientQuotasRequest 0..=1 => EntityData { entity_type: Str, entity_name: Option<Str> }
        OpData { key: Str, value: f64, remove: bool }
        EntryData { entity: Vec<EntityData>, ops: Vec<OpData> }
        AlterClientQuotasRequest { entries: Vec<EntryData>, validate_only: bool };
    alter_client_quotas_response::AlterClientQuotasResponse 0..=1 => EntityData { entity_type: Str, entity_name: Option<Str> }
        EntryData { error_code: i16, error_message: Option<Str>, entity: Vec<EntityData> }
        AlterClientQuotasResponse { throttle_time_ms: i32, entries: Vec<EntryData> };
    alter_configs_request::AlterConfigsRequest 0..=2 => AlterableConfig { name: Str, value: Option<Str> }
        AlterConfigsResource { resource_type: i8, resource_name: Str, configs: Vec<AlterableConfig> }
        AlterConfigsRequest { resources: Vec<AlterConfigsResource>, validate_only: bool };
    alter_configs_response::AlterConfigsResponse 0..=2 => AlterConfigsResourceResponse { error_code: i16, error_message: Option<Str>, resource_type: i8, resource_name: Str }
        AlterConfigsResponse { throttle_time_ms: i32, responses: Vec<AlterConfigsResourceResponse> };
    alter_partition_reassignments_request::AlterPartitionReassignmentsRequest 0..=1 => ReassignablePartition { partition_index: i32, replicas: Option<Vec<i32>> }
        ReassignableTopic { name: Str, partitions: Vec<ReassignablePartition> }
        AlterPartitionReassignmentsRequest { timeout_ms: i32, allow_replication_factor_change: bool, topics: Vec<ReassignableTopic> };
    alter_partition_reassignments_response::AlterPartitionReassignmentsResponse 0..=1 => ReassignablePartitionResponse { partition_index: i32, error_code: i16, error_message: Option<Str> }
        ReassignableTopicResponse { name: Str, partitions: Vec<ReassignablePartitionResponse> }
        AlterPartitionReassignmentsResponse { throttle_time_ms: i32, allow_replication_factor_change: bool, error_code: i16, error_message: Option<Str>, responses: Vec<ReassignableTopicResponse> };
    alter_partition_request::AlterPartitionRequest 0..=3 => BrokerState { broker_id: i32, broker_epoch: i64 }
        PartitionData { partition_index: i32, leader_epoch: i32, new_isr: Vec<i32>, new_isr_with_epochs: Vec<BrokerState>, leader_recovery_state: i8, partition_epoch: i32 }
        TopicData { topic_name: Str, topic_id: Uuid, partitions: Vec<PartitionData> }
        AlterPartitionRequest { broker_id: i32, broker_epoch: i64, topics: Vec<TopicData> };
    alter_partition_response::AlterPartitionResponse 0..=3 => PartitionData { partition_index: i32, error_code: i16, leader_id: i32, leader_epoch: i32, isr: Vec<i32>, leader_recovery_state: i8, partition_epoch: i32 }
        TopicData { topic_name: Str, topic_id: Uuid, partitions: Vec<PartitionData> }
        AlterPartitionResponse { throttle_time_ms: i32, error_code: i16, topics: Vec<TopicData> };
    alter_replica_log_dirs_request::AlterReplicaLogDirsRequest 0..=2 => AlterReplicaLogDirTopic { name: Str, partitions: Vec<i32> }
        AlterReplicaLogDir { path: Str, topics: Vec<AlterReplicaLogDirTopic> }
        AlterReplicaLogDirsRequest { dirs: Vec<AlterReplicaLogDir> };
    alter_replica_log_dirs_response::AlterReplicaLogDirsResponse 0..=2 => AlterReplicaLogDirPartitionResult { partition_index: i32, error_code: i16 }
        AlterReplicaLogDirTopicResult { topic_name: Str, partitions: Vec<AlterReplicaLogDirPartitionResult> }
        AlterReplicaLogDirsResponse { throttle_time_ms: i32, results: Vec<AlterReplicaLogDirTopicResult> };
    alter_share_group_offsets_request::AlterShareGroupOffsetsRequest 0..=0 => AlterShareGroupOffsetsRequestPartition { partition_index: i32, start_offset: i64 }
        AlterShareGroupOffsetsRequestTopic { topic_name: Str, partitions: Vec<AlterShareGroupOffsetsRequestPartition> }
        AlterShareGroupOffsetsRequest { group_id: Str, topics: Vec<AlterShareGroupOffsetsRequestTopic> };
    alter_share_group_offsets_response::AlterShareGroupOffsetsResponse 0..=0 => AlterShareGroupOffsetsResponsePartition { partition_index: i32, error_code: i16, error_message: Option<Str> }
        AlterShareGroupOffsetsResponseTopic { topic_name: Str, topic_id: Uuid, partitions: Vec<AlterShareGroupOffsetsResponsePartition> }
        AlterShareGroupOffsetsResponse { throttle_time_ms: i32, error_code: i16, error_message: Option<Str>, responses: Vec<AlterShareGroupOffsetsResponseTopic> };
    alter_user_scram_credentials_request::AlterUserScramCredentialsRequest 0..=0 => ScramCredentialDeletion { name: Str, mechanism: i8 }
        ScramCredentialUpsertion { name: Str, mechanism: i8, iterations: i32, salt: Bytes, salted_password: Bytes }
        AlterUserScramCredentialsRequest { deletions: Vec<ScramCredentialDeletion>, upsertions: Vec<ScramCredentialUpsertion> };
    alter_user_scram_credentials_response::AlterUserScramCredentialsResponse 0..=0 => AlterUserScramCredentialsResult { user: Str, error_code: i16, error_message: Option<Str> }
        AlterUserScramCredentialsResponse { throttle_time_ms: i32, results: Vec<AlterUserScramCredentialsResult> };
    api_versions_request::ApiVersionsRequest 0..=4 => ApiVersionsRequest { client_software_name: Str, client_software_version: Str };
    api_versions_response::ApiVersionsResponse 0..=4 => ApiVersion { api_key: i16, min_version: i16, max_version: i16 }
        SupportedFeatureKey { name: Str, min_version: i16, max_version: i16 }
        FinalizedFeatureKey { name: Str, max_version_level: i16, min_version_level: i16 }
        ApiVersionsResponse { error_code: i16, api_keys: Vec<ApiVersion>, throttle_time_ms: i32, supported_features: Vec<SupportedFeatureKey>, finalized_features_epoch: i64, finalized_features: Vec<FinalizedFeatureKey>, zk_migration_ready: bool };
    assign_replicas_to_dirs_request::AssignReplicasToDirsRequest 0..=0 => PartitionData { partition_index: i32 }
        TopicData { topic_id: Uuid, partitions: Vec<PartitionData> }
        DirectoryData { id: Uuid, topics: Vec<TopicData> }
        AssignReplicasToDirsRequest { broker_id: i32, broker_epoch: i64, directories: Vec<DirectoryData> };
    assign_replicas_to_dirs_response::AssignReplicasToDirsResponse 0..=0 => PartitionData { partition_index: i32, error_code: i16 }
        TopicData { topic_id: Uuid, partitions: Vec<PartitionData> }
        DirectoryData { id: Uuid, topics: Vec<TopicData> }
        AssignReplicasToDirsResponse { throttle_time_ms: i32, error_code: i16, directories: Vec<DirectoryData> };
    begin_quorum_epoch_request::BeginQuorumEpochRequest 0..=1 => PartitionData { partition_index: i32, voter_directory_id: Uuid, leader_id: i32, leader_epoch: i32 }
        TopicData { topic_name: Str, partitions: Vec<PartitionData> }
        LeaderEndpoint { name: Str, host: Str, port: u16 }
        BeginQuorumEpochRequest { cluster_id: Option<Str>, voter_id: i32, topics: Vec<TopicData>, leader_endpoints: Vec<LeaderEndpoint> };
    begin_quorum_epoch_response::BeginQuorumEpochResponse 0..=1 => PartitionData { partition_index: i32, error_code: i16, leader_id: i32, leader_epoch: i32 }
        TopicData { topic_name: Str, partitions: Vec<PartitionData> }
        NodeEndpoint { node_id: i32, host: Str, port: u16 }
        BeginQuorumEpochResponse { error_code: i16, topics: Vec<TopicData>, node_endpoints: Vec<NodeEndpoint> };
    begin_transaction_record::BeginTransactionRecord 0..=0 => BeginTransactionRecord { name: Option<Str> };
    broker_heartbeat_request::BrokerHeartbeatRequest 0..=2 => BrokerHeartbeatRequest { broker_id: i32, broker_epoch: i64, current_metadata_offset: i64, want_fence: bool, want_shut_down: bool, offline_log_dirs: Vec<Uuid>, cordoned_log_dirs: Option<Vec<Uuid>> };
    broker_heartbeat_response::BrokerHeartbeatResponse 0..=2 => BrokerHeartbeatResponse { throttle_time_ms: i32, error_code: i16, is_caught_up: bool, is_fenced: bool, should_shut_down: bool };
    broker_registration_change_record::BrokerRegistrationChangeRecord 0..=3 => BrokerRegistrationChangeRecord { broker_id: i32, broker_epoch: i64, fenced: i8, in_controlled_shutdown: i8, log_dirs: Vec<Uuid>, cordoned_log_dirs: Option<Vec<Uuid>> };
    broker_registration_request::BrokerRegistrationRequest 0..=4 => Listener { name: Str, host: Str, port: u16, security_protocol: i16 }
        Feature { name: Str, min_supported_version: i16, max_supported_version: i16 }
        BrokerRegistrationRequest { broker_id: i32, cluster_id: Str, incarnation_id: Uuid, listeners: Vec<Listener>, features: Vec<Feature>, rack: Option<Str>, is_migrating_zk_broker: bool, log_dirs: Vec<Uuid>, previous_broker_epoch: i64 };
    broker_registration_response::BrokerRegistrationResponse 0..=4 => BrokerRegistrationResponse { throttle_time_ms: i32, error_code: i16, broker_epoch: i64 };
    clear_elr_record::ClearElrRecord 0..=0 => ClearElrRecord { topic_name: Str };
    client_quota_record::ClientQuotaRecord 0..=0 => EntityData { entity_type: Str, entity_name: Option<Str> }
        ClientQuotaRecord { entity: Vec<EntityData>, key: Str, value: f64, remove: bool };
    config_record::ConfigRecord 0..=0 => ConfigRecord { resource_type: i8, resource_name: Str, name: Str, value: Option<Str> };
    consumer_group_current_member_assignment_key::ConsumerGroupCurrentMemberAssignmentKey 0..=0 => ConsumerGroupCurrentMemberAssignmentKey { group_id: Str, member_id: Str };
    consumer_group_current_member_assignment_value::ConsumerGroupCurrentMemberAssignmentValue 0..=0 => TopicPartitions { topic_id: Uuid, partitions: Vec<i32>, assignment_epochs: Option<Vec<i32>> }
        ConsumerGroupCurrentMemberAssignmentValue { member_epoch: i32, previous_member_epoch: i32, state: i8, assigned_partitions: Vec<TopicPartitions>, partitions_pending_revocation: Vec<TopicPartitions> };
    consumer_group_describe_request::ConsumerGroupDescribeRequest 0..=1 => ConsumerGroupDescribeRequest { group_ids: Vec<Str>, include_authorized_operations: bool };
    consumer_group_describe_response::ConsumerGroupDescribeResponse 0..=1 => TopicPartitions { topic_id: Uuid, topic_name: Str, partitions: Vec<i32> }
        Assignment { topic_partitions: Vec<TopicPartitions> }
        Member { member_id: Str, instance_id: Option<Str>, rack_id: Option<Str>, member_epoch: i32, client_id: Str, client_host: Str, subscribed_topic_names: Vec<Str>, subscribed_topic_regex: Option<Str>, assignment: Assignment, target_assignment: Assignment, member_type: i8 }
        DescribedGroup { error_code: i16, error_message: Option<Str>, group_id: Str, group_state: Str, group_epoch: i32, assignment_epoch: i32, assignor_name: Str, members: Vec<Member>, authorized_operations: i32 }
        ConsumerGroupDescribeResponse { throttle_time_ms: i32, groups: Vec<DescribedGroup> };
    consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest 0..=1 => TopicPartitions { topic_id: Uuid, partitions: Vec<i32> }
        ConsumerGroupHeartbeatRequest { group_id: Str, member_id: Str, member_epoch: i32, instance_id: Option<Str>, rack_id: Option<Str>, rebalance_timeout_ms: i32, subscribed_topic_names: Option<Vec<Str>>, subscribed_topic_regex: Option<Str>, server_assignor: Option<Str>, topic_partitions: Option<Vec<TopicPartitions>> };
    consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse 0..=1 => TopicPartitions { topic_id: Uuid, partitions: Vec<i32> }
        Assignment { topic_partitions: Vec<TopicPartitions> }
        ConsumerGroupHeartbeatResponse { throttle_time_ms: i32, error_code: i16, error_message: Option<Str>, member_id: Option<Str>, member_epoch: i32, heartbeat_interval_ms: i32, assignment: Option<Assignment> };
    consumer_group_member_metadata_key::ConsumerGroupMemberMetadataKey 0..=0 => ConsumerGroupMemberMetadataKey { group_id: Str, member_id: Str };
    consumer_group_member_metadata_value::ConsumerGroupMemberMetadataValue 0..=0 => ClassicProtocol { name: Str, metadata: Bytes }
        ClassicMemberMetadata { session_timeout_ms: i32, supported_protocols: Vec<ClassicProtocol> }
        ConsumerGroupMemberMetadataValue { instance_id: Option<Str>, rack_id: Option<Str>, client_id: Str, client_host: Str, subscribed_topic_names: Vec<Str>, subscribed_topic_regex: Option<Str>, rebalance_timeout_ms: i32, server_assignor: Option<Str>, classic_member_metadata: Option<ClassicMemberMetadata> };
    consumer_group_metadata_key::ConsumerGroupMetadataKey 0..=0 => ConsumerGroupMetadataKey { group_id: Str };
    consumer_group_metadata_value::ConsumerGroupMetadataValue 0..=0 => ConsumerGroupMetadataValue { epoch: i32, metadata_hash: i64 };
    consumer_group_partition_metadata_key::ConsumerGroupPartitionMetadataKey 0..=0 => ConsumerGroupPartitionMetadataKey { group_id: Str };
    consumer_group_partition_metadata_value::ConsumerGroupPartitionMetadataValue 0..=0 => PartitionMetadata { partition: i32, racks: Vec<Str> }
        TopicMetadata { topic_id: Uuid, topic_name: Str, num_partitions: i32, partition_metadata: Vec<PartitionMetadata> }
        ConsumerGroupPartitionMetadataValue { topics: Vec<TopicMetadata> };
    consumer_group_regular_expression_key::ConsumerGroupRegularExpressionKey 0..=0 => ConsumerGroupRegularExpressionKey { group_id: Str, regular_expression: Str };
    consumer_group_regular_expression_value::ConsumerGroupRegularExpressionValue 0..=0 => ConsumerGroupRegularExpressionValue { topics: Vec<Str>, version: i64, timestamp: i64 };
    consumer_group_target_assignment_member_key::ConsumerGroupTargetAssignmentMemberKey 0..=0 => ConsumerGroupTargetAssignmentMemberKey { group_id: Str, member_id: Str };
    consumer_group_target_assignment_member_value::ConsumerGroupTargetAssignmentMemberValue 0..=0 => TopicPartition { topic_id: Uuid, partitions: Vec<i32> }
        ConsumerGroupTargetAssignmentMemberValue { topic_partitions: Vec<TopicPartition> };
    consumer_group_target_assignment_metadata_key::ConsumerGroupTargetAssignmentMetadataKey 0..=0 => ConsumerGroupTargetAssignmentMetadataKey { group_id: Str };
    consumer_group_target_assignment_metadata_value::ConsumerGroupTargetAssignmentMetadataValue 0..=0 => ConsumerGroupTargetAssignmentMetadataValue { assignment_epoch: i32, assignment_timestamp: i64 };
    consumer_protocol_assignment::ConsumerProtocolAssignment 0..=3 => TopicPartition { topic: Str, partitions: Vec<i32> }
        ConsumerProtocolAssignment { assigned_partitions: Vec<TopicPartition>, user_data: Option<Bytes> };
    consumer_protocol_subscription::ConsumerProtocolSubscription 0..=3 => TopicPartition { topic: Str, partitions: Vec<i32> }
        ConsumerProtocolSubscription { topics: Vec<Str>, user_data: Option<Bytes>, owned_partitions: Vec<TopicPartition>, generation_id: i32, rack_id: Option<Str> };
    control_record_type_schema::ControlRecordTypeSchema 0..=0 => ControlRecordTypeSchema { r#type: i16 };
    controller_registration_request::ControllerRegistrationRequest 0..=0 => Listener { name: Str, host: Str, port: u16, security_protocol: i16 }
        Feature { name: Str, min_supported_version: i16, max_supported_version: i16 }
        ControllerRegistrationRequest { controller_id: i32, incarnation_id: Uuid, zk_migration_ready: bool, listeners: Vec<Listener>, features: Vec<Feature> };
    controller_registration_response::ControllerRegistrationResponse 0..=0 => ControllerRegistrationResponse { throttle_time_ms: i32, error_code: i16, error_message: Option<Str> };
    create_acls_request::CreateAclsRequest 0..=3 => AclCreation { resource_type: i8, resource_name: Str, resource_pattern_type: i8, principal: Str, host: Str, operation: i8, permission_type: i8 }
        CreateAclsRequest { creations: Vec<AclCreation> };
    create_acls_response::CreateAclsResponse 0..=3 => AclCreationResult { error_code: i16, error_message: Option<Str> }
        CreateAclsResponse { throttle_time_ms: i32, results: Vec<AclCreationResult> };
    create_delegation_token_request::CreateDelegationTokenRequest 0..=3 => CreatableRenewers { principal_type: Str, principal_name: Str }
        CreateDelegationTokenRequest { owner_principal_type: Option<Str>, owner_principal_name: Option<Str>, renewers: Vec<CreatableRenewers>, max_lifetime_ms: i64 };
    create_delegation_token_response::CreateDelegationTokenResponse 0..=3 => CreateDelegationTokenResponse { error_code: i16, principal_type: Str, principal_name: Str, token_requester_principal_type: Str, token_requester_principal_name: Str, issue_timestamp_ms: i64, expiry_timestamp_ms: i64, max_timestamp_ms: i64, token_id: Str, hmac: Bytes, throttle_time_ms: i32 };
    create_partitions_request::CreatePartitionsRequest 0..=3 => CreatePartitionsAssignment { broker_ids: Vec<i32> }
        CreatePartitionsTopic { name: Str, count: i32, assignments: Option<Vec<CreatePartitionsAssignment>> }
        CreatePartitionsRequest { topics: Vec<CreatePartitionsTopic>, timeout_ms: i32, validate_only: bool };
    create_partitions_response::CreatePartitionsResponse 0..=3 => CreatePartitionsTopicResult { name: Str, error_code: i16, error_message: Option<Str> }
        CreatePartitionsResponse { throttle_time_ms: i32, results: Vec<CreatePartitionsTopicResult> };
    create_topics_request::CreateTopicsRequest 0..=7 => CreatableReplicaAssignment { partition_index: i32, broker_ids: Vec<i32> }
        CreatableTopicConfig { name: Str, value: Option<Str> }
        CreatableTopic { name: Str, num_partitions: i32, replication_factor: i16, assignments: Vec<CreatableReplicaAssignment>, configs: Vec<CreatableTopicConfig> }
        CreateTopicsRequest { topics: Vec<CreatableTopic>, timeout_ms: i32, validate_only: bool };
    create_topics_response::CreateTopicsResponse 0..=7 => CreatableTopicConfigs { name: Str, value: Option<Str>, read_only: bool, config_source: i8, is_sensitive: bool }
        CreatableTopicResult { name: Str, topic_id: Uuid, error_code: i16, error_message: Option<Str>, topic_config_error_code: i16, num_partitions: i32, replication_factor: i16, configs: Option<Vec<CreatableTopicConfigs>> }
        CreateTopicsResponse { throttle_time_ms: i32, topics: Vec<CreatableTopicResult> };
    default_principal_data::DefaultPrincipalData 0..=0 => DefaultPrincipalData { r#type: Str, name: Str, token_authenticated: bool };
    delegation_token_record::DelegationTokenRecord 0..=0 => DelegationTokenRecord { owner: Str, requester: Str, renewers: Vec<Str>, issue_timestamp: i64, max_timestamp: i64, expiration_timestamp: i64, token_id: Str };
    delete_acls_request::DeleteAclsRequest 0..=3 => DeleteAclsFilter { resource_type_filter: i8, resource_name_filter: Option<Str>, pattern_type_filter: i8, principal_filter: Option<Str>, host_filter: Option<Str>, operation: i8, permission_type: i8 }
        DeleteAclsRequest { filters: Vec<DeleteAclsFilter> };
    delete_acls_response::DeleteAclsResponse 0..=3 => DeleteAclsMatchingAcl { error_code: i16, error_message: Option<Str>, resource_type: i8, resource_name: Str, pattern_type: i8, principal: Str, host: Str, operation: i8, permission_type: i8 }
        DeleteAclsFilterResult { error_code: i16, error_message: Option<Str>, matching_acls: Vec<DeleteAclsMatchingAcl> }
        DeleteAclsResponse { throttle_time_ms: i32, filter_results: Vec<DeleteAclsFilterResult> };
    delete_groups_request::DeleteGroupsRequest 0..=2 => DeleteGroupsRequest { groups_names: Vec<Str> };
    delete_groups_response::DeleteGroupsResponse 0..=2 => DeletableGroupResult { group_id: Str, error_code: i16 }
        DeleteGroupsResponse { throttle_time_ms: i32, results: Vec<DeletableGroupResult> };
    delete_records_request::DeleteRecordsRequest 0..=2 => DeleteRecordsPartition { partition_index: i32, offset: i64 }
        DeleteRecordsTopic { name: Str, partitions: Vec<DeleteRecordsPartition> }
        DeleteRecordsRequest { topics: Vec<DeleteRecordsTopic>, timeout_ms: i32 };
    delete_records_response::DeleteRecordsResponse 0..=2 => DeleteRecordsPartitionResult { partition_index: i32, low_watermark: i64, error_code: i16 }
        DeleteRecordsTopicResult { name: Str, partitions: Vec<DeleteRecordsPartitionResult> }
        DeleteRecordsResponse { throttle_time_ms: i32, topics: Vec<DeleteRecordsTopicResult> };
    delete_share_group_offsets_request::DeleteShareGroupOffsetsRequest 0..=0 => DeleteShareGroupOffsetsRequestTopic { topic_name: Str }
        DeleteShareGroupOffsetsRequest { group_id: Str, topics: Vec<DeleteShareGroupOffsetsRequestTopic> };
    delete_share_group_offsets_response::DeleteShareGroupOffsetsResponse 0..=0 => DeleteShareGroupOffsetsResponseTopic { topic_name: Str, topic_id: Uuid, error_code: i16, error_message: Option<Str> }
        DeleteShareGroupOffsetsResponse { throttle_time_ms: i32, error_code: i16, error_message: Option<Str>, responses: Vec<DeleteShareGroupOffsetsResponseTopic> };
    delete_share_group_state_request::DeleteShareGroupStateRequest 0..=0 => PartitionData { partition: i32 }
        DeleteStateData { topic_id: Uuid, partitions: Vec<PartitionData> }
        DeleteShareGroupStateRequest { group_id: Str, topics: Vec<DeleteStateData> };
    delete_share_group_state_response::DeleteShareGroupStateResponse 0..=0 => PartitionResult { partition: i32, error_code: i16, error_message: Option<Str> }
        DeleteStateResult { topic_id: Uuid, partitions: Vec<PartitionResult> }
        DeleteShareGroupStateResponse { results: Vec<DeleteStateResult> };
    delete_topics_request::DeleteTopicsRequest 0..=6 => DeleteTopicState { name: Option<Str>, topic_id: Uuid }
        DeleteTopicsRequest { topics: Vec<DeleteTopicState>, topic_names: Vec<Str>, timeout_ms: i32 };
    delete_topics_response::DeleteTopicsResponse 0..=6 => DeletableTopicResult { name: Option<Str>, topic_id: Uuid, error_code: i16, error_message: Option<Str> }
        DeleteTopicsResponse { throttle_time_ms: i32, responses: Vec<DeletableTopicResult> };
    describe_acls_request::DescribeAclsRequest 0..=3 => DescribeAclsRequest { resource_type_filter: i8, resource_name_filter: Option<Str>, pattern_type_filter: i8, principal_filter: Option<Str>, host_filter: Option<Str>, operation: i8, permission_type: i8 };
    describe_acls_response::DescribeAclsResponse 0..=3 => AclDescription { principal: Str, host: Str, operation: i8, permission_type: i8 }
        DescribeAclsResource { resource_type: i8, resource_name: Str, pattern_type: i8, acls: Vec<AclDescription> }
        DescribeAclsResponse { throttle_time_ms: i32, error_code: i16, error_message: Option<Str>, resources: Vec<DescribeAclsResource> };
    describe_client_quotas_request::DescribeClientQuotasRequest 0..=1 => ComponentData { entity_type: Str, match_type: i8, r#match: Option<Str> }
        DescribeClientQuotasRequest { components: Vec<ComponentData>, strict: bool };
    describe_client_quotas_response::DescribeClientQuotasResponse 0..=1 => EntityData { entity_type: Str, entity_name: Option<Str> }
        ValueData { key: Str, value: f64 }
        EntryData { entity: Vec<EntityData>, values: Vec<ValueData> }
        DescribeClientQuotasResponse { throttle_time_ms: i32, error_code: i16, error_message: Option<Str>, entries: Option<Vec<EntryData>> };
    describe_cluster_request::DescribeClusterRequest 0..=2 => DescribeClusterRequest { include_cluster_authorized_operations: bool, endpoint_type: i8, include_fenced_brokers: bool };
    describe_cluster_response::DescribeClusterResponse 0..=2 => DescribeClusterBroker { broker_id: i32, host: Str, port: i32, rack: Option<Str>, is_fenced: bool }
        DescribeClusterResponse { throttle_time_ms: i32, error_code: i16, error_message: Option<Str>, endpoint_type: i8, cluster_id: Str, controller_id: i32, brokers: Vec<DescribeClusterBroker>, cluster_authorized_operations: i32 };
    describe_configs_request::DescribeConfigsRequest 0..=4 => DescribeConfigsResource { resource_type: i8, resource_name: Str, configuration_keys: Option<Vec<Str>> }
        DescribeConfigsRequest { resources: Vec<DescribeConfigsResource>, include_synonyms: bool, include_documentation: bool };
    describe_configs_response::DescribeConfigsResponse 0..=4 => DescribeConfigsSynonym { name: Str, value: Option<Str>, source: i8 }
        DescribeConfigsResourceResult { name: Str, value: Option<Str>, read_only: bool, is_default: bool, config_source: i8, is_sensitive: bool, synonyms: Vec<DescribeConfigsSynonym>, config_type: i8, documentation: Option<Str> }
        DescribeConfigsResult { error_code: i16, error_message: Option<Str>, resource_type: i8, resource_name: Str, configs: Vec<DescribeConfigsResourceResult> }
        DescribeConfigsResponse { throttle_time_ms: i32, results: Vec<DescribeConfigsResult> };
    describe_delegation_token_request::DescribeDelegationTokenRequest 0..=3 => DescribeDelegationTokenOwner { principal_type: Str, principal_name: Str }
        DescribeDelegationTokenRequest { owners: Option<Vec<DescribeDelegationTokenOwner>> };
    describe_delegation_token_response::DescribeDelegationTokenResponse 0..=3 => DescribedDelegationTokenRenewer { principal_type: Str, principal_name: Str }
        DescribedDelegationToken { principal_type: Str, principal_name: Str, token_requester_principal_type: Str, token_requester_principal_name: Str, issue_timestamp: i64, expiry_timestamp: i64, max_timestamp: i64, token_id: Str, hmac: Bytes, renewers: Vec<DescribedDelegationTokenRenewer> }
        DescribeDelegationTokenResponse { error_code: i16, tokens: Vec<DescribedDelegationToken>, throttle_time_ms: i32 };
    describe_groups_request::DescribeGroupsRequest 0..=6 => DescribeGroupsRequest { groups: Vec<Str>, include_authorized_operations: bool };
    describe_groups_response::DescribeGroupsResponse 0..=6 => DescribedGroupMember { member_id: Str, group_instance_id: Option<Str>, client_id: Str, client_host: Str, member_metadata: Bytes, member_assignment: Bytes }
        DescribedGroup { error_code: i16, error_message: Option<Str>, group_id: Str, group_state: Str, protocol_type: Str, protocol_data: Str, members: Vec<DescribedGroupMember>, authorized_operations: i32 }
        DescribeGroupsResponse { throttle_time_ms: i32, groups: Vec<DescribedGroup> };
    describe_log_dirs_request::DescribeLogDirsRequest 0..=5 => DescribableLogDirTopic { topic: Str, partitions: Vec<i32> }
        DescribeLogDirsRequest { topics: Option<Vec<DescribableLogDirTopic>> };
    describe_log_dirs_response::DescribeLogDirsResponse 0..=5 => DescribeLogDirsPartition { partition_index: i32, partition_size: i64, offset_lag: i64, is_future_key: bool }
        DescribeLogDirsTopic { name: Str, partitions: Vec<DescribeLogDirsPartition> }
        DescribeLogDirsResult { error_code: i16, log_dir: Str, topics: Vec<DescribeLogDirsTopic>, total_bytes: i64, usable_bytes: i64, is_cordoned: bool }
        DescribeLogDirsResponse { throttle_time_ms: i32, error_code: i16, results: Vec<DescribeLogDirsResult> };
    describe_producers_request::DescribeProducersRequest 0..=0 => TopicRequest { name: Str, partition_indexes: Vec<i32> }
        DescribeProducersRequest { topics: Vec<TopicRequest> };
    describe_producers_response::DescribeProducersResponse 0..=0 => ProducerState { producer_id: i64, producer_epoch: i32, last_sequence: i32, last_timestamp: i64, coordinator_epoch: i32, current_txn_start_offset: i64 }
        PartitionResponse { partition_index: i32, error_code: i16, error_message: Option<Str>, active_producers: Vec<ProducerState> }
        TopicResponse { name: Str, partitions: Vec<PartitionResponse> }
        DescribeProducersResponse { throttle_time_ms: i32, topics: Vec<TopicResponse> };
    describe_quorum_request::DescribeQuorumRequest 0..=2 => PartitionData { partition_index: i32 }
        TopicData { topic_name: Str, partitions: Vec<PartitionData> }
        DescribeQuorumRequest { topics: Vec<TopicData> };
    describe_quorum_response::DescribeQuorumResponse 0..=2 => ReplicaState { replica_id: i32, replica_directory_id: Uuid, log_end_offset: i64, last_fetch_timestamp: i64, last_caught_up_timestamp: i64 }
        PartitionData { partition_index: i32, error_code: i16, error_message: Option<Str>, leader_id: i32, leader_epoch: i32, high_watermark: i64, current_voters: Vec<ReplicaState>, observers: Vec<ReplicaState> }
        TopicData { topic_name: Str, partitions: Vec<PartitionData> }
        Listener { name: Str, host: Str, port: u16 }
        Node { node_id: i32, listeners: Vec<Listener> }
        DescribeQuorumResponse { error_code: i16, error_message: Option<Str>, topics: Vec<TopicData>, nodes: Vec<Node> };
    describe_share_group_offsets_request::DescribeShareGroupOffsetsRequest 0..=1 => DescribeShareGroupOffsetsRequestTopic { topic_name: Str, partitions: Vec<i32> }
        DescribeShareGroupOffsetsRequestGroup { group_id: Str, topics: Option<Vec<DescribeShareGroupOffsetsRequestTopic>> }
        DescribeShareGroupOffsetsRequest { groups: Vec<DescribeShareGroupOffsetsRequestGroup> };
    describe_share_group_offsets_response::DescribeShareGroupOffsetsResponse 0..=1 => DescribeShareGroupOffsetsResponsePartition { partition_index: i32, start_offset: i64, leader_epoch: i32, lag: i64, error_code: i16, error_message: Option<Str> }
        DescribeShareGroupOffsetsResponseTopic { topic_name: Str, topic_id: Uuid, partitions: Vec<DescribeShareGroupOffsetsResponsePartition> }
        DescribeShareGroupOffsetsResponseGroup { group_id: Str, topics: Vec<DescribeShareGroupOffsetsResponseTopic>, error_code: i16, error_message: Option<Str> }
        DescribeShareGroupOffsetsResponse { throttle_time_ms: i32, groups: Vec<DescribeShareGroupOffsetsResponseGroup> };
    describe_topic_partitions_request::DescribeTopicPartitionsRequest 0..=0 => TopicRequest { name: Str }
        Cursor { topic_name: Str, partition_index: i32 }
        DescribeTopicPartitionsRequest { topics: Vec<TopicRequest>, response_partition_limit: i32, cursor: Option<Cursor> };
    describe_topic_partitions_response::DescribeTopicPartitionsResponse 0..=0 => DescribeTopicPartitionsResponsePartition { error_code: i16, partition_index: i32, leader_id: i32, leader_epoch: i32, replica_nodes: Vec<i32>, isr_nodes: Vec<i32>, eligible_leader_replicas: Option<Vec<i32>>, last_known_elr: Option<Vec<i32>>, offline_replicas: Vec<i32> }
        DescribeTopicPartitionsResponseTopic { error_code: i16, name: Option<Str>, topic_id: Uuid, is_internal: bool, partitions: Vec<DescribeTopicPartitionsResponsePartition>, topic_authorized_operations: i32 }
        Cursor { topic_name: Str, partition_index: i32 }
        DescribeTopicPartitionsResponse { throttle_time_ms: i32, topics: Vec<DescribeTopicPartitionsResponseTopic>, next_cursor: Option<Cursor> };
    describe_transactions_request::DescribeTransactionsRequest 0..=0 => DescribeTransactionsRequest { transactional_ids: Vec<Str> };
    describe_transactions_response::DescribeTransactionsResponse 0..=0 => TopicData { topic: Str, partitions: Vec<i32> }
        TransactionState { error_code: i16, transactional_id: Str, transaction_state: Str, transaction_timeout_ms: i32, transaction_start_time_ms: i64, producer_id: i64, producer_epoch: i16, topics: Vec<TopicData> }
        DescribeTransactionsResponse { throttle_time_ms: i32, transaction_states: Vec<TransactionState> };
    describe_user_scram_credentials_request::DescribeUserScramCredentialsRequest 0..=0 => UserName { name: Str }
        DescribeUserScramCredentialsRequest { users: Option<Vec<UserName>> };
    describe_user_scram_credentials_response::DescribeUserScramCredentialsResponse 0..=0 => CredentialInfo { mechanism: i8, iterations: i32 }
        DescribeUserScramCredentialsResult { user: Str, error_code: i16, error_message: Option<Str>, credential_infos: Vec<CredentialInfo> }
        DescribeUserScramCredentialsResponse { throttle_time_ms: i32, error_code: i16, error_message: Option<Str>, results: Vec<DescribeUserScramCredentialsResult> };
    elect_leaders_request::ElectLeadersRequest 0..=2 => TopicPartitions { topic: Str, partitions: Vec<i32> }
        ElectLeadersRequest { election_type: i8, topic_partitions: Option<Vec<TopicPartitions>>, timeout_ms: i32 };
    elect_leaders_response::ElectLeadersResponse 0..=2 => PartitionResult { partition_id: i32, error_code: i16, error_message: Option<Str> }
        ReplicaElectionResult { topic: Str, partition_result: Vec<PartitionResult> }
        ElectLeadersResponse { throttle_time_ms: i32, error_code: i16, replica_election_results: Vec<ReplicaElectionResult> };
    end_quorum_epoch_request::EndQuorumEpochRequest 0..=1 => ReplicaInfo { candidate_id: i32, candidate_directory_id: Uuid }
        PartitionData { partition_index: i32, leader_id: i32, leader_epoch: i32, preferred_successors: Vec<i32>, preferred_candidates: Vec<ReplicaInfo> }
        TopicData { topic_name: Str, partitions: Vec<PartitionData> }
        LeaderEndpoint { name: Str, host: Str, port: u16 }
        EndQuorumEpochRequest { cluster_id: Option<Str>, topics: Vec<TopicData>, leader_endpoints: Vec<LeaderEndpoint> };
    end_quorum_epoch_response::EndQuorumEpochResponse 0..=1 => PartitionData { partition_index: i32, error_code: i16, leader_id: i32, leader_epoch: i32 }
        TopicData { topic_name: Str, partitions: Vec<PartitionData> }
        NodeEndpoint { node_id: i32, host: Str, port: u16 }
        EndQuorumEpochResponse { error_code: i16, topics: Vec<TopicData>, node_endpoints: Vec<NodeEndpoint> };
    end_transaction_record::EndTransactionRecord 0..=0 => EndTransactionRecord {  };
    end_txn_marker::EndTxnMarker 0..=0 => EndTxnMarker { coordinator_epoch: i32 };
    end_txn_request::EndTxnRequest 0..=5 => EndTxnRequest { transactional_id: Str, producer_id: i64, producer_epoch: i16, committed: bool };
    end_txn_response::EndTxnResponse 0..=5 => EndTxnResponse { throttle_time_ms: i32, error_code: i16, producer_id: i64, producer_epoch: i16 };
    envelope_request::EnvelopeRequest 0..=0 => EnvelopeRequest { request_data: Bytes, request_principal: Option<Bytes>, client_host_address: Bytes };
    envelope_response::EnvelopeResponse 0..=0 => EnvelopeResponse { response_data: Option<Bytes>, error_code: i16 };
    expire_delegation_token_request::ExpireDelegationTokenRequest 0..=2 => ExpireDelegationTokenRequest { hmac: Bytes, expiry_time_period_ms: i64 };
    expire_delegation_token_response::ExpireDelegationTokenResponse 0..=2 => ExpireDelegationTokenResponse { error_code: i16, expiry_timestamp_ms: i64, throttle_time_ms: i32 };
    feature_level_record::FeatureLevelRecord 0..=0 => FeatureLevelRecord { name: Str, feature_level: i16 };
    fence_broker_record::FenceBrokerRecord 0..=0 => FenceBrokerRecord { id: i32, epoch: i64 };
    fetch_request::FetchRequest 0..=18 => ReplicaState { replica_id: i32, replica_epoch: i64 }
        FetchPartition { partition: i32, current_leader_epoch: i32, fetch_offset: i64, last_fetched_epoch: i32, log_start_offset: i64, partition_max_bytes: i32, replica_directory_id: Uuid, high_watermark: i64 }
        FetchTopic { topic: Str, topic_id: Uuid, partitions: Array<FetchPartition> }
        ForgottenTopic { topic: Str, topic_id: Uuid, partitions: Array<i32> }
        FetchRequest { cluster_id: Option<Str>, replica_id: i32, replica_state: ReplicaState, max_wait_ms: i32, min_bytes: i32, max_bytes: i32, isolation_level: i8, session_id: i32, session_epoch: i32, topics: Array<FetchTopic>, forgotten_topics_data: Array<ForgottenTopic>, rack_id: Str };
    fetch_response::FetchResponse 0..=18 => EpochEndOffset { epoch: i32, end_offset: i64 }
        LeaderIdAndEpoch { leader_id: i32, leader_epoch: i32 }
        SnapshotId { end_offset: i64, epoch: i32 }
        AbortedTransaction { producer_id: i64, first_offset: i64 }
        PartitionData { partition_index: i32, error_code: i16, high_watermark: i64, last_stable_offset: i64, log_start_offset: i64, diverging_epoch: EpochEndOffset, current_leader: LeaderIdAndEpoch, snapshot_id: SnapshotId, aborted_transactions: Option<Vec<AbortedTransaction>>, preferred_read_replica: i32, records: Option<Records> }
        FetchableTopicResponse { topic: Str, topic_id: Uuid, partitions: Vec<PartitionData> }
        NodeEndpoint { node_id: i32, host: Str, port: i32, rack: Option<Str> }
        FetchResponse { throttle_time_ms: i32, error_code: i16, session_id: i32, responses: Vec<FetchableTopicResponse>, node_endpoints: Vec<NodeEndpoint> };
    fetch_snapshot_request::FetchSnapshotRequest 0..=1 => SnapshotId { end_offset: i64, epoch: i32 }
        PartitionSnapshot { partition: i32, current_leader_epoch: i32, snapshot_id: SnapshotId, position: i64, replica_directory_id: Uuid }
        TopicSnapshot { name: Str, partitions: Vec<PartitionSnapshot> }
        FetchSnapshotRequest { cluster_id: Option<Str>, replica_id: i32, max_bytes: i32, topics: Vec<TopicSnapshot> };
    fetch_snapshot_response::FetchSnapshotResponse 0..=1 => SnapshotId { end_offset: i64, epoch: i32 }
        LeaderIdAndEpoch { leader_id: i32, leader_epoch: i32 }
        PartitionSnapshot { index: i32, error_code: i16, snapshot_id: SnapshotId, current_leader: LeaderIdAndEpoch, size: i64, position: i64, unaligned_records: Records }
        TopicSnapshot { name: Str, partitions: Vec<PartitionSnapshot> }
        NodeEndpoint { node_id: i32, host: Str, port: u16 }
        FetchSnapshotResponse { throttle_time_ms: i32, error_code: i16, topics: Vec<TopicSnapshot>, node_endpoints: Vec<NodeEndpoint> };
    find_coordinator_request::FindCoordinatorRequest 0..=6 => FindCoordinatorRequest { key: Str, key_type: i8, coordinator_keys: Vec<Str> };
    find_coordinator_response::FindCoordinatorResponse 0..=6 => Coordinator { key: Str, node_id: i32, host: Str, port: i32, error_code: i16, error_message: Option<Str> }
        FindCoordinatorResponse { throttle_time_ms: i32, error_code: i16, error_message: Option<Str>, node_id: i32, host: Str, port: i32, coordinators: Vec<Coordinator> };
    get_telemetry_subscriptions_request::GetTelemetrySubscriptionsRequest 0..=0 => GetTelemetrySubscriptionsRequest { client_instance_id: Uuid };
    get_telemetry_subscriptions_response::GetTelemetrySubscriptionsResponse 0..=0 => GetTelemetrySubscriptionsResponse { throttle_time_ms: i32, error_code: i16, client_instance_id: Uuid, subscription_id: i32, accepted_compression_types: Vec<i8>, push_interval_ms: i32, telemetry_max_bytes: i32, delta_temporality: bool, requested_metrics: Vec<Str> };
    group_metadata_key::GroupMetadataKey 0..=0 => GroupMetadataKey { group: Str };
    group_metadata_value::GroupMetadataValue 0..=4 => MemberMetadata { member_id: Str, group_instance_id: Option<Str>, client_id: Str, client_host: Str, rebalance_timeout: i32, session_timeout: i32, subscription: Bytes, assignment: Bytes }
        GroupMetadataValue { protocol_type: Str, generation: i32, protocol: Option<Str>, leader: Option<Str>, current_state_timestamp: i64, members: Vec<MemberMetadata> };
    heartbeat_request::HeartbeatRequest 0..=4 => HeartbeatRequest { group_id: Str, generation_id: i32, member_id: Str, group_instance_id: Option<Str> };
    heartbeat_response::HeartbeatResponse 0..=4 => HeartbeatResponse { throttle_time_ms: i32, error_code: i16 };
    incremental_alter_configs_request::IncrementalAlterConfigsRequest 0..=1 => AlterableConfig { name: Str, config_operation: i8, value: Option<Str> }
        AlterConfigsResource { resource_type: i8, resource_name: Str, configs: Vec<AlterableConfig> }
        IncrementalAlterConfigsRequest { resources: Vec<AlterConfigsResource>, validate_only: bool };
    incremental_alter_configs_response::IncrementalAlterConfigsResponse 0..=1 => AlterConfigsResourceResponse { error_code: i16, error_message: Option<Str>, resource_type: i8, resource_name: Str }
        IncrementalAlterConfigsResponse { throttle_time_ms: i32, responses: Vec<AlterConfigsResourceResponse> };
    init_producer_id_request::InitProducerIdRequest 0..=6 => InitProducerIdRequest { transactional_id: Option<Str>, transaction_timeout_ms: i32, producer_id: i64, producer_epoch: i16, enable2_pc: bool, keep_prepared_txn: bool };
    init_producer_id_response::InitProducerIdResponse 0..=6 => InitProducerIdResponse { throttle_time_ms: i32, error_code: i16, producer_id: i64, producer_epoch: i16, ongoing_txn_producer_id: i64, ongoing_txn_producer_epoch: i16 };
    initialize_share_group_state_request::InitializeShareGroupStateRequest 0..=0 => PartitionData { partition: i32, state_epoch: i32, start_offset: i64 }
        InitializeStateData { topic_id: Uuid, partitions: Vec<PartitionData> }
        InitializeShareGroupStateRequest { group_id: Str, topics: Vec<InitializeStateData> };
    initialize_share_group_state_response::InitializeShareGroupStateResponse 0..=0 => PartitionResult { partition: i32, error_code: i16, error_message: Option<Str> }
        InitializeStateResult { topic_id: Uuid, partitions: Vec<PartitionResult> }
        InitializeShareGroupStateResponse { results: Vec<InitializeStateResult> };
    join_group_request::JoinGroupRequest 0..=9 => JoinGroupRequestProtocol { name: Str, metadata: Bytes }
        JoinGroupRequest { group_id: Str, session_timeout_ms: i32, rebalance_timeout_ms: i32, member_id: Str, group_instance_id: Option<Str>, protocol_type: Str, protocols: Vec<JoinGroupRequestProtocol>, reason: Option<Str> };
    join_group_response::JoinGroupResponse 0..=9 => JoinGroupResponseMember { member_id: Str, group_instance_id: Option<Str>, metadata: Bytes }
        JoinGroupResponse { throttle_time_ms: i32, error_code: i16, generation_id: i32, protocol_type: Option<Str>, protocol_name: Option<Str>, leader: Str, skip_assignment: bool, member_id: Str, members: Vec<JoinGroupResponseMember> };
    kraft_version_record::KRaftVersionRecord 0..=0 => KRaftVersionRecord { version: i16, kraft_version: i16 };
    leader_change_message::LeaderChangeMessage 0..=1 => Voter { voter_id: i32, voter_directory_id: Uuid }
        LeaderChangeMessage { version: i16, leader_id: i32, voters: Vec<Voter>, granting_voters: Vec<Voter> };
    leave_group_request::LeaveGroupRequest 0..=5 => MemberIdentity { member_id: Str, group_instance_id: Option<Str>, reason: Option<Str> }
        LeaveGroupRequest { group_id: Str, member_id: Str, members: Vec<MemberIdentity> };
    leave_group_response::LeaveGroupResponse 0..=5 => MemberResponse { member_id: Str, group_instance_id: Option<Str>, error_code: i16 }
        LeaveGroupResponse { throttle_time_ms: i32, error_code: i16, members: Vec<MemberResponse> };
    legacy_offset_commit_key::LegacyOffsetCommitKey 0..=0 => LegacyOffsetCommitKey { group: Str, topic: Str, partition: i32 };
    legacy_offset_commit_value::LegacyOffsetCommitValue 0..=0 => LegacyOffsetCommitValue { offset: i64, metadata: Str, commit_timestamp: i64 };
    list_config_resources_request::ListConfigResourcesRequest 0..=1 => ListConfigResourcesRequest { resource_types: Vec<i8> };
    list_config_resources_response::ListConfigResourcesResponse 0..=1 => ConfigResource { resource_name: Str, resource_type: i8 }
        ListConfigResourcesResponse { throttle_time_ms: i32, error_code: i16, config_resources: Vec<ConfigResource> };
    list_groups_request::ListGroupsRequest 0..=5 => ListGroupsRequest { states_filter: Vec<Str>, types_filter: Vec<Str> };
    list_groups_response::ListGroupsResponse 0..=5 => ListedGroup { group_id: Str, protocol_type: Str, group_state: Str, group_type: Str }
        ListGroupsResponse { throttle_time_ms: i32, error_code: i16, groups: Vec<ListedGroup> };
    list_offsets_request::ListOffsetsRequest 0..=11 => ListOffsetsPartition { partition_index: i32, current_leader_epoch: i32, timestamp: i64, max_num_offsets: i32 }
        ListOffsetsTopic { name: Str, partitions: Vec<ListOffsetsPartition> }
        ListOffsetsRequest { replica_id: i32, isolation_level: i8, topics: Vec<ListOffsetsTopic>, timeout_ms: i32 };
    list_offsets_response::ListOffsetsResponse 0..=11 => ListOffsetsPartitionResponse { partition_index: i32, error_code: i16, old_style_offsets: Vec<i64>, timestamp: i64, offset: i64, leader_epoch: i32 }
        ListOffsetsTopicResponse { name: Str, partitions: Vec<ListOffsetsPartitionResponse> }
        ListOffsetsResponse { throttle_time_ms: i32, topics: Vec<ListOffsetsTopicResponse> };
    list_partition_reassignments_request::ListPartitionReassignmentsRequest 0..=0 => ListPartitionReassignmentsTopics { name: Str, partition_indexes: Vec<i32> }
        ListPartitionReassignmentsRequest { timeout_ms: i32, topics: Option<Vec<ListPartitionReassignmentsTopics>> };
    list_partition_reassignments_response::ListPartitionReassignmentsResponse 0..=0 => OngoingPartitionReassignment { partition_index: i32, replicas: Vec<i32>, adding_replicas: Vec<i32>, removing_replicas: Vec<i32> }
        OngoingTopicReassignment { name: Str, partitions: Vec<OngoingPartitionReassignment> }
        ListPartitionReassignmentsResponse { throttle_time_ms: i32, error_code: i16, error_message: Option<Str>, topics: Vec<OngoingTopicReassignment> };
    list_transactions_request::ListTransactionsRequest 0..=2 => ListTransactionsRequest { state_filters: Vec<Str>, producer_id_filters: Vec<i64>, duration_filter: i64, transactional_id_pattern: Option<Str> };
    list_transactions_response::ListTransactionsResponse 0..=2 => TransactionState { transactional_id: Str, producer_id: i64, transaction_state: Str }
        ListTransactionsResponse { throttle_time_ms: i32, error_code: i16, unknown_state_filters: Vec<Str>, transaction_states: Vec<TransactionState> };
    metadata_request::MetadataRequest 0..=13 => MetadataRequestTopic { topic_id: Uuid, name: Option<Str> }
        MetadataRequest { topics: Option<Vec<MetadataRequestTopic>>, allow_auto_topic_creation: bool, include_cluster_authorized_operations: bool, include_topic_authorized_operations: bool };
    metadata_response::MetadataResponse 0..=13 => MetadataResponseBroker { node_id: i32, host: Str, port: i32, rack: Option<Str> }
        MetadataResponsePartition { error_code: i16, partition_index: i32, leader_id: i32, leader_epoch: i32, replica_nodes: Vec<i32>, isr_nodes: Vec<i32>, offline_replicas: Vec<i32> }
        MetadataResponseTopic { error_code: i16, name: Option<Str>, topic_id: Uuid, is_internal: bool, partitions: Vec<MetadataResponsePartition>, topic_authorized_operations: i32 }
        MetadataResponse { throttle_time_ms: i32, brokers: Vec<MetadataResponseBroker>, cluster_id: Option<Str>, controller_id: i32, topics: Vec<MetadataResponseTopic>, cluster_authorized_operations: i32, error_code: i16 };
    no_op_record::NoOpRecord 0..=0 => NoOpRecord {  };
    offset_commit_key::OffsetCommitKey 0..=0 => OffsetCommitKey { group: Str, topic: Str, partition: i32 };
    offset_commit_request::OffsetCommitRequest 0..=10 => OffsetCommitRequestPartition { partition_index: i32, committed_offset: i64, committed_leader_epoch: i32, commit_timestamp: i64, committed_metadata: Option<Str> }
        OffsetCommitRequestTopic { name: Str, topic_id: Uuid, partitions: Vec<OffsetCommitRequestPartition> }
        OffsetCommitRequest { group_id: Str, generation_id_or_member_epoch: i32, member_id: Str, group_instance_id: Option<Str>, retention_time_ms: i64, topics: Vec<OffsetCommitRequestTopic> };
    offset_commit_response::OffsetCommitResponse 0..=10 => OffsetCommitResponsePartition { partition_index: i32, error_code: i16 }
        OffsetCommitResponseTopic { name: Str, topic_id: Uuid, partitions: Vec<OffsetCommitResponsePartition> }
        OffsetCommitResponse { throttle_time_ms: i32, topics: Vec<OffsetCommitResponseTopic> };
    offset_commit_value::OffsetCommitValue 0..=4 => OffsetCommitValue { offset: i64, leader_epoch: i32, metadata: Str, commit_timestamp: i64, expire_timestamp: i64, topic_id: Uuid };
    offset_delete_request::OffsetDeleteRequest 0..=0 => OffsetDeleteRequestPartition { partition_index: i32 }
        OffsetDeleteRequestTopic { name: Str, partitions: Vec<OffsetDeleteRequestPartition> }
        OffsetDeleteRequest { group_id: Str, topics: Vec<OffsetDeleteRequestTopic> };
    offset_delete_response::OffsetDeleteResponse 0..=0 => OffsetDeleteResponsePartition { partition_index: i32, error_code: i16 }
        OffsetDeleteResponseTopic { name: Str, partitions: Vec<OffsetDeleteResponsePartition> }
        OffsetDeleteResponse { error_code: i16, throttle_time_ms: i32, topics: Vec<OffsetDeleteResponseTopic> };
    offset_fetch_request::OffsetFetchRequest 0..=10 => OffsetFetchRequestTopic { name: Str, partition_indexes: Vec<i32> }
        OffsetFetchRequestTopics { name: Str, topic_id: Uuid, partition_indexes: Vec<i32> }
        OffsetFetchRequestGroup { group_id: Str, member_id: Option<Str>, member_epoch: i32, topics: Option<Vec<OffsetFetchRequestTopics>> }
        OffsetFetchRequest { group_id: Str, topics: Option<Vec<OffsetFetchRequestTopic>>, groups: Vec<OffsetFetchRequestGroup>, require_stable: bool };
    offset_fetch_response::OffsetFetchResponse 0..=10 => OffsetFetchResponsePartition { partition_index: i32, committed_offset: i64, committed_leader_epoch: i32, metadata: Option<Str>, error_code: i16 }
        OffsetFetchResponseTopic { name: Str, partitions: Vec<OffsetFetchResponsePartition> }
        OffsetFetchResponsePartitions { partition_index: i32, committed_offset: i64, committed_leader_epoch: i32, metadata: Option<Str>, error_code: i16 }
        OffsetFetchResponseTopics { name: Str, topic_id: Uuid, partitions: Vec<OffsetFetchResponsePartitions> }
        OffsetFetchResponseGroup { group_id: Str, topics: Vec<OffsetFetchResponseTopics>, error_code: i16 }
        OffsetFetchResponse { throttle_time_ms: i32, topics: Vec<OffsetFetchResponseTopic>, error_code: i16, groups: Vec<OffsetFetchResponseGroup> };
    offset_for_leader_epoch_request::OffsetForLeaderEpochRequest 0..=4 => OffsetForLeaderPartition { partition: i32, current_leader_epoch: i32, leader_epoch: i32 }
        OffsetForLeaderTopic { topic: Str, partitions: Vec<OffsetForLeaderPartition> }
        OffsetForLeaderEpochRequest { replica_id: i32, topics: Vec<OffsetForLeaderTopic> };
    offset_for_leader_epoch_response::OffsetForLeaderEpochResponse 0..=4 => EpochEndOffset { error_code: i16, partition: i32, leader_epoch: i32, end_offset: i64 }
        OffsetForLeaderTopicResult { topic: Str, partitions: Vec<EpochEndOffset> }
        OffsetForLeaderEpochResponse { throttle_time_ms: i32, topics: Vec<OffsetForLeaderTopicResult> };
    partition_change_record::PartitionChangeRecord 0..=2 => PartitionChangeRecord { partition_id: i32, topic_id: Uuid, isr: Option<Vec<i32>>, leader: i32, replicas: Option<Vec<i32>>, removing_replicas: Option<Vec<i32>>, adding_replicas: Option<Vec<i32>>, leader_recovery_state: i8, directories: Option<Vec<Uuid>>, eligible_leader_replicas: Option<Vec<i32>>, last_known_elr: Option<Vec<i32>> };
    partition_record::PartitionRecord 0..=2 => PartitionRecord { partition_id: i32, topic_id: Uuid, replicas: Vec<i32>, isr: Vec<i32>, removing_replicas: Vec<i32>, adding_replicas: Vec<i32>, leader: i32, leader_recovery_state: i8, leader_epoch: i32, partition_epoch: i32, directories: Vec<Uuid>, eligible_leader_replicas: Option<Vec<i32>>, last_known_elr: Option<Vec<i32>> };
    produce_request::ProduceRequest 0..=13 => PartitionProduceData { index: i32, records: Option<Bytes> }
        TopicProduceData { name: Str, topic_id: Uuid, partition_data: Array<PartitionProduceData> }
        ProduceRequest { transactional_id: Option<Str>, acks: i16, timeout_ms: i32, topic_data: Array<TopicProduceData> };
    produce_response::ProduceResponse 0..=13 => BatchIndexAndErrorMessage { batch_index: i32, batch_index_error_message: Option<Str> }
        LeaderIdAndEpoch { leader_id: i32, leader_epoch: i32 }
        PartitionProduceResponse { index: i32, error_code: i16, base_offset: i64, log_append_time_ms: i64, log_start_offset: i64, record_errors: Vec<BatchIndexAndErrorMessage>, error_message: Option<Str>, current_leader: LeaderIdAndEpoch }
        TopicProduceResponse { name: Str, topic_id: Uuid, partition_responses: Vec<PartitionProduceResponse> }
        NodeEndpoint { node_id: i32, host: Str, port: i32, rack: Option<Str> }
        ProduceResponse { responses: Vec<TopicProduceResponse>, throttle_time_ms: i32, node_endpoints: Vec<NodeEndpoint> };
    producer_ids_record::ProducerIdsRecord 0..=0 => ProducerIdsRecord { broker_id: i32, broker_epoch: i64, next_producer_id: i64 };
    producer_snapshot::ProducerSnapshot 1..=1 => ProducerEntry { producer_id: i64, epoch: i16, last_sequence: i32, last_offset: i64, offset_delta: i32, timestamp: i64, coordinator_epoch: i32, current_txn_first_offset: i64 }
        ProducerSnapshot { crc: u32, producer_entries: Vec<ProducerEntry> };
    push_telemetry_request::PushTelemetryRequest 0..=0 => PushTelemetryRequest { client_instance_id: Uuid, subscription_id: i32, terminating: bool, compression_type: i8, metrics: Bytes };
    push_telemetry_response::PushTelemetryResponse 0..=0 => PushTelemetryResponse { throttle_time_ms: i32, error_code: i16 };
    quorum_state_data::QuorumStateData 0..=1 => Voter { voter_id: i32 }
        QuorumStateData { cluster_id: Str, leader_id: i32, leader_epoch: i32, voted_id: i32, voted_directory_id: Uuid, applied_offset: i64, current_voters: Option<Vec<Voter>> };
    read_share_group_state_request::ReadShareGroupStateRequest 0..=0 => PartitionData { partition: i32, leader_epoch: i32 }
        ReadStateData { topic_id: Uuid, partitions: Vec<PartitionData> }
        ReadShareGroupStateRequest { group_id: Str, topics: Vec<ReadStateData> };
    read_share_group_state_response::ReadShareGroupStateResponse 0..=0 => StateBatch { first_offset: i64, last_offset: i64, delivery_state: i8, delivery_count: i16 }
        PartitionResult { partition: i32, error_code: i16, error_message: Option<Str>, state_epoch: i32, start_offset: i64, state_batches: Vec<StateBatch> }
        ReadStateResult { topic_id: Uuid, partitions: Vec<PartitionResult> }
        ReadShareGroupStateResponse { results: Vec<ReadStateResult> };
    read_share_group_state_summary_request::ReadShareGroupStateSummaryRequest 0..=1 => PartitionData { partition: i32, leader_epoch: i32 }
        ReadStateSummaryData { topic_id: Uuid, partitions: Vec<PartitionData> }
        ReadShareGroupStateSummaryRequest { group_id: Str, topics: Vec<ReadStateSummaryData> };
    read_share_group_state_summary_response::ReadShareGroupStateSummaryResponse 0..=1 => PartitionResult { partition: i32, error_code: i16, error_message: Option<Str>, state_epoch: i32, leader_epoch: i32, start_offset: i64, delivery_complete_count: i32 }
        ReadStateSummaryResult { topic_id: Uuid, partitions: Vec<PartitionResult> }
        ReadShareGroupStateSummaryResponse { results: Vec<ReadStateSummaryResult> };
    register_broker_record::RegisterBrokerRecord 0..=4 => BrokerEndpoint { name: Str, host: Str, port: u16, security_protocol: i16 }
        BrokerFeature { name: Str, min_supported_version: i16, max_supported_version: i16 }
        RegisterBrokerRecord { broker_id: i32, is_migrating_zk_broker: bool, incarnation_id: Uuid, broker_epoch: i64, end_points: Vec<BrokerEndpoint>, features: Vec<BrokerFeature>, rack: Option<Str>, fenced: bool, in_controlled_shutdown: bool, log_dirs: Vec<Uuid>, cordoned_log_dirs: Option<Vec<Uuid>> };
    register_controller_record::RegisterControllerRecord 0..=0 => ControllerEndpoint { name: Str, host: Str, port: u16, security_protocol: i16 }
        ControllerFeature { name: Str, min_supported_version: i16, max_supported_version: i16 }
        RegisterControllerRecord { controller_id: i32, incarnation_id: Uuid, zk_migration_ready: bool, end_points: Vec<ControllerEndpoint>, features: Vec<ControllerFeature> };
    remote_log_segment_metadata_record::RemoteLogSegmentMetadataRecord 0..=0 => TopicIdPartitionEntry { name: Str, id: Uuid, partition: i32 }
        RemoteLogSegmentIdEntry { topic_id_partition: TopicIdPartitionEntry, id: Uuid }
        SegmentLeaderEpochEntry { leader_epoch: i32, offset: i64 }
        RemoteLogSegmentMetadataRecord { remote_log_segment_id: RemoteLogSegmentIdEntry, start_offset: i64, end_offset: i64, broker_id: i32, max_timestamp_ms: i64, event_timestamp_ms: i64, segment_leader_epochs: Vec<SegmentLeaderEpochEntry>, segment_size_in_bytes: i32, custom_metadata: Option<Bytes>, remote_log_segment_state: i8, txn_index_empty: bool };
    remote_log_segment_metadata_snapshot_record::RemoteLogSegmentMetadataSnapshotRecord 0..=0 => SegmentLeaderEpochEntry { leader_epoch: i32, offset: i64 }
        RemoteLogSegmentMetadataSnapshotRecord { segment_id: Uuid, start_offset: i64, end_offset: i64, broker_id: i32, max_timestamp_ms: i64, event_timestamp_ms: i64, segment_leader_epochs: Vec<SegmentLeaderEpochEntry>, segment_size_in_bytes: i32, custom_metadata: Option<Bytes>, remote_log_segment_state: i8, txn_index_empty: bool };
    remote_log_segment_metadata_update_record::RemoteLogSegmentMetadataUpdateRecord 0..=0 => TopicIdPartitionEntry { name: Str, id: Uuid, partition: i32 }
        RemoteLogSegmentIdEntry { topic_id_partition: TopicIdPartitionEntry, id: Uuid }
        RemoteLogSegmentMetadataUpdateRecord { remote_log_segment_id: RemoteLogSegmentIdEntry, broker_id: i32, event_timestamp_ms: i64, custom_metadata: Option<Bytes>, remote_log_segment_state: i8 };
    remote_partition_delete_metadata_record::RemotePartitionDeleteMetadataRecord 0..=0 => TopicIdPartitionEntry { name: Str, id: Uuid, partition: i32 }
        RemotePartitionDeleteMetadataRecord { topic_id_partition: TopicIdPartitionEntry, broker_id: i32, event_timestamp_ms: i64, remote_partition_delete_state: i8 };
    remove_access_control_entry_record::RemoveAccessControlEntryRecord 0..=0 => RemoveAccessControlEntryRecord { id: Uuid };
    remove_delegation_token_record::RemoveDelegationTokenRecord 0..=0 => RemoveDelegationTokenRecord { token_id: Str };
    remove_raft_voter_request::RemoveRaftVoterRequest 0..=0 => RemoveRaftVoterRequest { cluster_id: Option<Str>, voter_id: i32, voter_directory_id: Uuid };
    remove_raft_voter_response::RemoveRaftVoterResponse 0..=0 => RemoveRaftVoterResponse { throttle_time_ms: i32, error_code: i16, error_message: Option<Str> };
    remove_topic_record::RemoveTopicRecord 0..=0 => RemoveTopicRecord { topic_id: Uuid };
    remove_user_scram_credential_record::RemoveUserScramCredentialRecord 0..=0 => RemoveUserScramCredentialRecord { name: Str, mechanism: i8 };
    renew_delegation_token_request::RenewDelegationTokenRequest 0..=2 => RenewDelegationTokenRequest { hmac: Bytes, renew_period_ms: i64 };
    renew_delegation_token_response::RenewDelegationTokenResponse 0..=2 => RenewDelegationTokenResponse { error_code: i16, expiry_timestamp_ms: i64, throttle_time_ms: i32 };
    request_header::RequestHeader 1..=2 => RequestHeader { request_api_key: i16, request_api_version: i16, correlation_id: i32, client_id: Option<Str> };
    response_header::ResponseHeader 0..=1 => ResponseHeader { correlation_id: i32 };
    sasl_authenticate_request::SaslAuthenticateRequest 0..=2 => SaslAuthenticateRequest { auth_bytes: Bytes };
    sasl_authenticate_response::SaslAuthenticateResponse 0..=2 => SaslAuthenticateResponse { error_code: i16, error_message: Option<Str>, auth_bytes: Bytes, session_lifetime_ms: i64 };
    sasl_handshake_request::SaslHandshakeRequest 0..=1 => SaslHandshakeRequest { mechanism: Str };
    sasl_handshake_response::SaslHandshakeResponse 0..=1 => SaslHandshakeResponse { error_code: i16, mechanisms: Vec<Str> };
    share_acknowledge_request::ShareAcknowledgeRequest 1..=2 => AcknowledgementBatch { first_offset: i64, last_offset: i64, acknowledge_types: Vec<i8> }
        AcknowledgePartition { partition_index: i32, acknowledgement_batches: Vec<AcknowledgementBatch> }
        AcknowledgeTopic { topic_id: Uuid, partitions: Vec<AcknowledgePartition> }
        ShareAcknowledgeRequest { group_id: Option<Str>, member_id: Option<Str>, share_session_epoch: i32, is_renew_ack: bool, topics: Vec<AcknowledgeTopic> };
    share_acknowledge_response::ShareAcknowledgeResponse 1..=2 => LeaderIdAndEpoch { leader_id: i32, leader_epoch: i32 }
        PartitionData { partition_index: i32, error_code: i16, error_message: Option<Str>, current_leader: LeaderIdAndEpoch }
        ShareAcknowledgeTopicResponse { topic_id: Uuid, partitions: Vec<PartitionData> }
        NodeEndpoint { node_id: i32, host: Str, port: i32, rack: Option<Str> }
        ShareAcknowledgeResponse { throttle_time_ms: i32, error_code: i16, error_message: Option<Str>, acquisition_lock_timeout_ms: i32, responses: Vec<ShareAcknowledgeTopicResponse>, node_endpoints: Vec<NodeEndpoint> };
    share_fetch_request::ShareFetchRequest 1..=2 => AcknowledgementBatch { first_offset: i64, last_offset: i64, acknowledge_types: Vec<i8> }
        FetchPartition { partition_index: i32, partition_max_bytes: i32, acknowledgement_batches: Vec<AcknowledgementBatch> }
        FetchTopic { topic_id: Uuid, partitions: Vec<FetchPartition> }
        ForgottenTopic { topic_id: Uuid, partitions: Vec<i32> }
        ShareFetchRequest { group_id: Option<Str>, member_id: Option<Str>, share_session_epoch: i32, max_wait_ms: i32, min_bytes: i32, max_bytes: i32, max_records: i32, batch_size: i32, share_acquire_mode: i8, is_renew_ack: bool, topics: Vec<FetchTopic>, forgotten_topics_data: Vec<ForgottenTopic> };
    share_fetch_response::ShareFetchResponse 1..=2 => LeaderIdAndEpoch { leader_id: i32, leader_epoch: i32 }
        AcquiredRecords { first_offset: i64, last_offset: i64, delivery_count: i16 }
        PartitionData { partition_index: i32, error_code: i16, error_message: Option<Str>, acknowledge_error_code: i16, acknowledge_error_message: Option<Str>, current_leader: LeaderIdAndEpoch, records: Records, acquired_records: Vec<AcquiredRecords> }
        ShareFetchableTopicResponse { topic_id: Uuid, partitions: Vec<PartitionData> }
        NodeEndpoint { node_id: i32, host: Str, port: i32, rack: Option<Str> }
        ShareFetchResponse { throttle_time_ms: i32, error_code: i16, error_message: Option<Str>, acquisition_lock_timeout_ms: i32, responses: Vec<ShareFetchableTopicResponse>, node_endpoints: Vec<NodeEndpoint> };
    share_group_current_member_assignment_key::ShareGroupCurrentMemberAssignmentKey 0..=0 => ShareGroupCurrentMemberAssignmentKey { group_id: Str, member_id: Str };
    share_group_current_member_assignment_value::ShareGroupCurrentMemberAssignmentValue 0..=0 => TopicPartitions { topic_id: Uuid, partitions: Vec<i32> }
        ShareGroupCurrentMemberAssignmentValue { member_epoch: i32, previous_member_epoch: i32, state: i8, assigned_partitions: Vec<TopicPartitions> };
    share_group_describe_request::ShareGroupDescribeRequest 1..=1 => ShareGroupDescribeRequest { group_ids: Vec<Str>, include_authorized_operations: bool };
    share_group_describe_response::ShareGroupDescribeResponse 1..=1 => TopicPartitions { topic_id: Uuid, topic_name: Str, partitions: Vec<i32> }
        Assignment { topic_partitions: Vec<TopicPartitions> }
        Member { member_id: Str, rack_id: Option<Str>, member_epoch: i32, client_id: Str, client_host: Str, subscribed_topic_names: Vec<Str>, assignment: Assignment }
        DescribedGroup { error_code: i16, error_message: Option<Str>, group_id: Str, group_state: Str, group_epoch: i32, assignment_epoch: i32, assignor_name: Str, members: Vec<Member>, authorized_operations: i32 }
        ShareGroupDescribeResponse { throttle_time_ms: i32, groups: Vec<DescribedGroup> };
    share_group_heartbeat_request::ShareGroupHeartbeatRequest 1..=1 => ShareGroupHeartbeatRequest { group_id: Str, member_id: Str, member_epoch: i32, rack_id: Option<Str>, subscribed_topic_names: Option<Vec<Str>> };
    share_group_heartbeat_response::ShareGroupHeartbeatResponse 1..=1 => TopicPartitions { topic_id: Uuid, partitions: Vec<i32> }
        Assignment { topic_partitions: Vec<TopicPartitions> }
        ShareGroupHeartbeatResponse { throttle_time_ms: i32, error_code: i16, error_message: Option<Str>, member_id: Option<Str>, member_epoch: i32, heartbeat_interval_ms: i32, assignment: Option<Assignment> };
    share_group_member_metadata_key::ShareGroupMemberMetadataKey 0..=0 => ShareGroupMemberMetadataKey { group_id: Str, member_id: Str };
    share_group_member_metadata_value::ShareGroupMemberMetadataValue 0..=0 => ShareGroupMemberMetadataValue { rack_id: Option<Str>, client_id: Str, client_host: Str, subscribed_topic_names: Vec<Str> };
    share_group_metadata_key::ShareGroupMetadataKey 0..=0 => ShareGroupMetadataKey { group_id: Str };
    share_group_metadata_value::ShareGroupMetadataValue 0..=0 => ShareGroupMetadataValue { epoch: i32, metadata_hash: i64 };
    share_group_state_partition_metadata_key::ShareGroupStatePartitionMetadataKey 0..=0 => ShareGroupStatePartitionMetadataKey { group_id: Str };
    share_group_state_partition_metadata_value::ShareGroupStatePartitionMetadataValue 0..=0 => TopicPartitionsInfo { topic_id: Uuid, topic_name: Str, partitions: Vec<i32> }
        TopicInfo { topic_id: Uuid, topic_name: Str }
        ShareGroupStatePartitionMetadataValue { initializing_topics: Vec<TopicPartitionsInfo>, initialized_topics: Vec<TopicPartitionsInfo>, deleting_topics: Vec<TopicInfo> };
    share_group_target_assignment_member_key::ShareGroupTargetAssignmentMemberKey 0..=0 => ShareGroupTargetAssignmentMemberKey { group_id: Str, member_id: Str };
    share_group_target_assignment_member_value::ShareGroupTargetAssignmentMemberValue 0..=0 => TopicPartition { topic_id: Uuid, partitions: Vec<i32> }
        ShareGroupTargetAssignmentMemberValue { topic_partitions: Vec<TopicPartition> };
    share_group_target_assignment_metadata_key::ShareGroupTargetAssignmentMetadataKey 0..=0 => ShareGroupTargetAssignmentMetadataKey { group_id: Str };
    share_group_target_assignment_metadata_value::ShareGroupTargetAssignmentMetadataValue 0..=0 => ShareGroupTargetAssignmentMetadataValue { assignment_epoch: i32, assignment_timestamp: i64 };
    share_snapshot_key::ShareSnapshotKey 0..=0 => ShareSnapshotKey { group_id: Str, topic_id: Uuid, partition: i32 };
    share_snapshot_value::ShareSnapshotValue 0..=0 => StateBatch { first_offset: i64, last_offset: i64, delivery_state: i8, delivery_count: i16 }
        ShareSnapshotValue { snapshot_epoch: i32, state_epoch: i32, leader_epoch: i32, start_offset: i64, delivery_complete_count: i32, create_timestamp: i64, write_timestamp: i64, state_batches: Vec<StateBatch> };
    share_update_key::ShareUpdateKey 0..=0 => ShareUpdateKey { group_id: Str, topic_id: Uuid, partition: i32 };
    share_update_value::ShareUpdateValue 0..=0 => StateBatch { first_offset: i64, last_offset: i64, delivery_state: i8, delivery_count: i16 }
        ShareUpdateValue { snapshot_epoch: i32, leader_epoch: i32, start_offset: i64, delivery_complete_count: i32, state_batches: Vec<StateBatch> };
    snapshot_footer_record::SnapshotFooterRecord 0..=0 => SnapshotFooterRecord { version: i16 };
    snapshot_header_record::SnapshotHeaderRecord 0..=0 => SnapshotHeaderRecord { version: i16, last_contained_log_timestamp: i64 };
    streams_group_current_member_assignment_key::StreamsGroupCurrentMemberAssignmentKey 0..=0 => StreamsGroupCurrentMemberAssignmentKey { group_id: Str, member_id: Str };
    streams_group_current_member_assignment_value::StreamsGroupCurrentMemberAssignmentValue 0..=0 => TaskIds { subtopology_id: Str, partitions: Vec<i32>, assignment_epochs: Option<Vec<i32>> }
        StreamsGroupCurrentMemberAssignmentValue { member_epoch: i32, previous_member_epoch: i32, state: i8, active_tasks: Vec<TaskIds>, standby_tasks: Vec<TaskIds>, warmup_tasks: Vec<TaskIds>, active_tasks_pending_revocation: Vec<TaskIds>, standby_tasks_pending_revocation: Vec<TaskIds>, warmup_tasks_pending_revocation: Vec<TaskIds> };
    streams_group_describe_request::StreamsGroupDescribeRequest 0..=0 => StreamsGroupDescribeRequest { group_ids: Vec<Str>, include_authorized_operations: bool };
    streams_group_describe_response::StreamsGroupDescribeResponse 0..=0 => Endpoint { host: Str, port: u16 }
        TaskOffset { subtopology_id: Str, partition: i32, offset: i64 }
        Assignment { active_tasks: Vec<TaskIds>, standby_tasks: Vec<TaskIds>, warmup_tasks: Vec<TaskIds> }
        TaskIds { subtopology_id: Str, partitions: Vec<i32> }
        KeyValue { key: Str, value: Str }
        TopicInfo { name: Str, partitions: i32, replication_factor: i16, topic_configs: Vec<KeyValue> }
        Subtopology { subtopology_id: Str, source_topics: Vec<Str>, repartition_sink_topics: Vec<Str>, state_changelog_topics: Vec<TopicInfo>, repartition_source_topics: Vec<TopicInfo> }
        Topology { epoch: i32, subtopologies: Option<Vec<Subtopology>> }
        Member { member_id: Str, member_epoch: i32, instance_id: Option<Str>, rack_id: Option<Str>, client_id: Str, client_host: Str, topology_epoch: i32, process_id: Str, user_endpoint: Option<Endpoint>, client_tags: Vec<KeyValue>, task_offsets: Vec<TaskOffset>, task_end_offsets: Vec<TaskOffset>, assignment: Assignment, target_assignment: Assignment, is_classic: bool }
        DescribedGroup { error_code: i16, error_message: Option<Str>, group_id: Str, group_state: Str, group_epoch: i32, assignment_epoch: i32, topology: Option<Topology>, members: Vec<Member>, authorized_operations: i32 }
        StreamsGroupDescribeResponse { throttle_time_ms: i32, groups: Vec<DescribedGroup> };
    streams_group_heartbeat_request::StreamsGroupHeartbeatRequest 0..=0 => KeyValue { key: Str, value: Str }
        TopicInfo { name: Str, partitions: i32, replication_factor: i16, topic_configs: Vec<KeyValue> }
        Endpoint { host: Str, port: u16 }
        TaskOffset { subtopology_id: Str, partition: i32, offset: i64 }
        TaskIds { subtopology_id: Str, partitions: Vec<i32> }
        CopartitionGroup { source_topics: Vec<i16>, source_topic_regex: Vec<i16>, repartition_source_topics: Vec<i16> }
        Subtopology { subtopology_id: Str, source_topics: Vec<Str>, source_topic_regex: Vec<Str>, state_changelog_topics: Vec<TopicInfo>, repartition_sink_topics: Vec<Str>, repartition_source_topics: Vec<TopicInfo>, copartition_groups: Vec<CopartitionGroup> }
        Topology { epoch: i32, subtopologies: Vec<Subtopology> }
        StreamsGroupHeartbeatRequest { group_id: Str, member_id: Str, member_epoch: i32, endpoint_information_epoch: i32, instance_id: Option<Str>, rack_id: Option<Str>, rebalance_timeout_ms: i32, topology: Option<Topology>, active_tasks: Option<Vec<TaskIds>>, standby_tasks: Option<Vec<TaskIds>>, warmup_tasks: Option<Vec<TaskIds>>, process_id: Option<Str>, user_endpoint: Option<Endpoint>, client_tags: Option<Vec<KeyValue>>, task_offsets: Option<Vec<TaskOffset>>, task_end_offsets: Option<Vec<TaskOffset>>, shutdown_application: bool };
    streams_group_heartbeat_response::StreamsGroupHeartbeatResponse 0..=0 => Status { status_code: i8, status_detail: Str }
        TopicPartition { topic: Str, partitions: Vec<i32> }
        TaskIds { subtopology_id: Str, partitions: Vec<i32> }
        Endpoint { host: Str, port: u16 }
        EndpointToPartitions { user_endpoint: Endpoint, active_partitions: Vec<TopicPartition>, standby_partitions: Vec<TopicPartition> }
        StreamsGroupHeartbeatResponse { throttle_time_ms: i32, error_code: i16, error_message: Option<Str>, member_id: Str, member_epoch: i32, heartbeat_interval_ms: i32, acceptable_recovery_lag: i32, task_offset_interval_ms: i32, status: Option<Vec<Status>>, active_tasks: Option<Vec<TaskIds>>, standby_tasks: Option<Vec<TaskIds>>, warmup_tasks: Option<Vec<TaskIds>>, endpoint_information_epoch: i32, partitions_by_user_endpoint: Option<Vec<EndpointToPartitions>> };
    streams_group_member_metadata_key::StreamsGroupMemberMetadataKey 0..=0 => StreamsGroupMemberMetadataKey { group_id: Str, member_id: Str };
    streams_group_member_metadata_value::StreamsGroupMemberMetadataValue 0..=0 => Endpoint { host: Str, port: u16 }
        KeyValue { key: Str, value: Str }
        StreamsGroupMemberMetadataValue { instance_id: Option<Str>, rack_id: Option<Str>, client_id: Str, client_host: Str, rebalance_timeout_ms: i32, topology_epoch: i32, process_id: Str, user_endpoint: Option<Endpoint>, client_tags: Vec<KeyValue> };
    streams_group_metadata_key::StreamsGroupMetadataKey 0..=0 => StreamsGroupMetadataKey { group_id: Str };
    streams_group_metadata_value::StreamsGroupMetadataValue 0..=0 => LastAssignmentConfig { key: Str, value: Str }
        StreamsGroupMetadataValue { epoch: i32, metadata_hash: i64, validated_topology_epoch: i32, last_assignment_configs: Option<Vec<LastAssignmentConfig>> };
    streams_group_target_assignment_member_key::StreamsGroupTargetAssignmentMemberKey 0..=0 => StreamsGroupTargetAssignmentMemberKey { group_id: Str, member_id: Str };
    streams_group_target_assignment_member_value::StreamsGroupTargetAssignmentMemberValue 0..=0 => TaskIds { subtopology_id: Str, partitions: Vec<i32> }
        StreamsGroupTargetAssignmentMemberValue { active_tasks: Vec<TaskIds>, standby_tasks: Vec<TaskIds>, warmup_tasks: Vec<TaskIds> };
    streams_group_target_assignment_metadata_key::StreamsGroupTargetAssignmentMetadataKey 0..=0 => StreamsGroupTargetAssignmentMetadataKey { group_id: Str };
    streams_group_target_assignment_metadata_value::StreamsGroupTargetAssignmentMetadataValue 0..=0 => StreamsGroupTargetAssignmentMetadataValue { assignment_epoch: i32, assignment_timestamp: i64 };
    streams_group_topology_description_update_request::StreamsGroupTopologyDescriptionUpdateRequest 0..=0 => TopologyDescription { subtopologies: Vec<TopologyDescriptionSubtopology>, global_stores: Vec<TopologyDescriptionGlobalStore> }
        TopologyDescriptionSubtopology { subtopology_id: Str, nodes: Vec<TopologyDescriptionNode> }
        TopologyDescriptionNode { name: Str, node_type: i8, source_topics: Vec<Str>, sink_topic: Option<Str>, stores: Vec<Str>, successors: Vec<Str> }
        TopologyDescriptionGlobalStore { source: TopologyDescriptionNode, processor: TopologyDescriptionNode }
        StreamsGroupTopologyDescriptionUpdateRequest { group_id: Str, member_id: Str, topology_epoch: i32, topology_description: TopologyDescription };
    streams_group_topology_description_update_response::StreamsGroupTopologyDescriptionUpdateResponse 0..=0 => StreamsGroupTopologyDescriptionUpdateResponse { throttle_time_ms: i32, error_code: i16, error_message: Option<Str> };
    streams_group_topology_key::StreamsGroupTopologyKey 0..=0 => StreamsGroupTopologyKey { group_id: Str };
    streams_group_topology_value::StreamsGroupTopologyValue 0..=0 => TopicConfig { key: Str, value: Str }
        TopicInfo { name: Str, partitions: i32, replication_factor: i16, topic_configs: Vec<TopicConfig> }
        CopartitionGroup { source_topics: Vec<i16>, source_topic_regex: Vec<i16>, repartition_source_topics: Vec<i16> }
        Subtopology { subtopology_id: Str, source_topics: Vec<Str>, source_topic_regex: Vec<Str>, state_changelog_topics: Vec<TopicInfo>, repartition_sink_topics: Vec<Str>, repartition_source_topics: Vec<TopicInfo>, copartition_groups: Vec<CopartitionGroup> }
        StreamsGroupTopologyValue { epoch: i32, subtopologies: Vec<Subtopology> };
    sync_group_request::SyncGroupRequest 0..=5 => SyncGroupRequestAssignment { member_id: Str, assignment: Bytes }
        SyncGroupRequest { group_id: Str, generation_id: i32, member_id: Str, group_instance_id: Option<Str>, protocol_type: Option<Str>, protocol_name: Option<Str>, assignments: Vec<SyncGroupRequestAssignment> };
    sync_group_response::SyncGroupResponse 0..=5 => SyncGroupResponse { throttle_time_ms: i32, error_code: i16, protocol_type: Option<Str>, protocol_name: Option<Str>, assignment: Bytes };
    topic_record::TopicRecord 0..=0 => TopicRecord { name: Str, topic_id: Uuid };
    transaction_log_key::TransactionLogKey 0..=0 => TransactionLogKey { transactional_id: Str };
    transaction_log_value::TransactionLogValue 0..=1 => PartitionsSchema { topic: Str, partition_ids: Vec<i32> }
        TransactionLogValue { producer_id: i64, previous_producer_id: i64, next_producer_id: i64, producer_epoch: i16, next_producer_epoch: i16, transaction_timeout_ms: i32, transaction_status: i8, transaction_partitions: Option<Vec<PartitionsSchema>>, transaction_last_update_timestamp_ms: i64, transaction_start_timestamp_ms: i64, client_transaction_version: i16 };
    txn_offset_commit_request::TxnOffsetCommitRequest 0..=5 => TxnOffsetCommitRequestPartition { partition_index: i32, committed_offset: i64, committed_leader_epoch: i32, committed_metadata: Option<Str> }
        TxnOffsetCommitRequestTopic { name: Str, partitions: Vec<TxnOffsetCommitRequestPartition> }
        TxnOffsetCommitRequest { transactional_id: Str, group_id: Str, producer_id: i64, producer_epoch: i16, generation_id: i32, member_id: Str, group_instance_id: Option<Str>, topics: Vec<TxnOffsetCommitRequestTopic> };
    txn_offset_commit_response::TxnOffsetCommitResponse 0..=5 => TxnOffsetCommitResponsePartition { partition_index: i32, error_code: i16 }
        TxnOffsetCommitResponseTopic { name: Str, partitions: Vec<TxnOffsetCommitResponsePartition> }
        TxnOffsetCommitResponse { throttle_time_ms: i32, topics: Vec<TxnOffsetCommitResponseTopic> };
    unfence_broker_record::UnfenceBrokerRecord 0..=0 => UnfenceBrokerRecord { id: i32, epoch: i64 };
    unregister_broker_record::UnregisterBrokerRecord 0..=0 => UnregisterBrokerRecord { broker_id: i32, broker_epoch: i64 };
    unregister_broker_request::UnregisterBrokerRequest 0..=0 => UnregisterBrokerRequest { broker_id: i32 };
    unregister_broker_response::UnregisterBrokerResponse 0..=0 => UnregisterBrokerResponse { throttle_time_ms: i32, error_code: i16, error_message: Option<Str> };
    unregister_controller_record::UnregisterControllerRecord 0..=0 => UnregisterControllerRecord { controller_id: i32 };
    unregister_controller_request::UnregisterControllerRequest 0..=0 => UnregisterControllerRequest { controller_id: i32 };
    unregister_controller_response::UnregisterControllerResponse 0..=0 => UnregisterControllerResponse { throttle_time_ms: i32, error_code: i16, error_message: Option<Str> };
    update_features_request::UpdateFeaturesRequest 0..=2 => FeatureUpdateKey { feature: Str, max_version_level: i16, allow_downgrade: bool, upgrade_type: i8 }
        UpdateFeaturesRequest { timeout_ms: i32, feature_updates: Vec<FeatureUpdateKey>, validate_only: bool };
    update_features_response::UpdateFeaturesResponse 0..=2 => UpdatableFeatureResult { feature: Str, error_code: i16, error_message: Option<Str> }
        UpdateFeaturesResponse { throttle_time_ms: i32, error_code: i16, error_message: Option<Str>, results: Vec<UpdatableFeatureResult> };
    update_raft_voter_request::UpdateRaftVoterRequest 0..=0 => Listener { name: Str, host: Str, port: u16 }
        KRaftVersionFeature { min_supported_version: i16, max_supported_version: i16 }
        UpdateRaftVoterRequest { cluster_id: Option<Str>, current_leader_epoch: i32, voter_id: i32, voter_directory_id: Uuid, listeners: Vec<Listener>, kraft_version_feature: KRaftVersionFeature };
    update_raft_voter_response::UpdateRaftVoterResponse 0..=0 => CurrentLeader { leader_id: i32, leader_epoch: i32, host: Str, port: i32 }
        UpdateRaftVoterResponse { throttle_time_ms: i32, error_code: i16, current_leader: CurrentLeader };
    user_scram_credential_record::UserScramCredentialRecord 0..=0 => UserScramCredentialRecord { name: Str, mechanism: i8, salt: Bytes, stored_key: Bytes, server_key: Bytes, iterations: i32 };
    vote_request::VoteRequest 0..=2 => PartitionData { partition_index: i32, replica_epoch: i32, replica_id: i32, replica_directory_id: Uuid, voter_directory_id: Uuid, last_offset_epoch: i32, last_offset: i64, pre_vote: bool }
        TopicData { topic_name: Str, partitions: Vec<PartitionData> }
        VoteRequest { cluster_id: Option<Str>, voter_id: i32, topics: Vec<TopicData> };
    vote_response::VoteResponse 0..=2 => PartitionData { partition_index: i32, error_code: i16, leader_id: i32, leader_epoch: i32, vote_granted: bool }
        TopicData { topic_name: Str, partitions: Vec<PartitionData> }
        NodeEndpoint { node_id: i32, host: Str, port: u16 }
        VoteResponse { error_code: i16, topics: Vec<TopicData>, node_endpoints: Vec<NodeEndpoint> };
    voters_record::VotersRecord 0..=0 => Endpoint { name: Str, host: Str, port: u16 }
        KRaftVersionFeature { min_supported_version: i16, max_supported_version: i16 }
        Voter { voter_id: i32, voter_directory_id: Uuid, endpoints: Vec<Endpoint>, kraft_version_feature: KRaftVersionFeature }
        VotersRecord { version: i16, voters: Vec<Voter> };
    write_share_group_state_request::WriteShareGroupStateRequest 0..=1 => StateBatch { first_offset: i64, last_offset: i64, delivery_state: i8, delivery_count: i16 }
        PartitionData { partition: i32, state_epoch: i32, leader_epoch: i32, start_offset: i64, delivery_complete_count: i32, state_batches: Vec<StateBatch> }
        WriteStateData { topic_id: Uuid, partitions: Vec<PartitionData> }
        WriteShareGroupStateRequest { group_id: Str, topics: Vec<WriteStateData> };
    write_share_group_state_response::WriteShareGroupStateResponse 0..=1 => PartitionResult { partition: i32, error_code: i16, error_message: Option<Str> }
        WriteStateResult { topic_id: Uuid, partitions: Vec<PartitionResult> }
        WriteShareGroupStateResponse { results: Vec<WriteStateResult> };
    write_txn_markers_request::WriteTxnMarkersRequest 0..=2 => WritableTxnMarkerTopic { name: Str, partition_indexes: Vec<i32> }
        WritableTxnMarker { producer_id: i64, producer_epoch: i16, transaction_result: bool, topics: Vec<WritableTxnMarkerTopic>, coordinator_epoch: i32, transaction_version: i8 }
        WriteTxnMarkersRequest { markers: Vec<WritableTxnMarker> };
    write_txn_markers_response::WriteTxnMarkersResponse 0..=2 => WritableTxnMarkerPartitionResult { partition_index: i32, error_code: i16 }
        WritableTxnMarkerTopicResult { name: Str, partitions: Vec<WritableTxnMarkerPartitionResult> }
        WritableTxnMarkerResult { producer_id: i64, topics: Vec<WritableTxnMarkerTopicResult> }
        WriteTxnMarkersResponse { markers: Vec<WritableTxnMarkerResult> };
    zk_migration_state_record::ZkMigrationStateRecord 0..=0 => ZkMigrationStateRecord { zk_migration_state: i8 };
}
