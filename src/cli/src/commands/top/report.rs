//! The tables of one interval, added up over the nodes (pure).

use super::diagnosis::{Diagnosis, Finding};
use super::metrics::{Change, Labels};
use super::usage::{Row, Usage};
use corelog_base::TimestampMs;
use corelog_protocol::json::Json;
use std::collections::BTreeMap;

const RECORDS_IN: &str = "kafka_server_brokertopicmetrics_messagesin_total";
const BYTES_IN: &str = "kafka_server_brokertopicmetrics_bytesin_total";
const BYTES_OUT: &str = "kafka_server_brokertopicmetrics_bytesout_total";
const CONNECTIONS: &str = "kafka_server_socket_server_metrics_connection_count";
const LATENCY: &str = "kafka_network_requestmetrics_totaltime_seconds_bucket";
const LAG: &str = "kafka_consumergroup_lag_sum";
/// These wait for records or for other members by design, so their time does not make them slow.
const WAITING_REQUESTS: [&str; 4] = ["Fetch", "ShareFetch", "JoinGroup", "SyncGroup"];

#[derive(Clone, Copy)]
pub enum Unit {
    Count,
    Bytes,
    Seconds,
    Share,
}

#[derive(Clone, Copy)]
enum Formula {
    Gauge(&'static str),
    Rate(&'static str),
    Slope(&'static str),
    Quantile(f64),
    SlowCount,
    /// Not from the metrics.
    Given,
}

pub struct Column {
    pub title: &'static str,
    pub unit: Unit,
    key: &'static str,
    formula: Formula,
}

pub struct Definition {
    pub title: &'static str,
    pub key: &'static str,
    pub columns: &'static [Column],
    /// The label that names a row; without one, each node is a row.
    label: Option<&'static str>,
    /// Indexes of columns; the largest values come first.
    order: &'static [usize],
}

const fn column(title: &'static str, key: &'static str, unit: Unit, formula: Formula) -> Column {
    Column { title, unit, key, formula }
}

const RECORD_RATE: Column = column("RECORDS/s", "records_in_per_second", Unit::Count, Formula::Rate(RECORDS_IN));
const IN_RATE: Column = column("IN/s", "bytes_in_per_second", Unit::Bytes, Formula::Rate(BYTES_IN));
const OUT_RATE: Column = column("OUT/s", "bytes_out_per_second", Unit::Bytes, Formula::Rate(BYTES_OUT));

#[rustfmt::skip]
const TABLES: &[Definition] = {
    use {Formula::*, Unit::*};
    &[
        Definition { title: "NODE", key: "nodes", label: None, order: &[], columns: &[
            column("CPU", "cpu_cores", Share, Rate("process_cpu_seconds_total")),
            column("MEMORY", "memory_bytes", Bytes, Gauge("process_resident_memory_bytes")),
            CONNECTION_COUNT, RECORD_RATE, IN_RATE, OUT_RATE,
        ] },
        Definition { title: "TOPIC", key: "topics", label: Some("topic"), order: &[2, 3, 0], columns: &[
            column("SIZE", "size_bytes", Bytes, Gauge("corelog_topic_log_size_bytes")),
            RECORD_RATE, IN_RATE, OUT_RATE,
        ] },
        Definition { title: "REQUEST", key: "requests", label: Some("request"), order: &[5, 0], columns: &[
            column("COUNT/s", "per_second", Count, Rate("kafka_network_requestmetrics_requests_total")),
            column("ERRORS/s", "errors_per_second", Count, Rate("kafka_network_requestmetrics_errors_total")),
            column("P50", "p50_seconds", Seconds, Quantile(0.5)),
            column("P99", "p99_seconds", Seconds, Quantile(0.99)),
            column("MAX", "max_seconds", Seconds, Quantile(1.0)),
            column("SLOW", "slow", Count, SlowCount),
        ] },
        Definition { title: "GROUP", key: "groups", label: Some("consumergroup"), order: &[1], columns: &[
            column("MEMBERS", "members", Count, Gauge("kafka_consumergroup_members")),
            column("LAG", "lag", Count, Gauge(LAG)),
            column("CHANGE/s", "lag_change_per_second", Count, Slope(LAG)),
        ] },
    ]
};

/// The nodes that are not scraped. It has a key of its own, because scripts add up the rows of `nodes`.
const OTHER_NODES: &Definition =
    &Definition { title: "OTHER NODE", key: "nodes_elsewhere", columns: TABLES[0].columns, label: None, order: &[] };

const CONNECTION_COUNT: Column = column("CONNS", "connections", Unit::Count, Formula::Gauge(CONNECTIONS));
const SENDER_COLUMNS: &[Column] =
    &[CONNECTION_COUNT, column("REQS/s", "requests_per_second", Unit::Count, Formula::Given), IN_RATE, OUT_RATE];
/// These come from `/usage`, so they cover all brokers, whichever are scraped.
const USERS: &Definition =
    &Definition { title: "USER", key: "users", columns: SENDER_COLUMNS, label: None, order: &[] };
const CLIENTS: &Definition = &Definition { title: "CLIENT", key: "clients", ..*USERS };
const ALL_TOPICS: &Definition = &Definition {
    title: "TOPIC, ALL BROKERS",
    key: "topics_of_cluster",
    columns: &[column("SIZE", "size_bytes", Unit::Bytes, Formula::Given), IN_RATE, OUT_RATE],
    ..*USERS
};

pub struct Table {
    pub definition: &'static Definition,
    pub rows: Vec<(String, Vec<Option<f64>>)>,
}

pub struct Report {
    pub time: TimestampMs,
    pub slow_ms: u32,
    pub tables: Vec<Table>,
    /// One for each node that could not be read.
    pub errors: Vec<String>,
    pub findings: Vec<Finding>,
}

/// The cumulative counts of an interval, by upper bound in nanoseconds.
type Histogram = BTreeMap<u64, f64>;

impl Report {
    pub fn new(nodes: impl Iterator<Item = Result<Change, String>>, slow_ms: u32, time: TimestampMs) -> Self {
        let mut errors = Vec::new();
        let nodes: Vec<_> = nodes.filter_map(|node| node.map_err(|error| errors.push(error)).ok()).collect();
        Self {
            time,
            slow_ms,
            errors,
            findings: Vec::new(),
            tables: TABLES.iter().map(|definition| table(definition, &nodes, slow_ms)).collect(),
        }
    }

    /// Adds the cluster's problems, and the nodes that were not scraped.
    pub fn add_diagnosis(&mut self, diagnosis: &Diagnosis, previous: &Diagnosis) {
        let is_scraped = |id: &str| self.tables[0].rows.iter().any(|(name, _)| name == id);
        let others = diagnosis.nodes.iter().map(|node| (node.id.to_string(), node.cells(previous)));
        let rows = Vec::from_iter(others.filter(|(id, _)| !is_scraped(id)));
        if !rows.is_empty() {
            self.tables.insert(1, Table { definition: OTHER_NODES, rows });
        }
        self.findings.clone_from(&diagnosis.findings);
    }

    /// Adds the users and the clients, and all topics if some node was not scraped.
    pub fn add_usage(&mut self, usage: Usage) {
        let sender = |name: &str, it: &Row| {
            (name.to_owned(), [it.connections, it.request_rate, it.in_rate, it.out_rate].map(Some).into())
        };
        if self.tables.iter().any(|table| table.definition.key == OTHER_NODES.key) {
            let rows = usage
                .topic
                .into_iter()
                .filter_map(|it| Some((it.topic?, [it.disk_bytes, it.in_rate, it.out_rate].map(Some).into())));
            self.tables.push(Table { definition: ALL_TOPICS, rows: rows.collect() });
        }
        self.tables.push(Table { definition: USERS, rows: usage.user.iter().map(|it| sender(&it.user, it)).collect() });
        self.tables.push(Table {
            definition: CLIENTS,
            rows: usage.client.iter().map(|it| sender(&format!("{} of {}", it.client_id, it.user), it)).collect(),
        });
    }

    pub fn json(&self) -> Json {
        let number = |value: f64| if value.fract() == 0.0 { Json::Int(value as i64) } else { Json::Float(value) };
        let mut fields = vec![("timestamp", Json::Int(self.time.0))];
        for Table { definition, rows } in &self.tables {
            let rows = rows.iter().map(|(name, values)| {
                let cells =
                    definition.columns.iter().zip(values).map(|(it, value)| (it.key, value.map_or(Json::Null, number)));
                Json::Object(std::iter::once(("name", Json::Text(name.clone()))).chain(cells).collect())
            });
            fields.push((definition.key, Json::Array(rows.collect())));
        }
        fields.push(("errors", Json::Array(self.errors.iter().cloned().map(Json::Text).collect())));
        fields.push(("findings", Json::Array(self.findings.iter().map(Finding::json).collect())));
        Json::Object(fields)
    }
}

fn table(definition: &'static Definition, nodes: &[Change], slow_ms: u32) -> Table {
    let mut rows: BTreeMap<String, Vec<Option<f64>>> = BTreeMap::new();
    for (index, column) in definition.columns.iter().enumerate() {
        let label = definition.label;
        let values: Vec<(&str, Option<f64>)> = match column.formula {
            Formula::Gauge(name) => samples(nodes, name, label, |node, name, labels| node.now.get(name, labels)),
            Formula::Rate(name) => samples(nodes, name, label, Change::rate),
            Formula::Slope(name) => samples(nodes, name, label, Change::slope),
            Formula::Quantile(share) => latencies(nodes).map(|(api, counts)| (api, quantile(&counts, share))).collect(),
            Formula::Given => Vec::new(),
            Formula::SlowCount => {
                let prompt = latencies(nodes).filter(|(api, _)| !WAITING_REQUESTS.contains(api));
                prompt.map(|(api, counts)| (api, slower_than(&counts, slow_ms))).collect()
            }
        };
        for (name, value) in values {
            let cell = &mut rows.entry(name.to_owned()).or_insert_with(|| vec![None; definition.columns.len()])[index];
            *cell = value.map(|value| value + cell.unwrap_or(0.0)).or(*cell);
        }
    }
    let mut rows = Vec::from_iter(rows);
    for &column in definition.order.iter().rev() {
        rows.sort_by(|a, b| b.1[column].unwrap_or(0.0).total_cmp(&a.1[column].unwrap_or(0.0)));
    }
    Table { definition, rows }
}

/// The `value` of each series of a metric, with the name of its row.
fn samples<'a>(
    nodes: &'a [Change],
    metric: &'a str,
    label: Option<&str>,
    value: fn(&Change, &str, &Labels) -> Option<f64>,
) -> Vec<(&'a str, Option<f64>)> {
    let series = nodes.iter().flat_map(|node| node.now.series(metric).map(move |(labels, _)| (node, labels)));
    let named = series.filter_map(|(node, labels)| {
        let row = match label {
            Some(label) => labels.get(label)?,
            // The series without a topic is their sum already.
            None if labels.contains_key("topic") => return None,
            None => node.now.series("corelog_info").next()?.0.get("node_id")?,
        };
        Some((row.as_str(), value(node, metric, labels)))
    });
    named.collect()
}

fn latencies(nodes: &[Change]) -> impl Iterator<Item = (&str, Histogram)> {
    let mut by_api: BTreeMap<&str, Histogram> = BTreeMap::new();
    for node in nodes {
        for (labels, _) in node.now.series(LATENCY) {
            let bound = labels.get("le").and_then(|seconds| seconds.parse::<f64>().ok());
            if let (Some(api), Some(bound), Some(count)) =
                (labels.get("request"), bound, node.increase(LATENCY, labels))
            {
                *by_api.entry(api).or_default().entry((bound * 1e9).round() as u64).or_default() += count;
            }
        }
    }
    by_api.into_iter()
}

/// The upper bound of the quantile's bucket; for the bucket without one, its lower bound.
fn quantile(counts: &Histogram, share: f64) -> Option<f64> {
    let total = counts.get(&u64::MAX).filter(|total| **total > 0.0)?;
    let bounded = || counts.range(..u64::MAX);
    let (bound, _) = bounded().find(|(_, count)| **count >= total * share).or(bounded().next_back())?;
    Some(*bound as f64 / 1e9)
}

/// Counts the buckets that lie wholly above `ms`.
fn slower_than(counts: &Histogram, ms: u32) -> Option<f64> {
    Some(counts.get(&u64::MAX)? - counts.range(u64::from(ms) * 1_000_000..).next()?.1)
}

#[cfg(test)]
mod tests {
    use super::super::metrics::Metrics;
    use super::*;
    use std::time::Duration;

    fn scrape(bytes: u32, lag: u32, [fast, all]: [u32; 2]) -> Metrics {
        let mut text = format!("{BYTES_IN}{{topic=\"t\"}} {bytes}\n{LAG}{{consumergroup=\"g\"}} {lag}\n");
        for api in ["Fetch", "Produce"] {
            for (bound, count) in [("0.001", fast), ("0.1", fast), ("0.5", all), ("+Inf", all)] {
                text += &format!("{LATENCY}{{request=\"{api}\",le=\"{bound}\"}} {count}\n");
            }
        }
        Metrics::parse(&text)
    }

    #[test]
    fn a_report_covers_its_interval_only_and_adds_up_the_nodes() {
        let before = || Some((Duration::from_secs(2), scrape(1000, 50, [0, 900])));
        let node = || Ok(Change { now: scrape(1600, 40, [97, 1000]), before: before() });
        let restarted = Ok(Change { now: scrape(9999, 0, [0, 9]), before: None });
        let report = Report::new([node(), node(), restarted, Err("down".into())].into_iter(), 100, TimestampMs(0));
        let [_, topics, requests, groups] = &report.tables[..] else { panic!() };
        assert_eq!(topics.rows[0].1[2], Some(600.0));
        assert_eq!(
            requests.rows[0],
            ("Produce".into(), vec![None, None, Some(0.001), Some(0.5), Some(0.5), Some(6.0)])
        );
        assert_eq!(requests.rows[1].1[5], None, "a waiting fetch is not slow");
        assert_eq!(groups.rows[0].1, [None, Some(80.0), Some(-10.0)]);
        assert_eq!(report.errors, ["down"]);
    }
}
