//! Plans and progress as text and JSON.

use crate::commands::Streams;
use crate::commands::print::{array, int, numbers, string, table};
use crate::tools::size::report::{size, time};
use corelog_cluster::balancer::{BalancerMove, BalancerStatus, Plan, View};
use corelog_protocol::json::Json;
use std::fmt::Display;
use std::io;

const REASONS_LISTED_MAX: usize = 10;

fn move_count(status: &BalancerStatus) -> i64 {
    status.totals.iter().map(|total| total.moves).sum()
}

fn bytes_left(status: &BalancerStatus) -> i64 {
    status.totals.iter().map(|total| total.bytes_left).sum()
}

/// `None` if nothing has to move.
pub fn work_left(status: &BalancerStatus) -> Option<String> {
    let (moves, bytes, time) = (move_count(status), size(bytes_left(status) as f64), time(status.seconds_left as f64));
    let estimate = if status.seconds_left > 0 { format!(", about {time}") } else { String::new() };
    (moves > 0).then(|| format!("{moves} move{}, {bytes} to copy{estimate}", if moves == 1 { "" } else { "s" }))
}

/// The first of `count` reasons, each indented on a new line.
pub fn reasons(reasons: &[impl Display], count: usize) -> String {
    let more = (count > REASONS_LISTED_MAX).then(|| format!("\n  and {} more", count - REASONS_LISTED_MAX));
    reasons.iter().take(REASONS_LISTED_MAX).map(|reason| format!("\n  {reason}")).chain(more).collect()
}

pub fn loads(streams: &mut Streams<'_>, view: &View, plan: &Plan) -> io::Result<()> {
    let [before, after] = plan.loads(view);
    let rows = before.iter().zip(after.values()).map(|((id, old), new)| {
        [
            id.to_string(),
            format!("{} -> {}", old.replicas, new.replicas),
            format!("{} -> {}", old.leaders, new.leaders),
            format!("{} -> {}", size(old.bytes as f64), size(new.bytes as f64)),
        ]
    });
    table(streams, ["BROKER", "REPLICAS", "LEADERS", "SIZE"], &Vec::from_iter(rows))
}

pub fn moves(streams: &mut Streams<'_>, status: &BalancerStatus) -> io::Result<()> {
    let row = |it: &BalancerMove| {
        [
            format!("{}-{}", it.topic, it.partition_index),
            it.reason.to_string(),
            it.source.to_string(),
            it.target.to_string(),
            size(it.bytes_left as f64),
            if it.is_running { "running" } else { "planned" }.to_owned(),
        ]
    };
    if !status.moves.is_empty() {
        table(
            streams,
            ["PARTITION", "REASON", "FROM", "TO", "LEFT", "STATE"],
            &Vec::from_iter(status.moves.iter().map(row)),
        )?;
    }
    match move_count(status) - status.moves.len() as i64 {
        0 => Ok(()),
        more => writeln!(streams.out, "and {more} more"),
    }
}

pub fn document(status: &BalancerStatus) -> Json {
    let item = |it: &BalancerMove| {
        Json::Object(vec![
            ("topic", string(&it.topic)),
            ("partition", int(it.partition_index)),
            ("reason", string(&it.reason)),
            ("from", int(it.source)),
            ("to", int(it.target)),
            ("bytesLeft", int(it.bytes_left)),
            ("running", Json::Bool(it.is_running)),
        ])
    };
    Json::Object(vec![
        ("mode", string(&status.mode)),
        ("state", string(&status.state)),
        ("moveCount", int(move_count(status))),
        ("bytesLeft", int(bytes_left(status))),
        ("secondsLeft", int(status.seconds_left)),
        ("draining", numbers(&status.draining_brokers)),
        ("drained", numbers(&status.drained_brokers)),
        ("moves", array(&status.moves, item)),
        ("obstacleCount", int(status.obstacle_count)),
        ("obstacles", array(&status.obstacles, string)),
    ])
}
