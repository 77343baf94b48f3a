//! `corelog stray-logs`. It runs beside the node, which never serves these files.

mod deletions;
mod history;
mod remote;
mod restore;

use super::{config_of_existing, failed};
use crate::arguments::NodeArguments;
use crate::commands::{Streams, Style, Tool, ToolError};
use crate::remote_ownership::is_copy;
use clap::{Args, FromArgMatches};
use corelog_base::Uuid;
use corelog_log::removal::stray::StrayLog;
use corelog_log_dirs::{all_dirs, tiered};
use corelog_ring::fs;
use std::io;
use std::path::{Path, PathBuf};

pub const TOOL: Tool = Tool {
    name: "stray-logs",
    script: "",
    about: "Lists, restores or drops the records that a node has set aside instead of deleting them",
    style: Style::Plain,
    arguments: Arguments::augment_args,
    run: |matches, streams| run(&Arguments::from_arg_matches(matches)?, streams),
};

#[derive(Debug, Args)]
struct Arguments {
    /// The node whose stray logs are listed.
    #[command(flatten)]
    node: NodeArguments,
    /// Produce the committed records of this stray log that its partition lacks to --topic, at new offsets
    #[arg(long, value_name = "DIR", group = "action", requires_all = ["topic", "bootstrap_server"])]
    restore: Option<PathBuf>,
    #[command(flatten)]
    target: restore::Target,
    /// Delete these stray logs
    #[arg(long, value_name = "DIR", group = "action", num_args = 1..)]
    drop: Vec<PathBuf>,
    /// Let the node delete the remote segments of a topic that /health lists under stray_topics
    #[arg(long, value_name = "TOPIC_ID", group = "action")]
    drop_remote: Option<String>,
    /// With --drop-remote: only print what is in the object store
    #[arg(long, requires = "drop_remote")]
    dry_run: bool,
    /// List the topics in the object store that this node's metadata does not know as tiered
    #[arg(long, group = "action")]
    remote: bool,
}

fn run(arguments: &Arguments, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    if !arguments.drop.is_empty() {
        for stray in arguments.drop.iter().map(|path| open(path)).collect::<Result<Vec<_>, _>>()? {
            stray.delete_as_ordered().map_err(about(&stray.path))?;
            writeln!(streams.document(), "Dropped {} ({} bytes).", stray.path.display(), stray.bytes)?;
        }
        return Ok(());
    }
    let config = config_of_existing(&arguments.node, streams)?;
    if let Some(path) = &arguments.restore {
        return restore::run(&open(path)?, &config, &arguments.target, streams);
    }
    if let Some((text, dir)) = arguments.drop_remote.as_ref().zip(config.log_dirs.first()) {
        let topic_id = Uuid::parse(text).ok_or_else(|| failed(format!("{text:?} is not a topic id")))?;
        if arguments.dry_run {
            remote::list(&config, Some(topic_id), streams)?;
            return Ok(writeln!(streams.document(), "Nothing was deleted.")?);
        }
        if is_copy(&config) {
            return Err(failed("This node is a read-only copy, which deletes nothing from the object store."));
        }
        tiered::write_deletion_orders(dir, &[topic_id]).map_err(about(dir))?;
        return Ok(writeln!(
            streams.document(),
            "The node will delete the remote segments of {topic_id}, unless that topic is tiered."
        )?);
    }
    if arguments.remote {
        return remote::list(&config, None, streams);
    }
    writeln!(streams.document(), "{:<17} {:>13}  PATH", "CAUSE", "BYTES")?;
    for dir in all_dirs(&config) {
        for stray in StrayLog::list(&dir).map_err(about(&dir))? {
            writeln!(streams.document(), "{:<17} {:>13}  {}", stray.cause.name(), stray.bytes, stray.path.display())?;
        }
    }
    Ok(())
}

fn open(path: &Path) -> Result<StrayLog, ToolError> {
    let stray = fs::canonical(path).and_then(StrayLog::read).map_err(about(path))?;
    stray.ok_or_else(|| failed(format!("{} is not a stray log: its name does not end in .ID-stray", path.display())))
}

fn about(path: &Path) -> impl Fn(io::Error) -> ToolError {
    move |error| failed(format!("{}: {error}", path.display()))
}
