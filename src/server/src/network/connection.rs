//! One connection: a reader that starts requests in order, a writer that answers in that order.

use super::pending::{InFlight, Pending};
use super::probation::{self, Caller, Probation};
use super::sasl_gate::SaslGate;
use super::send;
use super::start_budget::StartBudget;
use crate::api::{self, Close, ConnectionInfo, Pace, Reply, ResponseHeader, Started, Timeline};
use crate::partition::BACKLOGGED_IN_FLIGHT_BYTES;
use crate::shard::placement::affinity::CoreAffinity;
use crate::shard::usage::Counts;
use crate::shard::{RequestKind, Shard, ShardIndex};
use bytes::Bytes;
use corelog_base::Instant;
use corelog_base::logging::REQUEST;
use corelog_config as config;
use corelog_protocol::ApiKey;
use corelog_ring::clock;
use corelog_ring::net::FetchPath;
use corelog_ring::runtime;
use corelog_security::transport::frame::{Assembler, SIZE_BYTES, Step};
use corelog_security::transport::{DetachedTransport, Transport};
use futures_lite::future;
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

/// Chunks of a dribbling small frame held in receive buffers before they are copied together.
const CHUNKS_HELD_MAX: usize = 4;

/// Frames from this size on that have not wholly arrived are received into a buffer of their own.
const LARGE_FRAME_BYTES: usize = 32 << 10;

/// Answers ready at the same time leave in one send up to about this many bytes.
const COALESCE_BYTES: usize = 256 << 10;

/// So long requests of a client that has ended its side wait for those before them.
const PATIENCE_AFTER_END: Duration = Duration::from_secs(30);
/// Most such clients are gone, and their long polls should not keep the connection.
const ANSWERS_AFTER_END: Duration = Duration::from_secs(1);

/// A request whose answer is on its way, to be counted when that has left.
struct Answered {
    header: ResponseHeader,
    timeline: Timeline,
    request_bytes: usize,
    response_bytes: usize,
    memory_bytes: usize,
}

/// A live connection as its shard knows it.
pub struct Connection {
    /// What its requests are told of it.
    pub info: Rc<ConnectionInfo>,
    stream: Transport,
    stay: CoreAffinity,
    pending: Pending,
    last_active: Cell<Instant>,
    /// When a response was last sent, or a request found the connection without any in progress.
    last_progress: Cell<Instant>,
    /// The part of its memory account that is for unsent responses.
    unsent_charged: Cell<usize>,
    /// The core that it goes to when nothing is in flight.
    destination: Cell<Option<ShardIndex>>,
}

/// Why nothing more is read.
enum End {
    /// The peer has ended, or the broker does.
    Closed,
    /// Its SASL session has ended; the last answer may still be on its way out.
    Unauthenticated,
    /// It goes to another core. With what was received and belongs to no request yet.
    Leaves(ShardIndex, Vec<Bytes>),
}

impl Connection {
    /// Wraps an accepted socket.
    pub fn new(stream: Transport, info: ConnectionInfo, stay: CoreAffinity, now: Instant) -> Rc<Self> {
        let (info, pending) = (Rc::new(info), Pending::default());
        let destination = Cell::new(None);
        let (last_active, last_progress, unsent_charged) = (Cell::new(now), Cell::new(now), Cell::new(0));
        Rc::new(Self { info, stream, stay, pending, last_active, last_progress, unsent_charged, destination })
    }

    /// Since when it has held memory without completing a request.
    pub fn last_progress(&self) -> Instant {
        self.last_progress.get()
    }

    /// Brings the memory account up to date with the responses that wait for the client.
    fn charge_unsent(&self, shard: &Shard) {
        let unsent = self.pending.unsent_bytes();
        let charged = self.unsent_charged.replace(unsent);
        match unsent.checked_sub(charged) {
            Some(more) => self.info.memory.add(&shard.shared.request_budget, more),
            None => self.info.memory.release(charged - unsent),
        }
    }

    /// When a request last arrived or an answer last left; `None` while something is in flight.
    pub fn idle_since(&self) -> Option<Instant> {
        self.pending.is_idle().then(|| self.last_active.get())
    }

    /// When a request last arrived or an answer last left.
    pub fn last_active(&self) -> Instant {
        self.last_active.get()
    }

    /// True once it was ended from our side.
    pub fn is_closed(&self) -> bool {
        self.pending.is_closed()
    }

    /// Ends the connection from our side.
    pub fn close(&self) {
        self.pending.close();
        self.stream.shutdown();
    }

    /// Serves until either side ends it, or it goes to another core.
    pub async fn serve(
        self: Rc<Self>,
        shard: Rc<Shard>,
        probation: Option<Rc<Probation>>,
        budget: &StartBudget,
    ) -> Option<(ShardIndex, DetachedTransport)> {
        let writer = runtime::spawn(self.clone().write(shard.clone()));
        let leaves = match self.clone().read(&shard, probation, budget).await {
            Ok(End::Leaves(to, rest)) => Some((to, rest)),
            Ok(End::Closed) if self.is_closed() => None,
            Ok(End::Closed) => {
                Box::pin(self.answer_and_close(writer)).await;
                return None;
            }
            Ok(End::Unauthenticated) => {
                self.pending.close();
                writer.await;
                self.linger().await;
                self.close();
                return None;
            }
            Err(why) => {
                self.warn(&why);
                None
            }
        };
        let Some((to, rest)) = leaves else {
            self.close();
            writer.await;
            return None;
        };
        // Nothing is in flight; the last answer may still be on its way out.
        self.pending.close();
        writer.await;
        match Box::pin(self.stream.detach(rest)).await {
            Ok(detached) => Some((to, detached)),
            Err(e) => {
                self.warn(&e.to_string());
                self.close();
                None
            }
        }
    }

    /// A client that has ended its side may still read, as health checks do.
    async fn answer_and_close(&self, writer: impl Future) {
        let answered = async {
            self.pending.until_idle().await;
            self.pending.close();
            writer.await;
        };
        let give_up = async {
            runtime::sleep(ANSWERS_AFTER_END).await;
            self.close();
            std::future::pending().await
        };
        future::or(answered, give_up).await;
        self.close();
    }

    /// Lets a refused client read why: kafka-python drops an answer that arrives together with the end of the stream.
    async fn linger(&self) {
        let delay = self.info.sasl.as_ref().map(|session| session.borrow().listener.failure_delay);
        future::or(runtime::sleep(delay.unwrap_or_default()), async { _ = self.stream.recv().await }).await;
    }

    /// The core that had better serve it, looked for now and then.
    fn better_place(&self, shard: &Shard) -> Option<ShardIndex> {
        if let Some(usage) = self.info.traffic.take_usage().filter(|_| shard.shared.config.move_connections) {
            self.destination.set(self.stay.next(usage, clock::mono(), |core| runtime::load_of(core.0)));
        }
        // What is to be done here at its end binds it to this core.
        self.destination.get().filter(|_| self.info.ending.is_empty())
    }

    /// Whether it may leave now: nothing is in flight. Fetches may wait long for their answers, writes do not.
    async fn may_leave(&self) -> bool {
        let is_draining = self.info.follower_pipeline.take().inspect(|pipeline| pipeline.drain()).is_some();
        if !self.pending.is_idle() && (is_draining || self.info.traffic.is_producing()) {
            self.pending.until_idle().await;
        }
        self.pending.is_idle() && self.info.throttle.remaining().is_none()
    }

    /// Waits out a quota's throttle time, unless the connection is closed first.
    async fn pause(&self, time: Duration) {
        future::or(runtime::sleep(time), self.pending.until_closed()).await;
    }

    async fn read(
        self: Rc<Self>,
        shard: &Rc<Shard>,
        mut probation: Option<Rc<Probation>>,
        budget: &StartBudget,
    ) -> Result<End, String> {
        let network = &shard.shared.config.network;
        let mut assembler = Assembler::new(network.socket_request_max_bytes, LARGE_FRAME_BYTES);
        let sasl = SaslGate::of(shard, &self.info, &self.pending);
        let mut pace = Pace::default();
        loop {
            if let Some(sasl) = &sasl
                && !sasl.before_frame(&mut assembler).await
            {
                return Ok(End::Unauthenticated);
            }
            let step = match (assembler.next_step(), &sasl) {
                (Ok(step), _) => step,
                (Err(size), Some(sasl)) if sasl.refuses_frame(&size).await => continue,
                (Err(size), _) => return Err(size.to_string()),
            };
            let frame = match step {
                Step::Frame(frame) => frame,
                Step::NeedMore => {
                    if assembler.chunks() > CHUNKS_HELD_MAX {
                        assembler.compact();
                    }
                    let chunk = self.stream.recv().await.map_err(|e| quiet(&e))?;
                    if chunk.is_empty() {
                        return Ok(End::Closed);
                    }
                    assembler.push(chunk);
                    if let Some(to) = self.better_place(shard)
                        && self.may_leave().await
                    {
                        return Ok(End::Leaves(to, assembler.into_rest()));
                    }
                    continue;
                }
                Step::Large { len, arrived } => {
                    // A paused connection must not hold memory that the frames of others wait for.
                    if let Some(left) = self.info.throttle.remaining() {
                        self.pause(left).await;
                    }
                    let _slot = sasl.as_ref().map(SaslGate::large_frame_slot).transpose()?;
                    Box::pin(self.stream.recv_exact(len, arrived)).await.map_err(|e| quiet(&e))?
                }
            };
            if sasl.as_ref().is_some_and(|sasl| sasl.takes_raw_message(&frame)) {
                continue;
            }
            let (api_key, _) = api::peek(&frame).map_err(|e| e.to_string())?;
            if !self.may_start(api_key, &mut assembler).await {
                return Ok(End::Closed);
            }
            if let Some(sasl) = &sasl
                && !sasl.admits(api_key, &frame).await
            {
                continue;
            }
            match probation.as_ref().map(|_| probation::identify(shard, &self.info, &frame)) {
                None | Some(Caller::Unknown) => {}
                Some(Caller::Broker) => probation = None,
                Some(Caller::Client) => {
                    shard.stats.connections_refused.set(shard.stats.connections_refused.get() + 1);
                    return Err("a connection limit (max.connections, per IP, or a creation rate) is reached".into());
                }
            }
            if self.pending.is_idle() {
                pace = Pace::default();
            }
            let is_budgeted = ![ApiKey::Produce as i16, ApiKey::Fetch as i16].contains(&api_key);
            if is_budgeted && budget.is_spent() {
                Box::pin(budget.renew()).await;
                if self.is_closed() {
                    return Ok(End::Closed);
                }
            }
            let began = self.start(shard, frame).map_err(|e| e.to_string())?;
            if is_budgeted {
                budget.charge(clock::mono().since(began));
            }
            pace.yield_if_due_at(began).await;
        }
    }

    /// Waits until a request of this API may begin. False where the connection ends first.
    async fn may_start(&self, api_key: i16, assembler: &mut Assembler) -> bool {
        loop {
            let begins = self.pending.may_begin_now(api_key)
                || future::or(self.pending.may_begin(api_key), self.abandoned(api_key, assembler)).await;
            if begins && let Some(left) = self.info.throttle.remaining() {
                self.pause(left).await;
                continue;
            }
            return begins;
        }
    }

    /// False some time after the client has ended its side, while a request waits for those before it: who is gone would
    /// else be noticed only when a long poll ends. What the client sent before it left is still done in that time.
    async fn abandoned(&self, api_key: i16, assembler: &mut Assembler) -> bool {
        while !self.pending.sees_earlier(api_key) && assembler.chunks() < CHUNKS_HELD_MAX {
            match self.stream.recv().await {
                Ok(chunk) if !chunk.is_empty() => assembler.push(chunk),
                _ => {
                    runtime::sleep(PATIENCE_AFTER_END).await;
                    return false;
                }
            }
        }
        std::future::pending().await
    }

    /// Returns when the request began.
    fn start(&self, shard: &Rc<Shard>, frame: Bytes) -> Result<Instant, Close> {
        let (frame_len, held_nothing) = (frame.len(), self.info.memory.held() == 0);
        let started = api::start(shard, &self.info, frame)?;
        shard.stats.requests.set(shard.stats.requests.get() + 1);
        let began = started.timeline.began;
        self.last_active.set(began);
        if held_nothing {
            self.last_progress.set(began);
        }
        self.pending.push(InFlight { started, frame_len });
        self.charge_unsent(shard);
        let is_backlogged = self.info.meets_backlog.take() && self.pending.frame_bytes() >= BACKLOGGED_IN_FLIGHT_BYTES;
        if self.info.holds_up.take() || is_backlogged {
            self.pending.hold_up();
        }
        Ok(began)
    }

    async fn write(self: Rc<Self>, shard: Rc<Shard>) {
        let fetch_path = fetch_path(shard.shared.config.fetch_path);
        let mut answered = Vec::new();
        while let Some((request, reply)) = self.pending.next_reply().await {
            let mut batch = send::Batch::default();
            let mut end = self.add(&mut batch, &mut answered, request, reply);
            while end.is_none() && batch.bytes() < COALESCE_BYTES {
                let Some((request, reply)) = self.pending.ready_reply().await else { break };
                end = self.add(&mut batch, &mut answered, request, reply);
            }
            self.charge_unsent(&shard);
            let sending = clock::mono();
            let throttle = self.info.throttle.remaining_at(sending);
            let sent = batch.send(&self.stream, fetch_path).await;
            self.pending.sent(answered.iter().map(|answered| answered.memory_bytes).sum());
            self.charge_unsent(&shard);
            let now = clock::mono();
            self.last_active.set(now);
            self.last_progress.set(now);
            for Answered { header, timeline, request_bytes, response_bytes, .. } in answered.drain(..) {
                let times = timeline.times(sending, now, throttle);
                shard.stats.apis.answered(timeline.kind, request_bytes, response_bytes, &times);
                let counts = Counts { requests: 1, bytes_in: request_bytes as u64, bytes_out: response_bytes as u64 };
                match self.info.named_meter() {
                    Some(meter) if timeline.kind == RequestKind::FollowerFetch => meter.count_replication(counts),
                    Some(meter) => meter.count(counts),
                    None => {}
                }
                if sent.is_ok() && response_bytes > 0 {
                    tracing::debug!(
                        target: REQUEST,
                        bytes = response_bytes,
                        elapsed_us = now.since(timeline.began).as_micros() as u64,
                        api = %timeline.kind.key(),
                        peer = %self.info.peer,
                        correlation_id = header.correlation_id(),
                        "response sent"
                    );
                }
            }
            match (end, sent) {
                (None, Ok(())) if self.pending.is_idle() => continue,
                (None, Ok(())) => {
                    // A send may complete without waiting, and a long pipeline must not hold the core.
                    runtime::let_others_run().await;
                    continue;
                }
                (Some(why), _) => self.warn(&why.to_string()),
                (None, Err(e)) => self.warn(&quiet(&e)),
            }
            self.close();
            return;
        }
    }

    fn warn(&self, why: &str) {
        // A peer that went away says nothing; see `quiet`.
        if !why.is_empty() {
            tracing::warn!(peer = %self.info.peer, listener = %self.info.listener, "connection closed: {why}");
        }
    }

    fn add(
        &self,
        batch: &mut send::Batch,
        answered: &mut Vec<Answered>,
        request: InFlight,
        reply: Reply,
    ) -> Option<Close> {
        let InFlight { started: Started { response_header: header, timeline, .. }, frame_len } = request;
        let (before, memory_bytes) = (batch.bytes(), reply.memory_bytes());
        let end = Self::add_reply(batch, header, reply);
        if end.is_none() {
            let response_bytes = batch.bytes() - before;
            answered.push(Answered {
                header,
                timeline,
                request_bytes: SIZE_BYTES + frame_len,
                response_bytes,
                memory_bytes,
            });
        }
        end
    }

    fn add_reply(batch: &mut send::Batch, header: ResponseHeader, reply: Reply) -> Option<Close> {
        match reply {
            Reply::Silent => None,
            Reply::Close(why) => Some(why),
            Reply::Send(response) => {
                batch.push(header, response);
                None
            }
        }
    }
}

fn fetch_path(configured: config::FetchPath) -> FetchPath {
    match configured {
        config::FetchPath::Auto => FetchPath::Auto,
        config::FetchPath::Sendfile => FetchPath::Sendfile,
        config::FetchPath::Splice => FetchPath::Splice,
        config::FetchPath::Read => FetchPath::ReadSend,
    }
}

/// A peer that goes away is no news; anything else is told.
fn quiet(e: &std::io::Error) -> String {
    use std::io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    if matches!(e.kind(), ConnectionReset | BrokenPipe | UnexpectedEof) { String::new() } else { e.to_string() }
}
