//! The rows that answer a query, from two samples. Pure.

use super::meter::ConnectionUsage;
use super::sample::Sample;
use super::{Account, Counts};
use crate::partition::PartitionFacts;
use corelog_base::{IdMap, Uuid};
use corelog_cluster::usage::{UsageKind, UsageQuery, UsageReport, UsageRow, sort};
use corelog_protocol::Str;
use std::collections::HashMap;
use std::hash::Hash;
use std::net::SocketAddr;
use std::time::Duration;

/// Of one kind. Only topics may be more, because a report by prefix needs them all.
const ROWS_MAX: usize = 10_000;

/// A topic's name, if it exists and the caller may know it.
type TopicName<'a> = &'a dyn Fn(Uuid) -> Option<&'a str>;

#[derive(Clone, Copy, Default)]
pub(super) struct TopicUsage {
    /// Record batches only.
    pub counts: Counts,
    pub disk_bytes: u64,
    pub led_partitions: i32,
}

impl TopicUsage {
    pub fn of_partition(facts: &PartitionFacts) -> Self {
        let counts = Counts { bytes_in: facts.bytes_in, ..Counts::default() };
        Self { counts, disk_bytes: facts.size_bytes, led_partitions: facts.leads.into() }
    }

    pub fn add(&mut self, other: Self) {
        self.counts = self.counts.plus(other.counts);
        self.disk_bytes += other.disk_bytes;
        self.led_partitions += other.led_partitions;
    }
}

struct Interval<'a> {
    before: &'a Sample,
    after: &'a Sample,
    length: Duration,
    topic_name: TopicName<'a>,
}

pub(super) fn between<'a>(
    before: &'a Sample,
    after: &'a Sample,
    query: &UsageQuery,
    topic_name: TopicName<'a>,
    is_visible: &dyn Fn(&str) -> bool,
    remote_bytes: &IdMap<Uuid, u64>,
) -> UsageReport {
    let interval = Interval { before, after, length: after.at.since(before.at), topic_name };
    let mut report = UsageReport { interval_ms: interval.length.as_millis() as i64, ..UsageReport::default() };
    for kind in UsageKind::ALL.into_iter().filter(|kind| query.kinds & kind.code() != 0) {
        let mut rows = match kind {
            UsageKind::Connection => interval.connections(),
            UsageKind::User => interval.accounts(&before.users, &after.users, |user, _| UsageRow {
                user: (**user).into(),
                ..UsageRow::default()
            }),
            UsageKind::Client => interval.accounts(&before.clients, &after.clients, |(user, id), account| UsageRow {
                user: (**user).into(),
                client_id: (**id).into(),
                topic: interval.topic(account.topic),
                ..UsageRow::default()
            }),
            UsageKind::Topic => interval.topics(remote_bytes),
            UsageKind::DeletedTopic => interval.deleted_topics(is_visible),
        };
        let passes = |wanted: &Str, value: &Str| wanted.is_empty() || wanted == value;
        rows.retain(|it| {
            passes(&query.user, &it.user) && passes(&query.client_id, &it.client_id) && passes(&query.topic, &it.topic)
        });
        sort(&mut rows);
        let wanted = usize::try_from(query.rows_max).unwrap_or(0);
        let kept = rows.len().min(if kind == UsageKind::Topic { wanted } else { wanted.min(ROWS_MAX) });
        report.left_out += (rows.len() - kept) as i32;
        report.rows.extend(rows.into_iter().take(kept).map(|row| UsageRow { kind: kind.code(), ..row }));
    }
    report
}

fn row(total: Counts, before: Option<Counts>, time: Duration) -> UsageRow {
    let (recent, seconds) = (total.since(before.unwrap_or_default()), time.as_secs_f64());
    UsageRow {
        bytes_in: total.bytes_in.cast_signed(),
        bytes_out: total.bytes_out.cast_signed(),
        request_rate: recent.requests as f64 / seconds,
        in_rate: recent.bytes_in as f64 / seconds,
        out_rate: recent.bytes_out as f64 / seconds,
        ..UsageRow::default()
    }
}

impl Interval<'_> {
    fn topic(&self, id: Uuid) -> Str {
        (self.topic_name)(id).unwrap_or_default().into()
    }

    fn connections(&self) -> Vec<UsageRow> {
        let key = |it: &ConnectionUsage| (it.peer, it.opened.0);
        let before = HashMap::<_, _>::from_iter(self.before.connections.iter().map(|it| (key(it), it.counts)));
        // A connection that changed its core during a sample is in it twice, or not at all.
        let after = HashMap::<_, _>::from_iter(self.after.connections.iter().map(|it| (key(it), it)));
        let describe = |(key, usage): (_, &ConnectionUsage)| {
            let (earlier, age, names) =
                (before.get(&key).copied(), self.after.at.since(usage.opened), usage.names.as_ref());
            UsageRow {
                user: names.map_or("", |it| &it.user).into(),
                client_id: names.map_or("", |it| &it.client_id).into(),
                software: names.and_then(|it| it.software.as_deref()).unwrap_or_default().into(),
                address: SocketAddr::new(usage.peer.ip().to_canonical(), usage.peer.port()).to_string().into(),
                listener: (*usage.listener).into(),
                topic: self.topic(usage.topic),
                connections: 1,
                age_ms: age.as_millis() as i64,
                ..row(usage.counts, earlier, if earlier.is_some() { self.length } else { self.length.max(age) })
            }
        };
        after.into_iter().map(describe).collect()
    }

    /// `names` gives a row with only an account's user, client id and topic.
    fn accounts<K: Eq + Hash>(
        &self,
        before: &[(K, Account)],
        after: &[(K, Account)],
        names: impl Fn(&K, &Account) -> UsageRow,
    ) -> Vec<UsageRow> {
        let before = HashMap::<_, _>::from_iter(before.iter().map(|(key, it)| (key, it.counts)));
        let describe = |(key, account): &(K, Account)| {
            let UsageRow { user, client_id, topic, .. } = names(key, account);
            let connections = account.connections as i32;
            UsageRow {
                user,
                client_id,
                topic,
                connections,
                ..row(account.counts, before.get(key).copied(), self.length)
            }
        };
        after.iter().map(describe).collect()
    }

    fn deleted_topics(&self, is_visible: &dyn Fn(&str) -> bool) -> Vec<UsageRow> {
        let visible = self.after.deleted_topics.iter().filter(|(name, _)| is_visible(name));
        visible
            .map(|(name, it)| UsageRow { topic: (**name).into(), ..row(it.counts, Some(it.counts), self.length) })
            .collect()
    }

    fn topics(&self, remote_bytes: &IdMap<Uuid, u64>) -> Vec<UsageRow> {
        let [before, after] = [self.before, self.after].map(|sample| {
            let mut sums = IdMap::<Uuid, TopicUsage>::default();
            sample.topics.iter().for_each(|(id, usage)| sums.entry(*id).or_default().add(*usage));
            sums
        });
        let describe = |(id, usage): (Uuid, TopicUsage)| {
            Some(UsageRow {
                topic: (self.topic_name)(id)?.into(),
                partitions: usage.led_partitions,
                disk_bytes: usage.disk_bytes.cast_signed(),
                remote_bytes: remote_bytes.get(&id).map_or(0, |bytes| bytes.cast_signed()),
                ..row(usage.counts, before.get(&id).map(|it| it.counts), self.length)
            })
        };
        after.into_iter().filter_map(describe).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::Names;
    use super::*;
    use corelog_base::Instant;

    fn sample(second: i64, bytes_in: impl Fn(u16) -> u64) -> Sample {
        let connection = |port: u16| ConnectionUsage {
            listener: "L".into(),
            peer: ([10, 0, 0, 1], port).into(),
            opened: Instant(0),
            names: Some(Names::new("u", &port.to_string())),
            counts: Counts { bytes_in: bytes_in(port), ..Counts::default() },
            topic: Uuid([1; 16]),
        };
        let connections = (0..=ROWS_MAX as u16).map(connection).collect();
        Sample { at: Instant(0).plus_ms(second * 1000), connections, ..Sample::default() }
    }

    #[test]
    fn the_bound_keeps_the_busiest_and_a_hidden_topic_matches_no_filter() {
        let (before, after) = (sample(8, |_| 5), sample(10, |port| if port == 9999 { 205 } else { 5 }));
        let ask = |topic: &str, name: Option<&'static str>| {
            let query = UsageQuery { kinds: 1, rows_max: i32::MAX, topic: topic.into(), ..UsageQuery::default() };
            between(&before, &after, &query, &move |_| name, &|_| true, &IdMap::default())
        };
        let report = ask("", None);
        assert_eq!((report.rows.len(), report.left_out), (ROWS_MAX, 1));
        assert_eq!((&*report.rows[0].client_id, report.rows[0].in_rate, &*report.rows[0].topic), ("9999", 100.0, ""));
        assert!(ask("t", None).rows.is_empty() && !ask("t", Some("t")).rows.is_empty());
    }
}
