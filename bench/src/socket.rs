//! A connection to a broker, with TLS and a SASL login where its address needs them.

use crate::codec;
use corelog::client::Options;
use corelog::protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use corelog::protocol::{ApiKey, Message};
use corelog::security::sasl_client::Login;
use rustls::ClientConnection;
use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, ErrorKind, IoSlice, Read, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

const LOGIN_TIMEOUT: Duration = Duration::from_secs(60);
const READ_BYTES: usize = 128 << 10;
const ENCRYPTED_AT_ONCE_BYTES: usize = 512 << 10;

/// By address, so that workloads need to know nothing of security. `None`: any other address.
static SECURED: Mutex<BTreeMap<Option<SocketAddr>, Options>> = Mutex::new(BTreeMap::new());

/// The host names that addresses were resolved from.
static HOSTS: Mutex<BTreeMap<SocketAddr, String>> = Mutex::new(BTreeMap::new());

/// Prefers IPv4, as Java does. TLS and Kerberos expect this name of the broker from now on.
pub fn resolve(host: &str, port: u16) -> io::Result<SocketAddr> {
    if let Ok(ip) = host.parse() {
        return Ok(SocketAddr::new(ip, port));
    }
    let address = (host, port).to_socket_addrs().ok().and_then(|all| all.min_by_key(SocketAddr::is_ipv6));
    let address = address.ok_or_else(|| io::Error::other(format!("cannot resolve {host}")))?;
    lock(&HOSTS).insert(address, host.to_owned());
    Ok(address)
}

/// [`resolve`] for `HOST:PORT`.
pub fn host_and_port(text: &str) -> io::Result<SocketAddr> {
    let parts = text.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    let (host, port) = parts.ok_or_else(|| io::Error::other("expected HOST:PORT"))?;
    resolve(host.trim_matches(['[', ']']), port)
}

/// Connections to `address`, or to all, follow these client properties from now on. The host of `bootstrap.servers`, if
/// there is one, is the broker's name in its certificate and its Kerberos principal.
pub fn secure(address: Option<SocketAddr>, properties: &BTreeMap<String, String>) -> io::Result<()> {
    let named = properties.get("bootstrap.servers");
    let options = Options::of(named.map_or("unnamed:1", String::as_str), "bench", properties);
    let mut options = options.map_err(|e| io::Error::other(e.to_string()))?;
    options.bootstrap.truncate(named.iter().len());
    if let Some(tls) = &mut options.tls {
        // Every handshake is a full one, as after a restart of the broker.
        Arc::make_mut(tls).resumption = rustls::client::Resumption::disabled();
    }
    lock(&SECURED).insert(address, options);
    Ok(())
}

/// The file of `--command-config`.
pub fn read_properties(path: &Path) -> io::Result<BTreeMap<String, String>> {
    let read = std::fs::read(path).map_err(|e| e.to_string());
    let properties = read.and_then(|bytes| corelog::config::properties::parse(&bytes).map_err(|e| e.to_string()));
    properties.map_err(|why| io::Error::other(format!("{}: {why}", path.display())))
}

/// The server at `address` has ended.
pub fn forget(address: SocketAddr) {
    lock(&SECURED).remove(&Some(address));
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Blocking or not, as its TCP socket is.
pub struct Socket {
    tcp: BufReader<TcpStream>,
    tls: Option<Arc<Mutex<ClientConnection>>>,
}

impl Socket {
    /// Connects and logs in.
    pub fn connect(address: SocketAddr) -> io::Result<Self> {
        let mut tcp = TcpStream::connect(address)?;
        tcp.set_nodelay(true)?;
        let options = [Some(address), None].iter().find_map(|key| lock(&SECURED).get(key).cloned());
        let Some(options) = options else { return Ok(Self::new(tcp, None)) };
        tcp.set_read_timeout(Some(LOGIN_TIMEOUT))?;
        let host = options.bootstrap.first().map_or_else(|| address.ip().to_string(), |named| named.host.clone());
        let host = lock(&HOSTS).get(&address).cloned().unwrap_or(host);
        let mut tls = None;
        if let Some(config) = options.tls {
            let name = host.clone().try_into().map_err(io::Error::other)?;
            let mut session = ClientConnection::new(config, name).map_err(io::Error::other)?;
            session.set_buffer_limit(Some(ENCRYPTED_AT_ONCE_BYTES));
            session.complete_io(&mut tcp)?;
            tls = Some(Arc::new(Mutex::new(session)));
        }
        let mut socket = Self::new(tcp, tls);
        options.sasl.map_or(Ok(()), |login| socket.log_in(&login, &host))?;
        Ok(socket)
    }

    fn new(tcp: TcpStream, tls: Option<Arc<Mutex<ClientConnection>>>) -> Self {
        Self { tcp: BufReader::with_capacity(if tls.is_some() { READ_BYTES } else { 0 }, tcp), tls }
    }

    fn log_in(&mut self, login: &Login, host: &str) -> io::Result<()> {
        let request = SaslHandshakeRequest { mechanism: login.mechanism().into() };
        let reply: SaslHandshakeResponse = self.ask(ApiKey::SaslHandshake, 1, &request)?;
        if reply.error_code != 0 {
            return Err(io::Error::other(format!("the broker does not offer {}", login.mechanism())));
        }
        let (mut exchange, first) = login.start(host, corelog::ring::clock::now().wall).map_err(io::Error::other)?;
        let mut next = Some(first);
        while let Some(message) = next {
            let request = SaslAuthenticateRequest { auth_bytes: message.to_vec().into() };
            let reply: SaslAuthenticateResponse = self.ask(ApiKey::SaslAuthenticate, 1, &request)?;
            if reply.error_code != 0 {
                return Err(io::Error::other(reply.error_message.as_deref().unwrap_or("login failed").to_owned()));
            }
            next = exchange.step(&reply.auth_bytes).map_err(io::Error::other)?;
        }
        Ok(())
    }

    /// One request and its reply.
    pub fn ask<M: Message>(&mut self, key: ApiKey, version: i16, request: &impl Message) -> io::Result<M> {
        self.write_all(&codec::frame(key, version, request)?)?;
        codec::parse(key, version, &self.read_frame()?)
    }

    /// Without TLS, the parts are not copied.
    pub fn write_parts(&mut self, parts: &[bytes::Bytes]) -> io::Result<()> {
        if self.is_plain() { write_vectored(self.tcp(), parts) } else { self.write_all(&parts.concat()) }
    }

    /// The next reply, without its size.
    pub fn read_frame(&mut self) -> io::Result<Vec<u8>> {
        let mut size = [0; 4];
        self.read_exact(&mut size)?;
        let mut reply = vec![0; u32::from_be_bytes(size) as usize];
        self.read_exact(&mut reply)?;
        Ok(reply)
    }

    /// For options and for epoll.
    pub fn tcp(&self) -> &TcpStream {
        self.tcp.get_ref()
    }

    /// True without TLS.
    pub const fn is_plain(&self) -> bool {
        self.tls.is_none()
    }

    /// The same connection for another thread; only one of the two may read from now on.
    pub fn try_clone(&self) -> io::Result<Self> {
        Ok(Self::new(self.tcp().try_clone()?, self.tls.clone()))
    }

    /// Sends what is encrypted, as far as the socket takes it.
    pub fn try_flush(&mut self) -> io::Result<()> {
        self.flush().or_else(|e| if e.kind() == ErrorKind::WouldBlock { Ok(()) } else { Err(e) })
    }
}

/// Writes all parts to a blocking socket.
pub fn write_vectored(socket: impl std::os::fd::AsFd, parts: &[bytes::Bytes]) -> io::Result<()> {
    let mut slices: Vec<_> = parts.iter().map(|part| IoSlice::new(part)).collect();
    let mut rest = &mut slices[..];
    while !rest.is_empty() {
        let sent = nix::sys::uio::writev(&socket, &rest[..rest.len().min(libc::UIO_MAXIOV as usize)])?;
        IoSlice::advance_slices(&mut rest, sent);
    }
    Ok(())
}

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(tls) = &self.tls else { return self.tcp.get_mut().read(buffer) };
        loop {
            match lock(tls).reader().read(buffer) {
                Err(e) if e.kind() == ErrorKind::WouldBlock => {}
                read => return read,
            }
            let mut received = self.tcp.fill_buf()?;
            let mut session = lock(tls);
            let taken = session.read_tls(&mut received)?;
            self.tcp.consume(taken);
            session.process_new_packets().map_err(io::Error::other)?;
        }
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.flush()?;
        let Some(tls) = &self.tls else { return self.tcp.get_mut().write(bytes) };
        let taken = lock(tls).writer().write(bytes)?;
        self.try_flush().map(|()| taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        let Some(mut session) = self.tls.as_deref().map(lock) else { return Ok(()) };
        while session.wants_write() {
            session.write_tls(self.tcp.get_mut())?;
        }
        Ok(())
    }
}
