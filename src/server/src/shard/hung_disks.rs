//! Waits that end when a disk hangs, for work that also serves other disks.

use super::Shard;
use corelog_cluster::peer::before;
use corelog_config::meta_properties::META_PROPERTIES;
use corelog_log::directories::dir::LogDir;
use corelog_log::directories::health::DirHealth;
use corelog_log::directories::reserve;
use corelog_ring::fs::bulk;
use corelog_ring::runtime::{Blocking, Disk};
use corelog_ring::{clock, errno};
use std::io;
use std::path::Path;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Well below the stall timeout, because the caller may hold up the metadata.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// Whether a metadata change goes on while a log directory has not done its part. A broker of a cluster would otherwise be
/// fenced. A standalone node with one directory has nothing else to serve from, so its response waits for the disk.
pub fn goes_on_without_slow_disks(shard: &Shard) -> bool {
    shard.shared.log_dirs.dirs().len() > 1 || is_started_member(shard)
}

/// Whether this core has opened the logs that the broker had before its start. Replicas that it gains later have no records yet.
pub fn is_started_member(shard: &Shard) -> bool {
    let identity = &shard.shared.identity;
    shard.is_member()
        && shard.with_image(|it| {
            it.broker(identity.node_id).is_some_and(|own| own.incarnation_id == identity.incarnation_id)
        })
}

/// `None` once the disk is known to hang.
pub async fn unless_hung<T>(dir: &DirHealth, work: impl Future<Output = T> + Unpin) -> Option<T> {
    unless_any_hung(|| dir.is_hung(), work).await
}

/// For work on several disks.
pub async fn unless_any_hung<T>(is_hung: impl Fn() -> bool, mut work: impl Future<Output = T> + Unpin) -> Option<T> {
    loop {
        let outcome = before(clock::mono().plus(CHECK_INTERVAL), &mut work).await;
        if outcome.is_some() || is_hung() {
            return outcome;
        }
    }
}

/// Completes when the disk has answered. The error says that it has failed a read, and then a synced write.
pub fn start_probe(dir: &LogDir) -> Blocking<io::Result<()>> {
    let path = dir.path().to_owned();
    Disk::of(&path).awaited(true).run(move || match bulk::probe(&path.join(META_PROPERTIES)) {
        Err(error) if errno::is_io_error(&error) => {
            reserve::hold_proved(&path).or_else(|error| if errno::is_of_disk(&error) { Err(error) } else { Ok(()) })
        }
        _ => Ok(()),
    })
}

/// Those of `dirs` that do not respond. Also finds an idle disk that hangs, which nothing has noticed yet.
pub async fn unresponsive<'a>(dirs: impl Iterator<Item = &'a LogDir>) -> Vec<&'a Path> {
    let (hung, others): (Vec<_>, Vec<_>) = dirs.partition(|dir| dir.health().is_hung());
    let (mut paths, deadline) = (Vec::from_iter(hung.into_iter().map(LogDir::path)), clock::mono().plus(PROBE_TIMEOUT));
    for (dir, probe) in Vec::from_iter(others.into_iter().map(|dir| (dir, start_probe(dir)))) {
        paths.extend(before(deadline, probe).await.is_none().then(|| dir.path()));
    }
    paths
}
