//! Notices a core that an append blocks, as a frozen file system does. It has a thread of its own, since any core may be blocked.

use crate::sim;
use nix::sys::socket::{self, Shutdown, SockaddrStorage, sockopt};
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// Counts a thread's writes in the upper half. The lower half is the descriptor plus one during a write, else zero.
#[derive(Default)]
#[repr(align(128))]
struct Writes(AtomicU64);

/// The descriptor in a value of [`Writes`]; `None` between writes.
fn written_descriptor(state: u64) -> Option<u32> {
    (state as u32).checked_sub(1)
}

/// Of every thread that has written. These are the cores, which live as long as the process.
static THREADS: Mutex<Vec<Arc<Writes>>> = Mutex::new(Vec::new());

thread_local! {
    static WRITES: Arc<Writes> = {
        let writes = Arc::<Writes>::default();
        THREADS.lock().unwrap_or_else(PoisonError::into_inner).push(writes.clone());
        writes
    };
}

/// Runs `write`, which may wait for the disk of `fd` on this thread.
pub(crate) fn watched<T>(fd: RawFd, write: impl FnOnce() -> T) -> T {
    WRITES.with(|writes| {
        let count = writes.0.load(Relaxed).wrapping_add(1 << 32);
        writes.0.store(count | (u64::from(fd.unsigned_abs()) + 1), Relaxed);
        let result = write();
        writes.0.store(count, Relaxed);
        result
    })
}

/// Whether a core is in a write now, which may block it. False in the simulation.
pub fn is_any_core_writing() -> bool {
    let is_writing = |writes: &Arc<Writes>| written_descriptor(writes.0.load(Relaxed)).is_some();
    !sim::is_active() && THREADS.lock().unwrap_or_else(PoisonError::into_inner).iter().any(is_writing)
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
            let mut seen = Vec::new();
            loop {
                match orders.recv_timeout(interval) {
                    Ok(pause) => _ = pause.recv(),
                    Err(RecvTimeoutError::Timeout) => {}
                    Err(RecvTimeoutError::Disconnected) => return,
                }
                let blocked = longest_write(&mut seen).filter(|(_, looks)| *looks >= limit);
                on_look(blocked.map(|(fd, _)| std::fs::read_link(format!("/proc/self/fd/{fd}")).unwrap_or_default()));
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

/// The descriptor of the write that has been seen most often, and how often again. `seen` is kept between the calls.
fn longest_write(seen: &mut Vec<(u64, u32)>) -> Option<(u32, u32)> {
    let threads = THREADS.lock().unwrap_or_else(PoisonError::into_inner);
    seen.resize(threads.len(), (0, 0));
    for (writes, (state, looks)) in threads.iter().zip(seen.iter_mut()) {
        let now = writes.0.load(Relaxed);
        *looks = if std::mem::replace(state, now) == now { looks.saturating_add(1) } else { 0 };
    }
    seen.iter().filter_map(|(state, looks)| Some((written_descriptor(*state)?, *looks))).max_by_key(|(_, looks)| *looks)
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
