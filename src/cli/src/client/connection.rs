//! One broker: versions agreed by ApiVersions (KIP-511), requests in flight, and each answer for its own request.

use super::ask::Ask;
use super::error::ClientError;
use super::options::{Endpoint, Options};
use super::transport::{Transport, advice};
use super::{mismatch, sasl};
use bytes::{Buf, Bytes, BytesMut};
use corelog_base::{ErrorCode, Instant};
use corelog_protocol::messages::api_versions_response::ApiVersionsResponse;
use corelog_protocol::messages::{ApiVersionsRequest, RequestHeader, ResponseHeader, SaslHandshakeRequest};
use corelog_protocol::{ApiKey, Decoder, Encoder, Message, Part, Str};
use corelog_ring::clock;
use corelog_ring::plain::{Socket, wait, wait_for_sockets};
use corelog_security::sasl_client::Login;
use std::collections::{HashMap, VecDeque};
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

/// The largest answer taken: a fetch of `fetch.max.bytes` with one large batch fits many times.
const ANSWER_MAX: usize = 512 << 20;
const READ_BYTES: usize = 64 << 10;

/// A connection to one broker. It belongs to one user; when that gives a request up, it drops the connection.
#[derive(Debug)]
pub struct Connection {
    transport: Transport,
    login: Option<Arc<Login>>,
    /// The first request after this time is preceded by a new login.
    reauthenticate_at: Option<Instant>,
    /// True once the broker has answered anything but ApiVersions.
    is_admitted: bool,
    endpoint: Endpoint,
    client_id: Str,
    /// Lowest and highest version of each API key the broker serves.
    versions: HashMap<i16, (i16, i16)>,
    /// What the broker said of itself.
    said: ApiVersionsResponse,
    next_id: i32,
    received: BytesMut,
    /// When bytes last came.
    heard: Instant,
    /// The requests without an answer, in the order of sending.
    unanswered: VecDeque<Unanswered>,
    /// Answers that were not taken yet, by correlation id.
    arrived: HashMap<i32, Answer>,
    ends_with_signals: bool,
}

/// A request that was sent. Its answer can be received with this alone.
#[derive(Debug)]
pub struct Sent<Q> {
    id: i32,
    request: PhantomData<fn(&Q)>,
}

#[derive(Debug)]
struct Unanswered {
    id: i32,
    key: i16,
    version: i16,
}

#[derive(Debug)]
struct Answer {
    decoder: Decoder,
    version: i16,
}

impl Connection {
    /// Connects, asks which versions there are, authenticates. `or_signal`: also a signal ends waiting for answers.
    ///
    /// # Errors
    /// As said of the network, or a broker that speaks nothing we know.
    pub fn open(endpoint: &Endpoint, options: &Options, until: Instant, or_signal: bool) -> Result<Self, ClientError> {
        let within = until.since(clock::mono()).min(Duration::from_secs(10));
        let socket = Socket::connect(&endpoint.host, endpoint.port, within)
            .map_err(|e| ClientError::Network(format!("no connection to {endpoint}: {e}")))?;
        let mut connection = Self {
            transport: Transport::new(socket, &endpoint.host, options.tls.as_ref()).map_err(ClientError::Tls)?,
            login: options.sasl.clone(),
            reauthenticate_at: None,
            is_admitted: false,
            endpoint: endpoint.clone(),
            client_id: options.client_id.as_str().into(),
            versions: HashMap::new(),
            said: ApiVersionsResponse::default(),
            next_id: 0,
            received: BytesMut::new(),
            heard: clock::mono(),
            unanswered: VecDeque::new(),
            arrived: HashMap::new(),
            ends_with_signals: or_signal,
        };
        match connection.agree(until).and_then(|()| connection.authenticate(until)) {
            Ok(()) => Ok(connection),
            Err(ClientError::Disconnected(why)) if connection.transport.is_handshaking() => {
                let closed = ClientError::Network(format!("{why} during the TLS handshake"));
                Err(mismatch::listener_without_tls(endpoint, options, until).unwrap_or(closed))
            }
            // It was never of use: no idle connection that the broker has tidied away.
            Err(ClientError::Disconnected(why)) => Err(ClientError::Network(why)),
            Err(error) => Err(error),
        }
    }

    fn authenticate(&mut self, until: Instant) -> Result<(), ClientError> {
        if let Some(login) = self.login.clone() {
            self.reauthenticate_at = sasl::authenticate(self, &login, until)?;
        }
        Ok(())
    }

    /// Logs in again before the session ends (KIP-368). Answers that arrive meanwhile are kept for their requests.
    fn reauthenticate_if_due(&mut self, until: Instant) -> Result<(), ClientError> {
        if self.reauthenticate_at.take_if(|at| clock::mono() >= *at).is_none() {
            return Ok(());
        }
        self.authenticate(until).map_err(|error| match error {
            // Brokers also refuse logins that follow each other too closely. A new connection shows whether the
            // credentials are at fault.
            ClientError::Sasl(_) => {
                ClientError::Disconnected(format!("{} refused to renew the session", self.endpoint))
            }
            other => other,
        })
    }

    /// True while nothing rules out that the listener waits for a login which this client does not make.
    pub(super) fn may_need_login(&self) -> bool {
        self.login.is_none() && !self.is_admitted && self.version::<SaslHandshakeRequest>().is_ok()
    }

    /// ApiVersions in our newest version; a broker that does not know it names its own.
    fn agree(&mut self, until: Instant) -> Result<(), ClientError> {
        let request = ApiVersionsRequest {
            client_software_name: "corelog-tools".into(),
            client_software_version: env!("CARGO_PKG_VERSION").into(),
            ..Default::default()
        };
        let sent = self.send_as(&request, *ApiVersionsRequest::VERSIONS.end(), until)?;
        let mut answer = self.wait_for(sent.id, until)?;
        // A refusal has the form of version 0.
        let refused = {
            let mut peek = answer.decoder.clone();
            peek.i16()? == ErrorCode::UnsupportedVersion.code()
        };
        let mut said = match refused {
            true => ApiVersionsResponse::decode(&mut answer.decoder, 0)?,
            false => ApiVersionsResponse::decode(&mut answer.decoder, answer.version)?,
        };
        if refused {
            let own = said.api_keys.iter().find(|api| api.api_key == ApiVersionsRequest::KEY);
            let version = own.map_or(0, |api| api.max_version).min(*ApiVersionsRequest::VERSIONS.end());
            let sent = self.send_as(&request, version, until)?;
            said = self.wait_for(sent.id, until)?.read(&request)?;
        }
        ClientError::check(said.error_code, None)?;
        self.versions = said.api_keys.iter().map(|api| (api.api_key, (api.min_version, api.max_version))).collect();
        self.said = said;
        Ok(())
    }

    /// Where it goes to.
    pub fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// What the broker said of its versions and features.
    pub fn api_versions(&self) -> &ApiVersionsResponse {
        &self.said
    }

    /// The socket, to wait for with others.
    pub fn socket(&self) -> &Socket {
        self.transport.socket()
    }

    /// When bytes last came: a broker that is sending a long answer is not silent.
    pub fn heard(&self) -> Instant {
        self.heard
    }

    /// False when the broker has closed the connection, as it does after `connections.max.idle.ms`.
    pub fn is_open(&mut self) -> bool {
        self.take_in().is_ok()
    }

    /// The newest version of a request both sides know.
    ///
    /// # Errors
    /// There is none.
    pub fn version<Q: Ask>(&self) -> Result<i16, ClientError> {
        let name = constant(ApiKey::from_i16(Q::KEY).map_or(Q::NAME, ApiKey::name));
        let (low, high) = *self
            .versions
            .get(&Q::KEY)
            .ok_or_else(|| ClientError::Unsupported(format!("The node does not support {name}")))?;
        let version = high.min(*Q::VERSIONS.end()).min(Q::UPTO);
        if version < low.max(*Q::VERSIONS.start()) {
            return Err(ClientError::Unsupported(format!(
                "The node does not support {name} with version in range [{},{}]. The supported range is [{low},{high}].",
                Q::VERSIONS.start(),
                Q::UPTO.min(*Q::VERSIONS.end())
            )));
        }
        Ok(version)
    }

    /// Sends a request; its answer is received later, with what this returns.
    ///
    /// # Errors
    /// No common version, or of the network.
    pub fn send<Q: Ask>(&mut self, request: &Q, until: Instant) -> Result<Sent<Q>, ClientError> {
        let version = self.version::<Q>()?;
        self.send_as(request, version, until)
    }

    fn send_as<Q: Ask>(&mut self, request: &Q, version: i16, until: Instant) -> Result<Sent<Q>, ClientError> {
        self.write(request, version, until)?;
        self.unanswered.push_back(Unanswered { id: self.next_id, key: Q::KEY, version });
        Ok(Sent { id: self.next_id, request: PhantomData })
    }

    /// Sends a request that is not answered: a produce request with `acks=0`.
    ///
    /// # Errors
    /// As of [`Self::send`].
    pub fn send_unanswered<Q: Ask>(&mut self, request: &Q, until: Instant) -> Result<(), ClientError> {
        let version = self.version::<Q>()?;
        self.write(request, version, until)
    }

    fn write<Q: Ask>(&mut self, request: &Q, version: i16, until: Instant) -> Result<(), ClientError> {
        self.reauthenticate_if_due(until)?;
        let fitted = request.fitted(version);
        let request = fitted.as_ref().unwrap_or(request);
        self.next_id = self.next_id.wrapping_add(1) & i32::MAX;
        let header = RequestHeader {
            request_api_key: Q::KEY,
            request_api_version: version,
            correlation_id: self.next_id,
            client_id: Some(self.client_id.clone()),
        };
        let header_version = if version >= Q::FLEXIBLE { 2 } else { 1 };
        let size = header.size(header_version)? + request.size(version)?;
        let mut encoder = Encoder::with_capacity(size);
        header.encode(&mut encoder, header_version)?;
        request.encode(&mut encoder, version)?;
        let mut frame = BytesMut::with_capacity(4 + size);
        let length = u32::try_from(size).map_err(|_| ClientError::Config("the request is larger than 4 GiB".into()))?;
        frame.extend_from_slice(&length.to_be_bytes());
        for part in encoder.finish() {
            match part {
                Part::Bytes(bytes) => frame.extend_from_slice(&bytes),
                Part::Gap(_) => return Err(ClientError::Config("a request with a gap".into())),
            }
        }
        self.transport.write_all(&frame, until).map_err(|e| self.broken(&e))
    }

    /// The answer of a request, if it has arrived.
    ///
    /// # Errors
    /// Of the network, or an answer that cannot be read.
    pub fn receive<Q: Ask>(&mut self, sent: &Sent<Q>, request: &Q) -> Result<Option<Q::Answer>, ClientError> {
        if !self.arrived.contains_key(&sent.id) {
            // What came before the broker closed is taken still.
            let taken = self.take_in();
            if !self.arrived.contains_key(&sent.id) {
                return taken.map(|()| None);
            }
        }
        self.arrived.remove(&sent.id).map(|answer| answer.read(request)).transpose()
    }

    /// Whether a signal ends waiting for an answer.
    pub fn end_with_signals(&mut self, ends: bool) {
        self.ends_with_signals = ends;
    }

    /// Sends a request and waits for its answer.
    ///
    /// # Errors
    /// As of sending and receiving; `Network` also when the answer did not come until then. The connection is of no
    /// use after an error of the network or a signal.
    pub fn ask<Q: Ask>(&mut self, request: &Q, until: Instant) -> Result<Q::Answer, ClientError> {
        let sent = self.send(request, until)?;
        self.answer_to(&sent, request, until)
    }

    /// Waits for the answer to a request that was sent.
    ///
    /// # Errors
    /// As of [`Self::ask`].
    pub fn answer_to<Q: Ask>(&mut self, sent: &Sent<Q>, request: &Q, until: Instant) -> Result<Q::Answer, ClientError> {
        self.wait_for(sent.id, until)?.read(request)
    }

    fn wait_for(&mut self, id: i32, until: Instant) -> Result<Answer, ClientError> {
        loop {
            let taken = self.take_in();
            if let Some(answer) = self.arrived.remove(&id) {
                return Ok(answer);
            }
            taken?;
            if clock::mono() >= until {
                return Err(ClientError::Network(format!("{} did not answer in time", self.endpoint)));
            }
            let socket = std::iter::once(self.socket());
            match self.ends_with_signals {
                false => wait_for_sockets(socket, until).map_err(|e| self.broken(&e))?,
                true if wait(socket, None, until).map_err(|e| self.broken(&e))?.stop => {
                    return Err(ClientError::Interrupted);
                }
                true => {}
            }
        }
    }

    /// Takes in all answers that have come.
    fn take_in(&mut self) -> Result<(), ClientError> {
        loop {
            while let Some(frame) = self.frame()? {
                self.assign(frame)?;
            }
            if !self.fill()? {
                return Ok(());
            }
        }
    }

    /// Takes a whole frame out of what was received.
    fn frame(&mut self) -> Result<Option<Bytes>, ClientError> {
        let Some(length) = self.received.first_chunk::<4>() else { return Ok(None) };
        // The header of a TLS alert.
        if self.versions.is_empty() && length.starts_with(&[21, 3]) {
            return Err(ClientError::Tls(format!(
                "{} is a TLS listener: set security.protocol=SSL or SASL_SSL in --command-config",
                self.endpoint
            )));
        }
        let length = usize::try_from(i32::from_be_bytes(*length)).unwrap_or(usize::MAX);
        if length > ANSWER_MAX {
            return Err(ClientError::Malformed(format!(
                "{} sends no Kafka protocol: an answer of {length} bytes (is it a TLS listener?)",
                self.endpoint
            )));
        }
        if self.received.len() < 4 + length {
            return Ok(None);
        }
        self.received.advance(4);
        Ok(Some(self.received.split_to(length).freeze()))
    }

    /// Reads what has arrived; false when nothing has.
    fn fill(&mut self) -> Result<bool, ClientError> {
        let filled = self.received.len();
        self.received.resize(filled + READ_BYTES, 0);
        let read = self.transport.read(self.received.get_mut(filled..).unwrap_or_default());
        let read = read.map_err(|e| self.broken(&e));
        self.received.truncate(filled + read.as_ref().ok().copied().flatten().unwrap_or(0));
        match read? {
            None => Ok(false),
            Some(0) => Err(ClientError::Disconnected(format!("{} closed the connection", self.endpoint))),
            Some(_) => {
                self.heard = clock::mono();
                Ok(true)
            }
        }
    }

    /// Puts an answer where the one who asked finds it. Brokers answer a connection's requests in order.
    fn assign(&mut self, frame: Bytes) -> Result<(), ClientError> {
        let Some(Unanswered { id, key, version }) = self.unanswered.pop_front() else {
            return Err(ClientError::Malformed(format!("{} sent a response without a request", self.endpoint)));
        };
        let mut decoder = Decoder::new(frame);
        let header_version = ApiKey::from_i16(key).map_or(0, |key| key.response_header_version(version));
        let header = ResponseHeader::decode(&mut decoder, header_version)?;
        if header.correlation_id != id {
            return Err(ClientError::Malformed(format!(
                "{} sent correlation id {}, expected {id}",
                self.endpoint, header.correlation_id
            )));
        }
        self.is_admitted |= key != ApiVersionsRequest::KEY;
        self.arrived.insert(id, Answer { decoder, version });
        Ok(())
    }

    fn broken(&self, error: &std::io::Error) -> ClientError {
        let why = format!("the connection to {} broke: {error}", self.endpoint);
        match error.kind() {
            std::io::ErrorKind::TimedOut => ClientError::Network(why),
            // In TLS 1.3 a client learns only in place of its first answer that its certificate was refused.
            std::io::ErrorKind::InvalidData if self.versions.is_empty() => {
                ClientError::Tls(format!("SSL handshake failed with {}: {error}{}", self.endpoint, advice(error)))
            }
            _ => ClientError::Disconnected(why),
        }
    }
}

impl Answer {
    fn read<Q: Ask>(mut self, request: &Q) -> Result<Q::Answer, ClientError> {
        let answer = Q::Answer::decode(&mut self.decoder, self.version)?;
        Ok(request.raised(answer, self.version))
    }
}

/// `OFFSET_DELETE`: an API as Kafka's errors name it.
fn constant(name: &str) -> String {
    let mut out = String::new();
    for (at, c) in name.char_indices() {
        if at > 0 && c.is_ascii_uppercase() {
            out.push('_');
        }
        out.push(c.to_ascii_uppercase());
    }
    out
}
