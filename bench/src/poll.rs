//! Asks a server again and again, with a timeout.

use crate::interrupt::pause;
use crate::socket::Socket;
use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// The limit of every wait.
pub const WAIT_MAX: Duration = Duration::from_secs(300);

/// Polls until `done`.
pub fn wait_until(what: &str, mut done: impl FnMut() -> io::Result<bool>) -> io::Result<()> {
    let began = Instant::now();
    while !done()? {
        if began.elapsed() > WAIT_MAX {
            return Err(io::Error::other(format!("timed out after {WAIT_MAX:?} waiting until {what}")));
        }
        pause(Duration::from_millis(50))?;
    }
    Ok(())
}

/// A connection whose reads give up after `timeout`.
pub fn connect(address: SocketAddr, timeout: Duration) -> io::Result<Socket> {
    let socket = Socket::connect(address)?;
    socket.tcp().set_read_timeout(Some(timeout))?;
    Ok(socket)
}
