//! Counts of what happened, so that a simulation that no longer reaches the hard cases fails instead of passing.

use std::cell::RefCell;
use std::collections::BTreeMap;

pub const REQUIRED: &[&str] = &[
    "batches acknowledged",
    "batches read from a follower",
    "controlled shutdowns",
    "controller disks emptied",
    "controller elections",
    "ELR members dropped after an unclean shutdown",
    "ELR members kept after a clean shutdown",
    "elections from the ELR",
    "elections from the ISR",
    "elections of the last known leader",
    "ISR changes refused",
    "ISR expansions",
    "ISR shrinks",
    "metadata logs truncated",
    "metadata snapshots fetched",
    "offsets committed",
    "reassignments completed",
    "records deleted",
    "topics deleted",
    "transactions aborted",
    "transactions committed",
    "writes refused by an isolated leader",
];

thread_local! {
    static COUNTS: RefCell<BTreeMap<&'static str, u64>> = RefCell::default();
}

pub fn count(name: &'static str) {
    COUNTS.with_borrow_mut(|counts| *counts.entry(name).or_default() += 1);
}

/// One line for each count of this seed.
pub fn report() -> String {
    COUNTS.with_borrow(|counts| counts.iter().map(|(name, count)| format!("{count}\t{name}\n")).collect())
}

/// Adds the counts of a [`report`] to `totals`.
pub fn add_up(report: &str, totals: &mut BTreeMap<String, u64>) {
    for (count, name) in report.lines().filter_map(|line| line.split_once('\t')) {
        *totals.entry(name.to_owned()).or_default() += count.parse::<u64>().expect("a count");
    }
}
