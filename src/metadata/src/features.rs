//! The features corelog knows: what it can work with and what a new cluster gets.

/// The levels of one feature this node works with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SupportedFeature {
    /// Kafka's name of the feature.
    pub name: &'static str,
    /// The lowest level.
    pub min: i16,
    /// The highest level.
    pub max: i16,
}

/// The highest `metadata.version`: 4.4-IV2.
pub const METADATA_VERSION_LATEST: i16 = 33;
/// What a new directory gets: 4.3-IV0, so that a node which joins a cluster of Apache Kafka 4.3 can go back to that.
pub const METADATA_VERSION_DEFAULT: i16 = 30;
/// The lowest `metadata.version` whose log can be read: 3.3-IV3, as in Apache Kafka 4.
pub const METADATA_VERSION_MIN: i16 = 7;
/// From this `metadata.version` on (3.6-IV1) the log may hold metadata transactions.
pub const METADATA_VERSION_TRANSACTIONS: i16 = 13;
/// From this `metadata.version` on (3.7-IV0) controllers register.
pub const METADATA_VERSION_CONTROLLER_REGISTRATION: i16 = 15;
/// From this `metadata.version` on (3.7-IV2) the metadata has the log directory of each replica.
pub const METADATA_VERSION_DIRECTORIES: i16 = 17;
/// From this `metadata.version` on (4.1-IV0) a new cluster has eligible leader replicas.
pub const METADATA_VERSION_ELR_BY_DEFAULT: i16 = 26;
/// From this `metadata.version` on (4.3-IV0) log directories can be cordoned.
pub const METADATA_VERSION_CORDONING: i16 = 30;
/// From this `metadata.version` on (4.4-IV1) the host of an ACL can be a subnet.
pub const METADATA_VERSION_CIDR_ACLS: i16 = 32;
/// From this `metadata.version` on (4.4-IV2) controllers can be unregistered.
pub const METADATA_VERSION_CONTROLLER_UNREGISTRATION: i16 = 33;

/// The feature under which replicas that leave a too small ISR stay eligible as leaders (KIP-966).
pub const ELR_VERSION: &str = "eligible.leader.replicas.version";
/// Declared by a broker that takes part in unclean recovery. It is never finalized, so every controller accepts it.
pub const LOG_END_REPORTS: &str = "corelog.log.end.reports";
/// Declared by a broker that reports the crashes of others, and may be fenced on their reports. It is never finalized.
pub const CRASH_DETECTION: &str = "corelog.crash.detection";
/// Declared by a broker that hands its leaderships over when the controller asks. It is never finalized.
pub const LEADER_HANDOVER: &str = "corelog.leader.handover";
/// Declared by a node that enforces the topic policy, protected topics and the ACLs of groups. It is never finalized.
pub const TOPIC_RULES: &str = "corelog.topic.rules";
/// Its highest level is the `min.insync.replicas` that a broker's properties name. It is never finalized.
pub const GIVEN_MIN_ISR: &str = "corelog.given.min.isr";
/// Its highest level is one more than the generation in which a broker may change the object store. It is never finalized.
pub const REMOTE_GENERATION: &str = "corelog.remote.generation";
/// Declared by a broker that was restored or has taken the store, until it has compared its logs with that. It is never finalized.
pub const REMOTE_RESTORED: &str = "corelog.remote.restored";
/// The feature under which the voters are kept in the log (KIP-853). Its level is in control records, not in the image.
pub const KRAFT_VERSION: &str = "kraft.version";

/// The feature under which consumer groups (KIP-848) are served.
pub const GROUP_VERSION: &str = "group.version";
/// The level at which they are.
pub const GROUP_VERSION_CONSUMER: i16 = 1;

/// The feature under which share groups (KIP-932) are served.
pub const SHARE_VERSION: &str = "share.version";
/// The level at which they are.
pub const SHARE_VERSION_GROUPS: i16 = 1;
/// The level from which a group can have a dead-letter topic (KIP-1191).
pub const SHARE_VERSION_DEAD_LETTERS: i16 = 2;

/// The feature under which streams groups (KIP-1071) are served.
pub const STREAMS_VERSION: &str = "streams.version";
/// The level at which they are.
pub const STREAMS_VERSION_GROUPS: i16 = 1;

/// What clients are told under "supported" (ApiVersions), by name. Only features whose APIs are served: the others'
/// finalized levels stay in the metadata log, and are not advertised.
pub const SUPPORTED: &[SupportedFeature] = &[
    SupportedFeature { name: GROUP_VERSION, min: 0, max: GROUP_VERSION_CONSUMER },
    SupportedFeature { name: "metadata.version", min: METADATA_VERSION_MIN, max: METADATA_VERSION_LATEST },
    SupportedFeature { name: SHARE_VERSION, min: 0, max: SHARE_VERSION_DEAD_LETTERS },
    SupportedFeature { name: STREAMS_VERSION, min: 0, max: STREAMS_VERSION_GROUPS },
    SupportedFeature { name: TRANSACTION_VERSION, min: 0, max: 2 },
];

/// How transactions work: 1 writes the coordinator's records with tagged fields, with 2 each end of a transaction
/// raises the producer's epoch (KIP-890).
pub const TRANSACTION_VERSION: &str = "transaction.version";

/// What a broker declares in its registration: every level the metadata log may have finalized, because a controller
/// refuses a broker that leaves one out. The same ranges as Apache Kafka 4.4.
pub const REGISTERED: &[SupportedFeature] = &[
    SupportedFeature { name: ELR_VERSION, min: 0, max: 1 },
    SupportedFeature { name: "group.version", min: 0, max: 1 },
    SupportedFeature { name: KRAFT_VERSION, min: 0, max: 1 },
    SupportedFeature { name: "metadata.version", min: METADATA_VERSION_MIN, max: METADATA_VERSION_LATEST },
    SupportedFeature { name: SHARE_VERSION, min: 0, max: SHARE_VERSION_DEAD_LETTERS },
    SupportedFeature { name: STREAMS_VERSION, min: 0, max: STREAMS_VERSION_GROUPS },
    SupportedFeature { name: TRANSACTION_VERSION, min: 0, max: 2 },
];

/// True where clients may be told that this feature is finalized.
pub fn is_served(name: &str) -> bool {
    SUPPORTED.iter().any(|feature| feature.name == name)
}
