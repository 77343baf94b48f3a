//! systemd's notification socket (sd_notify(3)).

use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// The socket that `NOTIFY_SOCKET` names.
pub struct NotifySocket(UnixDatagram, SocketAddr);

impl NotifySocket {
    /// `None` if no service manager listens. The variable stays set: a restart in place needs it again.
    pub fn from_environment() -> io::Result<Option<Self>> {
        let Some(name) = std::env::var_os("NOTIFY_SOCKET").filter(|name| !name.is_empty()) else { return Ok(None) };
        let address = match name.as_bytes().strip_prefix(b"@") {
            Some(name) => SocketAddr::from_abstract_name(name)?,
            None => SocketAddr::from_pathname(&name)?,
        };
        let socket = UnixDatagram::unbound()?;
        socket.set_nonblocking(true)?;
        Ok(Some(Self(socket, address)))
    }

    /// Sends lines of `KEY=value`. Never blocks: a full queue is `WouldBlock`.
    pub fn send(&self, message: &str) -> io::Result<()> {
        self.0.send_to_addr(message.as_bytes(), &self.1).map(drop)
    }
}
