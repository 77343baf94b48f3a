//! Replicas, their addresses, and sets of voters (KIP-853).

use corelog_base::{BrokerId, Uuid};
use std::fmt;
use std::sync::Arc;

/// The lowest and highest `kraft.version` that this replica supports.
pub const KRAFT_VERSIONS: (i16, i16) = (0, 1);

/// A node together with its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReplicaKey {
    /// `node.id`.
    pub id: BrokerId,
    /// The id of the metadata log directory; zero for a static voter.
    pub directory: Uuid,
}

impl ReplicaKey {
    /// A fetcher whose progress the leader does not track.
    pub const ANONYMOUS: Self = Self { id: BrokerId::NONE, directory: Uuid::ZERO };

    /// Whether this key stands for `replica`. A key without a directory stands for any disk of its node.
    pub fn matches(self, replica: Self) -> bool {
        self.id == replica.id && (self.directory.is_zero() || self.directory == replica.directory)
    }
}

impl fmt::Display for ReplicaKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ReplicaKey(id={}, directoryId={})", self.id, self.directory)
    }
}

/// One controller listener of a node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Endpoint {
    /// The listener's name, in upper case.
    pub listener: Arc<str>,
    /// A name, or an address without brackets.
    pub host: Arc<str>,
    /// The port.
    pub port: u16,
}

impl Endpoint {
    /// Normalizes the listener's name.
    pub fn new(listener: &str, host: &str, port: u16) -> Self {
        Self { listener: listener.to_ascii_uppercase().into(), host: host.into(), port }
    }

    /// The one among `endpoints` that belongs to `listener`.
    pub fn find<'a>(endpoints: &'a [Self], listener: &str) -> Option<&'a Self> {
        endpoints.iter().find(|endpoint| endpoint.listener.eq_ignore_ascii_case(listener))
    }
}

/// The destination of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Negative for a bootstrap server.
    pub id: BrokerId,
    /// Where it listens.
    pub endpoint: Endpoint,
}

/// One entry of a VotersRecord or of `controller.quorum.voters`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voter {
    /// Who votes.
    pub key: ReplicaKey,
    /// Its controller listeners.
    pub endpoints: Vec<Endpoint>,
    /// The lowest and highest `kraft.version` it supports.
    pub kraft_versions: (i16, i16),
}

impl Voter {
    pub(super) fn supports(&self, kraft_version: i16) -> bool {
        (self.kraft_versions.0..=self.kraft_versions.1).contains(&kraft_version)
    }

    pub(super) fn peer(&self, listener: &str) -> Option<Peer> {
        Endpoint::find(&self.endpoints, listener).map(|endpoint| Peer { id: self.key.id, endpoint: endpoint.clone() })
    }
}

/// Voters in the order of their ids, each id once. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VoterSet(Arc<[Voter]>);

impl FromIterator<Voter> for VoterSet {
    fn from_iter<I: IntoIterator<Item = Voter>>(voters: I) -> Self {
        let mut voters: Vec<_> = voters.into_iter().collect();
        voters.sort_by_key(|voter| voter.key.id);
        voters.dedup_by_key(|voter| voter.key.id);
        Self(voters.into())
    }
}

impl std::ops::Deref for VoterSet {
    type Target = [Voter];

    fn deref(&self) -> &[Voter] {
        &self.0
    }
}

impl VoterSet {
    /// The voter with this node id, whatever its directory.
    pub fn by_id(&self, id: BrokerId) -> Option<&Voter> {
        self.iter().find(|voter| voter.key.id == id)
    }

    /// Whether `replica` votes.
    pub fn includes(&self, replica: ReplicaKey) -> bool {
        self.iter().any(|voter| voter.key.matches(replica))
    }

    /// The size of the smallest majority.
    pub fn majority(&self) -> usize {
        self.len() / 2 + 1
    }

    pub(super) fn except(&self, id: BrokerId) -> impl Iterator<Item = &Voter> {
        self.iter().filter(move |voter| voter.key.id != id)
    }

    /// Adds `voter`, or replaces the one with its id.
    pub(super) fn with(&self, voter: Voter) -> Self {
        self.except(voter.key.id).cloned().chain([voter]).collect()
    }

    /// Whether `voter` is listed with other endpoints or versions. Kafka stores endpoints in no particular order.
    pub(super) fn is_outdated_for(&self, voter: &Voter) -> bool {
        self.iter().filter(|listed| listed.key.matches(voter.key)).any(|listed| {
            listed.kraft_versions != voter.kraft_versions
                || listed.endpoints.len() != voter.endpoints.len()
                || !voter.endpoints.iter().all(|endpoint| listed.endpoints.contains(endpoint))
        })
    }

    /// The highest value that a majority has reached.
    pub(super) fn reached_by_majority<T: Ord>(&self, value: impl Fn(&Voter) -> T) -> Option<T> {
        let mut values: Vec<T> = self.iter().map(value).collect();
        values.sort_unstable();
        values.into_iter().nth_back(self.majority() - 1)
    }
}
