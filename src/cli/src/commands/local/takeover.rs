//! `corelog takeover`.

use super::{failed, print_report};
use crate::commands::{Streams, Style, Tool, ToolError};
use crate::config_file;
use crate::takeover::{self, TakeoverArguments};
use clap::{Args, FromArgMatches};
use corelog_ring::clock;

pub const TOOL: Tool = Tool {
    name: "takeover",
    script: "",
    about: "Checks whether corelog can start on an Apache Kafka node's directories (--check), or converts a \
            ZooKeeper-era node to KRaft. Exit code: 0 possible, 1 blocked, 2 failed to run",
    style: Style::Check,
    arguments: TakeoverArguments::augment_args,
    run: |matches, streams| run(&TakeoverArguments::from_arg_matches(matches)?, streams),
};

fn run(arguments: &TakeoverArguments, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    let done = takeover::run(arguments, &config_file::read, clock::now().wall).map_err(failed)?;
    print_report(&(done.lines.join("\n") + "\n"), u8::from(!done.clear), streams)
}
