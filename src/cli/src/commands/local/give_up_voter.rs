//! `corelog give-up-voter` (docs/recover/RESTORING_A_VOTER.md).

use super::{config_of_existing, failed};
use crate::arguments::NodeArguments;
use crate::commands::{Streams, Style, Tool, ToolError};
use crate::control::{DONE, GIVE_UP_VOTER, STEP_TIMEOUT};
use crate::doctor::ask_quorum;
use clap::{Args, FromArgMatches};
use corelog_ring::process::control;
use std::time::Duration;

/// Several rounds of an election with the default timeouts.
const ELECTION_WAIT: Duration = Duration::from_secs(30);

pub const TOOL: Tool = Tool {
    name: "give-up-voter",
    script: "",
    about: "Lets the running controller, whose disk is new or restored, elect a leader without a missing voter",
    style: Style::Plain,
    arguments: Arguments::augment_args,
    run: |matches, streams| run(&Arguments::from_arg_matches(matches)?, streams),
};

#[derive(Debug, Args)]
struct Arguments {
    /// The controller that waits.
    #[command(flatten)]
    node: NodeArguments,
    /// The node ids of the missing voters. Metadata changes that only they have are lost
    #[arg(long, value_name = "ID", required = true, num_args = 1..)]
    id: Vec<i32>,
}

fn run(arguments: &Arguments, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    let config = config_of_existing(&arguments.node, streams)?;
    let dir = &config.metadata_log_dir;
    for id in &arguments.id {
        let (answer, _) = control::request(dir, &format!("{GIVE_UP_VOTER} {id}"), STEP_TIMEOUT)
            .map_err(|error| failed(format!("No running corelog answers for {}: {error}", dir.display())))?;
        if answer != DONE {
            return Err(failed(format!("Voter {id} was not given up: {answer}.")));
        }
        writeln!(streams.document(), "Gave up voter {id}.")?;
    }
    let is_decided = |quorum: &serde_json::Value| !quorum["leader"].is_null() || !quorum["advice"].is_null();
    let quorum = control::poll(ELECTION_WAIT, || ask_quorum(&config).filter(is_decided)).unwrap_or_default();
    match (quorum["leader"].as_i64(), quorum["advice"].as_str()) {
        (Some(leader), _) => Ok(writeln!(streams.document(), "The active controller is {leader}.")?),
        (None, Some(advice)) => Err(failed(format!("The controller waits for further voters. {advice}"))),
        (None, None) => Err(failed(
            "There is no leader yet. Run this command on every controller whose disk is new or restored. \
             At least one running voter must have a metadata log.",
        )),
    }
}
