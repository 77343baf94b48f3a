//! Makes a table's Markdown, its chart and its file for `corelog size` out of runs. Pure.

use super::layout::{Cell, Table};
use crate::campaign::marks::{self, Mark};
use crate::campaign::plots::{self, Axis};
use crate::campaign::result::{Series, Spread};
use crate::workload::{CAPACITY, DROPPED};
use std::collections::BTreeSet;
use std::path::PathBuf;

const CHART_TITLE: &str = "End-to-end p99 in ms, by thousands of records per second";

struct Renderer<'a> {
    table: &'a Table,
    all: &'a [Series<'a>],
    /// Those that were shown.
    marks: BTreeSet<Mark>,
}

/// The text for the page, and further files. `setup` is `None` where the page names it for all tables.
pub fn table(
    table: &Table,
    all: &[Series<'_>],
    setup: Option<&str>,
) -> Result<(String, Vec<(PathBuf, String)>), String> {
    let (mut renderer, mut files) = (Renderer { table, all, marks: BTreeSet::new() }, Vec::new());
    let body = match &table.chart {
        Some(path) => {
            files.push((table.page.with_file_name(path), renderer.chart()?));
            format!("![{CHART_TITLE}]({})\n", path.display())
        }
        None => renderer.grid()?,
    };
    files.extend(table.sizing.clone().map(|path| (path, renderer.sizing())));
    let used: Vec<_> = table.cells().filter_map(|cell| renderer.series(&cell.workload, &cell.server)).collect();
    let stall_ms = used.iter().map(|series| series.spread(|run| run.figure("longest stall")).max).fold(0.0, f64::max);
    let runs = match used.iter().map(|series| series.runs.len()).min().unwrap_or_default() {
        1 => "one run".to_owned(),
        count => format!("medians of {count} runs"),
    };
    let stalls = if stall_ms > 0.0 { format!("; longest machine stall {stall_ms} ms") } else { String::new() };
    let setup = setup.map(|setup| format!(" {setup}.")).unwrap_or_default();
    let legend = Vec::from_iter(renderer.marks.iter().map(|(sign, meaning)| format!("\n{sign} {meaning}"))).concat();
    Ok((
        format!("{}\n\n{body}\n`bench publish {}`: {runs}{stalls}.{setup}{legend}", table.text.trim(), table.name),
        files,
    ))
}

impl<'a> Renderer<'a> {
    fn series(&self, workload: &str, server: &str) -> Option<&'a Series<'a>> {
        self.all.iter().find(|series| series.workload == workload && series.server == server)
    }

    /// `None` unless every run has the figure.
    fn spread(&self, cell: &Cell) -> Option<Spread> {
        let of = |server| Some(self.series(&cell.workload, server)?.runs.iter().map(|run| run.figure(&cell.figure)));
        let values: Vec<f64> = match cell.over.is_empty() {
            true => of(&cell.server)?.collect(),
            false => of(&cell.server)?.zip(of(&cell.over)?).map(|(ours, theirs)| ours / theirs).collect(),
        };
        values.iter().all(|value| value.is_finite()).then(|| Spread::of(values))
    }

    fn signs(&mut self, marks: impl IntoIterator<Item = Mark>) -> String {
        let marks = BTreeSet::from_iter(marks);
        self.marks.extend(&marks);
        marks.iter().flat_map(|(sign, _)| [' ', *sign]).collect()
    }

    fn expand(&self, row: &Cell) -> Vec<Cell> {
        let Some(series) = self.series(&row.workload, "corelog").filter(|_| row.figure == "*") else {
            return vec![row.clone()];
        };
        series.runs[0]
            .figures
            .keys()
            .map(|name| Cell { title: name.clone(), figure: name.clone(), ..row.clone() })
            .collect()
    }

    fn grid(&mut self) -> Result<String, String> {
        let table = self.table;
        let rows: Vec<_> = table.rows.iter().flat_map(|row| self.expand(row)).collect();
        let has_figure = |row, column| self.spread(&table.cell(row, column)).is_some();
        if let Some(row) = rows.iter().find(|row| !table.columns.iter().any(|column| has_figure(row, column))) {
            return Err(format!("no run has a figure for the row {:?}", [&row.title, &row.workload]));
        }
        // A server for comparison may not be installed.
        let columns: Vec<_> =
            table.columns.iter().filter(|column| rows.iter().any(|row| has_figure(row, column))).collect();
        let titles = Vec::from_iter(columns.iter().map(|column| column.title.as_str())).join(" | ");
        let mut text = format!("| | {titles} |\n|---|{}\n", "---|".repeat(columns.len()));
        for row in &rows {
            text += &format!("| {} |", if row.title.is_empty() { &row.workload } else { &row.title });
            let mut marked = BTreeSet::new();
            for cell in columns.iter().map(|column| table.cell(row, column)) {
                if let Some((spread, series)) = self.spread(&cell).zip(self.series(&cell.workload, &cell.server)) {
                    let [median, min, max] = [spread.median, spread.min, spread.max].map(number);
                    text += &if min == max { format!(" {median}") } else { format!(" {median} ({min}–{max})") };
                    if marked.insert((series.workload, series.server)) {
                        text += &self.signs(marks::of(series));
                    }
                }
                text += " |";
            }
            text.push('\n');
        }
        Ok(text)
    }

    /// A curve ends with the first rate that its server did not keep up with.
    fn chart(&mut self) -> Result<String, String> {
        let (table, mut curves) = (self.table, Vec::new());
        for column in &table.columns {
            let (mut points, mut marks) = (Vec::new(), Vec::new());
            for cell in table.rows.iter().map(|row| table.cell(row, column)) {
                let series =
                    self.series(&cell.workload, &cell.server).ok_or_else(|| format!("{} has no runs", cell.server))?;
                let median = |name: &str| series.spread(|run| run.figure(name)).median;
                points.push((median("records/s") / 1e3, median("p99")));
                marks.extend(marks::of(series));
                if median(DROPPED) > 0.0 {
                    break;
                }
            }
            curves.push((column.title.clone() + &self.signs(marks), points));
        }
        plots::curves(CHART_TITLE, Axis::Even, &curves).map_err(|error| error.to_string())
    }

    fn sizing(&self) -> String {
        let mut text = format!(
            "# record bytes\trecords per second on one core. `bench publish {}` writes this file.\n",
            self.table.name
        );
        for series in self.table.rows.iter().filter_map(|row| self.series(&row.workload, "corelog")) {
            let record_bytes = series.spread(|run| run.bytes as f64 / run.records as f64).median;
            text += &format!(
                "{record_bytes}\t{}\n",
                number(series.spread(|run| run.figure(CAPACITY)).median).replace(',', "")
            );
        }
        text
    }
}

/// Three significant digits, and two below 1.
pub fn number(value: f64) -> String {
    let rounded: f64 = format!("{value:.*e}", if value.abs() < 1.0 { 1 } else { 2 }).parse().unwrap_or(value);
    let mut text = rounded.to_string();
    if rounded >= 1000.0 {
        (1..text.len() - 2).rev().step_by(3).for_each(|at| text.insert(at, ','));
    }
    text
}
