//! Requests, bytes and connections by user.

use super::ranking::Candidate;
use super::recent::Recent;
use super::topics::OTHERS;
use crate::admin::text::{Kind, Text};
use corelog_server::monitor::Account;
use std::sync::Arc;

/// Users with series of their own.
pub const USERS_MAX: usize = 2000;

const COUNTERS: [(&str, &str); 3] = [
    ("corelog_user_bytes_in_total", "Bytes of the user's requests."),
    ("corelog_user_bytes_out_total", "Bytes of the responses to the user, without replication."),
    ("corelog_user_requests_total", "Requests of the user."),
];

pub fn write(users: &[(Arc<str>, Account)], recent: &mut Recent, out: &mut Text) {
    let mut users = Vec::from_iter(users);
    users.sort_unstable_by_key(|it| &it.0);
    let candidates = Vec::from_iter(users.iter().map(|(name, Account { counts, .. })| Candidate {
        key: name.clone(),
        counters: [counts.bytes_in, counts.bytes_out, counts.requests],
        is_unhealthy: false,
    }));
    let (order, others) = recent.rank_users(&candidates, USERS_MAX);
    let (shown, summed) = order.split_at(order.len().min(USERS_MAX));
    for (at, (name, help)) in COUNTERS.into_iter().enumerate() {
        let mut family = out.family(name, Kind::Counter, help);
        shown
            .iter()
            .map(|index| &candidates[*index])
            .for_each(|it| family.sample(&[("user", &it.key)], it.counters[at]));
        if !summed.is_empty() {
            family.sample(&[("user", &OTHERS)], others[at]);
        }
    }
    let mut family = out.family("corelog_user_connections", Kind::Gauge, "Open connections of the user.");
    shown.iter().map(|index| users[*index]).for_each(|(name, it)| family.sample(&[("user", name)], it.connections));
    if !summed.is_empty() {
        family.sample(&[("user", &OTHERS)], summed.iter().map(|index| users[*index].1.connections).sum::<usize>());
    }
    let help = "Users summed under the label (others) because the series limit was reached.";
    out.gauge("corelog_metrics_users_summed", help, summed.len());
}
