//! Leading: the replicas' progress, the high watermark, waiting fetches, check quorum.

use super::membership::VoterChange;
use super::outbox::Channel;
use super::{
    Action, Body, ControlBatch, Fetch, Fetched, LogPosition, Refusal, Replica, ReplicaKey, Request, RequestId, Role,
    Voter, VoterSet,
};
use bytes::Bytes;
use corelog_base::{BrokerId, ErrorCode, Instant, LeaderEpoch, Offset, Uuid};
use std::cmp::{Ordering, Reverse};
use std::collections::BTreeMap;
use std::time::Duration;

/// Beyond this, the observer that has been silent longest is forgotten. It is still served.
pub(super) const REPLICAS_MAX: usize = 4096;
/// Beyond this, an observer's fetch is answered at once. Voters have as many places again.
pub(super) const WAITING_FETCHES_MAX: usize = 4096;
/// No fetch waits longer, whatever it asks for.
pub(super) const FETCH_WAIT_MAX: Duration = Duration::from_secs(30);
/// A silent observer is listed for this long, as in Kafka.
pub(super) const OBSERVER_SESSION: Duration = Duration::from_secs(300);

/// What the leader knows about one replica in this epoch.
#[derive(Clone, Copy, Debug, Default)]
pub struct Progress {
    /// The replica has flushed the leader's log up to here.
    pub end: Option<Offset>,
    /// Its last Fetch or FetchSnapshot.
    pub fetched_at: Option<Instant>,
    /// It has everything that the leader had at this time.
    pub caught_up_at: Option<Instant>,
    /// When `end` was reported, and the leader's end at that time.
    previous_fetch: Option<(Instant, Offset)>,
}

/// The content of DescribeQuorum.
#[derive(Clone, Debug)]
pub struct QuorumDescription {
    /// `None` until a record of this epoch is committed.
    pub high_watermark: Option<Offset>,
    /// By id.
    pub voters: Vec<(ReplicaKey, Progress)>,
    /// By id.
    pub observers: Vec<(ReplicaKey, Progress)>,
}

#[derive(Debug)]
struct WaitingFetch {
    id: RequestId,
    offset: Offset,
    high_watermark: Option<Offset>,
    deadline: Instant,
}

#[derive(Debug)]
pub(super) struct Leader {
    /// The offset of this epoch's LeaderChange record.
    epoch_start: Offset,
    elected_at: Instant,
    replicas: BTreeMap<ReplicaKey, Progress>,
    waiting: Vec<WaitingFetch>,
    pub change: Option<VoterChange>,
    /// At `kraft.version` 0: the static voters, with what they have announced about themselves.
    pub announced: VoterSet,
}

impl Leader {
    pub fn pending_requests(&self) -> impl Iterator<Item = RequestId> {
        self.waiting.iter().map(|fetch| fetch.id).chain(self.change.as_ref().map(|change| change.request))
    }

    fn find(&self, voter: ReplicaKey) -> Option<(&ReplicaKey, &Progress)> {
        self.replicas.range(voter..).next().filter(|(key, _)| voter.matches(**key))
    }

    pub fn progress(&self, voter: ReplicaKey) -> Progress {
        self.find(voter).map(|(_, progress)| *progress).unwrap_or_default()
    }

    fn track(&mut self, replica: ReplicaKey, voters: &VoterSet) -> &mut Progress {
        if !self.replicas.contains_key(&replica) {
            if voters.includes(ReplicaKey { directory: Uuid::ZERO, ..replica }) {
                // A static voter has one disk at a time.
                self.replicas.retain(|key, _| key.id != replica.id);
            }
            let observers = self.replicas.iter().filter(|(key, _)| !voters.includes(**key));
            if self.replicas.len() >= REPLICAS_MAX
                && let Some((&oldest, _)) = observers.min_by_key(|(_, progress)| progress.fetched_at)
            {
                self.replicas.remove(&oldest);
            }
        }
        self.replicas.entry(replica).or_default()
    }
}

impl Replica {
    pub(super) fn become_leader(&mut self, elected_by: Vec<BrokerId>) {
        let local = self.config.local.clone();
        self.election.leader = Some(local.key.id);
        self.leader_endpoints.clone_from(&local.endpoints);
        self.finish_recovery();
        self.enter(Role::Leader(Box::new(Leader {
            epoch_start: self.log.end().offset,
            elected_at: self.timer.now,
            replicas: BTreeMap::new(),
            waiting: Vec::new(),
            change: None,
            announced: self.config.static_voters.with(local.clone()),
        })));
        // The snapshot that formatting wrote is never replicated, so the first leader repeats its voters in the log.
        let logged = self.log.voters.as_ref();
        let stale = logged.filter(|voters| voters.end == Offset::ZERO || voters.latest.is_outdated_for(&local));
        let (kraft_version, voters) = stale.map(|voters| (1, voters.latest.with(local))).unzip();
        self.append_control(ControlBatch { elected_by: Some(elected_by), kraft_version, voters });
    }

    pub(super) fn append_control(&mut self, batch: ControlBatch) {
        let (epoch, offset) = (self.election.epoch, self.log.end().offset.plus(batch.record_count()));
        self.log.append(LogPosition { epoch, offset }, batch.voters.clone());
        self.outbox.local(Action::AppendControl(epoch, batch));
    }

    pub(super) fn resign(&mut self) {
        let Role::Leader(leader) = &self.role else { return };
        let mut successors: Vec<_> = self.voters().except(self.key().id).map(|voter| voter.key).collect();
        successors.sort_by_key(|key| Reverse((leader.progress(*key).end, leader.progress(*key).fetched_at)));
        self.enter_resigned(successors);
    }

    /// `None` on other replicas, and until a record of this epoch is committed.
    pub(super) fn leader_high_watermark(&self) -> Option<Offset> {
        let Role::Leader(leader) = &self.role else { return None };
        self.high_watermark.filter(|offset| *offset > leader.epoch_start)
    }

    /// The leader's state, for a request that expects this replica to lead `epoch`.
    pub(super) fn leading(&mut self, epoch: LeaderEpoch) -> Result<&mut Leader, ErrorCode> {
        match (epoch.cmp(&self.election.epoch), &mut self.role) {
            (Ordering::Less, _) => Err(ErrorCode::FencedLeaderEpoch),
            (Ordering::Greater, _) => Err(ErrorCode::UnknownLeaderEpoch),
            (Ordering::Equal, Role::Leader(leader)) => Ok(leader),
            (Ordering::Equal, _) => Err(ErrorCode::NotLeaderOrFollower),
        }
    }

    pub(super) fn on_fetch(&mut self, id: RequestId, fetch: Fetch) -> Result<Option<Body>, Refusal> {
        let Fetch { epoch, replica, log_end, .. } = fetch;
        if log_end.offset.0 < 0 || log_end.epoch.0 < 0 || log_end.epoch > epoch {
            return Err(ErrorCode::InvalidRequest.into());
        }
        let mismatch = self.log.mismatch(log_end);
        self.note_fetch(epoch, replica, mismatch.is_none().then_some(log_end.offset))?;
        let high_watermark = self.leader_high_watermark();
        if let Some(outcome) = mismatch {
            return Ok(Some(Body::Fetched { high_watermark, outcome }));
        }
        let places = if self.voters().includes(replica) { 2 * WAITING_FETCHES_MAX } else { WAITING_FETCHES_MAX };
        let now = self.timer.now;
        let waiting = &mut self.leading(epoch)?.waiting;
        let deadline = if waiting.len() < places { now.plus(fetch.max_wait.min(FETCH_WAIT_MAX)) } else { now };
        // A fetcher from before KIP-1166 claims the highest offset; it is woken by the next advance.
        let high_watermark = high_watermark.min(fetch.high_watermark);
        waiting.push(WaitingFetch { id, offset: log_end.offset, high_watermark, deadline });
        Ok(None)
    }

    pub(super) fn on_fetch_snapshot(&mut self, epoch: LeaderEpoch, replica: ReplicaKey) -> Result<Body, Refusal> {
        self.note_fetch(epoch, replica, None)?;
        Ok(Body::Empty)
    }

    /// `matched` is the replica's log end, if its log is a prefix of the leader's.
    fn note_fetch(
        &mut self,
        epoch: LeaderEpoch,
        replica: ReplicaKey,
        matched: Option<Offset>,
    ) -> Result<(), ErrorCode> {
        let (now, end, voters, local) = (self.timer.now, self.log.end().offset, self.voters().clone(), self.key());
        let leader = self.leading(epoch)?;
        if replica.id.0 < 0 || replica.id == local.id {
            return Ok(());
        }
        let progress = leader.track(replica, &voters);
        progress.fetched_at = Some(now);
        if let Some(offset) = matched {
            let reached = [Some((now, end)), progress.previous_fetch].into_iter().flatten().find(|at| offset >= at.1);
            progress.caught_up_at = reached.map(|(at, _)| at).or(progress.caught_up_at);
            (progress.end, progress.previous_fetch) = (matched, Some((now, end)));
        }
        Ok(())
    }

    fn progress_of(&self, leader: &Leader, voter: &Voter) -> Progress {
        if voter.key.matches(self.key()) {
            let now = Some(self.timer.now);
            return Progress { end: Some(self.flushed), fetched_at: now, caught_up_at: now, previous_fetch: None };
        }
        leader.progress(voter.key)
    }

    /// Whether `voter` had the leader's whole log less than a fetch timeout ago.
    pub(super) fn keeps_up(&self, voter: &Voter) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        let caught_up_at = self.progress_of(leader, voter).caught_up_at;
        caught_up_at.is_some_and(|at| self.timer.now.since(at) < self.config.fetch_timeout)
    }

    pub(super) fn poll_leader(&mut self) {
        if !self.is_leader() {
            return;
        }
        self.advance_high_watermark();
        self.poll_voter_change();
        self.complete_fetches();
        let is_removed = !self.is_voter() && self.voters_are_committed();
        let is_disk_unfit = self.disk_full || self.stalls_at().is_some_and(|at| self.timer.is_due(at));
        if self.stopping || is_removed || (!self.is_only_voter() && (is_disk_unfit || self.has_lost_quorum())) {
            return self.resign();
        }
        self.announce_epoch();
    }

    fn advance_high_watermark(&mut self) {
        let Role::Leader(leader) = &self.role else { return };
        let replicated = self.voters().reached_by_majority(|voter| self.progress_of(leader, voter).end).flatten();
        // A majority does not protect a record of an earlier epoch (figure 8 of the Raft paper).
        if replicated > Some(leader.epoch_start) {
            self.high_watermark = self.high_watermark.max(replicated);
        }
    }

    fn complete_fetches(&mut self) {
        let (high_watermark, end) = (self.leader_high_watermark(), self.log.end().offset);
        let Role::Leader(leader) = &mut self.role else { return };
        let is_ready = |fetch: &mut WaitingFetch| {
            fetch.offset < end || fetch.high_watermark < high_watermark || self.timer.is_due(fetch.deadline)
        };
        for fetch in leader.waiting.extract_if(.., is_ready).collect::<Vec<_>>() {
            let outcome = Fetched::Records(Vec::new(), Bytes::new());
            self.respond(fetch.id, Ok(Body::Fetched { high_watermark, outcome }));
        }
    }

    /// Check quorum: no majority has fetched for one and a half fetch timeouts.
    fn has_lost_quorum(&mut self) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        let heard = self.voters().reached_by_majority(|voter| self.progress_of(leader, voter).fetched_at).flatten();
        self.timer.is_due(heard.unwrap_or(leader.elected_at).plus(self.config.fetch_timeout * 3 / 2))
    }

    /// Sends BeginQuorumEpoch to the voters that do not fetch.
    fn announce_epoch(&mut self) {
        for voter in self.voters().clone().except(self.key().id) {
            let Role::Leader(leader) = &self.role else { return };
            let fetched_at = leader.progress(voter.key).fetched_at;
            if fetched_at.is_none_or(|at| self.timer.is_due(at.plus(self.config.fetch_timeout / 2))) {
                let request = |replica: &Self| Request::BeginEpoch { leader: replica.leader_hint(), voter: voter.key };
                self.send_to_voter(Channel::Voter(voter.key.id), voter, request);
            }
        }
    }

    /// The progress of all replicas as of the last step; `None` unless this one leads.
    pub fn describe(&self) -> Option<QuorumDescription> {
        let Role::Leader(leader) = &self.role else { return None };
        let own = Progress { end: Some(self.log.end().offset), ..self.progress_of(leader, &self.config.local) };
        let progress = |key: ReplicaKey| if key.matches(self.key()) { own } else { leader.progress(key) };
        let is_listed = |(key, progress): &(ReplicaKey, Progress)| {
            let is_recent = progress.fetched_at.is_some_and(|at| self.timer.now.since(at) < OBSERVER_SESSION);
            is_recent && !self.voters().includes(*key)
        };
        let replicas = leader.replicas.iter().map(|(key, progress)| (*key, *progress)).chain([(self.key(), own)]);
        Some(QuorumDescription {
            high_watermark: self.leader_high_watermark(),
            voters: self.voters().iter().map(|voter| (voter.key, progress(voter.key))).collect(),
            observers: replicas.filter(is_listed).collect(),
        })
    }
}
