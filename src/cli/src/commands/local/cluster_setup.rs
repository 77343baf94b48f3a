//! `corelog cluster-setup`.

use super::print_outcome;
use crate::cluster_setup::{self, SetupArguments};
use crate::commands::{Style, Tool};
use clap::{Args, FromArgMatches};
use corelog_ring::clock;

pub const TOOL: Tool = Tool {
    name: "cluster-setup",
    script: "",
    about: "Writes the properties, certificates and passwords of a secured cluster, and prints each node's steps",
    style: Style::Plain,
    arguments: SetupArguments::augment_args,
    run: |matches, streams| {
        print_outcome(cluster_setup::run(&SetupArguments::from_arg_matches(matches)?, clock::now().wall), streams)
    },
};
