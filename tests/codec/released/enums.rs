//! Matches every released enum without a wildcard.

use bytes::Bytes;
use corelog::base::ErrorCode;
use corelog::protocol::json::Json;
use corelog::protocol::varint::VarintError;
use corelog::protocol::{ApiKey, DecodeError, EncodeError, MessageKind, Part, Records};

macro_rules! exhaustive {
    ($enum:ident: $($variant:ident $(($($type:ty),+))?,)+) => {
        const _: fn($enum) = |value| {
            $($(let _: fn($($type),+) -> $enum = $enum::$variant;)?)+
            match value {
                $($enum::$variant { .. })|+ => {}
            }
        };
    };
}

macro_rules! numbered {
    ($enum:ident::$from_number:ident: $($variant:ident = $number:literal,)+) => {
        exhaustive! { $enum: $($variant,)+ }
        for (variant, number) in [$(($enum::$variant, $number)),+] {
            assert_eq!((variant as i16, $enum::$from_number(number)), (number, Some(variant)));
        }
    };
}

exhaustive! { DecodeError:
    Truncated, CountTooLarge(u32), StringTooLong(usize), NullNotAllowed, VarintTooLong, TooMuchMemory,
    UnsupportedVersion(&'static str, i16), TrailingBytes(usize),
}
exhaustive! { EncodeError:
    FieldLacking(&'static str, i16), NullNotAllowed, TooLong(usize), UnsupportedVersion(&'static str, i16), Gap,
}
exhaustive! { Json:
    Null, Bool(bool), Int(i64), Float(f64), Text(String), Bytes(Bytes), Array(Vec<Json>),
    Object(Vec<(&'static str, Json)>),
}
exhaustive! { MessageKind:
    Header, Request, Response, Metadata, CoordinatorKey, CoordinatorValue, RemoteLog, Data,
}
exhaustive! { Part:
    Bytes(Bytes), Gap(u32),
}
exhaustive! { Records:
    Bytes(Bytes), Gap(u32),
}
exhaustive! { VarintError:
    Truncated, TooLong,
}

#[test]
fn api_keys_keep_their_numbers() {
    numbered! { ApiKey::from_i16:
        Produce = 0, Fetch = 1, ListOffsets = 2, Metadata = 3, OffsetCommit = 8, OffsetFetch = 9, FindCoordinator = 10,
        JoinGroup = 11, Heartbeat = 12, LeaveGroup = 13, SyncGroup = 14, DescribeGroups = 15, ListGroups = 16,
        SaslHandshake = 17, ApiVersions = 18, CreateTopics = 19, DeleteTopics = 20, DeleteRecords = 21,
        InitProducerId = 22, OffsetForLeaderEpoch = 23, AddPartitionsToTxn = 24, AddOffsetsToTxn = 25, EndTxn = 26,
        WriteTxnMarkers = 27, TxnOffsetCommit = 28, DescribeAcls = 29, CreateAcls = 30, DeleteAcls = 31,
        DescribeConfigs = 32, AlterConfigs = 33, AlterReplicaLogDirs = 34, DescribeLogDirs = 35, SaslAuthenticate = 36,
        CreatePartitions = 37, CreateDelegationToken = 38, RenewDelegationToken = 39, ExpireDelegationToken = 40,
        DescribeDelegationToken = 41, DeleteGroups = 42, ElectLeaders = 43, IncrementalAlterConfigs = 44,
        AlterPartitionReassignments = 45, ListPartitionReassignments = 46, OffsetDelete = 47, DescribeClientQuotas = 48,
        AlterClientQuotas = 49, DescribeUserScramCredentials = 50, AlterUserScramCredentials = 51, Vote = 52,
        BeginQuorumEpoch = 53, EndQuorumEpoch = 54, DescribeQuorum = 55, AlterPartition = 56, UpdateFeatures = 57,
        Envelope = 58, FetchSnapshot = 59, DescribeCluster = 60, DescribeProducers = 61, BrokerRegistration = 62,
        BrokerHeartbeat = 63, UnregisterBroker = 64, DescribeTransactions = 65, ListTransactions = 66,
        AllocateProducerIds = 67, ConsumerGroupHeartbeat = 68, ConsumerGroupDescribe = 69, ControllerRegistration = 70,
        GetTelemetrySubscriptions = 71, PushTelemetry = 72, AssignReplicasToDirs = 73, ListConfigResources = 74,
        DescribeTopicPartitions = 75, ShareGroupHeartbeat = 76, ShareGroupDescribe = 77, ShareFetch = 78,
        ShareAcknowledge = 79, AddRaftVoter = 80, RemoveRaftVoter = 81, UpdateRaftVoter = 82,
        InitializeShareGroupState = 83, ReadShareGroupState = 84, WriteShareGroupState = 85, DeleteShareGroupState = 86,
        ReadShareGroupStateSummary = 87, StreamsGroupHeartbeat = 88, StreamsGroupDescribe = 89,
        DescribeShareGroupOffsets = 90, AlterShareGroupOffsets = 91, DeleteShareGroupOffsets = 92,
        StreamsGroupTopologyDescriptionUpdate = 93, UnregisterController = 94,
    }
}

#[test]
fn error_codes_keep_their_numbers() {
    numbered! { ErrorCode::from_code:
        UnknownServerError = -1, None = 0, OffsetOutOfRange = 1, CorruptMessage = 2, UnknownTopicOrPartition = 3,
        InvalidFetchSize = 4, LeaderNotAvailable = 5, NotLeaderOrFollower = 6, RequestTimedOut = 7,
        BrokerNotAvailable = 8, ReplicaNotAvailable = 9, MessageTooLarge = 10, StaleControllerEpoch = 11,
        OffsetMetadataTooLarge = 12, NetworkException = 13, CoordinatorLoadInProgress = 14,
        CoordinatorNotAvailable = 15, NotCoordinator = 16, InvalidTopicException = 17, RecordListTooLarge = 18,
        NotEnoughReplicas = 19, NotEnoughReplicasAfterAppend = 20, InvalidRequiredAcks = 21, IllegalGeneration = 22,
        InconsistentGroupProtocol = 23, InvalidGroupId = 24, UnknownMemberId = 25, InvalidSessionTimeout = 26,
        RebalanceInProgress = 27, InvalidCommitOffsetSize = 28, TopicAuthorizationFailed = 29,
        GroupAuthorizationFailed = 30, ClusterAuthorizationFailed = 31, InvalidTimestamp = 32,
        UnsupportedSaslMechanism = 33, IllegalSaslState = 34, UnsupportedVersion = 35, TopicAlreadyExists = 36,
        InvalidPartitions = 37, InvalidReplicationFactor = 38, InvalidReplicaAssignment = 39, InvalidConfig = 40,
        NotController = 41, InvalidRequest = 42, UnsupportedForMessageFormat = 43, PolicyViolation = 44,
        OutOfOrderSequenceNumber = 45, DuplicateSequenceNumber = 46, InvalidProducerEpoch = 47, InvalidTxnState = 48,
        InvalidProducerIdMapping = 49, InvalidTransactionTimeout = 50, ConcurrentTransactions = 51,
        TransactionCoordinatorFenced = 52, TransactionalIdAuthorizationFailed = 53, SecurityDisabled = 54,
        OperationNotAttempted = 55, KafkaStorageError = 56, LogDirNotFound = 57, SaslAuthenticationFailed = 58,
        UnknownProducerId = 59, ReassignmentInProgress = 60, DelegationTokenAuthDisabled = 61,
        DelegationTokenNotFound = 62, DelegationTokenOwnerMismatch = 63, DelegationTokenRequestNotAllowed = 64,
        DelegationTokenAuthorizationFailed = 65, DelegationTokenExpired = 66, InvalidPrincipalType = 67,
        NonEmptyGroup = 68, GroupIdNotFound = 69, FetchSessionIdNotFound = 70, InvalidFetchSessionEpoch = 71,
        ListenerNotFound = 72, TopicDeletionDisabled = 73, FencedLeaderEpoch = 74, UnknownLeaderEpoch = 75,
        UnsupportedCompressionType = 76, StaleBrokerEpoch = 77, OffsetNotAvailable = 78, MemberIdRequired = 79,
        PreferredLeaderNotAvailable = 80, GroupMaxSizeReached = 81, FencedInstanceId = 82,
        EligibleLeadersNotAvailable = 83, ElectionNotNeeded = 84, NoReassignmentInProgress = 85,
        GroupSubscribedToTopic = 86, InvalidRecord = 87, UnstableOffsetCommit = 88, ThrottlingQuotaExceeded = 89,
        ProducerFenced = 90, ResourceNotFound = 91, DuplicateResource = 92, UnacceptableCredential = 93,
        InconsistentVoterSet = 94, InvalidUpdateVersion = 95, FeatureUpdateFailed = 96,
        PrincipalDeserializationFailure = 97, SnapshotNotFound = 98, PositionOutOfRange = 99, UnknownTopicId = 100,
        DuplicateBrokerRegistration = 101, BrokerIdNotRegistered = 102, InconsistentTopicId = 103,
        InconsistentClusterId = 104, TransactionalIdNotFound = 105, FetchSessionTopicIdError = 106,
        IneligibleReplica = 107, NewLeaderElected = 108, OffsetMovedToTieredStorage = 109, FencedMemberEpoch = 110,
        UnreleasedInstanceId = 111, UnsupportedAssignor = 112, StaleMemberEpoch = 113, MismatchedEndpointType = 114,
        UnsupportedEndpointType = 115, UnknownControllerId = 116, UnknownSubscriptionId = 117, TelemetryTooLarge = 118,
        InvalidRegistration = 119, TransactionAbortable = 120, InvalidRecordState = 121, ShareSessionNotFound = 122,
        InvalidShareSessionEpoch = 123, FencedStateEpoch = 124, InvalidVoterKey = 125, DuplicateVoter = 126,
        VoterNotFound = 127, InvalidRegularExpression = 128, RebootstrapRequired = 129, StreamsInvalidTopology = 130,
        StreamsInvalidTopologyEpoch = 131, StreamsTopologyFenced = 132, ShareSessionLimitReached = 133,
        GroupDeletionFailed = 134, StreamsTopologyDescriptionUpdateFailed = 135, ControllerIdNotRegistered = 136,
    }
}
