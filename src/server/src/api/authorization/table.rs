//! Which operations on which resources each API checks, and its guard. An API without a row does not compile, and a
//! check that its row lacks fails a debug assertion. `tests/scenarios/security/test_authorization.py` reads the rows and compares
//! each cell with Apache Kafka.

use corelog_protocol::ApiKey;
use corelog_security::acl::{Operation, ResourceType};

macro_rules! table {
    ($($key:ident [$($operation:ident $resource:ident),*] $($guard:ident)::+;)*) => {
        /// The guards, under the names of their APIs.
        pub mod guards {
            $(pub use crate::api::authorization::$($guard)::+ as $key;)*
        }

        /// The cells of an API's row.
        pub fn checks(key: ApiKey) -> &'static [(Operation, ResourceType)] {
            match key {
                $(ApiKey::$key => &[$((Operation::$operation, ResourceType::$resource)),*],)*
                _ => &[],
            }
        }
    };
}

table! {
    Produce                      [Write Topic, Write TransactionalId] in_handler;
    Fetch                        [Read Topic, ClusterAction Cluster] in_handler;
    ListOffsets                  [Describe Topic] topics::list_offsets;
    Metadata                     [Describe Topic, Create Cluster, Create Topic, Describe Cluster] in_handler;
    OffsetCommit                 [Read Group, Read Topic] offsets::offset_commit;
    OffsetFetch                  [Describe Group, Describe Topic] in_handler;
    FindCoordinator              [Describe Group, Describe TransactionalId, ClusterAction Cluster]
                                 groups::find_coordinator;
    JoinGroup                    [Read Group] groups::join_group;
    Heartbeat                    [Read Group] groups::heartbeat;
    LeaveGroup                   [Read Group] groups::leave_group;
    SyncGroup                    [Read Group] groups::sync_group;
    DescribeGroups               [Describe Group] groups::describe_groups;
    ListGroups                   [Describe Cluster, Describe Group] groups::list_groups;
    SaslHandshake                [] open;
    ApiVersions                  [] open;
    CreateTopics                 [Create Cluster, Create Topic, DescribeConfigs Topic] topics::create_topics;
    DeleteTopics                 [Delete Cluster, Delete Topic, Describe Topic] topics::delete_topics;
    DeleteRecords                [Delete Topic] topics::delete_records;
    InitProducerId               [Write TransactionalId, TwoPhaseCommit TransactionalId,
                                  IdempotentWrite Cluster, Write Topic]
                                 transactions::init_producer_id;
    OffsetForLeaderEpoch         [ClusterAction Cluster, Describe Topic] topics::offset_for_leader_epoch;
    AddPartitionsToTxn           [Write TransactionalId, Write Topic, ClusterAction Cluster]
                                 transactions::add_partitions;
    AddOffsetsToTxn              [Write TransactionalId, Read Group] transactions::add_offsets;
    EndTxn                       [Write TransactionalId] transactions::end_txn;
    WriteTxnMarkers              [Alter Cluster, ClusterAction Cluster] cluster::guard;
    TxnOffsetCommit              [Write TransactionalId, Read Group, Read Topic] offsets::txn_offset_commit;
    DescribeAcls                 [Describe Cluster] cluster::guard;
    CreateAcls                   [Alter Cluster] cluster::guard;
    DeleteAcls                   [Alter Cluster] cluster::guard;
    DescribeConfigs              [DescribeConfigs Topic, DescribeConfigs Group, DescribeConfigs Cluster]
                                 configs::describe;
    AlterConfigs                 [AlterConfigs Topic, AlterConfigs Group, AlterConfigs Cluster] configs::alter;
    AlterReplicaLogDirs          [Alter Cluster] cluster::guard;
    DescribeLogDirs              [Describe Cluster] cluster::guard;
    SaslAuthenticate             [] open;
    CreatePartitions             [Alter Topic] topics::create_partitions;
    CreateDelegationToken        [CreateTokens User] in_handler;
    RenewDelegationToken         [] open;
    ExpireDelegationToken        [] open;
    DescribeDelegationToken      [Describe DelegationToken, DescribeTokens User] in_handler;
    DeleteGroups                 [Delete Group] groups::delete_groups;
    ElectLeaders                 [Alter Cluster] cluster::guard;
    IncrementalAlterConfigs      [AlterConfigs Topic, AlterConfigs Group, AlterConfigs Cluster] configs::incremental;
    AlterPartitionReassignments  [Alter Cluster] cluster::guard;
    ListPartitionReassignments   [Describe Cluster] cluster::guard;
    OffsetDelete                 [Delete Group, Read Topic] offsets::offset_delete;
    DescribeClientQuotas         [DescribeConfigs Cluster] cluster::guard;
    AlterClientQuotas            [AlterConfigs Cluster] cluster::guard;
    DescribeUserScramCredentials [Describe Cluster] cluster::guard;
    AlterUserScramCredentials    [Alter Cluster] cluster::guard;
    DescribeQuorum               [Describe Cluster] cluster::guard;
    UpdateFeatures               [Alter Cluster] cluster::guard;
    DescribeCluster              [Describe Cluster] in_handler;
    DescribeProducers            [Read Topic] topics::describe_producers;
    UnregisterController         [Alter Cluster] cluster::guard;
    UnregisterBroker             [Alter Cluster] cluster::guard;
    DescribeTransactions         [Describe TransactionalId, Describe Topic] transactions::describe;
    ListTransactions             [Describe TransactionalId] transactions::list;
    ConsumerGroupHeartbeat       [Read Group, Describe Topic] groups::consumer_heartbeat;
    ConsumerGroupDescribe        [Describe Group, Describe Topic] groups::consumer_describe;
    GetTelemetrySubscriptions    [] open;
    PushTelemetry                [] open;
    ListConfigResources          [DescribeConfigs Cluster] cluster::guard;
    DescribeTopicPartitions      [Describe Topic] in_handler;
    ShareGroupHeartbeat          [Read Group, Describe Topic] groups::share_heartbeat;
    ShareGroupDescribe           [Describe Group, Describe Topic] groups::share_describe;
    ShareFetch                   [Read Group, Read Topic] in_handler;
    ShareAcknowledge             [Read Group, Read Topic] in_handler;
    AddRaftVoter                 [Alter Cluster] cluster::guard;
    RemoveRaftVoter              [Alter Cluster] cluster::guard;
    InitializeShareGroupState    [ClusterAction Cluster] cluster::guard;
    ReadShareGroupState          [ClusterAction Cluster] cluster::guard;
    WriteShareGroupState         [ClusterAction Cluster] cluster::guard;
    DeleteShareGroupState        [ClusterAction Cluster] cluster::guard;
    ReadShareGroupStateSummary   [ClusterAction Cluster] cluster::guard;
    StreamsGroupHeartbeat        [Read Group, Describe Topic, Create Cluster, Create Topic] in_handler;
    StreamsGroupDescribe         [Describe Group, Describe Topic] groups::streams_describe;
    StreamsGroupTopologyDescriptionUpdate [Read Group] in_handler;
    DescribeShareGroupOffsets    [Describe Group, Describe Topic] offsets::describe_share_offsets;
    AlterShareGroupOffsets       [Read Group, Read Topic] offsets::alter_share_offsets;
    DeleteShareGroupOffsets      [Delete Group, Read Topic] offsets::delete_share_offsets;
}
