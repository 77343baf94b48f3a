//! Connections by core, by listener and by client software.

use super::mbean::MBeanType;
use super::recent::Recent;
use super::topics::OTHERS;
use crate::admin::text::{Family, Text};
use corelog_server::monitor::{CoreFacts, ListenerCounts};
use std::collections::BTreeMap;
use std::fmt::Display;

type ConnectionEvent = (&'static str, &'static str, &'static str, fn(&ListenerCounts) -> u64);

pub const SOCKET_SERVER: MBeanType = MBeanType("kafka.server", "socket-server-metrics");

/// Client libraries with series of their own: clients choose their names.
pub const SOFTWARE_MAX: usize = 200;
/// Kafka's label for a client that has not named its software.
const UNKNOWN: &str = "unknown";

/// A core stands for one of Kafka's network processors.
pub fn write(cores: &[CoreFacts], recent: &mut Recent, out: &mut Text) {
    let (open, created) =
        (SOCKET_SERVER.attribute("connection-count"), SOCKET_SERVER.attribute("connection-creation-total"));
    open.write_own(out, "Open connections.", |family| {
        cores.iter().for_each(|core| family.sample(&[("core", &core.core)], core.connections));
    });
    created.write_own(out, "Accepted connections.", |family| {
        cores.iter().for_each(|core| family.sample(&[("core", &core.core)], core.connections_taken));
    });
    if !out.follows_jmx() {
        return;
    }
    open.write_jmx(out, "Open connections.", |family| by_core(cores, family, |_, it| Some(it.open)));
    let events: [ConnectionEvent; 2] = [
        ("connection-creation-total", "connection-creation-rate", "Accepted connections", |it| it.created),
        ("connection-close-total", "connection-close-rate", "Closed connections", |it| it.closed),
    ];
    for (total, rate, what, count) in events {
        let help = format!("{what}.");
        SOCKET_SERVER.attribute(total).write_jmx(out, &help, |family| by_core(cores, family, |_, it| Some(count(it))));
        SOCKET_SERVER.attribute(rate).write_jmx(out, &format!("{what} per second, recently."), |family| {
            by_core(cores, family, |series, it| recent.rate(&format!("{rate} {series:?}"), count(it) as f64));
        });
    }
    blocked(cores, out);
    software(cores, out);
}

fn by_core<T: Display>(
    cores: &[CoreFacts],
    family: &mut Family,
    mut value: impl FnMut((usize, &str), &ListenerCounts) -> Option<T>,
) {
    for core in cores {
        for (listener, counts) in &core.listeners {
            if let Some(value) = value((core.core, listener), counts) {
                family.sample(&[("listener", listener), ("networkProcessor", &core.core)], value);
            }
        }
    }
}

/// Kafka has one acceptor for a listener, and corelog one on each core.
fn blocked(cores: &[CoreFacts], out: &mut Text) {
    let mut blocked_ns: BTreeMap<&str, u128> = BTreeMap::new();
    for (listener, counts) in cores.iter().flat_map(|core| &core.listeners) {
        *blocked_ns.entry(listener).or_default() += counts.blocked.as_nanos();
    }
    let help = "Nanoseconds for which accepting has waited for a connection limit, as the mean of the cores.";
    MBeanType("kafka.network", "Acceptor").meter("AcceptorBlockedPercent").write_jmx(out, help, |family| {
        blocked_ns.iter().for_each(|(listener, ns)| family.sample(&[("listener", listener)], ns / cores.len() as u128));
    });
}

fn software(cores: &[CoreFacts], out: &mut Text) {
    let mut connections: BTreeMap<[&str; 3], usize> = BTreeMap::new();
    for core in cores {
        for (listener, counts) in &core.listeners {
            let mut unknown = counts.open;
            for ((_, (name, version)), count) in core.software.iter().filter(|((on, _), _)| on == listener) {
                let fits = connections.len() < SOFTWARE_MAX || connections.contains_key(&[&**listener, name, version]);
                let key: [&str; 3] = if fits { [listener, name, version] } else { [listener, OTHERS, OTHERS] };
                *connections.entry(key).or_default() += count;
                unknown = unknown.saturating_sub(*count);
            }
            *connections.entry([listener, UNKNOWN, UNKNOWN]).or_default() += unknown;
        }
    }
    SOCKET_SERVER.attribute("connections").write_jmx(out, "Open connections by client software.", |family| {
        for ([listener, name, version], count) in &connections {
            family.sample(
                &[("listener", listener), ("clientSoftwareName", name), ("clientSoftwareVersion", version)],
                count,
            );
        }
    });
}
