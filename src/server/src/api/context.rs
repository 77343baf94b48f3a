//! What a handler knows of the request beside its body.

use super::audit::{Denials, RecentCommit};
use super::data::produce_in_transaction::KnownOpen;
use super::throttle::Throttle;
use super::timeline::Marks;
use super::traffic::Traffic;
use crate::shard::fetch_session::ImplicitSession;
use crate::shard::replication::{FollowerPipeline, FollowerSession};
use crate::shard::usage::{Meter, Names};
use crate::shard::{Shard, ShardStats};
use corelog_base::logging::REQUEST;
use corelog_base::request_budget::MemoryAccount;
use corelog_base::state_budget::{Account, AccountId, StateKind, User};
use corelog_base::{BrokerId, ErrorCode, Now, Uuid};
use corelog_config::SecurityProtocol;
use corelog_protocol::{ApiKey, Message, Str};
use corelog_ring::runtime::ClientKey;
use corelog_security::Principal;
use corelog_security::sasl::Session;
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;

/// One request's surroundings. Kept with the request until it is answered.
pub struct RequestContext {
    /// The core that accepted the connection.
    pub shard: Rc<Shard>,
    /// The connection it came on.
    pub connection: Rc<ConnectionInfo>,
    /// Which API.
    pub api_key: ApiKey,
    /// Its version; inside the range the table serves.
    pub api_version: i16,
    /// `client.id` of the request header.
    pub client_id: Option<Str>,
    /// When the request was read.
    pub now: Now,
    /// What the authorizer refused, for the audit log.
    pub denials: Denials,
    /// This request's part of its connection's memory account.
    pub charged_bytes: Cell<usize>,
    /// For the metrics of the request's time.
    pub marks: Marks,
}

/// What stays the same for all requests of one connection.
pub struct ConnectionInfo {
    /// The name of the listener it arrived on (`PLAINTEXT`, `INTERNAL` ...): it decides which
    /// advertised endpoint the client is told.
    pub listener: Arc<str>,
    /// The client's address.
    pub peer: SocketAddr,
    /// The library's name and version, as ApiVersions told them.
    pub software: RefCell<Option<(String, String)>>,
    /// Counts the connection under its software while it is held.
    pub software_count: Cell<Option<Rc<()>>>,
    /// Who the client is; `User:ANONYMOUS` on a PLAINTEXT listener.
    pub principal: RefCell<Principal>,
    /// Keeps its user's account open. The id is a copy, because other cores write to the account.
    pub account: RefCell<Option<(AccountId, Arc<Account>)>>,
    /// The listener's security protocol.
    pub security_protocol: SecurityProtocol,
    /// Its authentication, on a listener with SASL.
    pub sasl: Option<Box<RefCell<Session>>>,
    /// What is done when it ends.
    pub ending: Ending,
    /// Whose partitions it reads and writes.
    pub traffic: Traffic,
    /// Counts its requests and bytes. `None` for a client without a socket.
    pub meter: Option<Rc<Meter>>,
    /// The fetch session of a follower.
    pub follower_session: Cell<Option<Box<FollowerSession>>>,
    /// Where further requests of that session go while one is being answered.
    pub follower_pipeline: RefCell<Option<Rc<FollowerPipeline>>>,
    /// What it remembers of a consumer that fetches without a session.
    pub implicit_session: Cell<Option<Box<ImplicitSession>>>,
    /// Where the transaction of its producer is open.
    pub transaction: KnownOpen,
    /// Set by a request that begins where those behind it have to wait for its answer.
    pub holds_up: Cell<bool>,
    /// Set by a produce that begins with a batch for a disk that is far behind.
    pub meets_backlog: Cell<bool>,
    /// A produce was told to look for another leader, which this broker's metadata may not name.
    pub needs_other_metadata: Cell<bool>,
    /// Its quotas, and its pause.
    pub throttle: Throttle,
    /// Tells offset resets from a consumer's commits, for the audit log.
    pub recent_commit: RecentCommit,
    /// On a controller: the log has said that this node's principal is missing in `super.users`.
    pub reported_as_no_super_user: Cell<bool>,
    /// The memory of its requests in progress and of its unsent responses.
    pub memory: MemoryAccount,
    /// A copy of the latest request's client id.
    pub client_id: RefCell<Str>,
    /// On a controller: this stands for the client of a broker, for one request.
    pub forwarded: Option<Forwarded>,
    /// A service of this node acts with the node's rights: no ACL or quota applies.
    pub is_node: bool,
}

/// What belongs to a request that came in an Envelope.
#[derive(Default)]
pub struct Forwarded {
    /// The client logged in with a delegation token.
    pub by_delegation_token: bool,
    /// The response has a NOT_CONTROLLER error.
    pub not_controller: Cell<bool>,
}

impl ConnectionInfo {
    /// A connection without a SASL session that has sent nothing yet.
    pub fn new(
        listener: Arc<str>,
        peer: SocketAddr,
        security_protocol: SecurityProtocol,
        principal: Principal,
    ) -> Self {
        Self {
            listener,
            peer,
            security_protocol,
            principal: RefCell::new(principal),
            software: RefCell::default(),
            software_count: Cell::default(),
            account: RefCell::default(),
            sasl: None,
            ending: Ending::default(),
            traffic: Traffic::default(),
            meter: None,
            follower_session: Cell::default(),
            follower_pipeline: RefCell::default(),
            implicit_session: Cell::default(),
            transaction: KnownOpen::default(),
            holds_up: Cell::default(),
            meets_backlog: Cell::default(),
            throttle: Throttle::default(),
            recent_commit: RecentCommit::default(),
            needs_other_metadata: Cell::default(),
            reported_as_no_super_user: Cell::default(),
            memory: MemoryAccount::default(),
            client_id: RefCell::default(),
            forwarded: None,
            is_node: false,
        }
    }

    /// Counts the connection under its software, if that is known.
    pub fn count_software(&self, stats: &ShardStats) {
        if let Some(software) = &*self.software.borrow() {
            self.software_count.set(stats.listeners.count_software(&self.listener, software));
        }
    }

    /// Tells the meter that the connection's user or client id has changed.
    pub(super) fn note_new_names(&self) {
        self.meter.iter().for_each(|meter| meter.needs_names.set(true));
    }

    /// The connection's meter. After the login, this also gives it the current user and client id.
    #[inline]
    pub fn named_meter(&self) -> Option<&Meter> {
        let meter = self.meter.as_deref()?;
        if meter.needs_names.get() && self.sasl.as_ref().is_none_or(|session| session.borrow().is_authenticated()) {
            let mut names = Names::new(self.principal.borrow().name(), &self.client_id.borrow());
            names.software =
                self.software.borrow().as_ref().map(|(name, version)| Names::cut(&format!("{name} {version}")));
            meter.name(names);
        }
        Some(meter)
    }

    /// Notes that the client has produced or fetched `bytes` of `topic`.
    #[inline]
    pub(super) fn note_topic(&self, topic: Uuid, bytes: u64) {
        self.meter.iter().for_each(|meter| meter.note_topic(topic, bytes));
    }

    /// `in_frame` in memory of its own, so that a waiting request does not keep its frame for the client id.
    pub(super) fn own_client_id(&self, in_frame: &Str) -> Str {
        let mut own = self.client_id.borrow_mut();
        if *own != *in_frame {
            *own = in_frame.copied();
            self.note_new_names();
        }
        own.clone()
    }
}

/// What is done when a connection ends, by a key of whoever wants it done.
#[derive(Default)]
pub struct Ending(RefCell<HashMap<u64, Box<dyn FnOnce()>>>);

impl Ending {
    /// Has `work` done under `key`, in place of what was to be done under it.
    pub fn add(&self, key: u64, work: impl FnOnce() + 'static) {
        self.0.borrow_mut().insert(key, Box::new(work));
    }

    /// True where nothing is to be done.
    pub fn is_empty(&self) -> bool {
        self.0.borrow().is_empty()
    }

    /// There is nothing to be done under `key`.
    pub fn forget(&self, key: u64) {
        self.0.borrow_mut().remove(&key);
    }
}

impl Drop for Ending {
    fn drop(&mut self) {
        self.0.get_mut().drain().for_each(|(_, work)| work());
    }
}

impl RequestContext {
    /// Counts the errors that an answer carries.
    pub fn count_errors<M: Message>(&self, response: &M) {
        response.errors(&mut |error| self.count_error(error));
    }

    fn count_error(&self, error: i16) {
        self.shard.stats.apis.failed(self.api_key, error);
        tracing::debug!(target: REQUEST, error = ErrorCode::from_wire(error).name(), "response has an error");
        if let Some(forwarded) = &self.connection.forwarded
            && error == ErrorCode::NotController.code()
        {
            forwarded.not_controller.set(true);
        }
    }

    /// This node's id, host and port as clients of this listener are told.
    pub fn own_endpoint(&self) -> Option<(BrokerId, Arc<str>, u16)> {
        let shared = &self.shard.shared;
        let endpoint = shared.endpoint(&self.connection.listener)?;
        Some((shared.identity.node_id, endpoint.host.clone(), endpoint.port))
    }

    /// Id, host, port and rack of each of `leaders` on this listener, for a response that names them (KIP-951).
    pub fn leader_endpoints<T>(&self, mut leaders: Vec<BrokerId>, make: fn(i32, Str, i32, Option<Str>) -> T) -> Vec<T> {
        if leaders.is_empty() {
            return Vec::new();
        }
        leaders.sort_unstable();
        leaders.dedup();
        let image = self.shard.image();
        let endpoints = image.live_brokers().filter(|broker| leaders.contains(&broker.id)).filter_map(|broker| {
            let endpoint = broker.endpoints.iter().find(|endpoint| endpoint.listener == self.connection.listener)?;
            Some(make(
                broker.id.0,
                (&*endpoint.host).into(),
                endpoint.port.into(),
                broker.rack.as_deref().map(Str::from),
            ))
        });
        endpoints.collect()
    }

    /// Who is charged for the state that this request creates.
    pub fn state_user(&self) -> User {
        let principal = self.connection.principal.borrow();
        match principal.is_anonymous() {
            true => User::Address(self.connection.peer.ip().to_canonical()),
            false => User::Principal(principal.to_shared()),
        }
    }

    /// The account of [`state_user`](Self::state_user), which is looked up once per connection.
    pub fn account_id(&self) -> Option<AccountId> {
        let mut known = self.connection.account.borrow_mut();
        if known.is_none() {
            let account = self.shard.shared.state_budget.of(StateKind::Producers).account(&self.state_user())?;
            *known = Some((account.id(), account));
        }
        known.as_ref().map(|(id, _)| *id)
    }

    /// Tells this connection from nearly all others, by its port and the end of its address.
    #[inline]
    pub fn client_key(&self) -> ClientKey {
        let address = match self.connection.peer.ip() {
            IpAddr::V4(ip) => ip.to_bits(),
            IpAddr::V6(ip) => ip.to_bits() as u32,
        };
        address << u16::BITS | u32::from(self.connection.peer.port())
    }

    /// The client's id or the empty string, as Kafka logs it.
    pub fn client_id(&self) -> &str {
        self.client_id.as_deref().unwrap_or("")
    }
}
