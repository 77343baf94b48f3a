//! Authentications by listener, named as Kafka's `socket-server-metrics`.

use super::connections::SOCKET_SERVER;
use crate::admin::text::Text;
use corelog_server::monitor::AuthenticationEvent::{
    self, Expired, Failed, Reauthenticated, ReauthenticationFailed, Succeeded,
};
use corelog_server::monitor::CoreFacts;
use std::collections::BTreeMap;

const FAMILIES: [(AuthenticationEvent, &str, &str); 5] = [
    (Succeeded, "successful-authentication-total", "Connections that authenticated."),
    (Failed, "failed-authentication-total", "Connections whose TLS handshake or SASL exchange failed."),
    (Reauthenticated, "successful-reauthentication-total", "SASL sessions that were renewed."),
    (ReauthenticationFailed, "failed-reauthentication-total", "SASL sessions whose renewal failed."),
    (
        Expired,
        "expired-connections-killed-total",
        "Connections closed for a request after the end of their SASL session.",
    ),
];

/// All cores together. A listener has all its series from its first event on.
pub fn write(cores: &[CoreFacts], out: &mut Text) {
    for (event, name, help) in FAMILIES {
        let mut listeners: BTreeMap<&str, u64> = BTreeMap::new();
        for ((listener, counted), count) in cores.iter().flat_map(|core| &core.authentications) {
            *listeners.entry(listener).or_default() += if *counted == event { *count } else { 0 };
        }
        SOCKET_SERVER.attribute(name).write(out, help, |family| {
            listeners.iter().for_each(|(listener, count)| family.sample(&[("listener", listener)], count));
        });
    }
}
