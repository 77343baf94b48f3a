//! `publish`: measures the manual's tables, and writes each between its markers as soon as all its runs exist.

mod layout;
mod page;
mod render;
#[cfg(test)]
mod tests;

use super::contender::Needs;
use super::facts::Machine;
use super::plan::{Item, in_file};
use super::realistic::is_realistic;
use super::result::{self, Run};
use super::run::Campaign;
use crate::how::Once;
use crate::interrupt;
use layout::{Manual, Table};
use std::path::Path;
use std::{fs, io};

const MANUAL: &str = "bench/campaigns/manual/tables.toml";

/// Arguments of `publish`.
#[derive(clap::Args)]
pub struct PublishArgs {
    /// The tables to measure and write; default: all.
    tables: Vec<String>,
    /// Only print the tables, and how many rounds each lacks.
    #[arg(long)]
    list: bool,
    /// Do not resume from the saved runs of these tables (--json; default: bench-runs.jsonl beside the binary).
    #[arg(long)]
    again: bool,
    /// A flag of bench/programs/realistic.py for the tables that it measures, as in seconds=10; may be repeated.
    #[arg(long, value_name = "KEY=VALUE", value_parser = crate::how::key_value)]
    set: Vec<(String, String)>,
    #[command(flatten)]
    once: Once,
}

pub fn publish(args: &PublishArgs) -> io::Result<()> {
    let json = args.once.json.clone().unwrap_or_else(|| args.once.servers.binary.with_file_name("bench-runs.jsonl"));
    let mut once = args.once.clone();
    (once.json, once.keep_brokers) = (Some(json.clone()), true);
    let mut manual = Manual::read(&once.checkout.join(MANUAL))?;
    // As flags of the workloads, they decide which saved runs can be resumed.
    let mut flags = Vec::from_iter(args.set.iter().map(|(key, value)| format!("--{}={value}", key.replace('_', "-"))));
    flags.push(format!("--warm-up={}", once.warm_up));
    manual.plan.items.iter_mut().filter(|item| is_realistic(item)).for_each(|item| item.args.extend(flags.clone()));
    let mut tables = manual.select(&args.tables)?;
    for table in &tables {
        table.pages().try_for_each(|page| page::check(&once.checkout.join(page), &table.name))?;
    }
    let (versions, checksum) = identify(&once)?;
    let (build, machine) = (format!("{versions}, {checksum:08x}"), Machine::here(&once.servers.dir));
    let has_saved = !args.again && fs::metadata(&json).is_ok_and(|file| file.len() > 0);
    let saved =
        resumable(if has_saved { result::read(&json)? } else { Vec::new() }, &manual.plan.items, &build, &machine);
    let missing = |item: &Item, runs: &[Run]| {
        let last = runs.iter().filter(|run| run.workload == item.name).map(|run| run.round).max();
        last.unwrap_or_default() + 1..=manual.plan.rounds_of(item, &once)
    };
    let lacks =
        |tables: &[&Table], runs: &[Run]| manual.items(tables).iter().map(|item| missing(item, runs).count()).sum();
    if args.list {
        tables.iter().for_each(|table| println!("{:<20}{} rounds to measure", table.name, lacks(&[table], &saved)));
        return Ok(());
    }
    let (realistic, others): (Vec<_>, _) = manual.items(&tables).into_iter().partition(|item| is_realistic(item));
    let mut together = Vec::from_iter(realistic.into_iter().map(|item| (item, missing(item, &saved))));
    together.retain(|(_, rounds)| !rounds.is_empty());
    let mut items = by_brokers(others).into_iter();
    let mut campaign = Campaign::start(&once, lacks(&tables, &saved))?;
    (campaign.build, campaign.made.runs) = (build, saved);
    loop {
        let made = &mut campaign.made;
        for table in tables.extract_if(.., |table| lacks(&[table], &made.runs) == 0) {
            match write(table, &made.runs, &format!("{versions}; {machine}"), &once.checkout) {
                Ok(()) => println!("wrote {} in {}", table.name, table.page.display()),
                Err(error) => made.failed.push(format!("table {}: {error}", table.name)),
            }
        }
        interrupt::check()?;
        if !together.is_empty() {
            campaign.measure_together(&std::mem::take(&mut together));
            continue;
        }
        let Some(item) = items.find(|item| !missing(item, &made.runs).is_empty()) else { break };
        campaign.measure(item, missing(item, &campaign.made.runs));
    }
    let failed = campaign.made.failed;
    if failed.is_empty() { Ok(()) } else { Err(io::Error::other(failed.join("\n"))) }
}

/// The versions that are compared, and a checksum of corelog.
fn identify(once: &Once) -> io::Result<(String, u32)> {
    let (binary, is_whole) =
        (&once.servers.binary, once.address().is_none() && once.nodes.is_empty() && !once.no_floor);
    let libs = once.servers.kafka_libs.as_ref().filter(|_| is_whole);
    let libs = libs
        .ok_or_else(|| io::Error::other("publish needs --kafka-libs, and takes no --address, --nodes or --no-floor"))?;
    let version = |jar: fs::DirEntry| {
        Some(jar.file_name().to_str()?.strip_prefix("kafka-clients-")?.strip_suffix(".jar")?.to_owned())
    };
    let kafka = fs::read_dir(libs).map_err(|error| in_file(libs, error))?.flatten().filter_map(version).min();
    let kafka = kafka.ok_or_else(|| in_file(libs, "there is no kafka-clients jar"))?;
    let checksum = crc32c::crc32c(&fs::read(binary).map_err(|error| in_file(binary, error))?);
    let corelog = std::process::Command::new(binary).arg("--version").output()?.stdout;
    let debug = if cfg!(debug_assertions) { ", a debug build of the bench" } else { "" };
    Ok((format!("{}, Apache Kafka {kafka}{debug}", String::from_utf8_lossy(&corelog).trim()), checksum))
}

/// The saved runs with the same flags, build and machine. Of a workload that was begun again, only the latest.
fn resumable(saved: Vec<Run>, items: &[Item], build: &str, machine: &Machine) -> Vec<Run> {
    let mut runs: Vec<Run> = Vec::new();
    for run in saved {
        let is_planned = items.iter().any(|item| item.name == run.workload && item.args == run.args);
        if is_planned && run.build == build && run.machine.to_string() == machine.to_string() {
            runs.retain(|old| old.workload != run.workload || old.server != run.server || old.round < run.round);
            runs.push(run);
        }
    }
    runs
}

/// Puts workloads that can share their brokers together, so that each JVM warms up once.
fn by_brokers(mut items: Vec<&Item>) -> Vec<&Item> {
    let needs = |item: &&Item| item.workload().map(Needs::of).ok_or_else(|| item.name.clone());
    let order: Vec<_> = items.iter().map(needs).collect();
    items.sort_by_cached_key(|item| order.iter().position(|first| *first == needs(item)));
    items
}

fn write(table: &Table, runs: &[Run], setup: &str, checkout: &Path) -> io::Result<()> {
    for page in table.pages() {
        let page_path = checkout.join(page);
        let setup = (!page::names_setup(&page::read(&page_path)?, setup)).then_some(setup);
        let (text, files) = render::table(table, &result::series(runs), setup).map_err(io::Error::other)?;
        files.iter().try_for_each(|(path, content)| page::write(&checkout.join(path), content))?;
        page::rewrite(&page_path, &table.name, &text)?;
    }
    Ok(())
}
