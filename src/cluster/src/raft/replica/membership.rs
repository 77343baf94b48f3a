//! Changing the voter set, one voter at a time (KIP-853), and the upgrade to `kraft.version` 1 that allows it.

use super::outbox::Channel;
use super::{
    Body, ControlBatch, Peer, Refusal, Replica, ReplicaKey, Request, RequestId, Response, Role, Voter, VoterSet,
};
use corelog_base::{BrokerId, ErrorCode, Instant, LeaderEpoch};

/// With the two limits below, this bounds a VotersRecord.
pub(super) const VOTERS_MAX: usize = 64;
pub(super) const ENDPOINTS_MAX: usize = 32;
pub(super) const NAME_BYTES_MAX: usize = 255;

/// Why `kraft.version` cannot be set to a level now.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Invalid upgrade of kraft.version from version {current} to {level} because {cause}")]
pub struct UpgradeError {
    current: i16,
    level: i16,
    cause: UpgradeCause,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
enum UpgradeCause {
    #[error("this node is not the active controller")]
    NotActive,
    #[error("the new version is a downgrade")]
    Downgrade,
    #[error("not all of the voters support it: voter {0} has not said that it does")]
    Unsupported(BrokerId),
}

/// An AddRaftVoter or RemoveRaftVoter that has no response yet.
#[derive(Debug)]
pub(super) struct VoterChange {
    pub request: RequestId,
    deadline: Instant,
    ack_when_committed: bool,
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    CheckingVersions(Voter),
    CatchingUp(Voter),
    Committing,
}

fn refuse<T>(error: ErrorCode, message: impl Into<String>) -> Result<T, Refusal> {
    Err(Refusal(error, Some(message.into())))
}

fn list(voters: &VoterSet) -> String {
    voters.iter().map(|voter| voter.key.to_string()).collect::<Vec<_>>().join(", ")
}

impl Replica {
    /// Majorities of two voter sets only overlap if the sets differ by one voter. So the previous change must be
    /// committed, and so must a record of this epoch, which rules out a change that only an earlier leader has.
    fn check_no_change_pending(&mut self) -> Result<(), Refusal> {
        if self.leading(self.election.epoch)?.change.is_some() || !self.voters_are_committed() {
            return refuse(ErrorCode::RequestTimedOut, "The previous voter change is not committed yet");
        }
        if self.active_epoch().is_none() {
            return refuse(ErrorCode::RequestTimedOut, "The leader has not committed a record of its epoch yet");
        }
        Ok(())
    }

    fn check_reconfigurable(&mut self, verb: &str, key: ReplicaKey) -> Result<(), Refusal> {
        self.check_no_change_pending()?;
        if key.id.0 < 0 || key.directory.is_zero() {
            return refuse(ErrorCode::InvalidRequest, "The request didn't include a valid voter id and directory id");
        }
        if self.log.voters.is_none() {
            let message = format!("Cluster doesn't support {verb} voter because the kraft.version feature is 0");
            return refuse(ErrorCode::UnsupportedVersion, message);
        }
        Ok(())
    }

    fn check_endpoints(&self, voter: &Voter) -> Result<Peer, Refusal> {
        let mut names = voter.endpoints.iter().flat_map(|endpoint| [&endpoint.listener, &endpoint.host]);
        if voter.endpoints.len() > ENDPOINTS_MAX || names.any(|name| name.len() > NAME_BYTES_MAX) {
            let message =
                format!("A voter has at most {ENDPOINTS_MAX} endpoints, with names of {NAME_BYTES_MAX} bytes");
            return refuse(ErrorCode::InvalidRequest, message);
        }
        let listener = &self.config.listener;
        match voter.peer(listener) {
            Some(peer) => Ok(peer),
            None => refuse(ErrorCode::InvalidRequest, format!("The voter has no endpoint for the listener {listener}")),
        }
    }

    fn begin_change(&mut self, request: RequestId, stage: Stage, ack_when_committed: bool) -> Result<(), Refusal> {
        let deadline = self.timer.after(self.config.request_timeout);
        self.leading(self.election.epoch)?.change = Some(VoterChange { request, deadline, ack_when_committed, stage });
        Ok(())
    }

    fn end_change(&mut self, outcome: Result<Body, Refusal>) {
        if let Role::Leader(leader) = &mut self.role
            && let Some(change) = leader.change.take()
        {
            self.respond(change.request, outcome);
        }
    }

    fn append_voters(&mut self, voters: VoterSet) {
        self.append_control(ControlBatch { voters: Some(voters), ..ControlBatch::default() });
    }

    pub(super) fn on_add_voter(
        &mut self,
        id: RequestId,
        voter: Voter,
        ack_when_committed: bool,
    ) -> Result<(), Refusal> {
        self.check_reconfigurable("adding", voter.key)?;
        let peer = self.check_endpoints(&voter)?;
        if self.voters().by_id(voter.key.id).is_some() {
            let (key, voters) = (voter.key, list(self.voters()));
            let message = format!("The voter id for {key} is already part of the set of voters [{voters}].");
            return refuse(ErrorCode::DuplicateVoter, message);
        }
        if self.voters().len() >= VOTERS_MAX {
            return refuse(ErrorCode::InvalidRequest, format!("A quorum has at most {VOTERS_MAX} voters"));
        }
        self.outbox.send(Channel::Membership, peer, Request::ApiVersions, self.timer.now);
        self.begin_change(id, Stage::CheckingVersions(voter), ack_when_committed)
    }

    pub(super) fn on_api_versions_response(&mut self, response: &Response) {
        let Role::Leader(leader) = &mut self.role else { return };
        let Some(change) = &mut leader.change else { return };
        let Stage::CheckingVersions(voter) = &change.stage else { return };
        let aborted = format!("Aborted add voter operation for {} since", voter.key);
        let Body::KRaftVersions(min, max) = response.body else {
            let message = format!("{aborted} API_VERSIONS returned an error {}", response.error.name());
            return self.end_change(refuse(ErrorCode::RequestTimedOut, message));
        };
        let voter = Voter { kraft_versions: (min, max), ..voter.clone() };
        if !voter.supports(self.log.kraft_version()) {
            let message = format!("{aborted} it only supports kraft.version {min} to {max}");
            return self.end_change(refuse(ErrorCode::InvalidRequest, message));
        }
        change.stage = Stage::CatchingUp(voter);
    }

    pub(super) fn poll_voter_change(&mut self) {
        let Role::Leader(leader) = &self.role else { return };
        let Some(change) = &leader.change else { return };
        let is_committed = self.voters_are_committed();
        let why = match &change.stage {
            Stage::CatchingUp(voter) if self.keeps_up(voter) => {
                let voters = self.voters().with(voter.clone());
                let committing = VoterChange { stage: Stage::Committing, ..*change };
                if let Role::Leader(leader) = &mut self.role {
                    leader.change = Some(committing);
                }
                self.append_voters(voters);
                return self.poll_voter_change();
            }
            Stage::Committing if is_committed || !change.ack_when_committed => return self.end_change(Ok(Body::Empty)),
            Stage::Committing => "The voter change is not committed yet; it may still take effect",
            Stage::CatchingUp(_) => "Aborted add voter operation since the replica is lagging behind or not fetching",
            Stage::CheckingVersions(_) => "Aborted add voter operation since the replica does not answer API_VERSIONS",
        };
        if self.timer.is_due(change.deadline) {
            self.end_change(refuse(ErrorCode::RequestTimedOut, why));
        }
    }

    pub(super) fn on_remove_voter(&mut self, id: RequestId, key: ReplicaKey) -> Result<(), Refusal> {
        self.check_reconfigurable("removing", key)?;
        if !self.voters().includes(key) || self.voters().len() == 1 {
            let message = format!("Cannot remove voter {key} from the set of voters [{}]", list(self.voters()));
            return refuse(ErrorCode::VoterNotFound, message);
        }
        let remaining: VoterSet = self.voters().except(key.id).cloned().collect();
        if remaining.iter().filter(|voter| self.keeps_up(voter)).count() < remaining.majority() {
            // The change could neither be committed nor taken back.
            let message = format!("Cannot remove voter {key} now: a majority of the other voters must be caught up");
            return refuse(ErrorCode::RequestTimedOut, message);
        }
        self.append_voters(remaining);
        self.begin_change(id, Stage::Committing, true)
    }

    pub(super) fn on_update_voter(&mut self, epoch: LeaderEpoch, voter: Voter) -> Result<Body, Refusal> {
        self.leading(epoch)?;
        self.check_endpoints(&voter)?;
        if voter.key.directory.is_zero() || voter.kraft_versions.0 < 0 || !voter.supports(self.log.kraft_version()) {
            return Err(ErrorCode::InvalidRequest.into());
        }
        if !self.voters().includes(voter.key) || voter.key.id == self.key().id {
            return Err(ErrorCode::VoterNotFound.into());
        }
        if self.log.voters.is_none() {
            let leader = self.leading(epoch)?;
            leader.announced = leader.announced.with(voter);
        } else if self.voters().is_outdated_for(&voter) {
            self.check_no_change_pending()?;
            self.append_voters(self.voters().with(voter));
        }
        Ok(Body::Empty)
    }

    /// Whether `kraft.version` can be set to `level` now.
    pub fn check_upgrade(&self, level: i16) -> Result<(), UpgradeError> {
        let current = self.log.kraft_version();
        let refused = |cause| Err(UpgradeError { current, level, cause });
        let (Role::Leader(leader), Some(_)) = (&self.role, self.active_epoch()) else {
            return refused(UpgradeCause::NotActive);
        };
        if level < current {
            return refused(UpgradeCause::Downgrade);
        }
        // The directory id that goes into the log must be the one that fetches.
        let is_present = |key| key == self.key() || leader.progress(key).end.is_some();
        let is_ready = |voter: &Voter| level == current || (voter.supports(level) && is_present(voter.key));
        match leader.announced.iter().find(|voter| !is_ready(voter)).map(|voter| voter.key.id) {
            Some(id) => refused(UpgradeCause::Unsupported(id)),
            None => Ok(()),
        }
    }

    pub(super) fn upgrade_kraft_version(&mut self) {
        if let (Role::Leader(leader), None, Ok(())) = (&self.role, &self.log.voters, self.check_upgrade(1)) {
            let voters = Some(leader.announced.clone());
            self.append_control(ControlBatch { elected_by: None, kraft_version: Some(1), voters });
        }
    }

    /// A follower keeps its own entry up to date, and with `auto_join` replaces or adds it.
    pub(super) fn poll_own_membership(&mut self) {
        let Role::Follower(follower) = &self.role else { return };
        let (local, is_static) = (&self.config.local, self.log.voters.is_none());
        // A recovering static voter asks too: its recovery ends only once the leader lists it.
        let is_due = if self.is_recovering() { is_static && self.may_acknowledge() } else { follower.caught_up };
        if !is_due || !self.has_live_leader() || self.stopping {
            return;
        }
        let is_outdated = if is_static { !follower.announced } else { self.voters().is_outdated_for(local) };
        let request = match self.voters().by_id(local.key.id) {
            _ if self.is_voter() && is_outdated => {
                Request::UpdateVoter { epoch: self.election.epoch, voter: local.clone() }
            }
            _ if self.is_voter() || is_static || !self.config.auto_join => return,
            Some(former_disk) => Request::RemoveVoter(former_disk.key),
            None => Request::AddVoter { voter: local.clone(), ack_when_committed: true },
        };
        if self.is_ready(Channel::Membership)
            && let Some(leader) = self.leader_peer()
        {
            self.outbox.send(Channel::Membership, leader, request, self.timer.now);
        }
    }

    pub(super) fn on_own_membership_response(&mut self, response: &Response) {
        self.pause(Channel::Membership, self.config.fetch_timeout / 4);
        if let Role::Follower(follower) = &mut self.role {
            follower.announced |= matches!(response.error, ErrorCode::None | ErrorCode::UnsupportedVersion);
            if ![Response::UNREACHABLE, ErrorCode::NetworkException].contains(&response.error) {
                follower.is_listed = Some(response.error != ErrorCode::VoterNotFound);
            }
        }
    }
}
