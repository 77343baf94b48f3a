//! Marks for results that show a limit of the bench or the machine, and not of the broker.

use super::result::Series;
use crate::warm_up::SETTLED_LOAD;
use crate::workload::{DISK_AT_LIMIT, GENERATOR_AT_LIMIT, GENERATOR_BUSY};

pub const MACHINE_BUSY: &str = "machine % busy";
pub const JIT_LOAD: &str = "JIT % of a core";

/// A sign and its meaning.
pub type Mark = (char, &'static str);

/// A mark applies if the median of one of its figures reaches the threshold.
const MARKS: [(Mark, &[&str], f64); 4] = [
    (('†', "The broker and the clients filled the machine."), &[MACHINE_BUSY], 90.0),
    (
        ('‡', "The load generator was at its limit, so the broker may do more."),
        &[GENERATOR_BUSY, GENERATOR_AT_LIMIT],
        85.0,
    ),
    (('§', "The disk is no faster than this rate, so it would limit a longer run."), &[DISK_AT_LIMIT], 90.0),
    (('¶', "The JIT compiler had not settled, which favours corelog."), &[JIT_LOAD], SETTLED_LOAD * 100.0),
];

pub fn of(series: &Series<'_>) -> Vec<Mark> {
    let median = |name: &&str| series.spread(|run| run.figure(name)).median;
    MARKS
        .iter()
        .filter(|(_, names, threshold)| names.iter().any(|name| median(name) >= *threshold))
        .map(|it| it.0)
        .collect()
}
