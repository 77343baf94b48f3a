//! The file that describes the manual's tables, and names the campaigns with their workloads.

use crate::campaign::plan::{self, Item, Plan, Program, in_file};
use clap::ValueEnum;
use serde::Deserialize;
use std::io;
use std::path::{Path, PathBuf};

pub struct Manual {
    pub plan: Plan,
    tables: Vec<Table>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ManualFile {
    campaigns: Vec<PathBuf>,
    /// Of all brokers that the campaign starts.
    properties: toml::Table,
    table: Vec<Table>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Table {
    pub name: String,
    #[serde(default = "results_page")]
    pub page: PathBuf,
    /// Further pages with the same table.
    #[serde(default)]
    also: Vec<PathBuf>,
    /// Stands before the table.
    pub text: String,
    /// What a cell has unless its row or column says otherwise.
    #[serde(default)]
    all: Cell,
    pub rows: Vec<Cell>,
    #[serde(default = "beside_kafka")]
    pub columns: Vec<Cell>,
    /// Draws each column against the rows' throughput in this file, instead of a table.
    pub chart: Option<PathBuf>,
    /// Draws the first column's figures as bars in this file, instead of a table.
    pub bars: Option<PathBuf>,
    pub sizing: Option<Sizing>,
}

/// The file of capacities for `corelog size`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Sizing {
    pub file: PathBuf,
    /// Record sizes in bytes, each with the figures of the table's workload of which it gets the lowest.
    pub records: Vec<(u32, String)>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Worst {
    Highest,
    Lowest,
}

/// Selects a figure. Empty fields are not set.
#[derive(Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Cell {
    pub title: String,
    pub workload: String,
    pub server: String,
    /// Those of table, row and column are joined. A row's figure that ends in `*` makes a row of each figure of the
    /// workload that begins with the rest.
    pub figure: String,
    /// Of those rows, keeps only the one with this ratio of corelog to Kafka.
    pub worst: Option<Worst>,
    /// With `worst`, keeps so many rows instead of one.
    pub keep: Option<usize>,
    /// Divides by this server's figure of the same round.
    pub over: String,
}

fn results_page() -> PathBuf {
    "bench/RESULTS.md".into()
}

fn beside_kafka() -> Vec<Cell> {
    let column = |[title, server, over]: [&str; 3]| Cell {
        title: title.into(),
        server: server.into(),
        over: over.into(),
        ..Cell::default()
    };
    [["corelog", "", ""], ["Apache Kafka", "Kafka", ""], ["x Kafka", "", "Kafka"]].map(column).into()
}

impl Table {
    pub fn cell(&self, row: &Cell, column: &Cell) -> Cell {
        let parts = [&self.all, row, column];
        let last = |field: fn(&Cell) -> &String| parts.into_iter().map(field).rfind(|it| !it.is_empty()).cloned();
        Cell {
            title: String::new(),
            workload: last(|it| &it.workload).unwrap_or_default(),
            server: last(|it| &it.server).unwrap_or_else(|| "corelog".to_owned()),
            figure: parts.map(|it| it.figure.as_str()).concat(),
            worst: None,
            keep: None,
            over: last(|it| &it.over).unwrap_or_default(),
        }
    }

    pub fn pages(&self) -> impl Iterator<Item = &PathBuf> {
        [&self.page].into_iter().chain(&self.also)
    }

    pub fn cells(&self) -> impl Iterator<Item = Cell> {
        self.rows.iter().flat_map(|row| self.columns.iter().map(|column| self.cell(row, column)))
    }
}

impl Manual {
    /// A workload runs only on the servers that some table shows.
    pub fn read(path: &Path) -> io::Result<Self> {
        let file: ManualFile = plan::read_table(path)?.try_into().map_err(|error| in_file(path, error))?;
        let mut workloads = Vec::new();
        for campaign in &file.campaigns {
            workloads
                .extend(plan::workloads(&mut plan::read_table(&path.with_file_name(campaign))?).map(std::mem::take));
        }
        let is_program = |kind: &str| Program::from_str(kind, false).is_ok();
        for workload in
            workloads.iter_mut().filter(|it| !it.get("kind").and_then(toml::Value::as_str).is_some_and(is_program))
        {
            if let Some(own) = workload.entry("properties").or_insert(toml::Table::new().into()).as_table_mut() {
                for (key, value) in &file.properties {
                    own.entry(key).or_insert(value.clone());
                }
            }
        }
        let campaign = toml::Table::from_iter([("workload".to_owned(), workloads.into())]);
        let mut plan = Plan::of(campaign).map_err(|why| in_file(path, why))?;
        for cell in file.table.iter().flat_map(Table::cells) {
            let item = plan.items.iter_mut().find(|item| item.name == cell.workload);
            let item = item.ok_or_else(|| in_file(path, format!("there is no workload {:?}", cell.workload)))?;
            item.servers.get_or_insert_default().extend([cell.server, cell.over]);
        }
        Ok(Self { plan, tables: file.table })
    }

    /// All tables, if there are no names.
    pub fn select(&self, names: &[String]) -> io::Result<Vec<&Table>> {
        let known = Vec::from_iter(self.tables.iter().map(|table| table.name.as_str())).join(", ");
        let unknown = |name| io::Error::other(format!("there is no table {name}. The tables are: {known}"));
        match names {
            [] => Ok(self.tables.iter().collect()),
            _ => names
                .iter()
                .map(|name| self.tables.iter().find(|it| it.name == *name).ok_or_else(|| unknown(name)))
                .collect(),
        }
    }

    /// The workloads of these tables, in the order of their first cell.
    pub fn items(&self, tables: &[&Table]) -> Vec<&Item> {
        let mut seen = std::collections::BTreeSet::new();
        let cells = tables.iter().flat_map(|table| table.cells()).filter(|cell| seen.insert(cell.workload.clone()));
        cells.filter_map(|cell| self.plan.items.iter().find(|item| item.name == cell.workload)).collect()
    }
}
