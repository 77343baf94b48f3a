//! Outgoing messages. None leaves before the epoch and vote that it relies on are durable.

use super::{Action, Election, Peer, Request, RequestId, Response};
use corelog_base::{BrokerId, Instant};
use std::collections::BTreeMap;

/// While this many messages wait for the disk, further requests are refused.
pub(super) const HELD_MESSAGES_MAX: usize = 1024;

/// A sequence of requests, of which one is in flight at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Channel {
    /// Fetch and FetchSnapshot.
    Fetch,
    /// Vote, BeginQuorumEpoch or EndQuorumEpoch, depending on the role.
    Voter(BrokerId),
    /// Changes of the voter set.
    Membership,
    /// A recovering replica asks for a voter's epoch.
    Survey(BrokerId),
    /// The bootstrap server at this index is asked which voter it is.
    Search(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ChannelState {
    InFlight { id: RequestId, sent_at: Instant },
    PausedUntil(Instant),
}

#[derive(Debug, Default)]
pub(super) struct Outbox {
    actions: Vec<Action>,
    held: Vec<Action>,
    channels: BTreeMap<Channel, ChannelState>,
    last_id: RequestId,
    stored: Election,
    storing: Option<Election>,
}

impl Outbox {
    pub fn new(stored: Election) -> Self {
        Self { stored, ..Self::default() }
    }

    /// An action that other nodes do not see.
    pub fn local(&mut self, action: Action) {
        self.actions.push(action);
    }

    pub fn respond(&mut self, id: RequestId, response: Response) {
        self.held.push(Action::Respond(id, response));
    }

    pub fn is_full(&self) -> bool {
        self.held.len() >= HELD_MESSAGES_MAX
    }

    pub fn send(&mut self, channel: Channel, peer: Peer, request: Request, now: Instant) {
        self.last_id += 1;
        self.channels.insert(channel, ChannelState::InFlight { id: self.last_id, sent_at: now });
        self.held.push(Action::Send(self.last_id, peer, request));
    }

    /// When the next request may be sent; `None` while one is in flight.
    pub fn ready_at(&self, channel: Channel) -> Option<Instant> {
        match self.channels.get(&channel) {
            None => Some(Instant(0)),
            Some(ChannelState::PausedUntil(at)) => Some(*at),
            Some(ChannelState::InFlight { .. }) => None,
        }
    }

    /// Also abandons the request in flight.
    pub fn pause(&mut self, channel: Channel, until: Instant) {
        self.channels.insert(channel, ChannelState::PausedUntil(until));
    }

    /// The channel and sending time of a request, unless it was abandoned or has had its response.
    pub fn complete(&mut self, request: RequestId) -> Option<(Channel, Instant)> {
        let (channel, sent_at) = self.channels.iter().find_map(|(channel, state)| match state {
            ChannelState::InFlight { id, sent_at } if *id == request => Some((*channel, *sent_at)),
            _ => None,
        })?;
        self.channels.remove(&channel);
        Some((channel, sent_at))
    }

    /// A response only counts in the role that sent its request: a pre-vote must never be taken for a vote.
    pub fn abandon_requests(&mut self) {
        self.channels.clear();
        self.held.retain(|action| !matches!(action, Action::Send(..)));
    }

    pub fn election_stored(&mut self) {
        self.stored = self.storing.take().unwrap_or(self.stored);
    }

    pub fn has_stored(&self, election: Election) -> bool {
        self.stored == election
    }

    /// The actions that may be performed now.
    pub fn take(&mut self, election: Election) -> Vec<Action> {
        if self.stored != election && self.storing.is_none() {
            self.storing = Some(election);
            self.actions.insert(0, Action::StoreElection(election));
        }
        if (self.stored.epoch, self.stored.vote) == (election.epoch, election.vote) {
            self.actions.append(&mut self.held);
        }
        std::mem::take(&mut self.actions)
    }
}
