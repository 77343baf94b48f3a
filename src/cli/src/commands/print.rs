//! Small helpers of what the tools print.

use super::{Streams, ToolError};
use corelog_base::TopicPartition;
use corelog_protocol::json::Json;
use std::fmt::Display;
use std::io;

/// `1,2,3`
pub fn joined<T: Display>(items: impl IntoIterator<Item = T>) -> String {
    separated(items, ",")
}

/// The items with something between them.
pub fn separated<T: Display>(items: impl IntoIterator<Item = T>, between: &str) -> String {
    let texts: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    texts.join(between)
}

/// `null`, or the text.
pub fn text(value: Option<&str>) -> Json {
    value.map_or(Json::Null, |value| Json::Text(value.to_owned()))
}

/// `null`, or the number.
pub fn number(value: Option<impl Into<i64>>) -> Json {
    value.map_or(Json::Null, |value| Json::Int(value.into()))
}

/// An array of numbers.
pub fn numbers(values: &[i32]) -> Json {
    Json::Array(values.iter().map(|value| Json::Int((*value).into())).collect())
}

/// Prints a line of JSON.
///
/// # Errors
/// Of writing.
pub fn json(streams: &mut Streams<'_>, value: &Json) -> io::Result<()> {
    let out = streams.document();
    writeln!(out, "{value}")?;
    out.flush()
}

/// Prints a table as Kafka's tools do: each cell as wide as the widest of its column, and a tab behind it
/// (`ToolsUtils.prettyPrintTable`).
///
/// # Errors
/// Of writing.
pub fn table<const N: usize>(streams: &mut Streams<'_>, columns: [&str; N], rows: &[[String; N]]) -> io::Result<()> {
    text_table(streams, columns, rows.iter().map(|row| row.to_vec()))
}

/// As [`table`], for columns that are chosen at run time.
///
/// # Errors
/// Of writing.
pub fn text_table(
    streams: &mut Streams<'_>,
    titles: impl IntoIterator<Item = impl Display>,
    rows: impl Iterator<Item = Vec<String>>,
) -> io::Result<()> {
    let head = Vec::from_iter(titles.into_iter().map(|title| title.to_string()));
    let (columns, all) = (0..head.len(), Vec::from_iter(std::iter::once(head).chain(rows)));
    let width = |column| all.iter().filter_map(|row| row.get(column)).map(|cell: &String| cell.chars().count()).max();
    let widths = Vec::from_iter(columns.map(|column| width(column).unwrap_or(0)));
    for row in &all {
        for (cell, width) in row.iter().zip(&widths) {
            write!(streams.out, "{cell:<width$}\t")?;
        }
        writeln!(streams.out)?;
    }
    Ok(())
}

/// A JSON string.
pub fn string(value: impl Display) -> Json {
    Json::Text(value.to_string())
}

/// A JSON integer; `null` beyond 64 bits.
pub fn int(value: impl TryInto<i64>) -> Json {
    value.try_into().map_or(Json::Null, Json::Int)
}

/// A JSON array.
pub fn array<T>(items: impl IntoIterator<Item = T>, item: impl FnMut(T) -> Json) -> Json {
    Json::Array(items.into_iter().map(item).collect())
}

/// An object that starts with `topic` and `partition`.
pub fn of_partition(at: &TopicPartition, more: impl IntoIterator<Item = (&'static str, Json)>) -> Json {
    Json::Object([("topic", string(&at.topic)), ("partition", int(at.partition))].into_iter().chain(more).collect())
}

/// `[a, b]`, as Java prints a list.
pub fn bracketed<T: Display>(items: impl IntoIterator<Item = T>) -> String {
    format!("[{}]", separated(items, ", "))
}

/// Prints a report. Its exit code holds even if the reader has closed the pipe.
pub fn print_report(text: &str, exit_code: u8, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    let out = streams.document();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error.into()),
        _ if exit_code == 0 => Ok(()),
        _ => Err(ToolError::Exit(exit_code)),
    }
}
