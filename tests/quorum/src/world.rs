//! Nodes, their disks and the network between them, in virtual time. It performs what the replicas decide.

use crate::disk::Disk;
use crate::faults::Faults;
use crate::history::{BatchId, History};
use crate::random::Random;
use crate::replica::*;
use bytes::Bytes;
use corelog_base::{BrokerId, ErrorCode, Instant, Offset};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub const LISTENER: &str = "CONTROLLER";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const ID_BYTES: usize = size_of::<BatchId>();

#[derive(Default)]
pub struct Node {
    pub id: usize,
    pub disk: Disk,
    pub backup: Option<Disk>,
    pub process: Option<Process>,
    /// Messages find a node by its port, so it can change its host name.
    pub host: &'static str,
    pub port: u16,
    pub auto_join: bool,
    pub recovery_timeout: Option<Duration>,
    /// Its log has another history than the quorum's, so only its own commits bind it.
    pub is_foreign: bool,
    pub stalled_until: Instant,
    pub frozen_until: Instant,
    pub full_until: Instant,
    /// It answers requests, but cannot resolve the names of the other nodes.
    pub unresolved_until: Instant,
}

impl Node {
    pub fn key(&self) -> ReplicaKey {
        ReplicaKey { id: BrokerId(self.id as i32), directory: self.disk.directory }
    }

    pub fn voter(&self) -> Voter {
        let endpoints = vec![Endpoint::new(LISTENER, self.host, self.port)];
        Voter { key: self.key(), endpoints, kraft_versions: KRAFT_VERSIONS }
    }

    pub fn replica(&self) -> Option<&Replica> {
        self.process.as_ref().map(|process| &process.replica)
    }
}

/// What a crash loses.
pub struct Process {
    id: u64,
    replica: Replica,
    tick_at: Option<Instant>,
    awaited: BTreeSet<RequestId>,
    serving: BTreeMap<RequestId, (Option<Caller>, Request)>,
    election: Option<Election>,
    rewrite: Option<Rewrite>,
    disk_busy: bool,
}

/// A process. As with TCP, nothing that was sent to it reaches its successor.
#[derive(Clone, Copy)]
struct Address {
    node: usize,
    process: u64,
}

type Caller = (Address, RequestId);

#[derive(Clone)]
enum Delivery {
    Tick(Instant),
    Request(Caller, Request),
    Response(RequestId, Response),
    Timeout(RequestId),
    /// The disk has finished an operation that began when the log had this many batches.
    Disk(usize),
}

pub struct World {
    pub now: Instant,
    pub random: Random,
    pub nodes: Vec<Node>,
    pub history: History,
    pub faults: Faults,
    pub counts: BTreeMap<&'static str, u64>,
    trace: bool,
    queue: BTreeMap<(Instant, u64), (Address, Box<Delivery>)>,
    last_id: u64,
}

impl World {
    pub fn new(random: Random, nodes: Vec<Node>, faults: Faults, trace: bool) -> Self {
        let (history, counts, queue) = Default::default();
        Self { now: Instant(1), random, nodes, history, faults, counts, trace, queue, last_id: 0 }
    }

    pub fn new_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    pub fn note(&mut self, node: usize, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
        if self.trace {
            println!("{:>6} ms node {node} ** {what}", self.now.0 / 1_000_000);
        }
    }

    fn process(&mut self, node: usize) -> &mut Process {
        self.nodes[node].process.as_mut().expect("the node runs")
    }

    fn address(&self, node: usize) -> Option<Address> {
        self.nodes[node].process.as_ref().map(|process| Address { node, process: process.id })
    }

    fn schedule(&mut self, after: Duration, to: Address, delivery: Delivery) {
        let key = (self.now.plus(after), self.new_id());
        self.queue.insert(key, (to, Box::new(delivery)));
    }

    pub fn start(&mut self, node: usize) {
        let (id, seed) = (self.new_id(), self.random.below(usize::MAX) as u64);
        let Node { disk, auto_join, process: None, .. } = &self.nodes[node] else { return };
        let peer = |other: &Node| Peer { id: BrokerId::NONE, endpoint: other.voter().endpoints.remove(0) };
        let at_current_port = |voter: &Voter| {
            let port = self.nodes[voter.key.id.0 as usize].port;
            Voter { endpoints: vec![Endpoint { port, ..voter.endpoints[0].clone() }], ..voter.clone() }
        };
        let config = ReplicaConfig {
            local: self.nodes[node].voter(),
            listener: LISTENER.into(),
            static_voters: disk.static_voters.iter().map(at_current_port).collect(),
            bootstrap_servers: self.nodes.iter().filter(|other| other.id != node).map(peer).collect(),
            election_timeout: Duration::from_secs(1),
            election_backoff_max: Duration::from_secs(1),
            fetch_timeout: Duration::from_secs(2),
            request_timeout: REQUEST_TIMEOUT,
            retry_backoff: Duration::from_millis(50),
            auto_join: *auto_join,
            recovery_timeout: self.nodes[node].recovery_timeout,
        };
        let log = disk.index(&self.history);
        let Disk { election, needs_recovery, committed, superseded, .. } = *disk;
        let found = DiskState { election, log, committed, needs_recovery, superseded };
        let replica = Replica::new(config, found, self.now, seed);
        let (tick_at, awaited, serving, election, rewrite, disk_busy) = Default::default();
        self.nodes[node].process =
            Some(Process { id, replica, tick_at, awaited, serving, election, rewrite, disk_busy });
        self.note(node, "start");
        self.step(node, Event::Tick);
    }

    /// Any part of what was not flushed may survive.
    pub fn crash(&mut self, node: usize) {
        let Some(process) = self.nodes[node].process.take() else { return };
        for (caller, id) in process.serving.into_values().filter_map(|(caller, _)| caller) {
            self.transmit(node, caller, Delivery::Response(id, Response::bare(ErrorCode::NetworkException)));
        }
        let disk = &mut self.nodes[node].disk;
        match process.election {
            Some(election) if self.random.percent(30) => disk.election = election,
            Some(_) => {}
            None => disk.flushed += self.random.below(disk.batches.len() - disk.flushed + 1),
        }
        let lost = disk.batches.split_off(disk.flushed);
        self.note(node, if lost.is_empty() { "crash" } else { "crash lost records" });
    }

    pub fn run_for(&mut self, duration: Duration) {
        let end = self.now.plus(duration);
        while let Some(entry) = self.queue.first_entry().filter(|entry| entry.key().0 <= end) {
            self.now = entry.key().0;
            let (to, delivery) = entry.remove();
            let frozen_for = self.nodes[to.node].frozen_until.since(self.now);
            if !frozen_for.is_zero() {
                let jitter = self.random.up_to_ms(2);
                self.schedule(frozen_for + jitter, to, *delivery);
            } else if self.address(to.node).is_some_and(|current| current.process == to.process) {
                self.deliver(to.node, *delivery);
            }
        }
        self.now = end;
    }

    fn deliver(&mut self, node: usize, delivery: Delivery) {
        let process = self.process(node);
        let before = process.replica.election();
        match delivery {
            Delivery::Tick(at) if process.tick_at == Some(at) => {
                process.tick_at = None;
                self.step(node, Event::Tick);
            }
            Delivery::Timeout(id) if process.awaited.remove(&id) => {
                self.step(node, Event::Response(id, Response::bare(ErrorCode::NetworkException)));
            }
            Delivery::Tick(_) | Delivery::Timeout(_) => {}
            Delivery::Request(caller, request) => self.serve(node, Some(caller), request),
            Delivery::Response(id, response) => {
                process.awaited.remove(&id);
                self.step(node, Event::Response(id, response));
            }
            Delivery::Disk(batches) => self.complete_disk_operation(node, batches),
        }
        if self.process(node).replica.election() != before {
            self.disturb_election(node);
        }
    }

    /// An administrator's request.
    pub fn ask(&mut self, node: usize, request: Request) {
        self.serve(node, None, request);
    }

    fn serve(&mut self, node: usize, caller: Option<Caller>, request: Request) {
        let id = self.new_id();
        self.process(node).serving.insert(id, (caller, request.clone()));
        self.step(node, Event::Request(id, request));
    }

    pub fn step(&mut self, node: usize, event: Event) {
        let (Some(address), now) = (self.address(node), self.now) else { return };
        let traced = self.trace.then(|| format!("{event:?}"));
        let last = self.nodes[node].disk.batches.last().map(|id| self.history.batch(*id));
        let last = last.map(|batch| LastBatch { end: batch.end, timestamp: batch.timestamp });
        let replica = &mut self.process(node).replica;
        replica.note_last_batch(last);
        let actions = replica.step(now, event);
        if let Some(event) = traced {
            let (role, epoch) = (replica.role_name(), replica.election().epoch);
            println!("{:>6} ms node {node} {event} -> {role} in {epoch} {actions:?}", now.0 / 1_000_000);
        }
        actions.into_iter().for_each(|action| self.perform(address, action));
        *self.counts.entry("steps").or_default() += 1;
        self.mark_committed(node);
        let Node { disk, process: Some(process), is_foreign, stalled_until, .. } = &self.nodes[node] else { return };
        if !is_foreign {
            self.history.check_step(&process.replica, process.id, disk, &self.nodes);
        }
        let has_recovered = disk.needs_recovery && !process.replica.is_recovering();
        let is_dirty = has_recovered || disk.flushed < disk.batches.len() || process.replica.is_disk_full();
        if !process.disk_busy && (is_dirty || process.election.is_some() || process.rewrite.is_some()) {
            let latency = if process.replica.is_disk_full() { 500 } else { self.faults.disk_latency_ms };
            let (latency, batches) = (self.faults.delay(&mut self.random, latency), disk.batches.len());
            let latency = latency.max(stalled_until.since(now));
            self.process(node).disk_busy = true;
            self.schedule(latency, address, Delivery::Disk(batches));
        }
        let process = self.process(node);
        if let Some(at) = process.replica.deadline().filter(|at| process.tick_at.is_none_or(|set| *at < set)) {
            process.tick_at = Some(at);
            self.schedule(at.since(now), address, Delivery::Tick(at));
        }
    }

    fn mark_committed(&mut self, node: usize) {
        let Node { disk, process: Some(process), .. } = &mut self.nodes[node] else { return };
        let flushed = self.history.end_of(disk.durable()).offset;
        disk.committed = disk.committed.max(process.replica.high_watermark().unwrap_or_default().min(flushed));
    }

    fn perform(&mut self, from: Address, action: Action) {
        let node = from.node;
        match action {
            Action::Send(id, peer, request) => self.send((from, id), peer.endpoint.port, request),
            Action::Respond(id, mut response) => {
                let (caller, request) = self.process(node).serving.remove(&id).expect("one response per request");
                self.complete_response(node, &request, &mut response);
                if let Some((caller, id)) = caller {
                    self.transmit(node, caller, Delivery::Response(id, response));
                }
            }
            Action::StoreElection(election) => assert!(self.process(node).election.replace(election).is_none()),
            Action::AppendControl(epoch, batch) => {
                if let (Some(voters), None) = (&batch.voters, &batch.elected_by) {
                    let before = self.nodes[node].disk.voters(&self.history).len();
                    let what = match voters.len().cmp(&before) {
                        _ if batch.kraft_version.is_some() => "kraft.version upgraded",
                        _ if !voters.includes(self.nodes[node].key()) => "leader removed",
                        std::cmp::Ordering::Less => "voter removed",
                        std::cmp::Ordering::Equal => "voter updated",
                        std::cmp::Ordering::Greater => "voter added",
                    };
                    self.note(node, what);
                }
                self.history.append_new(&mut self.nodes[node].disk, epoch, batch.record_count(), batch.voters);
            }
            Action::AppendFetched(bytes) => {
                decode(&bytes).for_each(|id| self.history.append_fetched(&mut self.nodes[node].disk, id));
            }
            Action::Rewrite(rewrite) => assert!(self.process(node).rewrite.replace(rewrite).is_none()),
            Action::Recovered => {}
            Action::RecoveryTimedOut => self.note(node, "recovery timed out"),
            Action::LeaderRefused(why) | Action::Superseded(why) => {
                let is_expected = self.nodes.iter().any(|node| node.is_foreign);
                assert!(is_expected, "committed records stay: node {node}: {why}");
                let superseded = self.process(node).replica.is_superseded();
                self.nodes[node].disk.superseded = superseded;
                self.note(node, if superseded { "superseded" } else { "leader refused" });
            }
        }
    }

    fn send(&mut self, caller @ (from, id): Caller, port: u16, request: Request) {
        if let Request::Vote(Vote { epoch, candidate, pre_vote: false, .. }) = request {
            self.history.check_vote(from.node, epoch, candidate);
        }
        self.process(from.node).awaited.insert(id);
        self.schedule(REQUEST_TIMEOUT, from, Delivery::Timeout(id));
        let Some(to) = self.nodes.iter().position(|node| node.port == port) else {
            // Half of the unused addresses hang.
            let refusal = Delivery::Response(id, Response::bare(Response::UNREACHABLE));
            if port.is_multiple_of(2) {
                self.transmit(from.node, from, refusal);
            }
            return;
        };
        match self.address(to).filter(|_| self.now >= self.nodes[from.node].unresolved_until) {
            Some(address) => self.transmit(from.node, address, Delivery::Request(caller, request)),
            None => self.transmit(to, from, Delivery::Response(id, Response::bare(Response::UNREACHABLE))),
        }
    }

    fn transmit(&mut self, from: usize, to: Address, delivery: Delivery) {
        if self.faults.is_cut(from, to.node, self.now) || self.random.percent(self.faults.loss_percent) {
            return;
        }
        if self.random.percent(self.faults.duplicate_percent) {
            let delay = self.random.up_to_ms(3000);
            self.schedule(delay, to, delivery.clone());
        }
        let delay = self.faults.delay(&mut self.random, self.faults.network_latency_ms);
        self.schedule(delay, to, delivery);
    }

    /// Reads what the replica leaves to its owner: records, and pieces of snapshots.
    fn complete_response(&mut self, node: usize, request: &Request, response: &mut Response) {
        let (disk, history) = (&self.nodes[node].disk, &mut self.history);
        let epoch = self.nodes[node].replica().map(|replica| replica.election().epoch);
        match (request, &mut response.body) {
            (Request::Vote(vote), Body::VoteGranted) if !vote.pre_vote => {
                history.check_vote(node, vote.epoch, vote.candidate);
            }
            (Request::Fetch(fetch), Body::Fetched { outcome: Fetched::Records(summaries, bytes), .. }) => {
                let first = disk.count_below(fetch.log_end.offset, history);
                if epoch != Some(fetch.epoch) || first < disk.deleted {
                    response.error = ErrorCode::NotLeaderOrFollower;
                    return;
                }
                let ids = disk.batches[first..].iter().take(self.faults.batches_per_fetch);
                *summaries = ids.clone().map(|id| history.batch(*id).clone()).collect();
                *bytes = ids.flat_map(|id| id.to_le_bytes()).collect();
            }
            (&Request::FetchSnapshot { snapshot, position, .. }, body) if response.error.is_ok() => {
                let held = &disk.batches[..disk.in_snapshot];
                let Some(last) = held.last().filter(|_| history.end_of(held) == snapshot) else {
                    response.error = ErrorCode::SnapshotNotFound;
                    return;
                };
                let bytes: Bytes = last.to_le_bytes().into_iter().skip(position as usize).take(3).collect();
                *body = Body::SnapshotChunk { size: ID_BYTES as u64, position, bytes };
            }
            _ => {}
        }
    }

    fn complete_disk_operation(&mut self, node: usize, batches: usize) {
        let Node { disk, process: Some(process), full_until, .. } = &mut self.nodes[node] else { return };
        process.disk_busy = false;
        let is_full = self.now < *full_until;
        let event = if is_full || process.replica.is_disk_full() {
            Event::DiskFull(is_full)
        } else if let Some(election) = process.election.take() {
            disk.election = election;
            Event::ElectionStored
        } else if let Some(rewrite) = process.rewrite.take() {
            self.rewrite(node, rewrite)
        } else {
            (disk.flushed, disk.needs_recovery) = (batches, process.replica.is_recovering());
            Event::Flushed(self.history.end_of(disk.durable()).offset)
        };
        self.step(node, event);
    }

    fn rewrite(&mut self, node: usize, rewrite: Rewrite) -> Event {
        if let (Rewrite::Install(_, bytes), disk) = (&rewrite, &self.nodes[node].disk)
            && disk.committed > Offset::ZERO
            && decode(bytes).any(|last| self.history.log_ending_with(last).first() != disk.batches.first())
        {
            let (index, epoch) = (disk.index(&self.history), self.process(node).replica.election().epoch);
            self.note(node, "snapshot refused");
            self.step(node, Event::UnrelatedSnapshot(epoch));
            return Event::Rewritten(index);
        }
        self.note(node, if matches!(rewrite, Rewrite::Truncate(_)) { "log truncated" } else { "snapshot installed" });
        let (disk, history) = (&mut self.nodes[node].disk, &self.history);
        assert!(disk.flushed == disk.batches.len(), "the log is rewritten while it is being written");
        let after = match rewrite {
            Rewrite::Truncate(end) => disk.batches[..disk.count_below(end, history)].to_vec(),
            Rewrite::Install(_, bytes) => {
                let log: Vec<_> = decode(&bytes).flat_map(|last| history.log_ending_with(last)).collect();
                (disk.in_snapshot, disk.deleted) = (log.len(), log.len());
                log
            }
        };
        assert!(history.end_of(&after).offset >= disk.committed, "committed records stay: node {node} dropped one");
        (disk.flushed, disk.batches) = (after.len(), after);
        let index = disk.index(history);
        history.check_nobody_can_win_without_committed(&self.nodes);
        Event::Rewritten(index)
    }
}

fn decode(bytes: &[u8]) -> impl Iterator<Item = BatchId> {
    bytes.as_chunks::<ID_BYTES>().0.iter().map(|id| BatchId::from_le_bytes(*id))
}
