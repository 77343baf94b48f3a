//! Makes a table's Markdown, its chart and its file for `corelog size` out of runs. Pure.

use super::layout::{Cell, Sizing, Table, Worst};
use crate::campaign::marks::{self, Mark};
use crate::campaign::plots::{self, Axis};
use crate::campaign::result::{Series, Spread};
use crate::workload::DROPPED;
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
    let body = match (&table.chart, &table.bars) {
        (Some(path), _) => {
            files.push((table.page.with_file_name(path), renderer.chart()?));
            format!("![{CHART_TITLE}]({})\n", path.display())
        }
        (_, Some(path)) => {
            let column = table.columns.first().ok_or("bars need a column")?;
            files.push((table.page.with_file_name(path), renderer.bars(column)?));
            format!("![{}]({})\n", column.title, path.display())
        }
        _ => renderer.grid()?,
    };
    if let Some(sizing) = &table.sizing {
        files.push((sizing.file.clone(), renderer.sizing(sizing)?));
    }
    let used: Vec<_> = table.cells().filter_map(|cell| renderer.series(&cell.workload, &cell.server)).collect();
    let stall_ms = used.iter().map(|series| series.spread(|run| run.figure("longest stall")).max).fold(0.0, f64::max);
    let runs = match used.iter().map(|series| series.runs.len()).min().unwrap_or_default() {
        1 => "one run".to_owned(),
        count => format!("medians of {count} runs"),
    };
    let stalls = if stall_ms > 0.0 { format!("; longest machine stall {stall_ms} ms") } else { String::new() };
    let setup = conditions(&used) + &setup.map(|setup| format!(" {setup}.")).unwrap_or_default();
    let legend = Vec::from_iter(renderer.marks.iter().map(|(sign, meaning)| format!("\n{sign} {meaning}"))).concat();
    Ok((
        format!("{}\n\n{body}\n`bench publish {}`: {runs}{stalls}.{setup}{legend}", table.text.trim(), table.name),
        files,
    ))
}

/// Each sentence once.
fn conditions(used: &[&Series<'_>]) -> String {
    let sentences = used.iter().flat_map(|series| &series.runs).flat_map(|run| run.conditions.split_inclusive(". "));
    let mut seen = BTreeSet::new();
    sentences.map(str::trim).filter(|sentence| seen.insert(*sentence)).flat_map(|sentence| [" ", sentence]).collect()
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

    /// The rows that a row with `*` stands for. The rest of a figure's name follows the title.
    fn expand(&self, row: &Cell) -> Vec<Cell> {
        let workload = self.table.cell(row, &Cell::default()).workload;
        let (Some(prefix), Some(series)) = (row.figure.strip_suffix('*'), self.series(&workload, "corelog")) else {
            return vec![row.clone()];
        };
        let variant = |name: &String| {
            let rest = name.strip_prefix(prefix)?;
            let title = if row.title.is_empty() { name.clone() } else { format!("{} ({rest})", row.title) };
            Some(Cell { title, figure: name.clone(), ..row.clone() })
        };
        let mut rows = Vec::from_iter(series.runs[0].figures.keys().filter_map(variant));
        if let Some(worst) = row.worst {
            let over_kafka = Cell { over: "Kafka".to_owned(), ..Cell::default() };
            let sign = if matches!(worst, Worst::Highest) { 1.0 } else { -1.0 };
            let ranked = |row: Cell| Some((sign * self.spread(&self.table.cell(&row, &over_kafka))?.median, row));
            let mut ranked = Vec::from_iter(rows.into_iter().filter_map(ranked));
            ranked.sort_by(|a, b| b.0.total_cmp(&a.0));
            rows = ranked.into_iter().take(row.keep.unwrap_or(1)).map(|it| it.1).collect();
        }
        // Left as it is, the row is reported as one without figures.
        if rows.is_empty() { vec![row.clone()] } else { rows }
    }

    fn bars(&mut self, column: &Cell) -> Result<String, String> {
        let mut bars = Vec::new();
        for row in &self.table.rows {
            let cell = self.table.cell(&self.expand(row)[0], column);
            let found = self.spread(&cell).zip(self.series(&cell.workload, "Kafka"));
            let (spread, kafka) = found.ok_or_else(|| format!("no run has a figure for the bar {:?}", row.title))?;
            bars.push((row.title.clone() + &self.signs(marks::of(kafka)), spread));
        }
        plots::bars(&column.title, &bars).map_err(|error| error.to_string())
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

    fn sizing(&self, sizing: &Sizing) -> Result<String, String> {
        let mut text = format!(
            "# record bytes\trecords per second on one core. `bench publish {}` writes this file.\n",
            self.table.name
        );
        for (record_bytes, figure) in &sizing.records {
            let rows = self.expand(&Cell { figure: figure.clone(), ..Cell::default() });
            let rates = rows.iter().filter_map(|row| self.spread(&self.table.cell(row, &Cell::default())));
            let lowest =
                rates.map(|rate| rate.median).reduce(f64::min).ok_or_else(|| format!("no run has {figure}"))?;
            text += &format!("{record_bytes}\t{}\n", number(lowest).replace(',', ""));
        }
        Ok(text)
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
