//! What the cores share (read-only) and what single cores hold.

use super::Job;
use super::fetch_session::SessionLocations;
use super::maintenance::fill_rates::FillRates;
use super::maintenance::stray_logs::StrayLogs;
use super::maintenance::tombstones::HeldTombstones;
use super::remote::RemoteLogs;
use super::repair::ReplicaFaults;
use super::replicas::LogWarnings;
use super::security::connection_limits::ConnectionLimits;
use super::share::DeadLetterSlots;
use super::slots::Slots;
use crate::shard::log_dir_moves::move_limits::MoveLimits;
use corelog_base::pattern::re2::Re2Cache;
use corelog_base::request_budget::RequestBudget;
use corelog_base::services::{ServiceBudget, ServiceHealth};
use corelog_base::state_budget::StateBudget;
use corelog_base::{BrokerId, Uuid};
use corelog_config::{Config, TopicDefaults, dynamic};
use corelog_log::directories::dir::LogDir;
use corelog_log_dirs::tiered::is_tiered;
use corelog_metadata::MetadataImage;
use corelog_ring::isolation::Isolation;
use corelog_ring::mailbox::Sender;
use corelog_security::audit::AuditLog;
use corelog_security::outbound::Outbound;
use corelog_security::quota::QuotaRegistry;
use corelog_security::sasl::SaslConfig;
use corelog_security::tls::TlsListeners;
use std::borrow::Cow;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

/// Who this node is. One value, also on a single node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// `node.id`.
    pub node_id: BrokerId,
    /// From `meta.properties`.
    pub cluster_id: Arc<str>,
    /// A new one for each start of the process.
    pub incarnation_id: Uuid,
    /// One per log dir, in the order of `log.dirs`.
    pub directory_ids: Vec<Uuid>,
    /// That of the directory with the metadata log.
    pub metadata_directory_id: Uuid,
}

/// An endpoint clients are told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The listener's name.
    pub listener: Arc<str>,
    /// Host name or address.
    pub host: Arc<str>,
    /// Port.
    pub port: u16,
}

/// What all cores share.
pub struct SharedServices {
    /// The configuration, as it was at start.
    pub config: Arc<Config>,
    /// Who this node is.
    pub identity: Identity,
    /// What clients are told, one per listener.
    pub endpoints: Vec<Endpoint>,
    /// The log dirs.
    pub log_dirs: Arc<corelog_log::directories::dirs::LogDirs>,
    /// The replicas that cannot do their job; empty on a standalone node.
    pub replica_faults: ReplicaFaults,
    /// What was set aside in the log directories.
    pub stray_logs: StrayLogs,
    /// How fast the log directories fill.
    pub fill_rates: Arc<FillRates>,
    /// Retention has deleted records of a recovery that was not accepted, because a disk was about to fill.
    pub has_deleted_held_records: AtomicBool,
    /// The store's catalog may still show that this node's metadata is from a snapshot, whose retention is out of date.
    pub is_catalog_uncompared: AtomicBool,
    /// Logs that serve, but need an operator.
    pub log_warnings: LogWarnings,
    /// What compaction keeps for replicas that are out of sync.
    pub held_tombstones: HeldTombstones,
    /// The logs that are being removed, or whose creation waits for a disk.
    pub busy_names: super::replicas::BusyNames,
    /// True on a member while a core or the replay of metadata is stalled.
    pub refuses_connections: AtomicBool,
    /// When the last heartbeat was sent that found this broker unfenced.
    pub session_renewed: corelog_ring::clock::SharedInstant,
    /// When a write was last refused because its partition may have a new leader.
    pub last_isolated: corelog_ring::clock::SharedInstant,
    /// A request of any core got NOT_CONTROLLER until its timeout, and the observer has not reconnected since.
    pub has_controller_refused: AtomicBool,
    /// The metadata log's own dir where it is none of the log dirs: held for its lock.
    pub metadata_dir: Option<Arc<LogDir>>,
    /// The mailbox of this node's controller, if it has one.
    pub(crate) controller: Option<Sender<Job>>,
    /// So many files of logs may be open in the process; beyond, idle ones are closed.
    pub open_files_max: usize,
    /// The certificates of the listeners that use TLS.
    pub tls: TlsListeners,
    /// TLS and SASL for connections to other nodes.
    pub outbound: Outbound,
    /// How many connections there may be.
    pub connection_limits: Arc<ConnectionLimits>,
    /// Slots for fetch sessions (`max.incremental.fetch.session.cache.slots`).
    pub fetch_sessions: Arc<Slots>,
    /// The cores that have those sessions.
    pub fetch_session_locations: SessionLocations,
    /// Slots for batches of dead letters, from the read of their originals to the end of their append.
    pub dead_letter_batches: DeadLetterSlots,
    /// Slots for share sessions (`group.share.max.share.sessions`).
    pub share_sessions: Arc<Slots>,
    /// Slots for ListTransactions requests with a pattern, which are matched off the cores.
    pub pattern_listings: Arc<Slots>,
    /// Compiles and matches the patterns of clients.
    pub pattern_isolation: Isolation,
    /// The compiled patterns of consumer groups.
    pub subscription_patterns: Arc<Re2Cache>,
    /// The memory of requests in progress.
    pub request_budget: Arc<RequestBudget>,
    /// Memory for state that clients create.
    pub state_budget: StateBudget,
    /// Memory and descriptors for services.
    pub service_budget: ServiceBudget,
    /// The services that have failed.
    pub service_health: ServiceHealth,
    /// Requests and bytes by user and by client id.
    pub ledger: Arc<super::usage::Ledger>,
    /// Client quotas and their usage.
    pub quotas: QuotaRegistry,
    /// `None` where it is off.
    pub audit: Option<Arc<AuditLog>>,
    /// The SASL mechanisms of the listeners, and the key of delegation tokens.
    pub sasl: SaslConfig,
    /// Moves between log dirs.
    pub moves: MoveLimits,
    /// Set during the start of a broker with tiered storage.
    pub remote_logs: OnceLock<Arc<RemoteLogs>>,
}

impl SharedServices {
    /// The log directories, and that of the metadata log if it has its own.
    pub fn all_dirs(&self) -> impl Iterator<Item = &LogDir> {
        self.log_dirs.dirs().iter().chain(self.metadata_dir.as_deref())
    }

    /// The paths of those whose disk does not respond.
    pub fn hung_dirs(&self) -> Vec<String> {
        let hung = self.all_dirs().filter(|dir| dir.health().is_hung() && !dir.health().has_failed());
        hung.map(|dir| dir.path().display().to_string()).collect()
    }

    /// The paths of the directories that are offline since the start, or since a write or sync failed.
    pub fn failed_dirs(&self) -> Vec<String> {
        let failed = self.all_dirs().filter(|dir| dir.health().has_failed()).map(LogDir::path);
        failed
            .chain(self.log_dirs.offline().iter().map(|path| &**path))
            .map(|path| path.display().to_string())
            .collect()
    }

    /// The ids of the log directories whose disk does not respond.
    pub fn hung_dir_ids(&self) -> Vec<Uuid> {
        let hung = self.log_dirs.dirs().iter().filter(|dir| dir.health().is_hung());
        hung.filter_map(|dir| dir.meta().directory_id).collect()
    }

    /// The topic-level defaults in force with `image`.
    pub fn topic_defaults(&self, image: &MetadataImage) -> Cow<'_, TopicDefaults> {
        let (own, all) = image.broker_configs(self.identity.node_id);
        dynamic::topic_defaults(&self.config, &own, &all)
    }

    /// True for a tiered topic on a broker without tiered storage, which must not open its logs.
    pub fn lacks_remote_tier(&self, image: &MetadataImage, topic: &str) -> bool {
        self.config.remote_log.is_none() && is_tiered(image, topic)
    }

    /// `telemetry.max.bytes`: how much a client's metrics may be at once.
    pub fn telemetry_bytes_max(&self) -> i32 {
        self.config.settings.number("telemetry.max.bytes")
    }

    /// What clients of `listener` are told of this node.
    pub fn endpoint(&self, listener: &str) -> Option<&Endpoint> {
        self.endpoints.iter().find(|e| &*e.listener == listener)
    }
}
