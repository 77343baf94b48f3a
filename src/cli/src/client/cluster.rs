//! All brokers of a cluster: who is there, who leads, who coordinates, and trying again.

mod controllers;

use super::ask::Ask;
use super::connection::Connection;
use super::error::ClientError;
use super::mismatch;
use super::options::{Endpoint, Options};
use corelog_base::{ErrorCode, Instant};
use corelog_protocol::messages::metadata_request::MetadataRequestTopic;
use corelog_protocol::messages::{FindCoordinatorRequest, MetadataRequest, MetadataResponse};
use corelog_ring::clock;
use corelog_ring::plain::{stopped, wait, wait_for_sockets};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::io::{self, Write};
use std::time::Duration;

/// How long the first of several addresses may take to answer before the next is tried.
const FIRST_SHARE: Duration = Duration::from_secs(1);
/// Trouble that was away for so long is told anew.
const TOLD_ANEW_AFTER: Duration = Duration::from_secs(30);
/// A coordinator loads, a leader is elected or a closed connection is opened anew within this time: nobody needs to know.
const PASSES_WITHIN: Duration = Duration::from_secs(10);

/// What a coordinator coordinates (`FindCoordinatorRequest.CoordinatorType`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum Coordinates {
    /// Groups.
    Group = 0,
    /// Transactions.
    Transaction = 1,
}

/// Which broker to ask.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum At {
    /// Any that answers.
    Any,
    /// The active controller, or a broker that passes the request on to it.
    Controller,
    /// The one with this id.
    Broker(i32),
}

/// Something that went wrong and may pass.
#[derive(Clone, Copy, Debug)]
struct Trouble {
    since: Instant,
    last: Instant,
    told: bool,
}

/// The connections to a cluster, opened as they are needed. One request at a time is under way on them: who keeps
/// requests in flight has connections of its own, by [`Cluster::connect`].
#[derive(Debug)]
pub struct Cluster {
    options: Options,
    /// The nodes are the controllers (KIP-919); `brokers` then lists them.
    of_controllers: bool,
    brokers: BTreeMap<i32, Endpoint>,
    controller: Option<i32>,
    connections: HashMap<i32, Connection>,
    /// To a bootstrap server, whose id is not known.
    first: Option<Connection>,
    /// Those that did not answer when last asked: others are tried before them.
    silent: HashSet<Endpoint>,
    /// The end of the call under way.
    until: Option<Instant>,
    /// The end of all calls.
    limit: Option<Instant>,
    /// What goes wrong now and then, by the words for it.
    trouble: HashMap<String, Trouble>,
    /// Signals end waiting for answers.
    ends_with_signals: bool,
}

impl Cluster {
    /// Nothing is connected yet.
    pub fn new(options: Options) -> Self {
        Self {
            options,
            of_controllers: false,
            brokers: BTreeMap::new(),
            controller: None,
            connections: HashMap::new(),
            first: None,
            silent: HashSet::new(),
            until: None,
            limit: None,
            trouble: HashMap::new(),
            ends_with_signals: false,
        }
    }

    /// What holds for the connections.
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// The brokers known, by id.
    pub fn brokers(&self) -> &BTreeMap<i32, Endpoint> {
        &self.brokers
    }

    /// Makes a call, again and again while its error passes by itself, until `default.api.timeout.ms` is over.
    ///
    /// # Errors
    /// One that stays; `Timeout` with the last one's words.
    pub fn call<T>(&mut self, attempt: impl FnMut(&mut Self) -> Result<T, ClientError>) -> Result<T, ClientError> {
        let until = clock::mono().plus(self.options.api_timeout);
        let outer = self.until.replace(self.limit.map_or(until, |limit| until.min(limit)));
        let done = self.call_until(attempt);
        self.until = outer;
        done
    }

    fn call_until<T>(
        &mut self,
        mut attempt: impl FnMut(&mut Self) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        loop {
            match attempt(self) {
                Err(error) if error.is_retriable() => {
                    let next = clock::mono().plus(self.options.retry_backoff);
                    if self.until.is_some_and(|until| next >= until) {
                        let ms = self.options.api_timeout.as_millis();
                        return Err(ClientError::Timeout(format!("Timed out after {ms} ms: {error}")));
                    }
                    if let ClientError::Network(why) = &error {
                        // Not the time that is left: a text that changes would be printed again each second.
                        let seconds = self.options.api_timeout.as_secs_f32().ceil();
                        self.warn(&format!("{why}; retrying for up to {seconds} s"));
                    }
                    self.forget(&error);
                    let signaled = match self.ends_with_signals {
                        true => wait(std::iter::empty(), None, next).is_ok_and(|woken| woken.stop),
                        false => wait_for_sockets(std::iter::empty(), next).is_err(),
                    };
                    if signaled {
                        return Err(ClientError::Interrupted);
                    }
                }
                done => return done,
            }
        }
    }

    /// No answer is waited for any longer than until then, whatever the timeouts say.
    pub fn limit(&mut self, until: Option<Instant>) {
        self.limit = until;
    }

    /// Tells the user of trouble that may pass, on standard error; once, while it lasts.
    pub fn warn(&mut self, why: &str) {
        self.warn_after(Duration::ZERO, why);
    }

    /// Tells why something is tried again, where that is worth a line.
    pub fn retrying(&mut self, error: &ClientError) {
        let after = match error {
            ClientError::Broker(..) | ClientError::Disconnected(_) => PASSES_WITHIN,
            _ => Duration::ZERO,
        };
        self.warn_after(after, &format!("{error}; retrying"));
    }

    fn warn_after(&mut self, after: Duration, why: &str) {
        let now = clock::mono();
        self.trouble.retain(|_, trouble| now.since(trouble.last) < TOLD_ANEW_AFTER);
        let first = Trouble { since: now, last: now, told: false };
        let trouble = self.trouble.entry(why.to_owned()).or_insert(first);
        trouble.last = now;
        if !trouble.told && now.since(trouble.since) >= after {
            trouble.told = true;
            // Nobody is left to be told when standard error is gone.
            let _ = writeln!(io::stderr(), "WARN {why}");
        }
    }

    /// What an error has shown to be outdated.
    fn forget(&mut self, error: &ClientError) {
        // A controller that lost the leadership reports it with several different codes.
        if self.of_controllers
            || matches!(
                error,
                ClientError::Network(_)
                    | ClientError::Disconnected(_)
                    | ClientError::Broker(ErrorCode::NotController, _)
            )
        {
            self.controller = None;
        }
    }

    /// When an answer must have come: the request's time, within the call's.
    pub(super) fn answer_by(&self) -> Instant {
        let usual = clock::mono().plus(self.options.request_timeout);
        [self.until, self.limit].into_iter().flatten().fold(usual, Instant::min)
    }

    /// Asks with more time for an answer than usual: for requests that wait for other clients.
    ///
    /// # Errors
    /// Of what is asked.
    pub fn patiently<T>(
        &mut self,
        longer: Duration,
        asked: impl FnOnce(&mut Self) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let usual = (self.until.take(), self.options.request_timeout);
        self.options.request_timeout += longer;
        let answer = asked(self);
        (self.until, self.options.request_timeout) = usual;
        answer
    }

    /// Whether a signal ends waiting for an answer: right while reading on and on, wrong for goodbyes.
    pub fn end_with_signals(&mut self, ends: bool) {
        self.ends_with_signals = ends;
    }

    /// Asks a broker once.
    ///
    /// # Errors
    /// As of the connection, which is given up when it broke.
    pub fn ask<Q: Ask>(&mut self, at: At, request: &Q) -> Result<Q::Answer, ClientError> {
        let until = self.answer_by();
        let id = match at {
            At::Any if !self.of_controllers || controllers::served_by_standby::<Q>() => self.any(until)?,
            At::Any | At::Controller => Some(self.controller()?),
            At::Broker(id) => Some(id),
        };
        let or_signal = self.ends_with_signals;
        let connection = self.connection(id, until)?;
        connection.end_with_signals(or_signal);
        let asked = connection.ask(request, until);
        // An answer that comes late goes with the connection.
        use ClientError as E;
        if let Err(E::Network(_) | E::Disconnected(_) | E::Malformed(_) | E::Interrupted) = &asked {
            let endpoint = connection.endpoint().clone();
            let may_need_login = matches!(asked, Err(E::Disconnected(_))) && connection.may_need_login();
            if matches!(asked, Err(E::Network(_) | E::Disconnected(_))) {
                self.silent.insert(endpoint.clone());
            }
            match id {
                Some(id) => drop(self.connections.remove(&id)),
                None => self.first = None,
            }
            if may_need_login && let Some(error) = mismatch::listener_with_sasl(&endpoint, &self.options, until) {
                return Err(error);
            }
        }
        asked
    }

    /// Makes a call of one request: see [`Self::call`]. Only for answers that hold their errors inside.
    ///
    /// # Errors
    /// As of `call`.
    pub fn ask_until_answered<Q: Ask>(&mut self, at: At, request: &Q) -> Result<Q::Answer, ClientError> {
        self.call(|cluster| cluster.ask(at, request))
    }

    /// Asks the brokers with these ids at the same time, each once. The outcomes are in their order.
    pub fn ask_brokers<Q: Ask>(&self, ids: &[i32], request: &Q) -> Vec<Result<Q::Answer, ClientError>> {
        let send = |id: &i32| {
            let mut connection = self.connect(*id, self.answer_by())?;
            connection.send(request, self.answer_by()).map(|sent| (connection, sent))
        };
        let sent = Vec::from_iter(ids.iter().map(send));
        sent.into_iter()
            .map(|it| it.and_then(|(mut connection, sent)| connection.answer_to(&sent, request, self.answer_by())))
            .collect()
    }

    /// A broker that is connected, or the bootstrap connection (`None`).
    fn any(&mut self, until: Instant) -> Result<Option<i32>, ClientError> {
        self.drop_closed();
        if self.first.is_none() {
            if let Some(id) = self.connections.keys().next() {
                return Ok(Some(*id));
            }
            self.first = Some(self.open_any(until).map_err(|error| self.with_controller_advice(error))?);
        }
        Ok(None)
    }

    /// Brokers close connections after an idle time.
    fn drop_closed(&mut self) {
        self.connections.retain(|_, connection| connection.is_open());
        if !self.first.as_mut().is_some_and(Connection::is_open) {
            self.first = None;
        }
    }

    /// Connects to the first broker that answers. Each address has a second at first, then more and more, so that one
    /// that hangs does not use up the time of the others.
    fn open_any(&mut self, until: Instant) -> Result<Connection, ClientError> {
        let mut known: Vec<Endpoint> = Vec::new();
        for endpoint in self.brokers.values().chain(&self.options.bootstrap) {
            if !known.contains(endpoint) {
                known.push(endpoint.clone());
            }
        }
        known.sort_by_key(|endpoint| self.silent.contains(endpoint));
        let mut share = FIRST_SHARE;
        loop {
            let mut failed = ClientError::Config("no bootstrap server is given".into());
            let mut hung = false;
            let mut refused = None;
            for endpoint in &known {
                let by = if known.len() == 1 { until } else { until.min(clock::mono().plus(share)) };
                match Connection::open(endpoint, &self.options, by, self.ends_with_signals) {
                    Ok(connection) => {
                        self.silent.remove(endpoint);
                        return Ok(connection);
                    }
                    Err(error @ (ClientError::Tls(_) | ClientError::Sasl(_))) => refused = Some(error),
                    Err(error) => {
                        hung |= clock::mono() >= by;
                        self.silent.insert(endpoint.clone());
                        failed = error;
                    }
                }
            }
            if refused.is_some() || !hung || clock::mono() >= until || stopped() {
                return Err(refused.unwrap_or(failed));
            }
            share *= 3;
        }
    }

    fn controller(&mut self) -> Result<i32, ClientError> {
        if self.controller.is_none() {
            self.metadata_or_create(Some(&[]), true)?;
        }
        let unknown = || ClientError::Network("the cluster currently has no active controller".into());
        self.controller.ok_or_else(unknown)
    }

    /// The open connection to a broker; `None` is the bootstrap server.
    ///
    /// # Errors
    /// Of opening it; `Network` for a broker that is not known (any more).
    pub(super) fn connection(&mut self, id: Option<i32>, until: Instant) -> Result<&mut Connection, ClientError> {
        let Some(id) = id else {
            return self.first.as_mut().ok_or_else(|| ClientError::Network("no bootstrap connection".into()));
        };
        self.drop_closed();
        if !self.connections.contains_key(&id) {
            let endpoint = self.listens_on(id)?.clone();
            let opened = match self.first.take() {
                // The bootstrap server has a name now.
                Some(first) if *first.endpoint() == endpoint => first,
                other => {
                    self.first = other;
                    Connection::open(&endpoint, &self.options, until, self.ends_with_signals)?
                }
            };
            self.connections.insert(id, opened);
        }
        self.connections.get_mut(&id).ok_or_else(|| ClientError::Network(format!("no connection to broker {id}")))
    }

    /// Where a broker listens.
    ///
    /// # Errors
    /// `Network` for a broker that is not known (any more).
    pub fn listens_on(&self, id: i32) -> Result<&Endpoint, ClientError> {
        let unknown = || ClientError::Network(format!("broker {id} is not in the cluster's current metadata"));
        self.brokers.get(&id).ok_or_else(unknown)
    }

    /// A connection to a broker for the caller alone, who may keep requests in flight on it.
    ///
    /// # Errors
    /// Of opening it; `Network` for a broker that is not known (any more).
    pub fn connect(&self, id: i32, until: Instant) -> Result<Connection, ClientError> {
        Connection::open(self.listens_on(id)?, &self.options, until, self.ends_with_signals)
    }

    /// Metadata of some topics, or of all; nothing is created by asking.
    ///
    /// # Errors
    /// Of the request itself; those of single topics stand in the answer.
    pub fn metadata(&mut self, topics: Option<&[&str]>) -> Result<MetadataResponse, ClientError> {
        self.metadata_or_create(topics, false)
    }

    /// As [`Self::metadata`]; topics that are not there may be created where the broker's `auto.create.topics.enable`
    /// says so.
    ///
    /// # Errors
    /// As of `metadata`.
    pub fn metadata_or_create(
        &mut self,
        topics: Option<&[&str]>,
        may_create: bool,
    ) -> Result<MetadataResponse, ClientError> {
        if self.of_controllers {
            return self.controller_metadata(topics);
        }
        let topic = |name: &&str| MetadataRequestTopic { name: Some((*name).into()), ..Default::default() };
        let request = MetadataRequest {
            topics: topics.map(|names| names.iter().map(topic).collect()),
            allow_auto_topic_creation: may_create,
            ..MetadataRequest::default()
        };
        let answer = self.ask(At::Any, &request)?;
        ClientError::check(answer.error_code, None)?;
        self.learn(&answer);
        Ok(answer)
    }

    /// Keeps what an answer says of the brokers.
    fn learn(&mut self, answer: &MetadataResponse) {
        self.controller = (answer.controller_id >= 0).then_some(answer.controller_id);
        self.brokers.clear();
        for broker in &answer.brokers {
            self.learn_broker(broker.node_id, &broker.host, broker.port);
        }
        let brokers = &self.brokers;
        self.connections.retain(|id, connection| brokers.get(id).is_none_or(|at| at == connection.endpoint()));
    }

    fn learn_broker(&mut self, id: i32, host: &str, port: i32) {
        if let Ok(port) = u16::try_from(port) {
            self.brokers.insert(id, Endpoint { host: host.to_owned(), port });
        }
    }

    /// The id of a key's coordinator, whose endpoint is known afterwards.
    ///
    /// # Errors
    /// Also while there is none yet.
    pub fn coordinator(&mut self, coordinates: Coordinates, key: &str) -> Result<i32, ClientError> {
        let request = FindCoordinatorRequest {
            key_type: coordinates as i8,
            coordinator_keys: vec![key.into()],
            ..FindCoordinatorRequest::default()
        };
        let answer = self.ask(At::Any, &request)?;
        let none = || ClientError::Malformed("FindCoordinator was answered without a coordinator".into());
        let found = answer.coordinators.first().ok_or_else(none)?;
        ClientError::check(found.error_code, found.error_message.as_deref())?;
        self.learn_broker(found.node_id, &found.host, found.port);
        Ok(found.node_id)
    }

    /// Makes a call of one request to a key's coordinator; `settle` says which error of the answer counts, and the
    /// coordinator is looked for anew when it passes.
    ///
    /// # Errors
    /// As of [`Self::call`].
    pub fn ask_coordinator<Q: Ask>(
        &mut self,
        coordinates: Coordinates,
        key: &str,
        request: &Q,
        settle: impl Fn(&Q::Answer) -> Result<(), ClientError>,
    ) -> Result<Q::Answer, ClientError> {
        self.call(|cluster| {
            let id = cluster.coordinator(coordinates, key)?;
            let answer = cluster.ask(At::Broker(id), request)?;
            settle(&answer).map(|()| answer)
        })
    }
}
