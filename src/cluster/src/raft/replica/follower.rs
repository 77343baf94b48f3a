//! Fetching, as a voter or an observer: finding the leader, records, divergence, snapshots.

use super::outbox::Channel;
use super::{
    Action, BatchSummary, Body, Fetch, Fetched, LastBatch, LogIndex, LogPosition, Peer, Replica, ReplicaKey, Request,
    Response, Rewrite, Role, SNAPSHOT_BYTES_MAX,
};
use bytes::Bytes;
use corelog_base::{Instant, LeaderEpoch, Offset};
use std::time::Duration;

/// How long the leader may hold a fetch (`KafkaRaftClient.MAX_FETCH_WAIT_MS`).
const FETCH_WAIT_MAX: Duration = Duration::from_millis(500);
/// After this many failures in a row, fetches are retried more slowly.
const QUICK_RETRIES: usize = 25;

#[derive(Debug, Default)]
pub(super) struct Follower {
    /// The leader counts as alive until then.
    contact_until: Instant,
    /// The last fetch failed at the leader, so the next one asks another node about it.
    asks_elsewhere: bool,
    download: Option<(LogPosition, Vec<u8>)>,
    /// The leader has been asked for its copy of the last batch, and has not contradicted it.
    compared: bool,
    /// The log has reached a high watermark of this leader.
    pub caught_up: bool,
    /// The leader has accepted this voter's directory id and endpoints.
    pub announced: bool,
    /// Whether the leader has this replica among its voters; `None` until it has said so.
    pub is_listed: Option<bool>,
}

impl Replica {
    pub(super) fn has_live_leader(&self) -> bool {
        self.is_leader() || matches!(&self.role, Role::Follower(follower) if self.timer.now < follower.contact_until)
    }

    /// Whether the local high watermark has reached one of the current leader.
    pub fn is_caught_up(&self) -> bool {
        self.active_epoch().is_some() || matches!(&self.role, Role::Follower(follower) if follower.caught_up)
    }

    /// Static voters come from each node's properties, so the leader may have fewer than this replica.
    pub(super) fn is_listed(&self) -> Option<bool> {
        match &self.role {
            Role::Follower(follower) if self.log.voters.is_none() && self.is_voter() => follower.is_listed,
            _ => Some(true),
        }
    }

    /// The leader is gone: grants pre-votes from now on, and stands after `wait`.
    pub(super) fn lose_leader(&mut self, wait: Duration) {
        let Role::Follower(follower) = &mut self.role else { return };
        follower.contact_until = self.timer.now;
        self.role_deadline = self.role_deadline.min(self.timer.after(wait));
        self.pause(Channel::Fetch, self.config.retry_backoff);
    }

    pub(super) fn poll_fetch(&mut self) {
        let is_fetcher = matches!(self.role, Role::Follower(_) | Role::Unattached) && !self.stopping;
        if !is_fetcher || !self.is_log_durable() || !self.is_ready(Channel::Fetch) {
            return;
        }
        let epoch = self.election.epoch;
        // An observer stays anonymous while it recovers, so that it is not made a voter before it can vote.
        let is_counted = !self.is_recovering() || (self.is_voter() && self.may_acknowledge());
        let replica = if is_counted { self.key() } else { ReplicaKey::ANONYMOUS };
        let (peer, download) = match &self.role {
            Role::Follower(follower) if !follower.asks_elsewhere => (self.leader_peer(), follower.download.as_ref()),
            Role::Follower(_) => (self.known_peer(self.failed_fetches / 2).or_else(|| self.leader_peer()), None),
            _ => (self.known_peer(self.failed_fetches), None),
        };
        let request = match (download, self.batch_to_compare()) {
            (Some((id, bytes)), _) => {
                Request::FetchSnapshot { epoch, replica, snapshot: *id, position: bytes.len() as u64 }
            }
            (None, Some(batch)) => {
                let (replica, log_end) = (ReplicaKey::ANONYMOUS, batch.fetch_position());
                Request::Fetch(Fetch { epoch, replica, log_end, high_watermark: None, max_wait: Duration::ZERO })
            }
            (None, None) => {
                let (log_end, high_watermark) = (self.log.end(), self.high_watermark);
                Request::Fetch(Fetch { epoch, replica, log_end, high_watermark, max_wait: self.fetch_wait() })
            }
        };
        if let Some(peer) = peer {
            self.comparing = self.batch_to_compare().filter(|_| download.is_none());
            self.outbox.send(Channel::Fetch, peer, request, self.timer.now);
        }
    }

    /// The first fetch from a leader asks for this batch again.
    fn batch_to_compare(&self) -> Option<LastBatch> {
        let is_new_leader = matches!(&self.role, Role::Follower(follower) if !follower.compared);
        self.last_batch.filter(|batch| is_new_leader && batch.end == self.log.end())
    }

    /// The leader does not count as alive yet. Whatever else it says, it says again to the next fetch.
    fn on_comparison(&mut self, ours: LastBatch, body: &Body) {
        if let Body::Fetched { outcome: Fetched::Records(batches, _), .. } = body
            && !self.compare_last_batch(ours, batches.first())
        {
            return;
        }
        self.role_deadline = self.timer.after(self.config.fetch_timeout);
        if let Role::Follower(follower) = &mut self.role {
            (follower.compared, follower.asks_elsewhere) = (true, false);
        }
    }

    fn fetch_wait(&self) -> Duration {
        if !self.has_live_leader() || self.recovers_at_log_end() {
            Duration::ZERO
        } else if !self.may_acknowledge() {
            // The leader may be waiting for this voter's first acknowledgement.
            self.config.retry_backoff.min(FETCH_WAIT_MAX)
        } else {
            FETCH_WAIT_MAX.min(self.config.fetch_timeout / 4).min(self.config.request_timeout / 4)
        }
    }

    /// Goes round the bootstrap servers and the other voters.
    fn known_peer(&self, attempt: usize) -> Option<Peer> {
        let voters = self.voters().except(self.key().id).filter_map(|voter| self.address_of(voter));
        let peers: Vec<_> = self.config.bootstrap_servers.iter().cloned().chain(voters).collect();
        peers.get(attempt.checked_rem(peers.len())?).cloned()
    }

    pub(super) fn on_fetch_response(&mut self, response: Response) {
        let Response { error, leader, body } = response;
        let is_from_leader = error.is_ok()
            && matches!(self.role, Role::Follower(_))
            && (leader.epoch, leader.id) == (self.election.epoch, self.election.leader);
        if let Some(ours) = self.comparing.take().filter(|_| is_from_leader) {
            return self.on_comparison(ours, &body);
        }
        if !is_from_leader || !self.accept_fetched(body) {
            return self.on_fetch_failure(error == Response::UNREACHABLE);
        }
        self.failed_fetches = 0;
        self.role_deadline = self.timer.after(self.config.fetch_timeout);
        if let Role::Follower(follower) = &mut self.role {
            (follower.contact_until, follower.asks_elsewhere, follower.compared) = (self.role_deadline, false, true);
        }
    }

    fn on_fetch_failure(&mut self, is_unreachable: bool) {
        self.failed_fetches += 1;
        let backoff = self.config.retry_backoff;
        self.pause(Channel::Fetch, if self.failed_fetches > QUICK_RETRIES { self.slow_backoff() } else { backoff });
        let had_contact = self.has_live_leader();
        let Role::Follower(follower) = &mut self.role else { return };
        follower.download = None;
        follower.asks_elsewhere = !follower.asks_elsewhere && !had_contact;
        if had_contact && is_unreachable {
            // No need to wait for the timeout: the pre-vote protects a leader that others still reach.
            let ahead = |id| id < self.key().id && Some(id) != self.election.leader;
            let rank = self.voters().iter().filter(|voter| ahead(voter.key.id)).count() as u32;
            self.lose_leader(backoff + self.slow_backoff() * rank);
        }
    }

    /// False for a response that makes no sense.
    fn accept_fetched(&mut self, body: Body) -> bool {
        let Role::Follower(follower) = &mut self.role else { return false };
        match body {
            Body::Fetched { high_watermark, outcome: Fetched::Records(batches, bytes) } => {
                self.append_fetched(batches, bytes, high_watermark)
            }
            Body::Fetched { outcome: Fetched::Diverging(theirs), .. } => {
                let end = self.log.end_of(theirs.epoch).map_or(Offset::ZERO, |ours| ours.offset.min(theirs.offset));
                end < self.log.end().offset && self.rewrite(end, Rewrite::Truncate(end))
            }
            Body::Fetched { outcome: Fetched::Snapshot(id), .. } => {
                follower.download = Some((id, Vec::new()));
                id.epoch <= self.election.epoch && self.check_keeps_committed(id.offset, Some(id.epoch))
            }
            Body::SnapshotChunk { size, position, bytes } => {
                let Some((id, mut received)) = follower.download.take() else { return false };
                let end = (received.len() + bytes.len()) as u64;
                if bytes.is_empty() || position != received.len() as u64 || end > size || size > SNAPSHOT_BYTES_MAX {
                    return false;
                }
                received.extend_from_slice(&bytes);
                if end == size {
                    return self.rewrite(id.offset, Rewrite::Install(id, received));
                }
                follower.download = Some((id, received));
                true
            }
            Body::Empty | Body::ErrorMessage(_) | Body::VoteGranted | Body::KRaftVersions(..) => false,
        }
    }

    fn append_fetched(&mut self, batches: Vec<BatchSummary>, bytes: Bytes, high_watermark: Option<Offset>) -> bool {
        let mut end = self.log.end();
        for batch in &batches {
            // A later epoch means that the leader was deposed and its file rewritten while it sent the response.
            let epochs = end.epoch..=self.election.epoch;
            if batch.base != end.offset || batch.end.offset <= batch.base || !epochs.contains(&batch.end.epoch) {
                return false;
            }
            end = batch.end;
        }
        if !batches.is_empty() {
            self.outbox.local(Action::AppendFetched(bytes));
        } else if self.recovers_at_log_end() && self.is_listed() == Some(true) && end.epoch == self.election.epoch {
            self.finish_recovery();
        }
        for batch in batches {
            self.log.append(batch.end, batch.voters);
        }
        self.high_watermark = self.high_watermark.max(high_watermark.min(Some(end.offset)));
        if let Role::Follower(follower) = &mut self.role {
            follower.caught_up |= high_watermark.is_some_and(|offset| offset <= end.offset);
        }
        true
    }

    /// Refuses the leader unless a log that ends at `end`, in `epoch` if that is known, can hold all committed records.
    fn check_keeps_committed(&mut self, end: Offset, epoch: Option<LeaderEpoch>) -> bool {
        let committed = self.known_committed();
        let keeps = end >= committed && epoch.is_none_or(|epoch| epoch >= self.log.epoch_before(committed));
        if !keeps {
            self.refuse_leader(&format!("differs from this one, which is committed up to offset {committed}"));
        }
        keeps
    }

    /// Starts a change after which the log ends at `end`.
    fn rewrite(&mut self, end: Offset, rewrite: Rewrite) -> bool {
        if !self.check_keeps_committed(end, None) {
            return false;
        }
        self.rewriting = true;
        self.outbox.local(Action::Rewrite(rewrite));
        true
    }

    pub(super) fn on_rewritten(&mut self, log: LogIndex) {
        self.high_watermark = self.high_watermark.max(log.snapshot.map(|snapshot| snapshot.offset));
        (self.rewriting, self.flushed, self.log) = (false, log.end().offset, log);
        if let Role::Follower(follower) = &mut self.role {
            follower.compared = false;
        }
    }
}
