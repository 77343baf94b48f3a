//! Starts a broker from its configuration and waits for it to stop.

use super::bind::{self, Held};
use super::cores::Cores;
use super::startup::Startup;
use super::{Failure, initial_topics, member, notify, restart, standalone};
use crate::audit::{self, AuditLog};
use crate::base::{BrokerId, Uuid};
use crate::config::{Config, LiveSettings};
use crate::container::{self, Formatted};
use crate::log::dir::LogDir;
use crate::log::dirs::LogDirs;
use crate::metadata::MetadataImage;
use crate::metadata::store::Peeked;
use crate::ring::mailbox::{Receiver, Sender};
use crate::ring::process::quotas::Quotas;
use crate::ring::process::{Signals, limits};
use crate::ring::{clock, probe, process, runtime};
use crate::security::jaas::JavaOptions;
use crate::security::outbound::Outbound;
use crate::security::sasl::SaslConfig;
use crate::security::tls::TlsListeners;
use crate::shard::security::connection_limits::{Bounds, ConnectionLimits};
use crate::shard::{
    CONTROLLER, Ending, Identity, Job, LogLimits, MoveLimits, Shard, ShardIndex, SharedServices, Slots,
    open_files_budget, quota_registry,
};
use crate::storage::{self, Opened};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// A member's registration, handed to the next process by a restart in place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Session {
    pub(super) incarnation_id: Uuid,
    pub(super) broker_epoch: i64,
}

/// What follows a stop without failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stopped {
    /// The process exits.
    Exit,
    /// The node starts again, a member with this session.
    Restart(Option<Session>),
}

/// Reaches a running node from any thread.
#[derive(Clone)]
pub struct Handle {
    /// What its cores share.
    pub shared: Arc<SharedServices>,
    /// The mailbox of its first core.
    pub first_core: Sender<Job>,
    /// Set once it serves clients.
    pub ready: Arc<AtomicBool>,
}

/// A node whose cores run.
pub struct Running {
    cores: runtime::Cores<Result<Stopped, Failure>>,
    held: Held,
    /// Reaches it.
    pub handle: Handle,
}

impl Running {
    /// Blocks until all cores have ended.
    pub fn wait(self) -> Result<Stopped, Failure> {
        let endings = self.cores.join();
        drop(self.held);
        if let Some(audit) = &self.handle.shared.audit {
            audit.flush();
        }
        let mut first = None;
        for ending in endings {
            first.get_or_insert(ending.map_err(|e| Failure(format!("shard thread exited unexpectedly: {e}")))??);
        }
        Ok(first.unwrap_or(Stopped::Exit))
    }
}

/// Runs a node until it is asked to stop. The error is the sentence to print; the exit code is 1.
pub fn run(config: Config) -> Result<(), Failure> {
    let session = restart::inherited_session();
    let mut topics = Vec::new();
    if container::is_entry_point(&config) {
        topics = container::initial_topics().map_err(Failure)?;
        if container::format_if_told(&config).map_err(Failure)? == Formatted::Exit {
            return Ok(());
        }
    }
    let running = start(config, session)?;
    if !topics.is_empty() {
        initial_topics::create_when_ready(&running.handle, topics);
    }
    let ports = running.held.listeners.iter().map(|listener| listener.address.port()).collect();
    restart::listen(&running.handle, ports, session);
    notify::start(&running.handle);
    match running.wait()? {
        Stopped::Exit => Ok(()),
        Stopped::Restart(session) => restart::execute(session),
    }
}

/// Locks the log directories, binds the listeners and starts the cores. A member continues `session` if all its directories
/// were closed cleanly in that broker epoch.
pub fn start(config: Config, session: Option<Session>) -> Result<Running, Failure> {
    probe::check(config.io_backend).map_err(Failure)?;
    let nofile = limits::raise_open_files().map_err(|e| Failure(format!("cannot read the open file limit: {e}")))?;
    let signals = Signals::install().map_err(|e| Failure(format!("cannot install signal handlers: {e}")))?;
    // Where it is refused the default action stays.
    let _ = signals.ignore_what_java_survives();
    super::banner::print_backend();
    config.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    let mut opened = storage::open(&config, clock::now().wall).map_err(Failure)?;
    opened.formatted.iter().for_each(|line| tracing::info!("{line}"));
    let live = storage::takeover::settings_at_start(&config, opened.metadata.as_ref());
    let prepared = prepare(&config, &live);
    let (security, held, cores) =
        prepared.inspect_err(|_| opened.dirs.iter().for_each(LogDir::restore_clean_shutdown))?;
    let (peeked, known_dirs) = (opened.metadata.take(), std::mem::take(&mut opened.known));
    let mut shared = shared(config, security, opened, &held, open_files_budget(nofile))?;
    super::banner::print(&shared, &held.listeners, &cores);
    let image = peeked.as_ref().map(Peeked::image).filter(|_| shared.config.is_member());
    let previous_epoch = storage::member::previous_broker_epoch(shared.identity.node_id, image, &shared.log_dirs);
    let session = session.filter(|session| session.broker_epoch == previous_epoch);
    if let Some(session) = session {
        tracing::info!("restarted in place: continuing broker epoch {previous_epoch}");
        shared.identity.incarnation_id = session.incarnation_id;
    }
    let (listeners, resumes_session) = (held.listeners.clone().into(), session.is_some());
    let startup = Startup { peeked, known_dirs, listeners, previous_epoch, resumes_session, ready: Arc::default() };
    start_cores(Arc::new(shared), held, &cores, (signals, startup))
}

/// What the cores share of security.
struct Security {
    tls: TlsListeners,
    outbound: Outbound,
    sasl: SaslConfig,
    audit: Option<Arc<AuditLog>>,
}

/// What may still refuse the start once the log directories are locked.
fn prepare(config: &Config, live: &LiveSettings) -> Result<(Security, Held, Cores), Failure> {
    let tls = TlsListeners::new(config, live);
    let sasl = SaslConfig::load(&config.listeners, live, &JavaOptions::from_environment()).map_err(Failure)?;
    sasl.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    let outbound = Outbound::load(config, live).map_err(Failure)?;
    let held = bind::bind(&config.listeners.broker)?;
    let cores = Cores::choose(&config.cores, process::cores::available(), Quotas::get().cpus)?;
    Ok((Security { tls, outbound, sasl, audit: audit::open(config).map_err(Failure)? }, held, cores))
}

fn shared(
    config: Config,
    Security { tls, outbound, sasl, audit }: Security,
    opened: Opened,
    held: &Held,
    open_files_max: usize,
) -> Result<SharedServices, Failure> {
    let mut incarnation = [0; 16];
    process::random_bytes(&mut incarnation);
    let identity = Identity {
        node_id: BrokerId(config.node.node_id),
        cluster_id: opened.cluster_id.into(),
        incarnation_id: Uuid::from_random(incarnation).unwrap_or(Uuid(incarnation)),
        directory_ids: opened.dirs.iter().filter_map(|dir| dir.meta().directory_id).collect(),
    };
    let connection_limits = ConnectionLimits::new(Bounds::of(config.connection_limits.clone()));
    let slots = |configured: i32| Slots::new(usize::try_from(configured).unwrap_or(0));
    let log_dirs = LogDirs::new(opened.dirs, opened.offline)
        .map_err(|e| Failure(format!("cannot read the log directories: {e}")))?;
    Ok(SharedServices {
        endpoints: bind::endpoints(&config.listeners.advertised, &held.listeners),
        identity,
        log_dirs: Arc::new(log_dirs),
        open_files_max,
        sasl,
        tls,
        outbound,
        connection_limits,
        fetch_sessions: slots(config.network.fetch_session_cache_slots),
        share_sessions: slots(config.share.sessions_max),
        log_limits: LogLimits::new(),
        moves: MoveLimits::default(),
        quotas: quota_registry(&config),
        audit,
        metadata_dir: opened.metadata_dir,
        config: Arc::new(config),
    })
}

/// One core's part of the start, handed to its thread.
struct Seat {
    mailbox: Receiver<Job>,
    first: Option<(Signals, Startup)>,
}

fn start_cores(
    shared: Arc<SharedServices>,
    held: Held,
    cores: &Cores,
    first: (Signals, Startup),
) -> Result<Running, Failure> {
    let (senders, receivers): (Vec<_>, Vec<_>) =
        cores.numbers().iter().map(|_| crate::ring::mailbox::channel()).unzip();
    let ring = runtime::RingConfig {
        pack_light_load: shared.config.pack_light_load,
        ..runtime::RingConfig::for_memory(limits::memory_bytes(), cores.numbers().len())
    };
    let handle =
        Handle { shared: shared.clone(), first_core: senders[CONTROLLER.0].clone(), ready: first.1.ready.clone() };
    let mut first = Some(first);
    let seats: Vec<_> = receivers
        .into_iter()
        .map(|mailbox| std::sync::Mutex::new(Some(Seat { mailbox, first: first.take() })))
        .collect();
    let make = move |index: usize| {
        let seat = seats[index].lock().ok().and_then(|mut seat| seat.take());
        let (shared, senders) = (shared.clone(), senders.clone());
        async move {
            let Some(Seat { mailbox, first }) = seat else { return Ok(Stopped::Exit) };
            let shard = Shard::new(ShardIndex(index), shared, senders, Arc::new(MetadataImage::default()));
            runtime::spawn(shard.clone().serve_mailbox(mailbox)).detach();
            runtime::spawn(shard.clone().flush_dirty()).detach();
            runtime::spawn_background(shard.clone().expire_producers()).detach();
            runtime::spawn_background(shard.clone().enforce_retention()).detach();
            match first {
                Some((signals, startup)) => first_core(shard, signals, startup).await,
                None => {
                    shard.until_left().await;
                    Ok(Stopped::Exit)
                }
            }
        }
    };
    let cores = runtime::run_cores(cores.numbers(), ring, make)
        .map_err(|e| Failure(format!("cannot start a shard thread: {e}")))?;
    Ok(Running { cores, held, handle })
}

/// The first core leads: metadata, the others' partitions, listening, the wait, the stop.
async fn first_core(shard: Rc<Shard>, signals: Signals, startup: Startup) -> Result<Stopped, Failure> {
    let asking = shard.clone();
    let signal = runtime::spawn(async move {
        signals.recv().await;
        asking.shared.log_dirs.interrupt();
        asking.end(Ending::Asked);
    });
    let (ending, epoch) = match shard.shared.config.member.clone() {
        Some(config) => member::run(&shard, config, startup).await,
        None => (standalone::run(&shard, startup).await, None),
    };
    signal.cancel().await;
    let incarnation_id = shard.shared.identity.incarnation_id;
    match ending {
        Ending::Asked => Ok(Stopped::Exit),
        Ending::Restart => Ok(Stopped::Restart(epoch.map(|broker_epoch| Session { incarnation_id, broker_epoch }))),
        Ending::Failed(why) => Err(Failure(why)),
    }
}
