//! A report as plain text, or as a frame for a terminal (pure).

use super::report::{Report, Table, Unit};

const CELL_WIDTH: usize = 10;
const TEXT_WIDTH: usize = 100;
/// On a wider terminal the numbers would be too far from their names.
const FRAME_WIDTH_MAX: usize = 120;
const FINDINGS_SHOWN_MAX: usize = 4;
const KEYS: &str = "q quit   space pause   n nodes   t topics   r requests   g groups   u users   c clients   a all";

/// What the user has chosen by keys.
#[derive(Default)]
pub struct Layout {
    pub is_paused: bool,
    /// The first letter of the only table to show.
    only: Option<char>,
}

impl Layout {
    pub fn press(&mut self, key: u8) {
        match key {
            b' ' => self.is_paused = !self.is_paused,
            b'n' | b't' | b'r' | b'g' | b'u' | b'c' => self.only = Some(key.into()),
            b'a' => self.only = None,
            _ => {}
        }
    }
}

pub fn text(report: &Report, rows: usize) -> String {
    let tables = report.tables.iter().map(|table| lines(table, rows, TEXT_WIDTH).join("\n"));
    let findings = report.findings.iter().take(rows).flat_map(|it| [it.summary(), format!("  {}", it.advice)]);
    let heading = Vec::from_iter(heading(report).into_iter().chain(findings.map(|line| fit(&line, usize::MAX))));
    [heading.join("\n")].into_iter().chain(tables).collect::<Vec<_>>().join("\n\n")
}

/// Overwrites the previous frame line by line, which does not flicker.
pub fn frame(report: &Report, layout: &Layout, (width, height): (usize, usize)) -> String {
    let is_shown = |table: &&Table| layout.only.is_none_or(|letter| table.definition.key.starts_with(letter));
    let tables: Vec<_> = report.tables.iter().filter(is_shown).collect();
    let mut screen: Vec<_> = heading(report).iter().map(|line| fit(line, width)).collect();
    let findings = if layout.only.is_none() { &report.findings[..] } else { &[] };
    screen.extend(findings.iter().take(FINDINGS_SHOWN_MAX).map(|it| fit(&it.summary(), width)));
    if findings.len() > FINDINGS_SHOWN_MAX {
        screen.push(fit(&format!("top -n 1 prints all {} findings, with remedies.", findings.len()), width));
    }
    let room = height.saturating_sub(screen.len() + 2 * tables.len() + 1);
    let fits = |rows: &usize| tables.iter().map(|table| table.rows.len().min(*rows)).sum::<usize>() <= room;
    let rows = (1..=room).take_while(fits).last().unwrap_or(1);
    for table in tables {
        let mut lines = lines(table, rows, width.min(FRAME_WIDTH_MAX)).into_iter().map(|line| fit(&line, width));
        screen.extend([String::new(), format!("\x1b[7m{}\x1b[m", lines.next().unwrap_or_default())]);
        screen.extend(lines);
    }
    screen.resize(height.saturating_sub(1), String::new());
    screen.push(fit(if layout.is_paused { "Paused. Press space to continue." } else { KEYS }, width));
    format!("\x1b[H\x1b[K{}", screen.join("\r\n\x1b[K"))
}

fn heading(report: &Report) -> Vec<String> {
    let title = format!("corelog top   {}   slow: over {} ms", report.time.utc(), report.slow_ms);
    [title].into_iter().chain(report.errors.iter().map(|error| fit(error, usize::MAX))).collect()
}

fn lines(table: &Table, rows: usize, width: usize) -> Vec<String> {
    let columns = table.definition.columns;
    let name_width = width.saturating_sub(columns.len() * CELL_WIDTH).max(CELL_WIDTH);
    let line = |name: &str, cells: Vec<String>| {
        let name = format!("{:<name_width$}", fit(name, name_width));
        cells.iter().fold(name, |line, cell| format!("{line}{cell:>CELL_WIDTH$}"))
    };
    let count = if table.rows.len() > rows { format!(" ({rows} of {})", table.rows.len()) } else { String::new() };
    let header = line(&[table.definition.title, &count].concat(), columns.iter().map(|it| it.title.into()).collect());
    let body = table.rows.iter().take(rows).map(|(name, values)| {
        line(
            name,
            columns.iter().zip(values).map(|(it, value)| value.map_or("-".into(), |v| number(v, it.unit))).collect(),
        )
    });
    [header].into_iter().chain(body).collect()
}

/// Escapes what a terminal would act on, since clients choose the names, and cuts to `width`.
pub fn fit(text: &str, width: usize) -> String {
    let escape = |c: char| if c.is_ascii_graphic() { c.to_string() } else { c.escape_debug().to_string() };
    let text: String = text.chars().map(escape).collect();
    if text.chars().count() <= width { text } else { text.chars().take(width.saturating_sub(1)).chain(['~']).collect() }
}

pub fn number(value: f64, unit: Unit) -> String {
    let (mut value, suffixes): (f64, &[&str]) = match unit {
        Unit::Count if value.abs() < 1e5 => (value, &[""]),
        Unit::Count => (value, &["", "k", "M", "G", "T", "P", "E"]),
        Unit::Bytes => (value.round(), &["B", "kB", "MB", "GB", "TB", "PB"]),
        Unit::Seconds => ((value * 1e6).round(), &["us", "ms", "s"]),
        Unit::Share => ((value * 100.0).round(), &["%"]),
    };
    let mut scale = 0;
    while value.abs() >= 999.5 && scale + 1 < suffixes.len() {
        (value, scale) = (value / 1000.0, scale + 1);
    }
    let decimals = usize::from(value.abs() < 100.0 && value.fract() != 0.0);
    format!("{value:.decimals$}{}", suffixes[scale])
}
