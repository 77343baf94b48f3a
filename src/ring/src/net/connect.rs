//! Outbound connections.

use super::stream::{Socket, Stream};
use crate::runtime::{blocking, sleep};
use crate::sim;
use futures_lite::future;
use nix::errno::Errno;
use nix::sys::socket::{self, AddressFamily, SockFlag, SockType, SockaddrStorage, setsockopt, sockopt};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::os::fd::AsRawFd;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// An address that stays silent for this long is given up for the name's next one.
const NEXT_ADDRESS_AFTER: Duration = Duration::from_secs(1);
/// A lookup cannot be cancelled, so a silent name server would otherwise occupy the whole blocking pool.
const LOOKUPS_MAX: usize = crate::runtime::POOL_THREADS_MAX / 2;
const LOOKUP_RETRY_INTERVAL: Duration = Duration::from_millis(5);
/// After this the name's previous addresses are used. A name server that is slower than the callers' deadlines would
/// otherwise prevent every connection.
const SLOW_LOOKUP_AFTER: Duration = Duration::from_millis(250);
const REMEMBERED_NAMES_MAX: usize = 1024;

/// What the last lookup of each name found.
static RESOLVED: Mutex<BTreeMap<String, Vec<IpAddr>>> = Mutex::new(BTreeMap::new());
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
    let last = addresses
        .pop()
        .ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "the host name resolves to no address"))?;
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
        return Ok(Stream::outbound(Socket::Simulated(sim::Socket::connect(address).await?).into()));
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
    let stream = Stream::outbound(socket.clone());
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
    let fresh = async {
        loop {
            match Lookup::begin(host) {
                Some(lookup) => return blocking(move || lookup.run(port)).await,
                None => sleep(LOOKUP_RETRY_INTERVAL).await,
            }
        }
    };
    let previous = async {
        loop {
            sleep(SLOW_LOOKUP_AFTER).await;
            if let Some(known) = RESOLVED.lock().unwrap_or_else(PoisonError::into_inner).get(host) {
                return Ok(known.iter().map(|ip| SocketAddr::new(*ip, port)).collect());
            }
        }
    };
    future::or(fresh, previous).await
}

/// The right to resolve a name: one thread per name.
struct Lookup(String);

impl Lookup {
    fn begin(host: &str) -> Option<Self> {
        let mut running = LOOKUPS.lock().unwrap_or_else(PoisonError::into_inner);
        (running.len() < LOOKUPS_MAX && running.insert(host.into())).then(|| Self(host.into()))
    }

    fn run(self, port: u16) -> io::Result<Vec<SocketAddr>> {
        let found = (self.0.as_str(), port).to_socket_addrs().map(Vec::from_iter);
        let mut resolved = RESOLVED.lock().unwrap_or_else(PoisonError::into_inner);
        resolved.remove(&self.0);
        let found = found?;
        if resolved.len() >= REMEMBERED_NAMES_MAX {
            resolved.pop_first();
        }
        resolved.insert(self.0.clone(), found.iter().map(SocketAddr::ip).collect());
        Ok(found)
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

    #[test]
    fn a_slow_lookup_falls_back_to_the_previous_addresses_of_a_limited_number_of_names() {
        // Short forms of loopback addresses go through the resolver without asking a name server.
        for n in 1..=REMEMBERED_NAMES_MAX + 1 {
            Lookup(format!("127.{n}")).run(1).unwrap();
        }
        assert!(RESOLVED.lock().unwrap().len() <= REMEMBERED_NAMES_MAX);
        LOOKUPS.lock().unwrap().insert("127.9".into());
        let _stuck = Lookup("127.9".into());
        let found = crate::runtime::block_on_test(lookup("127.9", 2)).unwrap();
        assert_eq!(found, [SocketAddr::from(([127, 0, 0, 9], 2))]);
    }
}
