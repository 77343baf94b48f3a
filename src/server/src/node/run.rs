//! Starts a broker from its configuration and waits for it to stop.

use super::bind::Held;
use super::cores::Cores;
use super::services::{NodeResources, Server};
use super::startup::Startup;
use super::{Failure, Handle, Hooks, controller, member, standalone};
use crate::shard::maintenance::{enforce_retention, expire_producers, flush_dirty};
use crate::shard::placement::balancer;
use crate::shard::{CONTROLLER, Ending, Job, Shard, ShardIndex, SharedServices, usable_descriptors};
use corelog_base::Uuid;
use corelog_config::{Config, Role};
use corelog_log::directories::dir::LogDir;
use corelog_log_dirs as storage;
use corelog_metadata::MetadataImage;
use corelog_metadata::store::Peeked;
use corelog_ring::mailbox::{self, Receiver};
use corelog_ring::process::quotas::Quotas;
use corelog_ring::process::{Signals, limits};
use corelog_ring::{clock, probe, process, runtime};
use corelog_security::audit::{self, AuditLog};
use corelog_security::jaas::JavaOptions;
use corelog_security::risky_settings;
use std::rc::Rc;
use std::sync::Arc;

/// A controller's requests are small.
const CONTROLLER_RECEIVE_BUFFERS: u16 = 128;

/// A member's registration, handed to the next process by a restart in place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Session {
    /// As registered with the controller.
    pub incarnation_id: Uuid,
    /// As the controller assigned it.
    pub broker_epoch: i64,
}

/// What follows a stop without failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stopped {
    /// The process exits.
    Exit,
    /// The node starts again, a member with this session.
    Restart(Option<Session>),
}

type Threads = runtime::Cores<Result<Stopped, Failure>>;

/// A node whose cores run.
pub struct Running {
    /// The broker's, then the controller's.
    threads: Vec<Threads>,
    held: Vec<Held>,
    /// Reaches it.
    pub handle: Handle,
}

impl Running {
    /// The ports of all listeners.
    pub fn ports(&self) -> Vec<u16> {
        self.held.iter().flat_map(|held| &held.listeners).map(|listener| listener.address.port()).collect()
    }

    /// Blocks until all cores have ended.
    pub fn wait(self) -> Result<Stopped, Failure> {
        let endings: Vec<_> = self.threads.into_iter().flat_map(Threads::join).collect();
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

/// Locks the log directories, binds the listeners and starts the cores. A member continues `session` if all its directories
/// were closed cleanly in that broker epoch.
pub fn start(config: Config, session: Option<Session>, hooks: Hooks) -> Result<Running, Failure> {
    probe::check(config.io_backend, |cpus| config.shard_count(cpus)).map_err(Failure::of)?;
    let nofile = limits::raise_open_files().map_err(|e| Failure(format!("cannot read the open file limit: {e}")))?;
    limits::grow_descriptor_table(nofile);
    let signals = Signals::install().map_err(|e| Failure(format!("cannot install signal handlers: {e}")))?;
    // Where it is refused the default action stays.
    let _ = signals.ignore_what_java_survives();
    super::banner::print_backend();
    let mut opened = storage::open(&config, clock::now().wall).inspect_err(|_| warn(&config)).map_err(Failure::of)?;
    opened.formatted.iter().for_each(|line| tracing::info!("{line}"));
    let prepared = prepare(config, opened.metadata.as_ref());
    let Prepared { server, combined_controller, cores, audit } =
        prepared.inspect_err(|_| opened.dirs.iter().for_each(LogDir::restore_clean_shutdown))?;
    let mut startup = Startup {
        peeked: opened.metadata.take(),
        known_dirs: std::mem::take(&mut opened.known),
        hooks,
        ..Startup::default()
    };
    let role = server.config.role;
    let mut node =
        NodeResources::new(&server.config, opened, audit, usable_descriptors(nofile, cores.numbers().len()))?;
    let image = startup.peeked.as_ref().map(Peeked::image).filter(|_| role.is_member());
    startup.previous_epoch = storage::member::previous_broker_epoch(node.identity.node_id, image, &node.log_dirs);
    if let Some(session) = session.filter(|session| session.broker_epoch == startup.previous_epoch) {
        tracing::info!("restarted in place: continuing broker epoch {}", session.broker_epoch);
        (node.identity.incarnation_id, startup.resumes_session) = (session.incarnation_id, true);
    }
    let (to_controller, mailbox) = mailbox::channel();
    node.controller = role.has_controller().then(|| to_controller.clone());
    let (shared, held) = server.into_services(node.clone());
    startup.listeners = held.listeners.clone().into();
    let data_dirs = node.log_dirs.dirs().iter().map(|dir| dir.path()).filter(|_| role != Role::Controller);
    let ring_dirs = Vec::from_iter(data_dirs.filter(|dir| corelog_ring::file::try_ring_appends(dir)));
    super::banner::print(&shared, &held.listeners, &cores, &ring_dirs, hooks);
    if role == Role::Controller {
        let handle = Handle { shared: shared.clone(), first_core: to_controller, ready: startup.ready.clone() };
        let thread = start_controller(shared, mailbox, move |shard| first_core(shard, signals, startup))?;
        return Ok(Running { threads: vec![thread], held: vec![held], handle });
    }
    let Some(controller) = combined_controller else { return start_cores(shared, held, &cores, (signals, startup)) };
    let (services, of_controller) = controller.into_services(node);
    super::banner::listeners(&of_controller.listeners);
    let own = Startup {
        peeked: startup.peeked.take(),
        listeners: of_controller.listeners.clone().into(),
        hooks,
        ..Startup::default()
    };
    let (to_broker, events) = mailbox::channel();
    startup.quorum_events = Some(events);
    let mut running = start_cores(shared, held, &cores, (signals, startup))?;
    running.held.push(of_controller);
    running.threads.push(start_controller(services, mailbox, move |shard| async move {
        stopped(controller::run(&shard, own, Some(to_broker)).await, None)
    })?);
    Ok(running)
}

fn warn(config: &Config) {
    config.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
}

struct Prepared {
    server: Server,
    combined_controller: Option<Server>,
    cores: Cores,
    audit: Option<Arc<AuditLog>>,
}

/// What may still refuse the start once the log directories are locked.
fn prepare(config: Config, metadata: Option<&Peeked>) -> Result<Prepared, Failure> {
    let config = storage::resolve_role(config, metadata).map_err(Failure::of)?;
    warn(&config);
    let live = storage::takeover::settings_at_start(&config, metadata);
    let server = Server::bind(config, &live)?;
    let risky = risky_settings::find(&server.config, &live, &JavaOptions::from_environment());
    if !risky.is_empty() {
        return Err(Failure(Vec::from_iter(risky.iter().map(ToString::to_string)).join("\n")));
    }
    let of_controller = server.config.of_combined_controller().map_err(Failure::of)?;
    Ok(Prepared {
        combined_controller: of_controller.map(|config| Server::bind(config, &live)).transpose()?,
        cores: Cores::choose(&server.config.cores, process::cores::available(), Quotas::get().cpus)?
            .with_shards(server.config.shards),
        audit: audit::open(&server.config).map_err(Failure::of)?,
        server,
    })
}

/// The controller's thread is not pinned, so that a busy broker core does not delay votes and heartbeats.
fn start_controller<F>(
    shared: Arc<SharedServices>,
    mailbox: Receiver<Job>,
    run: impl FnOnce(Rc<Shard>) -> F + Send + 'static,
) -> Result<Threads, Failure>
where
    F: Future<Output = Result<Stopped, Failure>> + 'static,
{
    let seat = std::sync::Mutex::new(Some((shared, mailbox, run)));
    let make = move |_| {
        let seat = seat.lock().ok().and_then(|mut seat| seat.take());
        async move {
            let Some((shared, mailbox, run)) = seat else { return Ok(Stopped::Exit) };
            let shard =
                Shard::new(CONTROLLER, shared.clone(), Vec::from_iter(shared.controller.clone()), Arc::default());
            runtime::spawn(shard.clone().serve_mailbox(mailbox)).detach();
            run(shard).await
        }
    };
    let ring = runtime::RingConfig {
        receive_buffers: CONTROLLER_RECEIVE_BUFFERS,
        ..runtime::RingConfig::for_memory(limits::memory_bytes(), 1)
    };
    runtime::run_unpinned("controller", ring, make)
        .map_err(|e| Failure(format!("cannot start the controller thread: {e}")))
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
    let (senders, receivers): (Vec<_>, Vec<_>) = cores.numbers().iter().map(|_| mailbox::channel()).unzip();
    let ring = runtime::RingConfig {
        pack_light_load: shared.config.pack_light_load,
        is_pinned: cores.is_pinned,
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
            runtime::spawn(flush_dirty(shard.clone())).detach();
            balancer::start(&shard);
            runtime::spawn_background(expire_producers(shard.clone())).detach();
            runtime::spawn_background(enforce_retention(shard.clone())).detach();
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
    Ok(Running { threads: vec![cores], held: vec![held], handle })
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
        None if shard.is_controller() => (controller::run(&shard, startup, None).await, None),
        None => (standalone::run(&shard, startup).await, None),
    };
    signal.cancel().await;
    let unsynced = shard.shared.log_dirs.dirs().iter().find(|dir| dir.has_failed_final_sync());
    if let (Ending::Asked, Some(dir)) = (&ending, unsynced) {
        return Err(Failure(format!("cannot sync {}: its latest records may be lost", dir.path().display())));
    }
    let incarnation_id = shard.shared.identity.incarnation_id;
    stopped(ending, epoch.map(|broker_epoch| Session { incarnation_id, broker_epoch }))
}

fn stopped(ending: Ending, session: Option<Session>) -> Result<Stopped, Failure> {
    match ending {
        Ending::Asked => Ok(Stopped::Exit),
        Ending::Restart => Ok(Stopped::Restart(session)),
        Ending::Failed(why) => Err(Failure(why)),
    }
}
