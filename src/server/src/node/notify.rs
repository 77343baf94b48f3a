//! Reports the node's state to systemd, for `Type=notify`.

use super::Handle;
use super::startup::unless_ending;
use crate::shard::{Ending, Shard};
use corelog_ring::process::limits::proc_field;
use corelog_ring::process::notify::NotifySocket;
use corelog_ring::{fs, runtime};
use std::io::ErrorKind;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Recovery and shutdown may take any time while they make progress.
/// After this long without progress systemd's timeout applies.
const STALL_TIMEOUT: Duration = Duration::from_secs(300);
const STOP_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// For so many polls of a stop the dirty pages may still grow: producers write until the leaders have moved.
const GROWING_POLLS: u32 = 30;

/// Starts reporting, if the process runs under a service manager.
pub fn start(node: &Handle) {
    let ready = node.ready.clone();
    match NotifySocket::from_environment() {
        Ok(None) => {}
        Ok(Some(socket)) => {
            let job = move |shard: &Rc<Shard>| runtime::spawn(report(shard.clone(), socket, ready)).detach();
            let _ = node.first_core.send(Box::new(job));
        }
        Err(error) => tracing::warn!("cannot use NOTIFY_SOCKET, so systemd will time out the start: {error}"),
    }
}

async fn report(shard: Rc<Shard>, socket: NotifySocket, ready: Arc<AtomicBool>) {
    unless_ending(&shard, report_startup(&shard, &socket, &ready)).await;
    let _ = socket.send(match shard.until_end().await {
        Ending::Restart => "RELOADING=1\nSTATUS=Restarting in place",
        Ending::Asked | Ending::Failed(_) => "STOPPING=1\nSTATUS=Shutting down",
    });
    drop(shard);
    report_flush(&socket).await;
}

/// Runs until the shard's thread ends. A single `syncfs` can take most of a stop, so only the kernel knows the progress.
async fn report_flush(socket: &NotifySocket) {
    let mut progress = FlushProgress::default();
    loop {
        // This read waits for no disk, whereas the blocking pool may be full of syncs.
        let meminfo = fs::read(Path::new("/proc/meminfo")).unwrap_or_default();
        if let Some(left) = unwritten_mib(&String::from_utf8_lossy(&meminfo))
            && progress.advance(left)
        {
            let timeout = STALL_TIMEOUT.as_micros();
            let _ = socket.send(&format!("EXTEND_TIMEOUT_USEC={timeout}\nSTATUS=Flushing logs: up to {left} MiB left"));
        }
        runtime::sleep(STOP_POLL_INTERVAL).await;
    }
}

fn unwritten_mib(meminfo: &str) -> Option<u64> {
    Some((proc_field(meminfo, "Dirty:")? + proc_field(meminfo, "Writeback:")?) >> 10)
}

/// Only a new low of the machine's unwritten pages is progress, so other writers cannot keep a hung stop alive.
#[derive(Default)]
struct FlushProgress {
    polls: u32,
    lowest_mib: u64,
}

impl FlushProgress {
    /// Returns whether this poll shows progress.
    fn advance(&mut self, left_mib: u64) -> bool {
        let has_fallen = left_mib < self.lowest_mib;
        if has_fallen || self.polls < GROWING_POLLS {
            self.lowest_mib = left_mib;
        }
        self.polls += 1;
        has_fallen
    }
}

async fn report_startup(shard: &Shard, socket: &NotifySocket, ready: &AtomicBool) {
    let mut reported = None;
    while !ready.load(Ordering::Acquire) {
        let left = shard.shared.log_dirs.left_to_recover();
        if reported.replace(left) != Some(left) {
            let status = match left {
                (0, _) => "Loading metadata".to_owned(),
                (logs, bytes) => format!("Recovering logs: {logs} logs and {} MiB left", bytes >> 20),
            };
            let _ = socket.send(&format!("EXTEND_TIMEOUT_USEC={}\nSTATUS={status}", STALL_TIMEOUT.as_micros()));
        }
        runtime::sleep(POLL_INTERVAL).await;
    }
    let message = format!("READY=1\nSTATUS=Serving as node {}", shard.shared.identity.node_id);
    while let Err(error) = socket.send(&message) {
        if error.kind() != ErrorKind::WouldBlock {
            return tracing::warn!("cannot report readiness to NOTIFY_SOCKET: {error}");
        }
        runtime::sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn extensions(left_mib: impl Iterator<Item = u64>) -> usize {
        let mut progress = FlushProgress::default();
        left_mib.filter(|left| progress.advance(*left)).count()
    }

    #[test]
    fn a_stop_is_extended_while_pages_are_written() {
        assert_eq!(extensions([10, 1000].into_iter().chain((0..1000).rev())), 1000);
    }

    #[test]
    fn a_hung_stop_times_out_even_beside_another_writer() {
        assert_eq!(extensions(std::iter::repeat_n(500, 1000)), 0);
        let beside_writer = |polls| extensions([900, 500].into_iter().cycle().take(polls));
        assert_eq!(beside_writer(100), beside_writer(1000));
    }

    #[test]
    fn pages_under_writeback_are_unwritten() {
        assert_eq!(unwritten_mib("Dirty:  2048 kB\nWritebackTmp: 0 kB\nWriteback:  1024 kB\n"), Some(3));
        assert_eq!(unwritten_mib(""), None);
    }
}
