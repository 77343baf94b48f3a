//! `corelog size`.

use super::print_outcome;
use crate::commands::{Style, Tool};
use crate::tools::size::{self, SizeArguments};
use clap::{Args, FromArgMatches};

pub const TOOL: Tool = Tool {
    name: "size",
    script: "",
    about: "Calculates the brokers, partitions, disks, memory and network that a workload needs",
    style: Style::Plain,
    arguments: SizeArguments::augment_args,
    run: |matches, streams| print_outcome(size::run(&SizeArguments::from_arg_matches(matches)?), streams),
};
