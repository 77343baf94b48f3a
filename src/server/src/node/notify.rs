//! Reports the node's state to systemd, for `Type=notify`.

use super::Handle;
use super::startup::unless_ending;
use crate::shard::{Ending, Shard};
use corelog_ring::process::notify::NotifySocket;
use corelog_ring::runtime;
use std::io::ErrorKind;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Recovery may take any time while it makes progress. After this long without progress systemd's timeout applies.
const STALL_TIMEOUT: Duration = Duration::from_secs(300);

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
