//! `corelog size`.

use super::print_outcome;
use crate::commands::{Style, Tool};
use crate::tools::size::{self, SizeArguments};
use clap::{Args, FromArgMatches};
use corelog_ring::process::installation::with_installed_paths;

pub const TOOL: Tool = Tool {
    name: "size",
    script: "",
    about: "Calculates the brokers, partitions, disks, memory and network that a workload needs",
    style: Style::Plain,
    arguments: SizeArguments::augment_args,
    run: |matches, streams| {
        let report = size::run(&SizeArguments::from_arg_matches(matches)?);
        print_outcome(report.map(|text| with_installed_paths(&text)), streams)
    },
};
