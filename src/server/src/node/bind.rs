//! Resolves listener addresses and binds each once without SO_REUSEPORT, so that a port in use fails startup instead of
//! being shared with another process.

use super::Failure;
use crate::network::BoundListener;
use crate::shard::Endpoint;
use corelog_config::ListenerConfig;
use corelog_ring::net::{self, Reservation};

/// Addresses held until all cores listen on them.
pub struct Held {
    /// The listeners, with their real ports.
    pub listeners: Vec<BoundListener>,
    _reservations: Vec<Reservation>,
}

/// Binds every listener; port 0 becomes the port the kernel chose.
pub fn bind(listeners: &[ListenerConfig]) -> Result<Held, Failure> {
    let mut bound = Vec::new();
    let mut reservations = Vec::new();
    for listener in listeners {
        let address = net::resolve(&listener.host, listener.port).map_err(|e| {
            let host = &listener.host;
            Failure(format!(
                "listeners={listener}: the name {host} cannot be resolved: {e}: add it to DNS or /etc/hosts, or \
                 listen on an IP address"
            ))
        })?;
        let reservation =
            net::reserve_beside(address, &reservations).map_err(|e| Failure(format!("listeners={listener}: {e}")))?;
        bound.push(BoundListener { name: listener.name.as_str().into(), address: reservation.address() });
        reservations.push(reservation);
    }
    Ok(Held { listeners: bound, _reservations: reservations })
}

/// What clients are told: the advertised endpoints, with the real port where 0 was asked for.
pub fn endpoints(advertised: &[ListenerConfig], bound: &[BoundListener]) -> Vec<Endpoint> {
    let real_port = |name: &str| bound.iter().find(|b| &*b.name == name).map_or(0, |b| b.address.port());
    advertised
        .iter()
        .map(|a| Endpoint {
            listener: a.name.as_str().into(),
            host: a.host.as_str().into(),
            port: if a.port == 0 { real_port(&a.name) } else { a.port },
        })
        .collect()
}
