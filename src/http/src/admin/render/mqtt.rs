//! The MQTT listener. While it is off, its families have no samples.

use super::FamilyOf;
use crate::admin::text::{Kind, Text};
use corelog_mqtt::{DropReason, Metrics};

const GAUGES: [FamilyOf<Metrics, u64>; 8] = [
    ("corelog_mqtt_connections", "MQTT clients that are connected to this broker.", |it| it.counts.connections),
    ("corelog_mqtt_subscriptions", "Subscriptions of those clients.", |it| it.counts.subscriptions),
    ("corelog_mqtt_sessions", "MQTT sessions of the cluster, with the slices of shared subscriptions.", |it| {
        it.sessions as u64
    }),
    ("corelog_mqtt_sessions_used_bytes", "Estimated memory of MQTT sessions and subscriptions.", |it| {
        it.session_bytes.0 as u64
    }),
    ("corelog_mqtt_sessions_limit_bytes", "The limit of corelog.mqtt.sessions.max.bytes.", |it| {
        it.session_bytes.1 as u64
    }),
    ("corelog_mqtt_retained_messages", "Retained MQTT messages of the cluster.", |it| it.retained as u64),
    ("corelog_mqtt_retained_used_bytes", "Estimated memory of retained MQTT messages.", |it| {
        it.retained_bytes.0 as u64
    }),
    ("corelog_mqtt_retained_limit_bytes", "The limit of corelog.mqtt.retained.max.bytes.", |it| {
        it.retained_bytes.1 as u64
    }),
];

const COUNTERS: [FamilyOf<Metrics, u64>; 7] = [
    ("corelog_mqtt_connects_total", "Accepted MQTT connections.", |it| it.counts.connects),
    ("corelog_mqtt_refused_connects_total", "MQTT connections that were closed before they were accepted.", |it| {
        it.counts.refused_connects
    }),
    ("corelog_mqtt_protocol_errors_total", "MQTT connections closed for what their client sent.", |it| {
        it.counts.protocol_errors
    }),
    ("corelog_mqtt_received_bytes_total", "Bytes from MQTT clients.", |it| it.counts.received_bytes),
    ("corelog_mqtt_sent_bytes_total", "Bytes to MQTT clients.", |it| it.counts.sent_bytes),
    ("corelog_mqtt_wills_total", "Wills that this broker has published.", |it| it.counts.wills),
    ("corelog_mqtt_catch_up_bytes_total", "Bytes read from the log for MQTT subscribers that are behind.", |it| {
        it.counts.catch_up_bytes
    }),
];

const BY_QOS: [FamilyOf<Metrics, [u64; 3]>; 2] = [
    ("corelog_mqtt_received_messages_total", "PUBLISH packets from MQTT clients, by QoS.", |it| it.counts.received),
    ("corelog_mqtt_sent_messages_total", "PUBLISH packets to MQTT clients, by QoS.", |it| it.counts.sent),
];

pub fn write(metrics: Option<&Metrics>, out: &mut Text) {
    for (kind, families) in [(Kind::Gauge, &GAUGES[..]), (Kind::Counter, &COUNTERS[..])] {
        for (name, help, value) in families {
            let mut family = out.family(name, kind, help);
            metrics.into_iter().for_each(|metrics| family.sample(&[], value(metrics)));
        }
    }
    for (name, help, value) in BY_QOS {
        let mut family = out.family(name, Kind::Counter, help);
        metrics.into_iter().flat_map(value).enumerate().for_each(|(qos, count)| family.sample(&[("qos", &qos)], count));
    }
    let help = "MQTT messages that were not stored or not delivered, by reason.";
    let mut family = out.family("corelog_mqtt_dropped_messages_total", Kind::Counter, help);
    for ((_, reason), count) in DropReason::ALL.iter().zip(metrics.into_iter().flat_map(|it| it.counts.dropped)) {
        family.sample(&[("reason", reason)], count);
    }
}
