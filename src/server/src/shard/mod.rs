//! One core: its mailbox, its partitions, its coordinators, its view of the metadata.
//!
//! A [`Shard`] is an `Rc` that never leaves its thread. Other cores reach it by mail only: a job
//! that runs here and an answer that goes home.
//!
//! Its own methods are the runtime of the core: the image and settings, the table of partitions, calls between
//! cores, and the stop. Each subsystem is a field with its own state and methods. Tasks and operations without state
//! are functions of their modules, which are given the shard.

mod auto_create;
mod balancing;
mod calls;
mod changes;
pub mod cluster;
mod control;
pub mod coordination;
mod failure;
pub mod fetch_session;
pub mod fetch_watch;
pub mod hung_disks;
mod image;
pub mod inactive_keys;
mod leader_client;
mod listener_stats;
pub(crate) mod local_services;
pub mod log_dir_moves;
pub mod maintenance;
mod opening;
mod partitions;
pub mod placement;
mod producer_ids;
pub mod registry;
pub mod remote;
mod removal;
pub mod repair;
pub mod replicas;
pub mod replication;
mod requester;
pub mod security;
mod services;
mod settings;
pub mod share;
mod slots;
mod stats;
mod stop;
pub mod usage;

pub use calls::{CallFuture, Job, ShardStopped, all_cores, call_all, post_all};
pub use changes::{CONTROLLER, Circumstances, change_metadata, change_metadata_for_request};
pub use cluster::ControllerChannel;
pub use control::{ControllerFacts, DecisionFacts, local_controller_facts, take_controller_image};
pub use coordination::coordinators::Hosted;
pub use failure::Ending;
pub(crate) use failure::dir_failed;
pub use listener_stats::{ClientSoftware, ListenerCounts};
pub use log_dir_moves::move_limits::MoveLimits;
pub use log_dir_moves::usage::LogInDir;
pub use maintenance::open_files::{budget as open_files_budget, usable_descriptors};
pub use opening::wanted_logs;
pub use partitions::prefetch_partitions;
pub use requester::{Requester, create_topics_for};
pub use security::quotas::quota_registry;
pub use services::{Endpoint, Identity, SharedServices};
pub use share::ShareFacts;
pub use slots::Slots;
pub use stats::{ApiStats, Counted, Fetches, Produces, RequestKind, RequestTimes, ShardStats};

use crate::telemetry::{Telemetry, TelemetryConfig};
use corelog_base::Now;
use corelog_base::local::Event;
use corelog_base::state_budget::StateKind;
use corelog_config::{ConfigEntry, LiveSettings, Role};
use corelog_log::LogConfig;
use corelog_metadata::MetadataImage;
use corelog_ring as ring;
use corelog_ring::mailbox::Sender;
use fetch_session::SessionCache;
use std::cell::{Ref, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

/// A core's number among the broker's cores, from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ShardIndex(pub usize);

/// Clients whose own metrics are kept (`ClientMetricsManager.CACHE_MAX_SIZE`), and of how many series of each. A client
/// has some fifty, and some ten for each partition or broker it talks to.
const CLIENT_INSTANCES_MAX: usize = 16_384;
const SERIES_PER_INSTANCE_MAX: usize = 1_000;

/// What lives on one core.
pub(crate) struct Shard {
    /// Which core this is.
    pub index: ShardIndex,
    /// What all cores share, read-only.
    pub shared: Arc<SharedServices>,
    /// Plain counters, merged at scrape.
    pub stats: ShardStats,
    peers: Vec<Sender<Job>>,
    calls: calls::Calls,
    /// The broker epoch, the active controller, and connections to other nodes.
    pub cluster: cluster::Cluster,
    /// The quorum and the active controller, on a controller's shard.
    pub control: control::Control,
    /// Counters and limits of logins.
    pub authentication: security::authentication::Authentication,
    /// Reads the signing keys of OAUTHBEARER listeners.
    pub key_readers: security::signing_keys::KeyReaders,
    image: RefCell<Arc<MetadataImage>>,
    live: RefCell<Arc<LiveSettings>>,
    /// The broker's DescribeConfigs entries, cached until `live` changes.
    pub described_broker: RefCell<Option<Rc<[ConfigEntry]>>>,
    last_log_config: RefCell<Arc<LogConfig>>,
    replicas: replicas::Replicas,
    /// Which cores own the partitions, and their moves.
    pub placement: placement::Placement,
    /// Moves of logs between directories.
    pub log_dir_mover: log_dir_moves::mover::Mover,
    /// Flushing, compaction, checkpoints and open files.
    pub maintenance: maintenance::Maintenance,
    /// Fetchers, sessions of followers and ISR changes.
    pub replication: replication::Replication,
    /// Reads from the remote tier.
    pub remote: remote::Remote,
    /// Fetches that wait for records.
    pub fetch_watches: fetch_watch::FetchWatches,
    /// The group, transaction and share coordinators of this core.
    pub coordinators: coordination::coordinators::Coordinators,
    /// Share partitions of this core, and share sessions opened on it.
    pub share_queues: share::ShareQueues,
    /// Incremental fetch sessions opened on this core.
    pub fetch_sessions: RefCell<SessionCache>,
    /// The client instances this core remembers.
    pub telemetry: RefCell<Telemetry>,
    /// A member's standing in its cluster.
    pub membership: cluster::membership::Membership,
    /// Writes the metadata log of a standalone node, and publishes images to the cores.
    pub metadata_writer: changes::MetadataWriter,
    /// Creates topics that clients ask for.
    pub auto_create: auto_create::AutoCreate,
    /// Creates the internal topics of streams applications.
    pub streams_topics: coordination::streams_topics::StreamsTopics,
    /// Hands out producer ids.
    pub producer_ids: producer_ids::ProducerIds,
    /// Charges the running request to its `request_percentage` quota.
    pub request_time: security::quotas::RequestTime,
    /// What the connections of this core have sent and received.
    pub meters: usage::Meters,
    /// On the first core: the samples behind the rates of users and topics.
    usage_sampler: usage::Sampler,
    /// What services of other crates have registered.
    pub local_services: local_services::LocalServices,
    /// Notified when this core has taken a newer image.
    pub image_taken: Event,
    stop: stop::StopState,
}

impl Shard {
    /// A shard without partitions yet; `peers` are the mailboxes of all cores, its own included.
    pub fn new(
        index: ShardIndex,
        shared: Arc<SharedServices>,
        peers: Vec<Sender<Job>>,
        image: Arc<MetadataImage>,
    ) -> Rc<Self> {
        let session_locations = shared.fetch_session_locations.clone();
        let (fetch_sessions, share_sessions) = (shared.fetch_sessions.clone(), shared.share_sessions.clone());
        let telemetry = TelemetryConfig {
            instances_max: CLIENT_INSTANCES_MAX.div_ceil(peers.len().max(1)),
            series_per_instance_max: SERIES_PER_INSTANCE_MAX,
            push_bytes_max: usize::try_from(shared.telemetry_bytes_max()).unwrap_or(0),
        };
        let [fetch_budget, share_budget, telemetry_budget] =
            [StateKind::FetchSessions, StateKind::Share, StateKind::Telemetry]
                .map(|it| shared.state_budget.of(it).clone());
        let live = LiveSettings::new(&shared.config, &BTreeMap::new(), &BTreeMap::new());
        let session_partitions_max = shared.config.network.fetch_session_partitions_max as usize;
        let shard = Rc::new(Self {
            index,
            shared,
            stats: ShardStats::default(),
            placement: placement::Placement::new(peers.len()),
            log_dir_mover: log_dir_moves::mover::Mover::default(),
            peers,
            calls: calls::Calls::default(),
            cluster: cluster::Cluster::default(),
            control: control::Control::default(),
            authentication: security::authentication::Authentication::default(),
            key_readers: security::signing_keys::KeyReaders::default(),
            image: RefCell::new(image),
            live: RefCell::new(Arc::new(live)),
            described_broker: RefCell::default(),
            last_log_config: RefCell::default(),
            replicas: replicas::Replicas::default(),
            maintenance: maintenance::Maintenance::default(),
            replication: replication::Replication::default(),
            remote: remote::Remote::default(),
            fetch_watches: Default::default(),
            coordinators: coordination::coordinators::Coordinators::default(),
            share_queues: share::ShareQueues::new(index, share_sessions, share_budget),
            fetch_sessions: RefCell::new(
                SessionCache::new(index, session_locations, fetch_sessions, fetch_budget)
                    .with_partitions_max(session_partitions_max),
            ),
            telemetry: RefCell::new(Telemetry::new(telemetry, telemetry_budget)),
            membership: cluster::membership::Membership::default(),
            metadata_writer: changes::MetadataWriter::default(),
            auto_create: auto_create::AutoCreate::default(),
            streams_topics: coordination::streams_topics::StreamsTopics::default(),
            producer_ids: producer_ids::ProducerIds::default(),
            request_time: security::quotas::RequestTime::default(),
            meters: usage::Meters::default(),
            usage_sampler: usage::Sampler::default(),
            local_services: local_services::LocalServices::default(),
            image_taken: Event::default(),
            stop: stop::StopState::default(),
        });
        shard.take_sync_rule(&shard.image());
        shard
    }

    /// Both clocks.
    pub fn now(&self) -> Now {
        ring::clock::now()
    }

    /// The newest metadata this core has taken.
    pub fn image(&self) -> Arc<MetadataImage> {
        self.image.borrow().clone()
    }

    /// The same without touching the reference count, which all cores share. Not to be held across an await.
    pub fn borrow_image(&self) -> Ref<'_, MetadataImage> {
        Ref::map(self.image.borrow(), Arc::as_ref)
    }

    /// How many cores the broker runs on.
    pub fn shard_count(&self) -> usize {
        self.peers.len()
    }

    /// 64 random bits.
    pub fn random_u64(&self) -> u64 {
        u64::from_ne_bytes(ring::process::random_array())
    }

    /// True for a broker under a quorum of controllers, false for a standalone node.
    pub fn is_member(&self) -> bool {
        self.shared.config.is_member()
    }

    /// True for the shard that serves the controller listeners. It holds no partitions.
    pub fn is_controller(&self) -> bool {
        self.shared.config.role == Role::Controller
    }
}
