//! Notices disks that hang. Probes find those that no producer waits for: in a read, in background work or under the metadata log.
//!
//! Invariants: the checks probe no disk of an idle node, and each once at a time. Time is counted in checks, so a pause of the whole
//! process blames no disk.

use crate::shard::hung_disks::start_probe;
use crate::shard::{Shard, SharedServices, dir_failed};
use corelog_cluster::peer::before;
use corelog_log::directories::dir::LogDir;
use corelog_ring::runtime::{self, Blocking, Disk};
use corelog_ring::watchdog::{Watchdog, is_any_core_writing};
use corelog_ring::{clock, file, fs, mailbox};
use futures_lite::future::poll_once;
use std::io;
use std::rc::Rc;
use std::sync::mpsc::{self, TryRecvError};
use std::time::Duration;

/// For each directory, its running probe and the checks that it has outlasted.
#[derive(Default)]
pub struct DiskProbes(Vec<Option<(Blocking<io::Result<()>>, u32)>>);

impl DiskProbes {
    /// `limit` checks make `corelog.log.dir.stall.timeout.ms`.
    pub async fn check(&mut self, shard: &Shard, limit: u32) {
        // Appends to the page cache succeed on a dead disk. In a cluster, the checkpoints of the high watermarks find it.
        let (shared, is_standalone) = (&shard.shared, !shard.is_member() && !shard.is_controller());
        let probes_all = is_standalone && self.0.iter().all(Option::is_none) && file::take_disk_activity();
        self.0.resize_with(shared.all_dirs().count(), || None);
        for (dir, running) in shared.all_dirs().zip(&mut self.0) {
            let Some((mut probe, checks)) = running.take() else {
                if probes_all && !dir.health().has_failed() {
                    let (rates, path) = (shared.fill_rates.clone(), dir.path().to_owned());
                    drop(Disk::of(&path).awaited(true).run(move || rates.sample(&path)));
                }
                *running = (!dir.health().has_failed() && (probes_all || Disk::is_busy(dir.path())))
                    .then(|| (start_probe(dir), 1));
                continue;
            };
            match poll_once(&mut probe).await {
                None => *running = Some((probe, checks.saturating_add(1))),
                Some(Err(error)) => dir_failed(shard, dir.path(), "a probe of the disk", &error),
                Some(Ok(())) => {}
            }
            let (is_hung, path) = (running.is_some() && checks >= limit, dir.path().display());
            match (dir.health().set_unresponsive(is_hung), is_hung) {
                (false, true) => {
                    tracing::error!(dir = %path, "the disk has not responded within corelog.log.dir.stall.timeout.ms")
                }
                (true, false) if !dir.health().has_failed() => tracing::info!(dir = %path, "the disk responds again"),
                _ => {}
            }
        }
    }
}

/// Counts the checks in a row that found no progress.
#[derive(Clone, Copy, Debug, Default)]
pub struct Stall(u32);

impl Stall {
    pub fn count(&mut self, has_progressed: bool) -> u32 {
        self.0 = if has_progressed { 0 } else { self.0.saturating_add(1) };
        self.0
    }

    /// An excused check without progress neither counts nor ends the stall.
    pub fn count_unless(&mut self, is_excused: bool, has_progressed: bool) -> u32 {
        if is_excused && !has_progressed { self.0 } else { self.count(has_progressed) }
    }
}

pub fn set_stalled(dir: &LogDir, is_stalled: bool) {
    match (dir.health().set_stalled(is_stalled, clock::mono()), is_stalled) {
        (false, true) => tracing::error!(
            dir = %dir.path().display(),
            "log dir is stalled: a write has not completed within corelog.log.dir.stall.timeout.ms"
        ),
        (true, false) if !dir.health().has_failed() => {
            tracing::info!(dir = %dir.path().display(), "log dir completes writes again")
        }
        _ => {}
    }
}

/// Reports a write that has blocked its core for `limit` intervals, and tells `on_check` each time whether there is one.
pub fn watch_blocked_writes(
    shared: &SharedServices,
    interval: Duration,
    limit: u32,
    on_check: impl Fn(bool) + Send + 'static,
) -> Option<Watchdog> {
    // The kernel names the file without symbolic links.
    let path_of = |dir: &LogDir| fs::canonical(dir.path()).unwrap_or_else(|_| dir.path().to_owned());
    let mut dirs = Vec::from_iter(shared.all_dirs().map(|dir| (path_of(dir), dir.health().clone(), false)));
    let mut was_blocked = false;
    let started = Watchdog::start(interval, limit, move |blocked_file| {
        for (path, health, was_named) in &mut dirs {
            let is_named = blocked_file.as_ref().is_some_and(|file| file.starts_with(&path));
            if std::mem::replace(was_named, is_named) || is_named {
                health.set_unresponsive(is_named);
            }
        }
        if let Some(file) = blocked_file.as_ref().filter(|_| !was_blocked) {
            tracing::error!(
                target: "corelog_server::node::member::disks", file = %file.display(),
                "a write has blocked its core for corelog.log.dir.stall.timeout.ms: the disk is stalled"
            );
        }
        was_blocked = blocked_file.is_some();
        on_check(was_blocked);
    });
    started.inspect_err(|error| tracing::warn!(%error, "cannot start the thread that watches for blocked cores")).ok()
}

/// A standalone node or a controller only reports a stalled directory, so it checks less often, and not while its disks are idle.
pub async fn report_stalled_dirs(shard: Rc<Shard>) {
    const CHECKS_PER_TIMEOUT: u32 = 2;
    let timeout = stall_timeout(&shard.shared);
    let mut dirs = Vec::from_iter(shard.shared.log_dirs.dirs().iter().map(|dir| (dir, Stall::default())));
    let mut probes = DiskProbes::default();
    let watchdog = (!shard.is_controller()).then(|| watch_blocked_writes(&shard.shared, timeout, 1, drop)).flatten();
    let mut next_use = NextDiskUse::register();
    loop {
        runtime::sleep(timeout / CHECKS_PER_TIMEOUT).await;
        if shard.is_stopping() {
            return;
        }
        probes.check(&shard, CHECKS_PER_TIMEOUT).await;
        for (dir, stall) in &mut dirs {
            set_stalled(dir, stall.count(dir.health().check_progress()) >= CHECKS_PER_TIMEOUT);
        }
        if !next_use.has_happened() {
            let is_quiet = |(dir, stall): &(&LogDir, Stall)| {
                stall.0 == 0 && !dir.health().is_hung() && !dir.health().has_waiting_writes()
            };
            if is_any_core_writing() || probes.0.iter().any(Option::is_some) || !dirs.iter().all(is_quiet) {
                continue;
            }
            next_use.wait(watchdog.as_ref()).await;
        }
        next_use = NextDiskUse::register();
    }
}

/// It is registered a whole check before the wait, so that the check finds a use that the registration has missed.
struct NextDiskUse {
    on_core: mailbox::Receiver<()>,
    on_thread: mpsc::Receiver<()>,
}

impl NextDiskUse {
    fn register() -> Self {
        let ((to_core, on_core), (to_thread, on_thread)) = (mailbox::channel(), mpsc::channel());
        runtime::drop_at_next_disk_use((to_core, to_thread));
        Self { on_core, on_thread }
    }

    fn has_happened(&self) -> bool {
        self.on_thread.try_recv() != Err(TryRecvError::Empty)
    }

    async fn wait(mut self, watchdog: Option<&Watchdog>) {
        if let Some(watchdog) = watchdog {
            watchdog.pause_until(self.on_thread);
        }
        self.on_core.recv().await;
    }
}

/// For the stop, which must not wait for one disk before it closes the others. An idle one may hang unnoticed.
pub async fn find_hung_dirs(shared: &SharedServices) {
    let (dirs, deadline) = (shared.log_dirs.dirs(), clock::mono().plus(stall_timeout(shared)));
    let probes = Vec::from_iter(dirs.iter().filter(|_| dirs.len() > 1).map(start_probe));
    for (dir, probe) in dirs.iter().zip(probes) {
        dir.health().set_unresponsive(before(deadline, probe).await.is_none());
        // A disk that answers again gets its clean stop. One can answer the probe while its writes hang.
        dir.health().set_stalled(dir.health().is_stalled() && dir.health().has_waiting_writes(), clock::mono());
    }
}

fn stall_timeout(shared: &SharedServices) -> Duration {
    Duration::from_millis(shared.config.settings.number("corelog.log.dir.stall.timeout.ms"))
}
