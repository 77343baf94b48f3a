//! `corelog verify`.

use super::{config_of_existing, failed};
use crate::arguments::NodeArguments;
use crate::backup;
use crate::commands::{Streams, Style, Tool, ToolError};
use crate::tools::verify::{self, VerifyRequest};
use clap::{Args, FromArgMatches};
use corelog_log_dirs::all_dirs;
use std::path::PathBuf;

pub const TOOL: Tool = Tool {
    name: "verify",
    script: "",
    about: "Checks the files of a stopped node without changing them. Exit code: 0 intact, 1 problems found, 2 check \
            failed to run",
    style: Style::Check,
    arguments: VerifyArguments::augment_args,
    run: |matches, streams| run(VerifyArguments::from_arg_matches(matches)?, streams),
};

/// What `verify` takes.
#[derive(Debug, Args)]
pub struct VerifyArguments {
    /// A log directory or a partition directory; without one, all directories of the node
    #[arg(value_name = "DIR", conflicts_with_all = ["config", "overrides"])]
    pub dirs: Vec<PathBuf>,
    /// The node to check.
    #[command(flatten)]
    pub node: NodeArguments,
    /// Check even if a broker is using the directory; files being written may be reported as corrupt
    #[arg(long)]
    pub running: bool,
}

fn run(arguments: VerifyArguments, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    let dirs = match arguments.dirs.is_empty() {
        true => all_dirs(&config_of_existing(&arguments.node, streams)?),
        false => arguments.dirs,
    };
    let mut is_intact = true;
    for dir in dirs {
        let request = VerifyRequest { dir, running: arguments.running };
        let summary = match backup::is_backup(&request.dir) {
            true => backup::verify(&request.dir, &mut streams.out).map_err(failed)?,
            false => verify::verify(&request, &mut streams.out).map_err(failed)?,
        };
        is_intact &= summary.findings == 0;
    }
    if is_intact { Ok(()) } else { Err(ToolError::Exit(1)) }
}
