//! Builds what shards share. A combined node has two servers, its broker and its controller, each with its own listeners.

use super::Failure;
use super::bind::{self, Held};
use crate::shard::security::connection_limits::{Bounds, ConnectionLimits};
use crate::shard::usage::Ledger;
use crate::shard::{Identity, Job, MoveLimits, SharedServices, Slots, open_files_budget, quota_registry};
use corelog_base::request_budget::RequestBudget;
use corelog_base::services::{BUDGET_KEY, ServiceBudget, ServiceHealth, ServiceKind};
use corelog_base::state_budget::{self, StateBudget};
use corelog_base::{BrokerId, Uuid};
use corelog_config::{Config, ConsoleConfig, LiveSettings, RegistryConfig, Role};
use corelog_log::directories::dir::LogDir;
use corelog_log::directories::dirs::LogDirs;
use corelog_log_dirs::Opened;
use corelog_ring::clock;
use corelog_ring::isolation::Isolation;
use corelog_ring::mailbox::Sender;
use corelog_ring::process;
use corelog_ring::process::limits;
use corelog_security::audit::AuditLog;
use corelog_security::jaas::JavaOptions;
use corelog_security::outbound::Outbound;
use corelog_security::sasl::SaslConfig;
use corelog_security::tls::TlsListeners;
use std::net::IpAddr;
use std::sync::Arc;

/// ListTransactions requests with a pattern that run or wait at once. Each holds a list of all transactional ids.
const PATTERN_LISTINGS_MAX: usize = 8;

/// What the servers of a node have in common.
#[derive(Clone)]
pub struct NodeResources {
    pub identity: Identity,
    pub log_dirs: Arc<LogDirs>,
    pub controller: Option<Sender<Job>>,
    metadata_dir: Option<Arc<LogDir>>,
    audit: Option<Arc<AuditLog>>,
    descriptors: usize,
}

impl NodeResources {
    pub fn new(
        config: &Config,
        opened: Opened,
        audit: Option<Arc<AuditLog>>,
        descriptors: usize,
    ) -> Result<Self, Failure> {
        let incarnation = process::random_array::<16>();
        let of_metadata =
            opened.metadata_dir.iter().chain(&opened.dirs).find(|dir| dir.path() == config.metadata_log_dir);
        let identity = Identity {
            node_id: BrokerId(config.node.node_id),
            cluster_id: opened.cluster_id.into(),
            incarnation_id: Uuid::from_random(incarnation).unwrap_or(Uuid(incarnation)),
            directory_ids: opened.dirs.iter().filter_map(|dir| dir.meta().directory_id).collect(),
            metadata_directory_id: of_metadata.and_then(|dir| dir.meta().directory_id).unwrap_or_default(),
        };
        let log_dirs = LogDirs::new(opened.dirs, opened.offline)
            .map_err(|e| Failure(format!("cannot read the log directories: {e}")))?;
        let isolation = config.settings.text("corelog.log.dir.isolation.enable");
        if isolation == Some("true") {
            corelog_ring::append::isolate_all_disks();
        } else if isolation != Some("false") {
            // A controller without a broker answers /health on the thread that writes the metadata log.
            let data_dirs = log_dirs.dirs().iter().filter(|_| config.role != Role::Controller);
            corelog_ring::append::isolate_disks(data_dirs.map(|dir| dir.path()), &config.metadata_log_dir);
        }
        let metadata_dir = opened.metadata_dir.map(Arc::new);
        Ok(Self { identity, log_dirs: Arc::new(log_dirs), controller: None, metadata_dir, audit, descriptors })
    }
}

/// A broker or a controller whose listeners are bound.
pub struct Server {
    pub config: Config,
    held: Held,
    tls: TlsListeners,
    outbound: Outbound,
    sasl: SaslConfig,
}

impl Server {
    /// Blocking.
    pub fn bind(config: Config, live: &LiveSettings) -> Result<Self, Failure> {
        let mut tls = TlsListeners::new(&config, live);
        tls.probe_kernel(&config);
        let sasl = SaslConfig::load(&config.listeners, live, &JavaOptions::from_environment()).map_err(Failure::of)?;
        sasl.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        let outbound = Outbound::load(&config, live).map_err(Failure::of)?;
        Ok(Self { held: bind::bind(&config.listeners.broker)?, config, tls, outbound, sasl })
    }

    pub fn into_services(self, node: NodeResources) -> (Arc<SharedServices>, Held) {
        let Self { config, held, tls, outbound, sasl } = self;
        let NodeResources { identity, log_dirs, controller, metadata_dir, audit, descriptors } = node;
        let service_budget = ServiceBudget::new(memory_limit(&config, BUDGET_KEY), descriptors, &services_on(&config));
        let slots = |configured: i32| Slots::new(usize::try_from(configured).unwrap_or(0));
        let request_memory = config.network.request_memory_bytes.unwrap_or_else(|| limits::part_of_memory(4));
        let service_health = ServiceHealth::default();
        let services = SharedServices {
            replica_faults: Default::default(),
            stray_logs: Default::default(),
            log_warnings: Default::default(),
            held_tombstones: Default::default(),
            busy_names: Default::default(),
            has_controller_refused: Default::default(),
            refuses_connections: false.into(),
            fill_rates: Default::default(),
            has_deleted_held_records: false.into(),
            is_catalog_uncompared: false.into(),
            session_renewed: Default::default(),
            last_isolated: Default::default(),
            request_budget: RequestBudget::new(request_memory),
            endpoints: bind::endpoints(&config.listeners.advertised, &held.listeners),
            identity,
            log_dirs,
            open_files_max: open_files_budget(descriptors.saturating_sub(service_budget.descriptors())),
            sasl,
            tls,
            outbound,
            connection_limits: ConnectionLimits::new(Bounds::of(config.connection_limits.clone())),
            fetch_sessions: slots(config.network.fetch_session_cache_slots),
            fetch_session_locations: Default::default(),
            dead_letter_batches: Default::default(),
            share_sessions: slots(config.share.sessions_max),
            pattern_listings: Slots::new(PATTERN_LISTINGS_MAX),
            pattern_isolation: Isolation::new(ServiceKind::Patterns, &service_health),
            subscription_patterns: Arc::default(),
            state_budget: StateBudget::new(memory_limit(&config, state_budget::KEY)),
            service_budget,
            service_health,
            ledger: Arc::new(Ledger::new(clock::now().wall)),
            moves: MoveLimits::default(),
            remote_logs: Default::default(),
            quotas: quota_registry(&config),
            audit,
            metadata_dir,
            controller,
            config: Arc::new(config),
        };
        (Arc::new(services), held)
    }
}

fn memory_limit(config: &Config, key: &str) -> usize {
    match config.settings.number(key) {
        0 if key == state_budget::KEY => state_budget::default_limit(limits::part_of_memory(1)),
        0 => limits::part_of_memory(4),
        configured => configured,
    }
}

fn services_on(config: &Config) -> Vec<ServiceKind> {
    let is_broker = config.role != Role::Controller;
    let is_loopback = |host: &str| host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    let is_on = |service: &ServiceKind| match service {
        ServiceKind::Registry => is_broker && RegistryConfig::of(&config.settings).listener.is_some(),
        ServiceKind::Patterns => false,
        ServiceKind::Mqtt => is_broker && config.mqtt.is_some(),
        ServiceKind::TieredStorage => is_broker && config.remote_log.is_some(),
        ServiceKind::Console => (config.admin_listener.as_ref())
            .is_some_and(|it| ConsoleConfig::of(&config.settings).enabled.unwrap_or_else(|| is_loopback(&it.host))),
    };
    ServiceKind::ALL.into_iter().filter(is_on).collect()
}
