//! `corelog replica`.

use super::{config_of_existing, failed};
use crate::arguments::NodeArguments;
use crate::commands::{Streams, Style, Tool, ToolError};
use crate::control::{ACCEPT_REPLICA, DONE, REBUILD_REPLICA, STEP_TIMEOUT};
use clap::{ArgGroup, Args, FromArgMatches};
use corelog_ring::process::control;

pub const TOOL: Tool = Tool {
    name: "replica",
    script: "",
    about: "Rebuilds a replica of the running node from its leader, or accepts it as it is",
    style: Style::Plain,
    arguments: Arguments::augment_args,
    run: |matches, streams| run(&Arguments::from_arg_matches(matches)?, streams),
};

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("action").required(true)))]
struct Arguments {
    /// The node that has the replicas.
    #[command(flatten)]
    node: NodeArguments,
    /// Copy these partitions from their leaders again. Each old log stays until its copy is in sync
    #[arg(long, value_name = "TOPIC-N", group = "action", num_args = 1..)]
    rebuild: Vec<String>,
    /// Keep these logs as they are: end their warnings, and give up records that only an absent replica may have
    #[arg(long, value_name = "TOPIC-N", group = "action", num_args = 1..)]
    accept: Vec<String>,
}

fn run(arguments: &Arguments, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    let dir = config_of_existing(&arguments.node, streams)?.metadata_log_dir;
    let (request, outcome) =
        if arguments.accept.is_empty() { (REBUILD_REPLICA, "Rebuilding") } else { (ACCEPT_REPLICA, "Accepted") };
    for partition in arguments.rebuild.iter().chain(&arguments.accept) {
        let (answer, _) = control::request(&dir, &format!("{request} {partition}"), STEP_TIMEOUT)
            .map_err(|error| failed(format!("No running corelog answers for {}: {error}", dir.display())))?;
        if answer != DONE {
            return Err(failed(format!("{partition}: {answer}")));
        }
        writeln!(streams.document(), "{outcome} {partition}.")?;
    }
    Ok(())
}
