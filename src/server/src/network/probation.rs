//! Connection limits never keep another broker out, even where clients use the inter-broker listener too.
//!
//! An address does not tell a broker from a client. So a member accepts connections beyond the limits on that listener,
//! on probation: they may negotiate versions and log in, and are closed at their next request unless it is a broker's.

use crate::api::ConnectionInfo;
use crate::shard::Shard;
use bytes::Bytes;
use corelog_base::BrokerId;
use corelog_protocol::messages::RequestHeader;
use corelog_protocol::{ApiKey, Decoder, Message};
use corelog_ring::net::Stream;
use corelog_ring::runtime::{self, Task};
use corelog_security::acl::{Authorizer, CLUSTER_NAME, Operation, ResourceType};
use std::collections::VecDeque;
use std::rc::{Rc, Weak};
use std::time::Duration;

/// Per core. The oldest makes room for a new one, so silent clients cannot occupy all places.
const ON_PROBATION_MAX: usize = 64;
const PROBATION_TIMEOUT: Duration = Duration::from_secs(10);
/// Connections beyond the limits, for each registered broker. Without an authorizer any client can claim to be one.
const ADMITTED_PER_BROKER_MAX: usize = 256;
/// Up to the client id all request headers are alike.
const HEADER_VERSION: i16 = 1;

/// The connections on probation at one core's listener, oldest first.
#[derive(Default)]
pub struct Probations(VecDeque<Weak<Probation>>);

/// Closes its connection after a time, unless it is dropped first.
pub struct Probation {
    stream: Stream,
    _timeout: Task<()>,
}

/// What a request shows about a connection on probation.
pub enum Caller {
    /// Nothing yet.
    Unknown,
    /// It stays.
    Broker,
    /// It is closed.
    Client,
}

impl Probations {
    /// Puts a connection on probation.
    pub fn begin(&mut self, stream: &Stream) -> Rc<Probation> {
        self.0.retain(|probation| probation.strong_count() > 0);
        if self.0.len() >= ON_PROBATION_MAX
            && let Some(oldest) = self.0.pop_front().and_then(|oldest| oldest.upgrade())
        {
            oldest.stream.shutdown();
        }
        let expiring = stream.clone();
        let timeout = runtime::spawn(async move {
            runtime::sleep(PROBATION_TIMEOUT).await;
            expiring.shutdown();
        });
        let probation = Rc::new(Probation { stream: stream.clone(), _timeout: timeout });
        self.0.push_back(Rc::downgrade(&probation));
        probation
    }
}

/// A broker has the client id of a registered broker, and CLUSTER_ACTION.
pub fn identify(shard: &Shard, info: &ConnectionInfo, frame: &Bytes) -> Caller {
    let Ok(header) = RequestHeader::decode(&mut Decoder::new(frame.clone()), HEADER_VERSION) else {
        return Caller::Client;
    };
    if let Some(ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate) =
        ApiKey::from_i16(header.request_api_key)
    {
        return Caller::Unknown;
    }
    let (image, principal) = (shard.image(), &*info.principal.borrow());
    let is_registered = header.client_id.as_deref().and_then(broker_of).is_some_and(|id| image.broker(id).is_some());
    let is_authorized = shard.shared.config.authorizer.as_deref().is_none_or(|config| {
        let authorizer = Authorizer { config, acls: image.acls(), principal, host: info.peer.into() };
        authorizer.allows(Operation::ClusterAction, ResourceType::Cluster, CLUSTER_NAME)
    });
    let places = ADMITTED_PER_BROKER_MAX * image.brokers().count() + ON_PROBATION_MAX * shard.shard_count();
    let has_room = shard.shared.connection_limits.exempt_count() <= places;
    if is_registered && is_authorized && has_room { Caller::Broker } else { Caller::Client }
}

/// The broker in a client id of corelog's or Apache Kafka's inter-broker connections.
fn broker_of(client_id: &str) -> Option<BrokerId> {
    let prefixes = ["broker-", "AddPartitionsManager-client-", "Persister-client-"];
    let rest = prefixes.into_iter().find_map(|prefix| client_id.strip_prefix(prefix))?;
    rest.split('-').next()?.parse().ok().map(BrokerId)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brokers_are_recognized_by_their_client_ids() {
        for id in [
            "broker-12-fetcher-0",
            "broker-12-txn-marker-sender",
            "AddPartitionsManager-client-12",
            "Persister-client-12",
        ] {
            assert_eq!(broker_of(id), Some(BrokerId(12)), "{id}");
        }
        for id in ["", "broker-", "broker--1", "broker-99999999999", "producer-12", "my-client-12"] {
            assert_eq!(broker_of(id), None, "{id}");
        }
    }
}
