//! Who uses the cluster: what the tools and the console ask each broker, and the sum of the answers. Pure.

use corelog_protocol::messages::DescribeLogDirsRequest;
pub use corelog_protocol::messages::describe_log_dirs_request::UsageQuery;
pub use corelog_protocol::messages::describe_log_dirs_response::{UsageReport, UsageRow};
use std::collections::BTreeMap;

/// What a row adds up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum UsageKind {
    Connection = 1,
    User = 2,
    /// One client id of one user.
    Client = 4,
    Topic = 8,
    DeletedTopic = 16,
}

impl UsageKind {
    pub const ALL: [Self; 5] = [Self::Connection, Self::User, Self::Client, Self::Topic, Self::DeletedTopic];

    /// In a row, and as a bit of a query's `kinds`.
    pub const fn code(self) -> i8 {
        self as i8
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Connection => "connection",
            Self::User => "user",
            Self::Client => "client",
            Self::Topic => "topic",
            Self::DeletedTopic => "deleted_topic",
        }
    }
}

/// Needs DESCRIBE on the cluster. Apache Kafka answers it without a report.
pub fn request(query: UsageQuery) -> DescribeLogDirsRequest {
    DescribeLogDirsRequest { topics: Some(Vec::new()), usage: query, ..Default::default() }
}

/// Sorts the busiest first, and then those that have moved the most.
pub fn sort(rows: &mut [UsageRow]) {
    let (rate, total) =
        (|it: &UsageRow| it.in_rate + it.out_rate, |it: &UsageRow| it.bytes_in.saturating_add(it.bytes_out));
    rows.sort_by(|a, b| rate(b).total_cmp(&rate(a)).then_with(|| total(b).cmp(&total(a))));
}

/// The reports of all brokers.
#[derive(Debug, Default)]
pub struct ClusterUsage {
    rows: Vec<UsageRow>,
    /// One sentence for each broker that the rows lack.
    pub gaps: Vec<String>,
    /// The rows that brokers have left out because others were busier.
    pub left_out: i64,
    /// The totals are whole from this time on, which is the latest start of a broker.
    pub counted_since_ms: i64,
}

impl ClusterUsage {
    pub fn add(&mut self, broker: i32, report: Result<UsageReport, impl std::fmt::Display>) {
        match report {
            Ok(report) if report.interval_ms > 0 => {
                self.left_out += i64::from(report.left_out);
                self.counted_since_ms = self.counted_since_ms.max(report.started_ms);
                self.rows.extend(report.rows.into_iter().map(|row| UsageRow { broker, ..row }));
            }
            Ok(_) => {
                self.gaps.push(format!("Broker {broker} is not counted: it runs Apache Kafka or an older corelog."))
            }
            Err(error) => self.gaps.push(format!("Broker {broker} is not counted: {error}")),
        }
    }

    /// Added up over the brokers, the busiest first.
    pub fn rows(&self, kind: UsageKind) -> Vec<UsageRow> {
        let mut rows = Vec::from_iter(self.rows.iter().filter(|row| row.kind == kind.code()).cloned());
        sort(&mut rows);
        if kind == UsageKind::Connection {
            return rows;
        }
        let mut sums = BTreeMap::new();
        for row in rows {
            // The topic of a client stays that of its busiest broker.
            let name = if kind == UsageKind::Client { &row.client_id } else { &row.topic };
            sums.entry((row.user.clone(), name.clone())).and_modify(|sum| add(sum, &row)).or_insert(row);
        }
        let mut rows = Vec::from_iter(sums.into_values());
        sort(&mut rows);
        rows
    }
}

pub fn add(sum: &mut UsageRow, row: &UsageRow) {
    sum.connections = sum.connections.saturating_add(row.connections);
    sum.partitions = sum.partitions.saturating_add(row.partitions);
    sum.bytes_in = sum.bytes_in.saturating_add(row.bytes_in);
    sum.bytes_out = sum.bytes_out.saturating_add(row.bytes_out);
    sum.disk_bytes = sum.disk_bytes.saturating_add(row.disk_bytes);
    sum.remote_bytes = sum.remote_bytes.saturating_add(row.remote_bytes);
    sum.request_rate += row.request_rate;
    sum.in_rate += row.in_rate;
    sum.out_rate += row.out_rate;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_are_added_up_and_a_broker_without_a_report_is_named() {
        let user = |name: &str, in_rate| UsageRow {
            kind: UsageKind::User.code(),
            user: name.into(),
            in_rate,
            ..Default::default()
        };
        let report = |rows| Ok::<_, &str>(UsageReport { interval_ms: 1, rows, ..Default::default() });
        let mut usage = ClusterUsage::default();
        usage.add(1, report(vec![user("a", 3.0), user("b", 2.0)]));
        usage.add(2, report(vec![user("b", 2.0)]));
        usage.add(3, Ok::<_, &str>(UsageReport::default()));
        assert_eq!(
            Vec::from_iter(usage.rows(UsageKind::User).iter().map(|it| (&*it.user, it.in_rate))),
            [("b", 4.0), ("a", 3.0)]
        );
        assert!(usage.rows(UsageKind::Topic).is_empty() && usage.gaps[0].starts_with("Broker 3"));
    }
}
