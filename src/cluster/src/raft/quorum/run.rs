//! The quorum's main task: timers, outgoing requests, telling the host, stopping.

use super::{AwaitedVoters, Quorum, convert, outbound};
use crate::peer::{Cause, Connection, Node, PeerError, before};
use crate::raft::replica::{Body, Event, NOBODY, Request, RequestId, Response, VoterSet};
use crate::raft::{QuorumHost, VoterDisk};
use corelog_base::{ErrorCode, Instant, LeaderEpoch, Offset};
use corelog_config::SecurityProtocol;
use corelog_metadata::StoreError;
use corelog_ring::process::installation::with_installed_paths;
use corelog_ring::{clock, runtime};
use corelog_security::outbound::denial_advice;
use futures_lite::future::or;
use std::rc::Rc;
use std::time::Duration;

/// Beyond this, the connection that has been idle longest is closed.
const IDLE_CONNECTIONS_MAX: usize = 16;
/// A replica that is still recovering, or is superseded, says so this often.
const RECOVERY_WARNING_INTERVAL: Duration = Duration::from_secs(15);

const SUPERSEDED: &str = "another quorum has replaced the one in this controller's metadata log, so it takes no part. \
                          Stop it, empty its metadata log and add it as a new voter (docs/operate/CONTROLLERS.md)";

/// What was last logged or told to the host.
#[derive(Default)]
struct Reported {
    role: (&'static str, LeaderEpoch),
    voters: VoterSet,
    leader: Option<Result<Node, String>>,
    leader_epoch: LeaderEpoch,
    progress: (Option<i32>, Option<Offset>),
    standing_since: Option<Instant>,
    recovery_warned_at: Option<Instant>,
    awaits_voters: bool,
    is_disk_stalled: bool,
    disk: VoterDisk,
}

impl Quorum {
    /// Takes part in the quorum until the host closes, then resigns and closes the log. Requests should be served until
    /// this returns. The error says why the node cannot go on.
    pub async fn run(self: Rc<Self>, host: Rc<impl QuorumHost>) -> Result<(), StoreError> {
        let disk = runtime::spawn(self.clone().run_disk());
        let mut reported = Reported::default();
        or(host.until_closing(), self.drive(&*host, &mut reported, || false)).await;
        self.step(Event::Stop);
        let handover = self.drive(&*host, &mut reported, || !self.state.borrow().replica.awaits_successor());
        before(clock::mono().plus(self.config.replica.election_timeout), handover).await;
        self.state.borrow_mut().end(Ok(()));
        self.stepped.notify();
        self.changed.notify();
        disk.await;
        let mut state = self.state.borrow_mut();
        state.idle_connections.clear();
        // An outcome stays, so that the replica takes no more steps.
        state.outcome.replace(Ok(())).unwrap_or(Ok(()))
    }

    async fn drive(self: &Rc<Self>, host: &impl QuorumHost, reported: &mut Reported, is_done: impl Fn() -> bool) {
        while self.state.borrow().outcome.is_none() {
            let stepped = self.stepped.listen();
            let unsent = std::mem::take(&mut self.state.borrow_mut().unsent);
            for (id, peer, request) in unsent {
                let node = convert::node(&peer);
                // A connection remembers the versions that the node had when it was opened.
                let idle = (request != Request::ApiVersions).then(|| self.idle_connection(&node)).flatten();
                runtime::spawn(self.clone().send(id, idle.unwrap_or_else(|| host.connection(node)), request)).detach();
            }
            self.log_changes(reported);
            self.log_problems(reported);
            self.publish(host, reported);
            if is_done() {
                return;
            }
            let deadline = self.state.borrow().replica.deadline();
            let deadline = deadline.unwrap_or_else(|| clock::mono().plus(RECOVERY_WARNING_INTERVAL));
            if before(deadline, stepped).await.is_none() {
                self.step(Event::Tick);
            }
        }
    }

    fn idle_connection(&self, node: &Node) -> Option<Connection> {
        let idle = &mut self.state.borrow_mut().idle_connections;
        idle.remove(idle.iter().rposition(|connection| connection.node() == node)?)
    }

    /// This node has not caught up with a leader, and its properties name one other controller.
    fn may_wait_for_standalone_node(&self) -> bool {
        self.config.replica.bootstrap_servers.len() == 1 && !self.state.borrow().replica.is_caught_up()
    }

    async fn send(self: Rc<Self>, id: RequestId, mut connection: Connection, request: Request) {
        let is_probe = matches!(request, Request::Vote(vote) if vote.candidate == NOBODY);
        let outcome = outbound::exchange(&self.config, &mut connection, request).await;
        let problem = match &outcome {
            Ok(response) if is_probe && response.error == ErrorCode::InvalidVoterKey => None,
            Ok(response) => explain(response, self.config.protocol).map(|why| format!("{} {why}", connection.node())),
            Err(error) => Some(error.explain_for_controller(self.may_wait_for_standalone_node())),
        };
        let mut state = self.state.borrow_mut();
        if state.outcome.is_some() {
            return;
        }
        state.stats.traffic = state.stats.traffic.plus(connection.take_traffic());
        if let Some(error) = problem {
            tracing::warn!(%error, "a request to another controller failed");
            state.last_error = Some(error);
        }
        if outcome.is_ok() {
            if state.idle_connections.len() == IDLE_CONNECTIONS_MAX {
                state.idle_connections.pop_front();
            }
            state.idle_connections.push_back(connection);
        }
        drop(state);
        self.step(Event::Response(id, outcome.unwrap_or_else(|error| Response::bare(error_code(&error)))));
    }

    fn log_changes(&self, reported: &mut Reported) {
        let (state, now) = (&mut *self.state.borrow_mut(), clock::mono());
        let (replica, stats) = (&state.replica, &mut state.stats);
        let (role, epoch) = (replica.role_name(), replica.election().epoch);
        // Rounds of pre-votes go on for as long as there is no majority.
        if reported.role != (role, epoch) && !role.starts_with("prospective") {
            reported.role = (role, epoch);
            tracing::info!(role, %epoch, log_end_offset = %replica.log().end().offset, "quorum state changed");
        }
        if reported.voters != *replica.voters() {
            reported.voters = replica.voters().clone();
            let ids: Vec<_> = reported.voters.iter().map(|voter| voter.key.id.0).collect();
            let (kraft_version, is_voter) = (replica.log().kraft_version(), replica.is_voter());
            tracing::info!(kraft_version, is_voter, "the quorum's voters are {ids:?}");
        }
        if replica.is_standing() {
            reported.standing_since.get_or_insert(now);
        } else if let Some(leader) = replica.live_leader() {
            state.last_error = None;
            if let Some(since) = reported.standing_since.take() {
                stats.election_latency.record(now.since(since));
            }
            if std::mem::replace(&mut reported.leader_epoch, epoch) != epoch {
                stats.leader_changes += 1;
                tracing::info!(%epoch, "the active controller is {}", convert::node(&leader));
            }
        }
    }

    /// Says why this controller takes no full part in the quorum.
    fn log_problems(&self, reported: &mut Reported) {
        let (replica, now) = (&self.state.borrow().replica, clock::mono());
        let is_stalled = replica.is_disk_stalled() && !replica.is_disk_full();
        if !std::mem::replace(&mut reported.is_disk_stalled, is_stalled) && is_stalled {
            tracing::error!(dir = %self.dir.display(), "the disk of the metadata log has stalled");
        }
        let awaited = self.awaited_voters();
        let is_new_wait = !std::mem::replace(&mut reported.awaits_voters, awaited.is_some()) && awaited.is_some();
        if now.since(*reported.recovery_warned_at.get_or_insert(now)) < RECOVERY_WARNING_INTERVAL && !is_new_wait {
            return;
        }
        if replica.is_superseded() {
            reported.recovery_warned_at = Some(now);
            tracing::error!(dir = %self.dir.display(), "{}", with_installed_paths(SUPERSEDED));
        } else if let Some(AwaitedVoters { ids, advice }) = awaited {
            reported.recovery_warned_at = Some(now);
            let ids = Vec::from_iter(ids.iter().map(|id| id.0));
            tracing::warn!(
                "this controller's metadata log is new or restored, and it is waiting for the other voters {ids:?}. {advice}"
            );
        } else if replica.is_recovering() {
            reported.recovery_warned_at = Some(now);
            let message = with_installed_paths(
                "this controller's metadata log is new or restored, and it is waiting for the other voters. Start them; \
                 if they are lost, see \"Restored and emptied disks\" in docs/recover/RESTORING_A_VOTER.md",
            );
            tracing::warn!(dir = %self.dir.display(), "{message}");
        }
    }

    /// The host may call back, so no borrow is held while it is told.
    fn publish(&self, host: &impl QuorumHost, reported: &mut Reported) {
        let active = self.active_epoch();
        let mut guard = self.state.borrow_mut();
        let state = &mut *guard;
        let high_watermark = state.replica.high_watermark();
        let image = state.log.as_mut().zip(high_watermark).and_then(|(log, offset)| log.commit(offset));
        let image = image.filter(|image| state.replica.is_caught_up() && image.offset() > state.published.offset());
        let image = image.cloned().inspect(|image| state.published = image.clone());
        if let Some((epoch, committed)) = active.zip(high_watermark) {
            state.led = Some((LeaderEpoch(epoch), committed));
            let count = state.timed_appends.partition_point(|(end, _)| *end <= committed);
            for (_, appended_at) in state.timed_appends.drain(..count) {
                state.stats.commit_latency.record(clock::mono().since(appended_at));
            }
        } else {
            state.timed_appends.clear();
        }
        let otherwise = if state.replica.is_superseded() { SUPERSEDED } else { "no leader is elected yet" };
        let why_none = || state.last_error.clone().unwrap_or_else(|| otherwise.into());
        let leader = state.replica.live_leader().as_ref().map(convert::node).ok_or_else(why_none);
        let disk = match (state.replica.is_held_up(), state.replica.is_disk_full()) {
            (false, _) => VoterDisk::Healthy,
            (true, false) => VoterDisk::Stalled,
            (true, true) => VoterDisk::Full,
        };
        let voters = (disk != VoterDisk::Healthy).then(|| state.replica.other_voters());
        drop(guard);
        if std::mem::replace(&mut reported.disk, disk) != disk {
            host.set_voter_disk(disk, voters.iter().flatten().map(convert::node).collect());
        }
        let is_new_leader = reported.leader.as_ref() != Some(&leader);
        if is_new_leader {
            host.leader_changed(leader.as_ref().map_err(String::as_str));
        }
        if let Some(image) = &image {
            host.committed(image);
        }
        if is_new_leader || image.is_some() || reported.progress != (active, high_watermark) {
            (reported.leader, reported.progress) = (Some(leader), (active, high_watermark));
            self.changed.notify();
        }
    }
}

fn error_code(error: &PeerError) -> ErrorCode {
    match error.cause {
        Cause::Refused | Cause::Connect(_) => Response::UNREACHABLE,
        Cause::UnsupportedVersion(_) | Cause::InvalidRequest(_) => ErrorCode::UnsupportedVersion,
        _ => ErrorCode::NetworkException,
    }
}

/// `None` for responses that are part of normal operation.
fn explain(response: &Response, protocol: SecurityProtocol) -> Option<String> {
    use ErrorCode as E;
    let why = match (response.error, &response.body) {
        (E::None | E::FencedLeaderEpoch | E::UnknownLeaderEpoch | E::NotLeaderOrFollower, _) => return None,
        (error, Body::ErrorMessage(message)) => return Some(format!("answered {}: {message}", error.name())),
        (E::InconsistentClusterId, _) => "belongs to another cluster: compare cluster.id in meta.properties",
        (E::ClusterAuthorizationFailed, _) => denial_advice(protocol),
        (E::UnknownServerError, _) => {
            "answered UNKNOWN_SERVER_ERROR: see its log. Until a controller has caught up, it serves only its super.users"
        }
        (E::InvalidVoterKey, _) => "has another node id or directory id than the voter: remove it and add it again",
        (E::VoterNotFound, _) => {
            "does not have this node among its voters. If you added voters, restart that node with the new controller.quorum.voters"
        }
        (E::UnknownTopicId, _) => "has no metadata log: this is a broker's listener",
        (error, _) => return Some(format!("answered {}", error.name())),
    };
    Some(why.into())
}
