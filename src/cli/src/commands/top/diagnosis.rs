//! A node's `/diagnosis`: the problems of the whole cluster, and the counters of all its nodes (pure).

use corelog_protocol::json::Json;
use serde::Deserialize;

#[derive(Clone, Default, Deserialize)]
pub struct Diagnosis {
    pub nodes: Vec<Node>,
    pub findings: Vec<Finding>,
}

#[derive(Clone, Deserialize)]
pub struct Node {
    pub id: i32,
    counters: Option<Counters>,
}

#[derive(Clone, Copy, Deserialize)]
struct Counters {
    uptime_ms: f64,
    cpu_ms: f64,
    memory_bytes: f64,
    connections: f64,
    records_in: f64,
    bytes_in: f64,
    bytes_out: f64,
}

#[derive(Clone, Deserialize)]
pub struct Finding {
    severity: String,
    problem: String,
    node: Option<i32>,
    group: Option<String>,
    message: String,
    pub advice: String,
}

impl Node {
    /// In the order of the columns of the nodes' table.
    pub fn cells(&self, previous: &Diagnosis) -> Vec<Option<f64>> {
        let before = previous.nodes.iter().find(|it| it.id == self.id).and_then(|it| it.counters);
        let interval = self.counters.zip(before).filter(|(now, before)| now.uptime_ms > before.uptime_ms);
        let rate = |count: fn(&Counters) -> f64| {
            let (now, before) = interval?;
            Some((count(&now) - count(&before)) * 1000.0 / (now.uptime_ms - before.uptime_ms))
                .filter(|rate| *rate >= 0.0)
        };
        vec![
            rate(|it| it.cpu_ms / 1000.0),
            self.counters.map(|it| it.memory_bytes),
            self.counters.map(|it| it.connections),
            rate(|it| it.records_in),
            rate(|it| it.bytes_in),
            rate(|it| it.bytes_out),
        ]
    }
}

impl Finding {
    pub fn summary(&self) -> String {
        let group = self.group.as_ref().map_or_else(String::new, |group| format!("Group {group}: "));
        format!("{}: {group}{}", self.severity, self.message)
    }

    pub fn json(&self) -> Json {
        Json::Object(vec![
            ("severity", Json::Text(self.severity.clone())),
            ("problem", Json::Text(self.problem.clone())),
            ("node", self.node.map_or(Json::Null, |id| Json::Int(id.into()))),
            ("group", self.group.clone().map_or(Json::Null, Json::Text)),
            ("message", Json::Text(self.message.clone())),
            ("advice", Json::Text(self.advice.clone())),
        ])
    }
}
