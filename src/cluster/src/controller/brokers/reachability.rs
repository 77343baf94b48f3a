//! Which brokers the others can connect to. Heartbeats and fetches say nothing about a broker's advertised address.

use super::crashes::Incarnation;
use corelog_base::BrokerId;
use corelog_metadata::MetadataImage;
use corelog_protocol::messages::extended::BrokerHeartbeatRequest;
use corelog_protocol::messages::extended::broker_heartbeat_request::PeerContact;
use std::collections::{BTreeMap, BTreeSet};

const PROBED_BROKERS: usize = 3;
/// A broker also reports on those that it watches for crashes, and on its own client listeners.
const CONTACTS_MAX: usize = 2 * PROBED_BROKERS + 1;

/// The brokers that `witness` reports on: the next ones by id, of any kind and release.
pub fn probed_by(image: &MetadataImage, witness: BrokerId) -> impl Iterator<Item = Incarnation> {
    let later = image.live_brokers().filter(move |it| it.id > witness);
    let earlier = image.live_brokers().filter(move |it| it.id < witness);
    later.chain(earlier).take(PROBED_BROKERS).map(|it| (it.id, it.epoch))
}

/// The latest report of each unfenced broker.
#[derive(Debug, Default)]
pub struct Reachability(BTreeMap<BrokerId, Vec<PeerContact>>);

#[derive(Default)]
struct Witnesses {
    succeeded: usize,
    failed: Vec<i32>,
}

impl Witnesses {
    /// One broker that can connect to nobody must not discredit the others.
    fn have_reached(&self) -> bool {
        self.succeeded >= self.failed.len().max(1)
    }
}

impl Reachability {
    pub(crate) fn heartbeat(&mut self, image: &MetadataImage, request: &BrokerHeartbeatRequest) {
        self.0.insert(BrokerId(request.broker_id), request.peers.iter().take(CONTACTS_MAX).cloned().collect());
        self.0.retain(|id, _| image.broker(*id).is_some_and(|it| !it.fenced));
    }

    fn witnesses(&self, image: &MetadataImage) -> BTreeMap<BrokerId, Witnesses> {
        let is_current = |it: &&PeerContact| {
            image.broker(BrokerId(it.broker_id)).is_some_and(|broker| broker.epoch == it.broker_epoch)
        };
        let mut all = BTreeMap::<_, Witnesses>::new();
        for (witness, contacts) in &self.0 {
            for contact in contacts.iter().filter(is_current).filter(|it| it.broker_id != witness.0) {
                let witnesses = all.entry(BrokerId(contact.broker_id)).or_default();
                match contact.is_reached {
                    true => witnesses.succeeded += 1,
                    false => witnesses.failed.push(witness.0),
                }
            }
        }
        all
    }

    /// The brokers to which most attempts have failed.
    pub(crate) fn unreachable(&self, image: &MetadataImage) -> BTreeSet<BrokerId> {
        self.witnesses(image).into_iter().filter(|(_, it)| !it.have_reached()).map(|(id, _)| id).collect()
    }

    /// The brokers that cannot reach their own client listeners, although another can. Behind NAT none may be able to.
    fn with_wrong_client_address(&self) -> impl Iterator<Item = i32> {
        let own = self.0.iter().filter_map(|(id, contacts)| contacts.iter().find(|it| it.broker_id == id.0));
        let is_possible = own.clone().any(|it| it.is_reached);
        own.filter(move |it| is_possible && !it.is_reached).map(|it| it.broker_id)
    }

    /// Both kinds, and the brokers on which a first report is due, each with the brokers that have failed to connect.
    pub fn unconfirmed(&self, image: &MetadataImage) -> BTreeMap<i32, Vec<i32>> {
        let mut all = self.witnesses(image);
        // Java brokers and older releases send no reports.
        for (id, _) in image.live_brokers().filter(|it| it.hands_over()).flat_map(|it| probed_by(image, it.id)) {
            all.entry(id).or_default();
        }
        let mut unconfirmed = BTreeMap::from_iter(self.with_wrong_client_address().map(|id| (id, vec![id])));
        unconfirmed.extend(all.into_iter().filter(|(_, it)| !it.have_reached()).map(|(id, it)| (id.0, it.failed)));
        unconfirmed
    }
}
