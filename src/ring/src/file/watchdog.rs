//! Notices a core that an append blocks, as a frozen file system does. It has a thread of its own, since any core may be blocked.

use super::disk_state::oldest_core_write;
use crate::sim;
use nix::sys::socket::{self, Shutdown, SockaddrStorage, sockopt};
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::path::PathBuf;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

/// Whether a core is in a write now, which may block it. False in the simulation.
pub fn is_any_core_writing() -> bool {
    !sim::is_active() && oldest_core_write().is_some()
}

/// Ends its thread when it is dropped.
pub struct Watchdog {
    pauses: mpsc::Sender<mpsc::Receiver<()>>,
}

impl Watchdog {
    /// Looks at the cores each `interval`, and calls `on_look` with the file of a write that has lasted for `limit` looks,
    /// if there is one. Does nothing in the simulation.
    ///
    /// # Errors
    /// The thread cannot be started.
    pub fn start(
        interval: Duration,
        limit: u32,
        mut on_look: impl FnMut(Option<PathBuf>) + Send + 'static,
    ) -> io::Result<Self> {
        let (pauses, orders) = mpsc::channel::<mpsc::Receiver<()>>();
        let watch = move || {
            crate::process::cores::run_anywhere_or_on(&[], 0);
            // Time is counted in looks, so a pause of the whole process blames no disk.
            let (mut seen, mut looks) = (None, 0_u32);
            loop {
                match orders.recv_timeout(interval) {
                    Ok(pause) => _ = pause.recv(),
                    Err(RecvTimeoutError::Timeout) => {}
                    Err(RecvTimeoutError::Disconnected) => return,
                }
                let write = oldest_core_write();
                looks = if std::mem::replace(&mut seen, write) == write { looks.saturating_add(1) } else { 0 };
                let blocked = write.filter(|_| looks >= limit);
                on_look(blocked.map(|(_, fd)| std::fs::read_link(format!("/proc/self/fd/{fd}")).unwrap_or_default()));
            }
        };
        if !sim::is_active() {
            std::thread::Builder::new().name("watchdog".into()).spawn(watch)?;
        }
        Ok(Self { pauses })
    }

    /// Takes no look until the sender of `end` is dropped.
    pub fn pause_until(&self, end: mpsc::Receiver<()>) {
        _ = self.pauses.send(end);
    }
}

/// Shuts down the connections that were accepted on these ports, on whichever core they are. Their cores close them.
pub fn shut_down_connections(ports: &[u16]) {
    let is_on_port = |fd: RawFd| {
        let address = socket::getsockname::<SockaddrStorage>(fd).ok();
        let port =
            address.and_then(|it| it.as_sockaddr_in().map(|v4| v4.port()).or(it.as_sockaddr_in6().map(|v6| v6.port())));
        port.is_some_and(|port| ports.contains(&port))
    };
    let open = std::fs::read_dir("/proc/self/fd").into_iter().flatten().flatten();
    // Only sockets are duplicated: closing a duplicate of a lock file would release its lock.
    for fd in open.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).filter(|fd| is_on_port(*fd)) {
        // SAFETY: takes plain numbers. A core may have closed `fd` and used its number again, so the duplicate is checked too.
        let duplicate = unsafe { libc::fcntl(fd, libc::F_DUPFD_CLOEXEC, 0) };
        if duplicate >= 0 {
            // SAFETY: the descriptor was just made, and nothing else owns it.
            let duplicate = unsafe { OwnedFd::from_raw_fd(duplicate) };
            if is_on_port(duplicate.as_raw_fd()) && socket::getsockopt(&duplicate, sockopt::AcceptConn) == Ok(false) {
                // It fails where the peer has closed first.
                let _ = socket::shutdown(duplicate.as_raw_fd(), Shutdown::Both);
            }
        }
    }
}
