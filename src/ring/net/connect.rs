//! Outbound connections.

use super::stream::{Socket, Stream};
use crate::ring::runtime::{blocking, sleep};
use crate::ring::sim;
use futures_lite::future;
use nix::errno::Errno;
use nix::sys::socket::{self, AddressFamily, SockFlag, SockType, SockaddrStorage, setsockopt, sockopt};
use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::os::fd::AsRawFd;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// An address that stays silent for this long is given up for the name's next one.
const NEXT_ADDRESS_AFTER: Duration = Duration::from_secs(1);
/// A lookup cannot be cancelled, so a silent name server would otherwise occupy the whole blocking pool.
const LOOKUPS_MAX: usize = crate::ring::pool::THREADS_MAX / 2;
const LOOKUP_RETRY_INTERVAL: Duration = Duration::from_millis(5);

/// The names being resolved. Process-wide, like the pool.
static LOOKUPS: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// Connects to the first address of `host` that accepts, IPv4 first as in Java. The name is resolved on every call, off
/// the core. The caller sets the deadline by dropping the future.
///
/// # Errors
/// Of the lookup, or of the last address.
pub async fn connect(host: &str, port: u16) -> io::Result<Stream> {
    let mut addresses = lookup(host, port).await?;
    addresses.sort_by_key(SocketAddr::is_ipv6);
    let last = addresses.pop().ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "the name has no address"))?;
    for address in addresses {
        let silent = async {
            sleep(NEXT_ADDRESS_AFTER).await;
            Err(io::ErrorKind::TimedOut.into())
        };
        if let Ok(stream) = future::or(connect_to(address), silent).await {
            return Ok(stream);
        }
    }
    connect_to(last).await
}

async fn connect_to(address: SocketAddr) -> io::Result<Stream> {
    if sim::is_active() {
        return Ok(Stream::new(Socket::Simulated(sim::Socket::connect(address).await?).into()));
    }
    let family = if address.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 };
    let fd = socket::socket(family, SockType::Stream, SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK, None)?;
    setsockopt(&fd, sockopt::TcpNoDelay, &true)?;
    setsockopt(&fd, sockopt::KeepAlive, &true)?;
    match socket::connect(fd.as_raw_fd(), &SockaddrStorage::from(address)) {
        Ok(()) | Err(Errno::EINPROGRESS) => {}
        Err(e) => return Err(e.into()),
    }
    let socket = Socket::new(fd);
    let stream = Stream::new(socket.clone());
    stream.writable().await?;
    match socket.tcp().take_error()? {
        Some(error) => Err(error),
        // TCP connects a socket to itself when it is given the very port that nobody listens on.
        None if stream.local_addr()? == address => Err(io::ErrorKind::ConnectionRefused.into()),
        None => Ok(stream),
    }
}

async fn lookup(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    if let Ok(ip) = host.parse::<IpAddr>() {
        return Ok(vec![SocketAddr::new(ip, port)]);
    }
    loop {
        match Lookup::begin(host) {
            Some(lookup) => return blocking(move || lookup.run(port)).await,
            None => sleep(LOOKUP_RETRY_INTERVAL).await,
        }
    }
}

/// The right to resolve a name: one thread per name.
struct Lookup(String);

impl Lookup {
    fn begin(host: &str) -> Option<Self> {
        let mut running = LOOKUPS.lock().unwrap_or_else(PoisonError::into_inner);
        (running.len() < LOOKUPS_MAX && running.insert(host.into())).then(|| Self(host.into()))
    }

    fn run(self, port: u16) -> io::Result<Vec<SocketAddr>> {
        Ok((self.0.as_str(), port).to_socket_addrs()?.collect())
    }
}

impl Drop for Lookup {
    fn drop(&mut self) {
        LOOKUPS.lock().unwrap_or_else(PoisonError::into_inner).remove(&self.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lookups_are_limited_per_name_and_in_total() {
        let first = Lookup::begin("name").unwrap();
        assert!(Lookup::begin("name").is_none());
        let others: Vec<_> = (0..LOOKUPS_MAX).filter_map(|n| Lookup::begin(&n.to_string())).collect();
        assert!(others.len() < LOOKUPS_MAX);
        drop((first, others));
        assert!(Lookup::begin("name").is_some());
    }
}
