//! Authentications by listener, named as Kafka's `socket-server-metrics`.

use crate::admin::text::{Kind, Text};
use corelog_server::monitor::AuthenticationEvent::{
    self, Expired, Failed, Reauthenticated, ReauthenticationFailed, Succeeded,
};
use corelog_server::monitor::CoreFacts;
use std::collections::BTreeMap;

const FAMILIES: [(AuthenticationEvent, &str, &str); 5] = [
    (Succeeded, "successful_authentication", "Connections that authenticated."),
    (Failed, "failed_authentication", "Connections whose TLS handshake or SASL exchange failed."),
    (Reauthenticated, "successful_reauthentication", "SASL sessions that were renewed."),
    (ReauthenticationFailed, "failed_reauthentication", "SASL sessions whose renewal failed."),
    (Expired, "expired_connections_killed", "Connections closed for a request after the end of their SASL session."),
];

/// All cores together. A listener has all its series from its first event on.
pub fn write(cores: &[CoreFacts], out: &mut Text) {
    for (event, name, help) in FAMILIES {
        let mut listeners: BTreeMap<&str, u64> = BTreeMap::new();
        for ((listener, counted), count) in cores.iter().flat_map(|core| &core.authentications) {
            *listeners.entry(listener).or_default() += if *counted == event { *count } else { 0 };
        }
        let name = format!("kafka_server_socket_server_metrics_{name}_total");
        let mut family = out.family(&name, Kind::Counter, help);
        listeners.iter().for_each(|(listener, count)| family.sample(&[("listener", listener)], count));
    }
}
