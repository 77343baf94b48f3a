//! A local socket by which a command reaches the broker that uses a directory. Blocking; never on a shard.
//!
//! Its name is abstract, so nothing is left behind after a crash. Only the broker's own user and root are served.

use nix::sys::socket::{getsockopt, sockopt};
use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::ops::ControlFlow;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::path::Path;
use std::time::{Duration, Instant};

const MESSAGE_BYTES_MAX: u64 = 16 << 10;
/// How long a client may stay silent.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

fn address(dir: &Path) -> io::Result<SocketAddr> {
    let dir = std::fs::metadata(dir)?;
    SocketAddr::from_abstract_name(format!("corelog-{}-{}", dir.dev(), dir.ino()))
}

fn receive(stream: &UnixStream, timeout: Duration) -> io::Result<String> {
    stream.set_read_timeout(Some(timeout))?;
    let mut bytes = Vec::new();
    stream.take(MESSAGE_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

fn is_trusted(stream: &UnixStream) -> bool {
    let peer = getsockopt(stream, sockopt::PeerCredentials);
    peer.is_ok_and(|peer| [0, nix::unistd::geteuid().as_raw()].contains(&peer.uid()))
}

/// Answers one request at a time on a new thread. After a `Break` the socket is closed, that answer is sent, and `then` runs.
///
/// # Errors
/// The name is taken, or there is no thread.
pub fn serve(
    dir: &Path,
    answer: impl Fn(&str) -> ControlFlow<String, String> + Send + 'static,
    then: impl FnOnce() + Send + 'static,
) -> io::Result<()> {
    let listener = UnixListener::bind_addr(&address(dir)?)?;
    let serve = move || {
        let (mut stream, last) = loop {
            let Ok((mut stream, _)) = listener.accept() else {
                std::thread::sleep(POLL_INTERVAL);
                continue;
            };
            let Some(Ok(request)) = is_trusted(&stream).then(|| receive(&stream, REQUEST_TIMEOUT)) else { continue };
            match answer(&request) {
                ControlFlow::Continue(text) => _ = stream.write_all(text.as_bytes()),
                ControlFlow::Break(text) => break (stream, text),
            }
        };
        drop(listener);
        let _ = stream.write_all(last.as_bytes());
        then();
    };
    std::thread::Builder::new().name("control".into()).spawn(serve).map(drop)
}

/// Sends a request. Returns the answer and the id of the process that gave it, 0 if that is in another PID namespace.
///
/// # Errors
/// `ConnectionRefused` if no broker listens.
pub fn request(dir: &Path, text: &str, timeout: Duration) -> io::Result<(String, i32)> {
    let mut stream = UnixStream::connect_addr(&address(dir)?)?;
    let peer = getsockopt(&stream, sockopt::PeerCredentials)?;
    if ![0, peer.uid()].contains(&nix::unistd::geteuid().as_raw()) {
        let why = format!("only user {} and root may restart the broker", peer.uid());
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
    }
    stream.write_all(text.as_bytes())?;
    stream.shutdown(Shutdown::Write)?;
    Ok((receive(&stream, timeout)?, peer.pid()))
}

/// Whether the process `pid` is known to have exited.
pub fn has_exited(pid: i32) -> bool {
    let state = std::fs::read_to_string(format!("/proc/{pid}/stat"));
    pid != 0 && state.map_or(true, |line| line.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with('Z')))
}

/// Calls `check` until it gives something, for at most `timeout`.
pub fn poll<T>(timeout: Duration, mut check: impl FnMut() -> Option<T>) -> Option<T> {
    let began = Instant::now();
    loop {
        match check() {
            None if began.elapsed() < timeout => std::thread::sleep(POLL_INTERVAL),
            outcome => return outcome,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silent_and_endless_clients_do_not_keep_others_out() {
        let (dir, long) = (tempfile::tempdir().unwrap(), Duration::from_secs(60));
        let answer = |text: &str| match text {
            "last" => ControlFlow::Break("closed".to_owned()),
            _ => ControlFlow::Continue(text.len().to_string()),
        };
        serve(dir.path(), answer, || {}).unwrap();
        let connect = || UnixStream::connect_addr(&address(dir.path()).unwrap()).unwrap();
        let (_silent, mut endless) = (connect(), connect());
        endless.write_all(&[b'x'; MESSAGE_BYTES_MAX as usize]).unwrap();
        assert_eq!(receive(&endless, long).unwrap(), MESSAGE_BYTES_MAX.to_string());
        assert_eq!(request(dir.path(), "last", long).unwrap().0, "closed");
        assert!(request(dir.path(), "more", long).is_err());
    }
}
