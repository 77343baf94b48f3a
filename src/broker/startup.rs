//! The steps of a start that the roles share.

use super::Failure;
use super::controller::QuorumEvent;
use crate::admin::Admin;
use crate::log::dir::LogDir;
use crate::metadata::MetadataImage;
use crate::metadata::store::Peeked;
use crate::network::{self, BoundListener};
use crate::ring::mailbox::Receiver;
use crate::ring::{clock, runtime};
use crate::shard::{Shard, ShardIndex};
use crate::storage::KnownDirs;
use futures_lite::future::or;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// A stop during recovery takes effect within a second.
const CLOSE_RECOVERED_WITHIN: Duration = Duration::from_millis(500);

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
}

/// `None` if the broker has to end before `step` completes.
pub async fn unless_ending<T>(shard: &Shard, step: impl Future<Output = T>) -> Option<T> {
    let ending = async {
        shard.until_end().await;
        None
    };
    or(ending, async { Some(step.await) }).await
}

/// Starts the admin listener and loads the keys.
pub async fn begin(shard: &Rc<Shard>) -> Result<Rc<Admin>, Failure> {
    let admin = Admin::start(shard);
    if let Err(why) = load_keys(shard).await {
        let dirs = shard.shared.log_dirs.clone();
        runtime::blocking(move || dirs.dirs().iter().for_each(LogDir::restore_clean_shutdown)).await;
        return Err(Failure(why));
    }
    shard.release_reserves().await;
    Ok(admin)
}

/// The listeners' certificates and JWKS. A stop does not wait for an OAuth provider that is down.
async fn load_keys(shard: &Rc<Shard>) -> Result<(), String> {
    shard.load_certificates().await?;
    unless_ending(shard, shard.load_signing_keys()).await.unwrap_or(Ok(()))
}

/// Opens all existing logs on the blocking pool. False if the broker was asked to stop meanwhile.
pub async fn open_logs(shard: &Rc<Shard>, image: &MetadataImage) -> bool {
    let (dirs, wanted) = (shard.shared.log_dirs.clone(), shard.wanted_logs(image));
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
        self.accept(shard).await?;
        runtime::spawn_background(shard.clone().hold_reserves()).detach();
        for core in (0..shard.shard_count()).map(ShardIndex) {
            shard.post(core, |shard| shard.resume_moves());
        }
        shard.start_cleaners();
        Ok(())
    }

    pub fn announce_ready(&self, admin: &Admin) {
        admin.set_serving();
        self.ready.store(true, Ordering::Release);
        tracing::info!("ready");
    }
}
