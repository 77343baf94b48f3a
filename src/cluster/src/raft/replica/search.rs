//! Finding voters that are not at the addresses in the log. New addresses are recorded by a leader, so without this a
//! majority that has moved could never elect one.
//!
//! Each bootstrap server is asked which voter it is. A wrong address is harmless: the addressee of a vote checks it.

use super::outbox::Channel;
use super::{Endpoint, LogPosition, Peer, Replica, ReplicaKey, Request, Response, Vote, Voter};
use corelog_base::{BrokerId, ErrorCode, Instant, Uuid};
use std::collections::BTreeMap;

/// The candidate of a probe. Its empty log loses against every other, and no voter gives way to this id.
pub const NOBODY: ReplicaKey = ReplicaKey { id: BrokerId(i32::MAX), directory: Uuid::ZERO };

#[derive(Debug, Default)]
pub(super) struct Search {
    /// The voter that each bootstrap server is asked about.
    guesses: BTreeMap<usize, ReplicaKey>,
    /// Where a voter has answered, and until when that overrides the log.
    found: BTreeMap<BrokerId, (Endpoint, Instant)>,
}

impl Replica {
    /// A pre-vote that cannot win. It succeeds only at `voter`, with its node id, directory id and cluster id.
    pub(super) fn probe(&self, voter: ReplicaKey) -> Request {
        let (epoch, log_end) = (self.election.epoch, LogPosition::default());
        Request::Vote(Vote { epoch, candidate: NOBODY, voter, log_end, pre_vote: true })
    }

    /// Where requests for `voter` go.
    pub(super) fn address_of(&self, voter: &Voter) -> Option<Peer> {
        match self.search.found.get(&voter.key.id).filter(|(_, until)| self.timer.now < *until) {
            Some((endpoint, _)) => Some(Peer { id: voter.key.id, endpoint: endpoint.clone() }),
            None => voter.peer(&self.config.listener),
        }
    }

    /// Each server has its own channel, so one that hangs delays no other.
    pub(super) fn poll_search(&mut self) {
        // The addresses of static voters come from the properties.
        if self.log.voters.is_none() || self.stopping || (self.has_live_leader() && self.may_acknowledge()) {
            return;
        }
        let begins_at = self.leader_seen_at.plus(self.config.election_timeout / 2);
        // An observer that has taken a foreign leader's epoch cannot fetch until its probes have raised the voters' too.
        let has_foreign_epoch = !self.foreign_leaders.is_empty();
        let needs_voters = self.is_voter() || self.may_stand() || self.is_recovering() || has_foreign_epoch;
        if !needs_voters || !(self.has_live_leader() || self.timer.is_due(begins_at)) {
            return;
        }
        for server in 0..self.config.bootstrap_servers.len() {
            if self.is_ready(Channel::Search(server))
                && let Some(voter) = self.guess(server)
            {
                self.search.guesses.insert(server, voter);
                let peer = self.config.bootstrap_servers[server].clone();
                self.outbox.send(Channel::Search(server), peer, self.probe(voter), self.timer.now);
            }
        }
    }

    /// The current guess, else the voter that the log has at this address, else the first.
    fn guess(&self, server: usize) -> Option<ReplicaKey> {
        let others = || self.voters().except(self.key().id);
        let current = others().find(|voter| self.search.guesses.get(&server) == Some(&voter.key));
        let listed = others().find(|voter| voter.endpoints.contains(&self.config.bootstrap_servers[server].endpoint));
        current.or(listed).or(others().next()).map(|voter| voter.key)
    }

    pub(super) fn on_search_response(&mut self, server: usize, response: &Response) {
        let Some(asked) = self.search.guesses.get(&server).copied() else { return };
        if response.error == ErrorCode::InvalidVoterKey {
            let others = || self.voters().except(self.key().id).map(|voter| voter.key);
            let next = others().find(|key| key.id > asked.id).or(others().next());
            self.search.guesses.insert(server, next.unwrap_or(asked));
            return self.pause(Channel::Search(server), self.slow_backoff());
        }
        self.pause(Channel::Search(server), self.config.election_timeout / 2);
        let Some(voter) = self.voters().by_id(asked.id).filter(|_| response.error.is_ok()) else { return };
        let endpoint = self.config.bootstrap_servers[server].endpoint.clone();
        if self.address_of(voter).is_none_or(|peer| peer.endpoint != endpoint) {
            // A request to the old address may hang.
            self.outbox.pause(Channel::Voter(asked.id), self.timer.now);
            self.outbox.pause(Channel::Survey(asked.id), self.timer.now);
        }
        // Long enough for an election, and for the leader to record the address.
        let until = self.timer.after(self.config.fetch_timeout + self.config.election_timeout * 4);
        self.search.found.insert(asked.id, (endpoint, until));
    }
}
