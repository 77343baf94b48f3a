//! A replica whose disk is empty or was restored. It may have forgotten votes and acknowledged records, so it neither
//! votes nor acknowledges until the other voters have shown it what it could have promised
//! (docs/recover/RESTORING_A_VOTER.md).
//!
//! An operator may give up a voter that is silent. Invariants: the elected log has records, and is at least as up to date
//! as that of every voter that was not given up. A voter that answers again is no longer given up.

use super::outbox::Channel;
use super::{Action, Body, Fetch, LogPosition, Replica, ReplicaKey, Request, Response};
use corelog_base::{BrokerId, ErrorCode, Instant, LeaderEpoch, Offset};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The default fetch timeout. A shorter one does not make the other voters start any sooner.
const LEADER_WAIT_MIN: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct Recovery {
    started_at: Instant,
    /// The voters that have told their epoch, and when they were last asked.
    surveyed: BTreeMap<BrokerId, Instant>,
    /// The highest of those epochs. A forgotten vote cannot be in a later one.
    surveyed_epoch: LeaderEpoch,
    /// For each voter a position that its log did not exceed, at some time since the start.
    log_ends: BTreeMap<BrokerId, LogPosition>,
    /// Another node has records or has had a leader, so the cluster is not new.
    has_seen_history: bool,
    /// The voters that cannot be probed: Kafka 3.9.
    without_pre_vote: BTreeSet<BrokerId>,
    /// [`super::ReplicaConfig::recovery_timeout`] has passed, so the voters that were not heard no longer count.
    has_timed_out: bool,
    /// When each voter last answered or asked for a vote.
    heard_at: BTreeMap<BrokerId, Instant>,
    given_up: BTreeSet<BrokerId>,
}

/// Why a voter cannot be given up.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GiveUpError {
    #[error("the quorum has a leader")]
    HasLeader,
    #[error("this controller waits for no voter. Run the command on the one whose disk is new or restored")]
    NotRecovering,
    #[error("it is no other voter of this quorum")]
    UnknownVoter,
    #[error("it has answered, or this controller has started, within the last {} s", .0.as_secs())]
    NotSilent(Duration),
    #[error("the voters that answer are no majority. Start more of them, or see `corelog storage recover-quorum`")]
    NoMajority,
}

impl Recovery {
    pub fn new(started_at: Instant) -> Self {
        Self { started_at, ..Self::default() }
    }

    pub fn note_log_end(&mut self, voter: BrokerId, end: LogPosition) {
        self.has_seen_history |= end.offset > Offset::ZERO;
        self.log_ends.insert(voter, end);
    }

    pub fn note_contact(&mut self, voter: BrokerId, now: Instant) {
        self.heard_at.insert(voter, now);
        self.given_up.remove(&voter);
    }
}

impl Replica {
    /// Only a probe shows who answers at an address, and whether that voter's log is empty.
    fn surveys_by_probe(&self, voter: BrokerId) -> bool {
        self.recovery.as_ref().is_some_and(|it| !it.without_pre_vote.contains(&voter))
    }

    pub(super) fn note_recovery_response(&mut self, channel: Channel, sent_at: Instant, response: &Response) {
        let was_probe = matches!(channel, Channel::Survey(voter) if self.surveys_by_probe(voter));
        let Some(recovery) = &mut self.recovery else { return };
        recovery.has_seen_history |= response.leader.id.is_some();
        if let Channel::Survey(voter) | Channel::Voter(voter) = channel
            && response.leader.epoch.0 >= 0
            && response.error != ErrorCode::InvalidVoterKey
        {
            recovery.note_contact(voter, self.timer.now);
        }
        let Channel::Survey(voter) = channel else { return };
        if response.error == ErrorCode::UnsupportedVersion {
            recovery.without_pre_vote.insert(voter);
        } else if response.leader.epoch.0 >= 0 && (response.error.is_ok() || !was_probe) {
            // The voters of a new cluster grant a probe, whose log is as empty as theirs.
            recovery.has_seen_history |= was_probe && response.body != Body::VoteGranted;
            recovery.surveyed.insert(voter, sent_at);
            recovery.surveyed_epoch = recovery.surveyed_epoch.max(response.leader.epoch);
        }
    }

    /// From then on no candidacy can still count a forgotten vote.
    fn old_elections_end(&self, recovery: &Recovery) -> Instant {
        recovery.started_at.plus(self.config.election_timeout * 2)
    }

    /// Whether this replica is at or past every epoch in which a forgotten vote can matter. Before that its
    /// acknowledgement could let a deposed leader commit.
    pub(super) fn may_acknowledge(&self) -> bool {
        let Some(recovery) = &self.recovery else { return true };
        let voters = self.voters();
        let counted = || voters.except(self.key().id).filter(|voter| !recovery.given_up.contains(&voter.key.id));
        let asked_at = || counted().map(|voter| recovery.surveyed.get(&voter.key.id));
        let late = asked_at().flatten().filter(|at| **at >= self.old_elections_end(recovery)).count();
        // All of the others, or enough to include a member of every majority.
        let has_surveyed = asked_at().all(|at| at.is_some()) || late + voters.majority() > voters.len();
        !voters.is_empty() && (has_surveyed || recovery.has_timed_out)
    }

    /// Whether only reaching the end of the leader's log is missing. A leader that does not list this voter commits without
    /// it, so the added voters could elect a log that lacks those records.
    pub(super) fn recovers_at_log_end(&self) -> bool {
        self.is_recovering()
            && self.is_listed() != Some(false)
            && (self.may_acknowledge() || self.voters().by_id(self.key().id).is_none())
    }

    /// Whether a vote in `epoch` is safe for a candidate, possibly this replica, whose log ends at `log_end`.
    pub(super) fn recovery_allows_vote(&self, epoch: LeaderEpoch, log_end: LogPosition) -> bool {
        let Some(recovery) = &self.recovery else { return true };
        let is_new_cluster = log_end.offset == Offset::ZERO && !recovery.has_seen_history;
        let is_covered = |id| recovery.log_ends.get(&id).is_some_and(|end| *end <= log_end);
        let is_given_up = |id| recovery.given_up.contains(&id) && log_end.offset > Offset::ZERO;
        let has_best_log =
            self.voters().except(self.key().id).all(|it| is_covered(it.key.id) || is_given_up(it.key.id));
        is_new_cluster || (has_best_log && self.may_acknowledge() && epoch > recovery.surveyed_epoch)
    }

    /// Whether another voter gets the vote although some are missing. This replica still does not stand, so the log that is
    /// elected is an intact one, and no worse than any that was heard of.
    pub(super) fn timeout_allows_vote(&self, epoch: LeaderEpoch, log_end: LogPosition) -> bool {
        self.recovery.as_ref().is_some_and(|it| {
            it.has_timed_out && epoch > it.surveyed_epoch && it.log_ends.values().all(|end| *end <= log_end)
        })
    }

    /// The time counts while a majority is there without a leader, so voters that start together wait for each other.
    pub(super) fn poll_recovery_timeout(&mut self) {
        let Some(timeout) = self.config.recovery_timeout else { return };
        let majority = self.voters().majority();
        let Some(recovery) = self.recovery.as_mut().filter(|it| it.has_seen_history && !it.has_timed_out) else {
            return;
        };
        let since = recovery.surveyed.values().copied().fold(self.leader_seen_at, Instant::max);
        if recovery.surveyed.len() + 1 >= majority && self.timer.is_due(since.plus(timeout)) {
            recovery.has_timed_out = true;
            self.outbox.local(Action::RecoveryTimedOut);
        }
    }

    /// Without a leader, this replica asks every voter for a pre-vote at least once in this time.
    fn silence_min(&self) -> Duration {
        self.config.election_timeout * 4 + self.config.fetch_timeout
    }

    fn silent_voters(&self) -> Result<Vec<BrokerId>, GiveUpError> {
        if self.has_live_leader() {
            return Err(GiveUpError::HasLeader);
        }
        let recovery = self.recovery.as_ref().filter(|_| self.is_voter() && !self.superseded);
        let heard_at = &recovery.ok_or(GiveUpError::NotRecovering)?.heard_at;
        let is_silent = |id: &BrokerId| {
            let since = heard_at.get(id).map_or(self.leader_seen_at, |at| self.leader_seen_at.max(*at));
            self.timer.now.since(since) >= self.silence_min()
        };
        let silent = Vec::from_iter(self.voters().except(self.key().id).map(|voter| voter.key.id).filter(is_silent));
        if self.voters().len() - silent.len() < self.voters().majority() {
            return Err(GiveUpError::NoMajority);
        }
        Ok(silent)
    }

    /// The silent voters without which this replica does not vote, although the others are a majority.
    pub fn awaited_voters(&self) -> Vec<BrokerId> {
        let mut silent = self.silent_voters().unwrap_or_default();
        silent.retain(|id| self.recovery.as_ref().is_some_and(|it| !it.given_up.contains(id)));
        silent
    }

    /// Whether [`super::Event::GiveUpVoter`] has an effect now.
    pub fn check_give_up(&self, voter: BrokerId) -> Result<(), GiveUpError> {
        let silent = self.silent_voters()?;
        if voter == self.key().id || self.voters().by_id(voter).is_none() {
            return Err(GiveUpError::UnknownVoter);
        }
        if silent.contains(&voter) { Ok(()) } else { Err(GiveUpError::NotSilent(self.silence_min())) }
    }

    pub(super) fn give_up(&mut self, voter: BrokerId) {
        if self.check_give_up(voter).is_ok()
            && let Some(recovery) = &mut self.recovery
        {
            recovery.given_up.insert(voter);
        }
    }

    /// A log that names this replica as the only voter may predate the other voters, or come from formatting with
    /// `--standalone` again. So the bootstrap servers are asked first.
    pub(super) fn recovery_allows_leading_alone(&mut self) -> bool {
        let servers = self.config.bootstrap_servers.len();
        let Some(recovery) = self.recovery.as_ref().filter(|_| servers > 0) else { return true };
        if self.log.end().offset == Offset::ZERO {
            let has_stood = self.election.vote.is_some_and(|vote| vote.matches(self.key()));
            return self.failed_fetches >= servers && (self.election.epoch.0 == 0 || has_stood);
        }
        // Long enough for other voters to elect a leader, which this replica then follows.
        let wait = self.config.fetch_timeout.max(LEADER_WAIT_MIN) + self.config.election_timeout * 4;
        self.timer.is_due(recovery.started_at.plus(wait)) && self.failed_fetches >= servers
    }

    /// Asks the other voters for their epochs with a probe or a fetch of epoch 0, which change nothing there.
    pub(super) fn poll_survey(&mut self) {
        if self.may_acknowledge() || self.stopping {
            return;
        }
        let fetch = Fetch {
            epoch: LeaderEpoch(0),
            replica: ReplicaKey::ANONYMOUS,
            log_end: LogPosition::default(),
            high_watermark: None,
            max_wait: Duration::ZERO,
        };
        for voter in self.voters().clone().except(self.key().id) {
            let Some(recovery) = &self.recovery else { return };
            let again_at = self.old_elections_end(recovery);
            if recovery.surveyed.get(&voter.key.id).is_none_or(|at| *at < again_at && self.timer.is_due(again_at)) {
                let by_probe = self.surveys_by_probe(voter.key.id);
                let request = |replica: &Self| if by_probe { replica.probe(voter.key) } else { Request::Fetch(fetch) };
                self.send_to_voter(Channel::Survey(voter.key.id), voter, request);
            }
        }
    }

    pub(super) fn finish_recovery(&mut self) {
        if self.recovery.take().is_some() {
            self.outbox.local(Action::Recovered);
        }
    }
}
