//! `corelog usage`: bytes and disk by topic prefix.

use super::{collect, report_gaps};
use crate::commands::print::{array, int, json, string, text_table};
use crate::commands::top::{Unit, number};
use crate::commands::{Connect, Streams, Style, Tool, ToolError};
use clap::{Args, FromArgMatches};
use corelog_base::TimestampMs;
use corelog_cluster::usage::{UsageKind, UsageQuery, UsageRow, add};
use corelog_protocol::json::Json;
use std::collections::BTreeMap;
use std::io;

pub const TOOL: Tool = Tool {
    name: "usage",
    script: "",
    about: "Reports the disk space and the bytes written and read, by topic prefix",
    style: Style::Kafka,
    arguments: Arguments::augment_args,
    run: |matches, streams| run(&Arguments::from_arg_matches(matches)?, streams),
};

const OTHERS: &str = "(others)";
/// All but the first two are bytes.
const COLUMNS: [&str; 6] = ["topics", "partitions", "disk_bytes", "remote_bytes", "bytes_in", "bytes_out"];

#[derive(Debug, Args)]
struct Arguments {
    #[command(flatten)]
    connect: Connect,
    /// The prefixes to report. A topic counts for the longest that it has [default: each name up to its first . - or _]
    #[arg(long, value_name = "PREFIX,...", value_delimiter = ',')]
    prefix: Vec<String>,
    /// Print CSV
    #[arg(long, conflicts_with = "output")]
    csv: bool,
}

fn prefix_of<'a>(topic: &'a str, given: &'a [String]) -> &'a str {
    if !given.is_empty() {
        return given.iter().filter(|it| topic.starts_with(*it)).max_by_key(|it| it.len()).map_or(OTHERS, |it| it);
    }
    topic.find(['.', '-', '_']).map_or(topic, |at| &topic[..=at])
}

fn by_prefix<'a>(topics: impl Iterator<Item = &'a UsageRow>, given: &'a [String]) -> BTreeMap<&'a str, [i64; 6]> {
    let mut sums = BTreeMap::from_iter(given.iter().map(|prefix| (&**prefix, (0, UsageRow::default()))));
    for topic in topics {
        let (count, sum) = sums.entry(prefix_of(&topic.topic, given)).or_default();
        *count += i64::from(topic.kind == UsageKind::Topic.code());
        add(sum, topic);
    }
    let values = |(count, it): (i64, UsageRow)| {
        [count, it.partitions.into(), it.disk_bytes, it.remote_bytes, it.bytes_in, it.bytes_out]
    };
    sums.into_iter().map(|(prefix, sum)| (prefix, values(sum))).collect()
}

fn run(arguments: &Arguments, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    let kinds = [UsageKind::Topic, UsageKind::DeletedTopic];
    let query =
        UsageQuery { kinds: kinds.map(UsageKind::code).iter().sum(), rows_max: i32::MAX, ..UsageQuery::default() };
    let usage = collect(&arguments.connect, query)?;
    let (topics, since) = (kinds.map(|kind| usage.rows(kind)), TimestampMs(usage.counted_since_ms).utc());
    let (rows, is_complete) = (by_prefix(topics.iter().flatten(), &arguments.prefix), usage.gaps.is_empty());
    if arguments.connect.json() {
        let row = |(prefix, values): (&str, [i64; 6])| {
            Json::Object(
                [("prefix", string(prefix))].into_iter().chain(COLUMNS.into_iter().zip(values.map(int))).collect(),
            )
        };
        let report = vec![
            ("prefixes", array(rows, row)),
            ("last_broker_start", string(since)),
            ("complete", Json::Bool(is_complete)),
        ];
        json(streams, &Json::Object(report))?;
    } else if arguments.csv {
        write_csv(streams, rows, &since, is_complete).map_err(io::Error::from)?;
    } else {
        let titles = ["prefix"].into_iter().chain(COLUMNS).map(|it| it.replace('_', "-").to_uppercase());
        let cells = rows.into_iter().map(|(prefix, values)| {
            let text =
                |(at, value): (usize, i64)| if at < 2 { value.to_string() } else { number(value as f64, Unit::Bytes) };
            [prefix.to_owned()].into_iter().chain(values.into_iter().enumerate().map(text)).collect()
        });
        text_table(streams, titles, cells)?;
        writeln!(streams.out, "Each broker counts the bytes in and out since its start. The last started at {since}.")?;
    }
    report_gaps(&usage, streams)
}

fn write_csv(
    streams: &mut Streams<'_>,
    rows: BTreeMap<&str, [i64; 6]>,
    since: &str,
    is_complete: bool,
) -> csv::Result<()> {
    let mut out = csv::Writer::from_writer(&mut *streams.out);
    out.write_record(["prefix"].into_iter().chain(COLUMNS).chain(["last_broker_start", "complete"]))?;
    for (prefix, values) in rows {
        // A spreadsheet would take these for a formula or a number.
        let quote = if prefix.starts_with(|c: char| c.is_ascii_digit() || "-+=@.".contains(c)) { "'" } else { "" };
        let cells = [format!("{quote}{prefix}")].into_iter().chain(values.map(|value| value.to_string()));
        out.write_record(cells.chain([since.into(), is_complete.to_string()]))?;
    }
    Ok(out.flush()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_counts_for_one_prefix() {
        let topics = ["pay.in", "pay.eu.out", "shop-x", "plain", "__consumer_offsets"];
        assert_eq!(topics.map(|it| prefix_of(it, &[])), ["pay.", "pay.", "shop-", "plain", "_"]);
        let given = ["pay.eu.".into(), "pay.".into()];
        assert_eq!(topics.map(|it| prefix_of(it, &given)), ["pay.", "pay.eu.", OTHERS, OTHERS, OTHERS]);
    }
}
