//! A connection on its way from one core to another: between two requests, with nothing in flight.

use crate::api::ConnectionInfo;
use crate::api::Traffic;
use crate::shard::fetch_session::Session;
use crate::shard::placement::affinity::CoreAffinity;
use crate::shard::security::connection_limits::Permit;
use crate::shard::usage::MeterState;
use crate::shard::{Shard, ShardIndex};
use corelog_base::Uuid;
use corelog_config::SecurityProtocol;
use corelog_ring::mailbox::{self, Receiver, Sender};
use corelog_security::transport::DetachedTransport;
use corelog_security::{Principal, sasl};
use std::cell::RefCell;
use std::net::SocketAddr;
use std::sync::Arc;

/// What travels.
pub struct Moved {
    pub(super) detached: DetachedTransport,
    pub(super) stay: CoreAffinity,
    pub(super) permit: Permit,
    listener: Arc<str>,
    peer: SocketAddr,
    software: Option<(String, String)>,
    incarnation_id: Uuid,
    principal: Principal,
    security_protocol: SecurityProtocol,
    sasl: Option<sasl::Session>,
    session: Option<(i32, Session)>,
    meter: Option<MeterState>,
}

/// One core's end: where connections arrive, and the way to all cores.
pub struct Ways {
    pub(super) arrivals: Receiver<Moved>,
    pub(super) to: Arc<[Sender<Moved>]>,
}

impl Ways {
    /// One for each of `cores`, in their order.
    pub fn among(cores: usize) -> Vec<Self> {
        let (to, arrivals): (Vec<_>, Vec<_>) = (0..cores).map(|_| mailbox::channel()).unzip();
        let to: Arc<[_]> = to.into();
        arrivals.into_iter().map(|arrivals| Self { arrivals, to: to.clone() }).collect()
    }
}

impl Moved {
    /// `info`'s connection leaves `shard`, and its fetch session with it.
    pub fn leaving(
        shard: &Shard,
        info: &ConnectionInfo,
        detached: DetachedTransport,
        stay: CoreAffinity,
        permit: Permit,
    ) -> Self {
        let session = info.traffic.session();
        let session = session.and_then(|id| Some((id, shard.fetch_sessions.borrow_mut().take(id)?)));
        Self {
            detached,
            stay,
            permit,
            listener: info.listener.clone(),
            peer: info.peer,
            software: info.software.borrow().clone(),
            incarnation_id: info.throttle.incarnation_id.get(),
            principal: info.principal.borrow().clone(),
            security_protocol: info.security_protocol,
            sasl: info.sasl.as_ref().map(|own| own.replace_with(|own| sasl::Session::new(own.listener.clone()))),
            session,
            meter: info.meter.as_ref().and_then(|meter| meter.detach()),
        }
    }

    /// What its requests are told of it on `shard`, where it arrives.
    pub fn arrive(self, shard: &Shard) -> (DetachedTransport, ConnectionInfo, CoreAffinity, Permit) {
        // Where the id is taken the client is told so at its next fetch and opens another.
        let put = |(id, session)| shard.fetch_sessions.borrow_mut().put(id, session).then_some(id);
        let session = self.session.and_then(put);
        let info = ConnectionInfo {
            software: RefCell::new(self.software),
            sasl: self.sasl.map(|session| Box::new(session.into())),
            traffic: Traffic::arrived(session),
            meter: self.meter.map(|state| shard.meters.add(state)),
            ..ConnectionInfo::new(self.listener, self.peer, self.security_protocol, self.principal)
        };
        info.throttle.incarnation_id.set(self.incarnation_id);
        (self.detached, info, self.stay, self.permit)
    }
}

/// Sends a connection to core `to`. Where that has left, the broker stops: the connection ends.
pub fn send(ways: &[Sender<Moved>], to: ShardIndex, moved: Moved) {
    if let Some(way) = ways.get(to.0) {
        drop(way.send(moved));
    }
}
