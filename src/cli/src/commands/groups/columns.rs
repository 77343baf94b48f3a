//! Prints JSON objects as a table, so that text and JSON output come from the same values.

use crate::commands::Streams;
use crate::commands::print::separated;
use corelog_protocol::json::Json;
use std::io;

#[derive(Clone, Copy)]
pub struct Column {
    title: &'static str,
    key: &'static str,
    width: usize,
    grows: bool,
    is_verbose: bool,
}

/// A column of this width.
pub const fn fixed(title: &'static str, key: &'static str, width: usize) -> Column {
    Column { title, key, width, grows: false, is_verbose: false }
}

/// A column as wide as its widest cell, and at least this wide.
pub const fn fitted(title: &'static str, key: &'static str, width: usize) -> Column {
    Column { grows: true, ..fixed(title, key, width) }
}

/// A fixed column that only `--verbose` shows.
pub const fn verbose(title: &'static str, key: &'static str, width: usize) -> Column {
    Column { is_verbose: true, ..fixed(title, key, width) }
}

/// A key that a row lacks is taken from `shared`.
pub fn print(
    columns: &[Column],
    shared: &Json,
    rows: &[Json],
    is_verbose: bool,
    streams: &mut Streams<'_>,
) -> io::Result<()> {
    let cell = |row: &Json, column: &Column| match row.get(column.key).or(shared.get(column.key)) {
        None | Some(Json::Null) => "-".to_owned(),
        Some(Json::Text(text)) => text.clone(),
        Some(other) => other.to_string(),
    };
    let mut columns: Vec<Column> = columns.iter().copied().filter(|it| is_verbose || !it.is_verbose).collect();
    for column in columns.iter_mut().filter(|column| column.grows) {
        column.width = rows.iter().map(|row| cell(row, column).chars().count()).fold(column.width, usize::max);
    }
    let mut line = |text: &dyn Fn(&Column) -> String| {
        writeln!(streams.out, "{}", separated(columns.iter().map(|it| format!("{:<1$}", text(it), it.width)), " "))
    };
    line(&|column| column.title.to_owned())?;
    rows.iter().try_for_each(|row| line(&|column| cell(row, column)))
}

/// The group's object with its members and offsets.
pub fn nested(mut group: Json, members: Vec<Json>, offsets: Vec<Json>) -> Json {
    if let Json::Object(fields) = &mut group {
        fields.extend([("members", Json::Array(members)), ("offsets", Json::Array(offsets))]);
    }
    group
}
