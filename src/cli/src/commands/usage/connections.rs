//! `corelog connections`.

use super::{collect, report_gaps};
use crate::commands::print::{array, int, json, string, text_table};
use crate::commands::top::{Unit, fit, number};
use crate::commands::{Connect, Streams, Style, Tool, ToolError};
use clap::{Args, FromArgMatches, ValueEnum};
use corelog_cluster::usage::{UsageKind, UsageQuery, UsageRow};
use corelog_protocol::json::Json;

pub const TOOL: Tool = Tool {
    name: "connections",
    script: "",
    about: "Shows the busiest connections, users, client ids or topics of the whole cluster",
    style: Style::Kafka,
    arguments: Arguments::augment_args,
    run: |matches, streams| run(&Arguments::from_arg_matches(matches)?, streams),
};

/// A row that is not among the busiest of one broker may still be among those of the cluster.
const ROWS_PER_BROKER_MIN: i32 = 2000;

#[derive(Debug, Args)]
struct Arguments {
    #[command(flatten)]
    connect: Connect,
    /// Add the connections up, closed ones too
    #[arg(long, conflicts_with_all = ["user", "client_id", "topic"])]
    by: Option<By>,
    /// Only the connections of this user
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Only the connections with this client id
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// Only the connections whose recent records are mostly of this topic
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
    /// How many rows to print
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u16).range(1..=10_000))]
    rows: u16,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum By {
    User,
    Client,
    Topic,
}

enum Cell {
    Text(fn(&UsageRow) -> &str),
    Number(Unit, fn(&UsageRow) -> f64),
}

/// The title, the name in JSON, the kinds of rows that have it, and the value.
type Column = (&'static str, &'static str, &'static [UsageKind], Cell);

const COLUMNS: [Column; 14] = {
    use {Cell::*, Unit::*, UsageKind::*};
    const SENDERS: &[UsageKind] = &[Connection, User, Client];
    [
        ("USER", "user", SENDERS, Text(|it| &it.user)),
        ("CLIENT-ID", "client_id", &[Connection, Client], Text(|it| &it.client_id)),
        ("TOPIC", "topic", &[Connection, Client, Topic], Text(|it| &it.topic)),
        ("IN/s", "bytes_in_per_second", &UsageKind::ALL, Number(Bytes, |it| it.in_rate)),
        ("OUT/s", "bytes_out_per_second", &UsageKind::ALL, Number(Bytes, |it| it.out_rate)),
        ("REQUESTS/s", "requests_per_second", SENDERS, Number(Count, |it| it.request_rate)),
        ("IN", "bytes_in", &UsageKind::ALL, Number(Bytes, |it| it.bytes_in as f64)),
        ("OUT", "bytes_out", &UsageKind::ALL, Number(Bytes, |it| it.bytes_out as f64)),
        ("CONNECTIONS", "connections", &[User, Client], Number(Count, |it| it.connections.into())),
        ("ADDRESS", "address", &[Connection], Text(|it| &it.address)),
        ("BROKER", "broker", &[Connection], Number(Count, |it| it.broker.into())),
        ("LISTENER", "listener", &[Connection], Text(|it| &it.listener)),
        ("AGE-SECONDS", "age_seconds", &[Connection], Number(Count, |it| (it.age_ms / 1000) as f64)),
        ("SOFTWARE", "software", &[Connection], Text(|it| &it.software)),
    ]
};

fn run(arguments: &Arguments, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    let kind = match arguments.by {
        None => UsageKind::Connection,
        Some(By::User) => UsageKind::User,
        Some(By::Client) => UsageKind::Client,
        Some(By::Topic) => UsageKind::Topic,
    };
    let [user, client_id, topic] =
        [&arguments.user, &arguments.client_id, &arguments.topic].map(|it| it.as_deref().unwrap_or_default());
    let query = UsageQuery {
        kinds: kind.code(),
        rows_max: ROWS_PER_BROKER_MIN.max(arguments.rows.into()),
        user: user.strip_prefix("User:").unwrap_or(user).into(),
        client_id: client_id.into(),
        topic: topic.into(),
    };
    let usage = collect(&arguments.connect, query)?;
    let mut rows = usage.rows(kind);
    let is_cut = usage.left_out > 0 || rows.len() > arguments.rows.into();
    rows.truncate(arguments.rows.into());
    let columns = || COLUMNS.iter().filter(|column| column.2.contains(&kind));
    if arguments.connect.json() {
        let object = |row| Json::Object(columns().map(|column| (column.1, column.3.json(row))).collect());
        json(streams, &array(&rows, object))?;
    } else {
        let cells = rows.iter().map(|row| columns().map(|column| column.3.text(row)).collect());
        text_table(streams, columns().map(|column| column.0), cells)?;
    }
    if is_cut {
        streams.document().flush()?;
        writeln!(streams.err, "These are the {} busiest. --rows shows more.", rows.len())?;
    }
    if rows.is_empty() && !topic.is_empty() {
        streams.document().flush()?;
        writeln!(streams.err, "No open connection mostly uses {topic}. --by client also shows closed connections.")?;
    }
    report_gaps(&usage, streams)
}

impl Cell {
    fn text(&self, row: &UsageRow) -> String {
        match self {
            Self::Text(text) if text(row).is_empty() => "-".into(),
            Self::Text(text) => fit(text(row), usize::MAX),
            Self::Number(unit, value) => number(value(row), *unit),
        }
    }

    fn json(&self, row: &UsageRow) -> Json {
        match self {
            Self::Text(text) => string(text(row)),
            Self::Number(_, value) if value(row).fract() == 0.0 => int(value(row) as i64),
            Self::Number(_, value) => Json::Float(value(row)),
        }
    }
}
