//! A running cluster that `corelog profile` has saved.

use crate::socket;
use corelog::profile::{ADMIN_SERVERS, BOOTSTRAP_SERVERS, Profiles, Properties};
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// How to reach the cluster.
#[derive(Clone)]
pub struct Profile {
    /// The first bootstrap server that accepts a connection.
    pub address: SocketAddr,
    /// Where its nodes serve `/metrics`.
    pub admin_servers: Vec<String>,
    /// Without the bootstrap servers, so that each broker's certificate has to name that broker.
    pub properties: Properties,
}

impl Profile {
    pub fn load(name: &str) -> io::Result<Self> {
        let profiles = Profiles::of_user().ok_or_else(|| io::Error::other("profiles need a home directory"))?;
        let mut properties = profiles.load(name).map_err(io::Error::other)?.properties;
        let mut take_list = |key| {
            let list = properties.remove(key).unwrap_or_default();
            Vec::from_iter(list.split(',').map(str::trim).filter(|it| !it.is_empty()).map(str::to_owned))
        };
        let (servers, admin_servers) = (take_list(BOOTSTRAP_SERVERS), take_list(ADMIN_SERVERS));
        let mut addresses = servers.iter().filter_map(|server| socket::host_and_port(server).ok());
        let address = addresses.find(|address| TcpStream::connect_timeout(address, CONNECT_TIMEOUT).is_ok());
        let unreachable = || io::Error::other(format!("none of its {BOOTSTRAP_SERVERS} answers: {servers:?}"));
        Ok(Self { address: address.ok_or_else(unreachable)?, admin_servers, properties })
    }
}

/// The properties may hold passwords.
impl std::fmt::Debug for Profile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Profile({})", self.address)
    }
}
