//! From a configuration to a serving broker, and back.

use super::Failure;
use super::bind::{self, Held};
use super::cores::Cores;
use super::stop;
use crate::admin::Admin;
use crate::audit::{self, AuditLog};
use crate::base::{BrokerId, Uuid};
use crate::config::{Config, LiveSettings};
use crate::log::dir::LogDir;
use crate::log::dirs::LogDirs;
use crate::metadata::store::Peeked;
use crate::metadata::{MetadataDelta, MetadataImage};
use crate::network::{self, BoundListener};
use crate::ring::mailbox::Receiver;
use crate::ring::process::quotas::Quotas;
use crate::ring::process::{Signals, limits};
use crate::ring::{clock, probe, process, runtime};
use crate::security::jaas::JavaOptions;
use crate::security::sasl::SaslConfig;
use crate::security::tls::TlsListeners;
use crate::shard::connection_limits::{Bounds, ConnectionLimits};
use crate::shard::{
    Ending, Identity, Job, LogLimits, MoveLimits, Shard, ShardIndex, SharedServices, Slots, open_files_budget,
    quota_registry,
};
use crate::storage::{self, KnownDirs, MissingPartitions, Opened};
use futures_lite::future::or;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// A stop during recovery takes effect within a second.
const CLOSE_RECOVERED_WITHIN: Duration = Duration::from_millis(500);

/// Runs a node until it is asked to stop. The error is the sentence to print; the exit code is 1.
pub fn run(config: Config) -> Result<(), Failure> {
    probe::check().map_err(Failure)?;
    let nofile =
        limits::raise_open_files().map_err(|e| Failure(format!("the limit of open files cannot be read: {e}")))?;
    let signals = Signals::install().map_err(|e| Failure(format!("signal handlers cannot be set: {e}")))?;
    // Where it is refused the default action stays.
    let _ = signals.ignore_what_java_survives();
    config.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    let mut opened = storage::open(&config, clock::now().wall).map_err(Failure)?;
    opened.formatted.iter().for_each(|line| tracing::info!("{line}"));
    let live = storage::takeover::settings_at_start(&config, opened.metadata.as_ref());
    let prepared = prepare(&config, &live);
    let (security, held, cores) =
        prepared.inspect_err(|_| opened.dirs.iter().for_each(LogDir::restore_clean_shutdown))?;
    let (peeked, known_dirs) = (opened.metadata.take(), std::mem::take(&mut opened.known));
    let shared = shared(config, security, opened, &held, open_files_budget(nofile))?;
    super::banner::print(&shared, &held.listeners, &cores);
    let audit = shared.audit.clone();
    let served = serve(shared, held, &cores, FirstSeat { signals, peeked, known_dirs });
    if let Some(audit) = audit {
        audit.flush();
    }
    served
}

/// What the cores share of security.
struct Security {
    tls: TlsListeners,
    sasl: SaslConfig,
    audit: Option<Arc<AuditLog>>,
}

/// What may still refuse the start once the log directories are locked.
fn prepare(config: &Config, live: &LiveSettings) -> Result<(Security, Held, Cores), Failure> {
    let tls = TlsListeners::default();
    tls.configure(TlsListeners::settings(&config.listeners, live));
    let sasl = SaslConfig::load(&config.listeners, live, &JavaOptions::from_environment()).map_err(Failure)?;
    sasl.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    let held = bind::bind(&config.listeners.broker)?;
    let cores = Cores::choose(&config.cores, process::cores::available(), Quotas::get().cpus)?;
    Ok((Security { tls, sasl, audit: audit::open(config).map_err(Failure)? }, held, cores))
}

fn shared(
    config: Config,
    Security { tls, sasl, audit }: Security,
    opened: Opened,
    held: &Held,
    open_files_max: usize,
) -> Result<Arc<SharedServices>, Failure> {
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
    let log_dirs =
        LogDirs::new(opened.dirs, opened.offline).map_err(|e| Failure(format!("the log dirs cannot be read: {e}")))?;
    Ok(Arc::new(SharedServices {
        endpoints: bind::endpoints(&config.listeners.advertised, &held.listeners),
        identity,
        log_dirs: Arc::new(log_dirs),
        open_files_max,
        sasl,
        tls,
        connection_limits,
        fetch_sessions: slots(config.network.fetch_session_cache_slots),
        share_sessions: slots(config.share.sessions_max),
        log_limits: LogLimits::new(),
        moves: MoveLimits::default(),
        quotas: quota_registry(&config),
        audit,
        metadata_dir: opened.metadata_dir,
        config: Arc::new(config),
    }))
}

/// One core's part of the start, handed to its thread.
struct Seat {
    mailbox: Receiver<Job>,
    first: Option<FirstSeat>,
}

/// What the first core leads with.
struct FirstSeat {
    signals: Signals,
    peeked: Option<Peeked>,
    known_dirs: KnownDirs,
}

fn serve(shared: Arc<SharedServices>, held: Held, cores: &Cores, first: FirstSeat) -> Result<(), Failure> {
    let (senders, receivers): (Vec<_>, Vec<_>) =
        cores.numbers().iter().map(|_| crate::ring::mailbox::channel()).unzip();
    let ring = runtime::RingConfig {
        pack_light_load: shared.config.pack_light_load,
        ..runtime::RingConfig::for_memory(limits::memory_bytes(), cores.numbers().len())
    };
    let mut first = Some(first);
    let seats: Vec<_> = receivers
        .into_iter()
        .map(|mailbox| std::sync::Mutex::new(Some(Seat { mailbox, first: first.take() })))
        .collect();
    let listeners: Arc<[BoundListener]> = held.listeners.clone().into();
    let make = move |index: usize| {
        let seat = seats[index].lock().ok().and_then(|mut seat| seat.take());
        let (shared, senders, listeners) = (shared.clone(), senders.clone(), listeners.clone());
        async move {
            let Some(Seat { mailbox, first }) = seat else { return Ending::Asked };
            let shard = Shard::new(ShardIndex(index), shared, senders, Arc::new(MetadataImage::default()));
            runtime::spawn(shard.clone().serve_mailbox(mailbox)).detach();
            runtime::spawn(shard.clone().flush_dirty()).detach();
            runtime::spawn_background(shard.clone().expire_producers()).detach();
            runtime::spawn_background(shard.clone().enforce_retention()).detach();
            match first {
                Some(first) => first_core(shard, first, listeners).await,
                None => {
                    shard.until_left().await;
                    Ending::Asked
                }
            }
        }
    };
    let running = runtime::run_cores(cores.numbers(), ring, make)
        .map_err(|e| Failure(format!("a core cannot be started: {e}")))?;
    let endings = running.join();
    drop(held);
    for ending in endings {
        match ending {
            Ok(Ending::Asked) => {}
            Ok(Ending::Failed(why)) => return Err(Failure(why)),
            Err(e) => return Err(Failure(format!("a core ended: {e}"))),
        }
    }
    Ok(())
}

/// The first core leads: metadata, the others' partitions, listening, the wait, the stop.
async fn first_core(shard: Rc<Shard>, first: FirstSeat, listeners: Arc<[BoundListener]>) -> Ending {
    let FirstSeat { signals, peeked, known_dirs } = first;
    let asking = shard.clone();
    runtime::spawn(async move {
        signals.recv().await;
        asking.shared.log_dirs.interrupt();
        asking.end(Ending::Asked);
    })
    .detach();
    let ending = match start(&shard, peeked, known_dirs, listeners).await {
        Ok(()) => shard.until_end().await,
        Err(Failure(why)) => Ending::Failed(why),
    };
    stop::stop(&shard, &ending).await;
    ending
}

/// Partitions whose log directory is not here are not begun anew: they are offline.
async fn keep_missing_partitions(shard: &Rc<Shard>, image: &Arc<MetadataImage>, known: KnownDirs) {
    let (shared, image) = (shard.shared.clone(), image.clone());
    let find = move || {
        let found = MissingPartitions::find(&image, shared.identity.node_id, &shared.log_dirs, &known);
        found.tell(&shared.config, &shared.identity.cluster_id, &shared.log_dirs, &known);
        shared.log_dirs.set_missing(found.missing);
    };
    runtime::blocking(find).await;
}

/// Opens all logs that are there, before anybody asks for one: so many threads per directory, no shard among them.
async fn open_logs(shard: &Rc<Shard>, image: &MetadataImage) {
    let (dirs, wanted) = (shard.shared.log_dirs.clone(), shard.wanted_logs(image));
    let threads = shard.shared.config.log.recovery_threads_per_dir;
    runtime::blocking(move || dirs.open_ahead(wanted, threads, clock::now(), clock::mono)).await;
}

/// The broker was asked to stop while it opened its logs. What was recovered by then is kept, where the disk is quick.
async fn close_recovered(shard: &Rc<Shard>) {
    let (dirs, threads) = (shard.shared.log_dirs.clone(), shard.shared.config.log.recovery_threads_per_dir);
    dirs.leave_unrecovered();
    or(runtime::blocking(move || dirs.close_recovered(threads)), runtime::sleep(CLOSE_RECOVERED_WITHIN)).await;
}

/// The listeners' certificates and JWKS. A stop does not wait for an OAuth provider that is down.
async fn load_keys(shard: &Rc<Shard>) -> Result<(), String> {
    shard.load_certificates().await?;
    let asked_to_stop = async {
        shard.until_end().await;
        Ok(())
    };
    or(shard.load_signing_keys(), asked_to_stop).await
}

/// Opens everything and serves. Returns early when the broker is asked to stop meanwhile.
async fn start(
    shard: &Rc<Shard>,
    peeked: Option<Peeked>,
    known_dirs: KnownDirs,
    listeners: Arc<[BoundListener]>,
) -> Result<(), Failure> {
    let admin = Admin::start(shard);
    if let Err(why) = load_keys(shard).await {
        let dirs = shard.shared.log_dirs.clone();
        runtime::blocking(move || dirs.dirs().iter().for_each(LogDir::restore_clean_shutdown)).await;
        return Err(Failure(why));
    }
    shard.release_reserves().await;
    let log = super::metadata_log::open(shard, peeked).await?;
    let image = Arc::new(log.image().clone());
    shard.take_metadata_log(log);
    keep_missing_partitions(shard, &image, known_dirs).await;
    open_logs(shard, &image).await;
    if shard.shared.log_dirs.is_interrupted() {
        close_recovered(shard).await;
        return Ok(());
    }
    let delta = Arc::new(MetadataDelta::all_of(&image));
    shard.publish(image, delta).await;
    super::metadata_log::register(shard).await?;
    shard.cordon_at_start();
    for (core, ways) in network::Ways::among(shard.shard_count()).into_iter().enumerate() {
        let listeners = listeners.clone();
        let serving = shard.call(ShardIndex(core), move |shard| async move {
            network::serve(&shard, &listeners, ways)
                .map(|connections| shard.keep_closing(move || connections.close_all()))
        });
        match serving.await {
            Ok(Ok(())) => {}
            Ok(Err(e)) => return Err(Failure(format!("cannot listen: {e}"))),
            Err(_) => return Err(Failure("a core went away during the start".into())),
        }
    }
    runtime::spawn_background(shard.clone().hold_reserves()).detach();
    for core in (0..shard.shard_count()).map(ShardIndex) {
        shard.post(core, |shard| shard.resume_moves());
    }
    shard.hire_cleaners();
    // Not in the background: it takes the turn of the metadata writer, which requests wait for.
    runtime::spawn(shard.clone().sweep_delegation_tokens()).detach();
    admin.set_serving();
    tracing::info!("ready");
    Ok(())
}
