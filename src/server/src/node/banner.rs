//! The log lines that describe the node at startup.

use super::Hooks;
use super::cores::Cores;
use crate::network::BoundListener;
use crate::shard::SharedServices;
use corelog_config::Role;
use corelog_config::meta_properties::META_PROPERTIES;
use corelog_ring::Residency;
use corelog_ring::append::describe_appends;
use corelog_ring::file::{File, OpenMode};
use corelog_ring::fs::{self, FsKind};
use corelog_ring::probe;
use corelog_ring::process::quotas::Quotas;
use std::path::Path;

/// Says what starts, where, and on what. `ring_dirs` append through the ring.
pub fn print(shared: &SharedServices, listeners: &[BoundListener], cores: &Cores, ring_dirs: &[&Path], hooks: Hooks) {
    tracing::info!(
        "corelog {} (node {}, cluster {})",
        env!("CARGO_PKG_VERSION"),
        shared.identity.node_id,
        shared.identity.cluster_id
    );
    self::listeners(listeners);
    let config = &shared.config;
    if config.role == Role::Controller {
        return tracing::info!("controller with its metadata log in {}", config.metadata_log_dir.display());
    }
    if config.is_standalone_by_default() && !config.listeners.controller.is_empty() {
        tracing::info!(
            "standalone: the controller listener stays closed. To let other nodes join, set corelog.standalone=false"
        );
    }
    tracing::info!("cores: {:?}", cores.numbers());
    if !cores.is_pinned {
        tracing::info!("the CPU quota is smaller than the machine, so the cores' threads may run on any CPU");
    }
    let quotas = Quotas::get();
    if quotas != Quotas::default() {
        tracing::info!("the control group allows {quotas}: the core count and buffer sizes follow these limits");
    }
    if let Some(warning) = &cores.warning {
        tracing::warn!("{warning}");
    }
    for dir in shared.log_dirs.dirs() {
        let path = dir.path();
        let kind = fs::fs_kind(path).unwrap_or(FsKind::Other("unknown".into()));
        let append = if ring_dirs.contains(&path) { "io_uring" } else { describe_appends(&kind) };
        let how = match dir.was_clean() {
            true => "clean",
            false if dir.partitions().is_ok_and(|found| found.is_empty()) => "empty",
            false => "recovering",
        };
        tracing::info!("log dir {} on {kind}, appends by {append}, {how}", path.display());
        match residency(path) {
            Some(Residency::Mincore) => {
                tracing::info!(dir = %path.display(), "cachestat is unavailable; using mincore to detect cached pages");
            }
            Some(Residency::Untold) => tracing::warn!(
                dir = %path.display(),
                "cannot detect which pages are cached, so consumers of old records may delay other clients during \
                 disk reads; allow the cachestat or mincore system call in the seccomp profile"
            ),
            _ => {}
        }
    }
    if let Some(line) = (hooks.describe_machine)() {
        tracing::info!("{line}");
    }
}

/// How what is in the page cache is told in a log directory: its meta.properties was just read.
fn residency(dir: &Path) -> Option<Residency> {
    let file = File::open(&dir.join(META_PROPERTIES), OpenMode::Read).ok()?;
    file.read_at(&mut [0], 0).ok()?;
    Some(file.residency())
}

/// Says which I/O backend is used, and why if it is a fallback.
pub fn print_backend() {
    let choice = probe::chosen();
    let backend = choice.backend.name();
    match &choice.fallback_reason {
        Some(reason) => {
            tracing::warn!(backend, "using epoll and threads for I/O, which takes more CPU, because {reason}")
        }
        None => tracing::info!(backend, "using {backend} for I/O"),
    }
}

/// A line for each.
pub fn listeners(listeners: &[BoundListener]) {
    for listener in listeners {
        tracing::info!("listening on {}://{}", listener.name, listener.address);
    }
}
