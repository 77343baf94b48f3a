//! The steps of a start that the roles share.

use super::controller::QuorumEvent;
use super::{Failure, Hooks, heap};
use crate::local::LocalNode;
use crate::network::{self, BoundListener};
use crate::shard::maintenance::stray_logs;
use crate::shard::maintenance::{hold_reserves, release_reserves};
use crate::shard::security::load_certificates;
use crate::shard::{Shard, ShardIndex, post_all, remote, repair, wanted_logs};
use corelog_config::overridden::overridden_keys;
use corelog_log::directories::dir::LogDir;
use corelog_log_dirs::KnownDirs;
use corelog_log_dirs::restored_backup::{self, RestoredBackup};
use corelog_metadata::MetadataImage;
use corelog_metadata::store::{Peeked, StoreConfig, StoreError};
use corelog_ring::mailbox::Receiver;
use corelog_ring::{clock, runtime};
use futures_lite::future::or;
use std::fmt::Display;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// A stop during recovery takes effect within a second.
const CLOSE_RECOVERED_WITHIN: Duration = Duration::from_millis(500);
/// The pause after a step that found no disk space.
const SPACE_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// What was found out before the cores started.
#[derive(Default)]
pub struct Startup {
    /// For the broker of a combined node, from its controller.
    pub quorum_events: Option<Receiver<QuorumEvent>>,
    pub peeked: Option<Peeked>,
    pub known_dirs: KnownDirs,
    pub listeners: Arc<[BoundListener]>,
    /// A member's broker epoch at its last clean shutdown, or -1.
    pub previous_epoch: i64,
    /// A member continues with that epoch, after a restart in place.
    pub resumes_session: bool,
    /// Set once clients are served.
    pub ready: Arc<AtomicBool>,
    pub hooks: Hooks,
}

/// `None` if the broker has to end before `step` completes.
pub async fn unless_ending<T>(shard: &Shard, step: impl Future<Output = T>) -> Option<T> {
    let ending = async {
        shard.until_end().await;
        None
    };
    or(ending, async { Some(step.await) }).await
}

/// Repeats `step` while it fails for lack of space in `dir`. `None` if the node has to end meanwhile.
pub async fn retry_while_full<T, E: Display>(
    shard: &Shard,
    dir: &Path,
    lacks_resources: impl Fn(&E) -> bool,
    mut step: impl AsyncFnMut() -> Result<T, E>,
) -> Option<Result<T, E>> {
    loop {
        let error = match step().await {
            Err(error) if lacks_resources(&error) => error,
            outcome => return Some(outcome),
        };
        let pause = async {
            tracing::error!(dir = %dir.display(), %error, "the disk is full; startup is waiting for free space");
            runtime::sleep(SPACE_RETRY_INTERVAL).await;
        };
        unless_ending(shard, pause).await?;
    }
}

/// [`retry_while_full`] for a step that opens the metadata log. Only its first attempt gets `peeked`, as it may change the files.
pub async fn open_metadata_log<T>(
    shard: &Shard,
    mut peeked: Option<Peeked>,
    open: impl AsyncFn(StoreConfig, Option<Peeked>) -> Result<T, StoreError>,
) -> Option<Result<T, StoreError>> {
    let config = StoreConfig::of(&shard.shared.config);
    let attempt = async || open(config.clone(), peeked.take()).await;
    retry_while_full(shard, &config.dir, StoreError::lacks_resources, attempt).await
}

/// Starts the services of other crates, such as the admin listener, loads the keys and opens the object store.
pub async fn begin(shard: &Rc<Shard>, startup: &Startup) -> Result<(), Failure> {
    (startup.hooks.start_services)(&LocalNode::new(shard.clone(), startup.ready.clone()));
    let load = async {
        load_keys(shard).await?;
        remote::open_store(shard).await.map_err(Failure::of)
    };
    if let Err(failure) = load.await {
        let dirs = shard.shared.log_dirs.clone();
        runtime::blocking(move || dirs.dirs().iter().for_each(LogDir::restore_clean_shutdown)).await;
        return Err(failure);
    }
    release_reserves(&shard.shared).await;
    Ok(())
}

/// The listeners' certificates and JWKS. A stop does not wait for an OAuth provider that is down.
async fn load_keys(shard: &Rc<Shard>) -> Result<(), Failure> {
    load_certificates(shard).await.map_err(Failure::of)?;
    unless_ending(shard, shard.key_readers.load(&shard.shared)).await.unwrap_or(Ok(())).map_err(Failure::of)
}

/// `Some` at the first start after `corelog restore` of a backup.
pub async fn restored_backup(shard: &Shard) -> Result<Option<RestoredBackup>, Failure> {
    let dir = shard.shared.config.metadata_log_dir.clone();
    let read = runtime::blocking(move || RestoredBackup::read(&dir)).await;
    read.map_err(|error| Failure(format!("cannot read {}: {error}", restored_backup::FILE)))
}

/// Opens all existing logs on the blocking pool. False if the broker was asked to stop meanwhile.
pub async fn open_logs(shard: &Rc<Shard>, image: &MetadataImage) -> bool {
    let (dirs, wanted) = (shard.shared.log_dirs.clone(), wanted_logs(shard, image));
    let threads = shard.shared.config.log.recovery_threads_per_dir;
    runtime::blocking(move || dirs.open_ahead(wanted, threads, clock::now(), clock::mono)).await;
    let interrupted = shard.shared.log_dirs.is_interrupted();
    if interrupted {
        close_recovered(shard).await;
    }
    !interrupted
}

/// The broker was asked to stop while it opened its logs. What was recovered by then is kept, where the disk is quick.
async fn close_recovered(shard: &Rc<Shard>) {
    let (dirs, threads) = (shard.shared.log_dirs.clone(), shard.shared.config.log.recovery_threads_per_dir);
    dirs.leave_unrecovered();
    or(runtime::blocking(move || dirs.close_recovered(threads)), runtime::sleep(CLOSE_RECOVERED_WITHIN)).await;
}

impl Startup {
    /// Accepts connections on every core.
    pub async fn accept(&self, shard: &Rc<Shard>) -> Result<(), Failure> {
        for (core, ways) in network::Ways::among(shard.shard_count()).into_iter().enumerate() {
            let listeners = self.listeners.clone();
            let serving = shard.call(ShardIndex(core), move |shard| async move {
                network::serve(&shard, &listeners, ways)
                    .map(|connections| shard.keep_closing(move || connections.close_all()))
            });
            match serving.await {
                Ok(Ok(())) => {}
                Ok(Err(e)) => return Err(Failure(format!("cannot listen: {e}"))),
                Err(_) => return Err(Failure("shard thread exited during startup".into())),
            }
        }
        Ok(())
    }

    /// Accepts connections, and starts the background work on logs.
    pub async fn listen(&self, shard: &Rc<Shard>) -> Result<(), Failure> {
        post_all(shard, |shard| runtime::spawn(repair::verify_suspects(shard.clone())).detach());
        self.accept(shard).await?;
        runtime::spawn_background(hold_reserves(shard.clone())).detach();
        post_all(shard, |shard| shard.log_dir_mover.resume(shard));
        shard.maintenance.cleaner.start(shard);
        runtime::spawn_background(stray_logs::watch(shard.clone())).detach();
        remote::start_manager(shard);
        runtime::spawn_background(heap::release_after_growth()).detach();
        Ok(())
    }

    pub fn announce_ready(&self, shard: &Shard) {
        let config = &shard.shared.config;
        for it in overridden_keys(&config.settings, &shard.live()) {
            tracing::warn!(
                "{}: {}. `corelog doctor` prints the command that applies the file's value",
                it.key,
                it.cause()
            );
        }
        self.ready.store(true, Ordering::Release);
        tracing::info!("ready");
        (self.hooks.on_ready)(config);
    }
}
