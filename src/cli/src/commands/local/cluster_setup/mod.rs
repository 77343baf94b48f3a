//! `corelog cluster-setup`.

mod password;
mod removal;
mod session;

use super::print_outcome;
use crate::commands::connect::required;
use crate::commands::{Streams, Style, Tool, ToolError};
use crate::deployment::cluster_setup::{self, SetupArguments};
use crate::profile::Profiles;
use clap::{ArgMatches, Args, FromArgMatches, Subcommand};
use corelog_ring::clock;
use std::path::PathBuf;

pub const TOOL: Tool = Tool {
    name: "cluster-setup",
    script: "",
    about: "Writes the properties, certificates and passwords of a secured cluster, and prints each node's steps",
    style: Style::Plain,
    arguments: |command| UserCommand::augment_subcommands(SetupArguments::augment_args(command)),
    run: |matches, streams| match matches.subcommand_name().is_some_and(UserCommand::has_subcommand) {
        true => change_user(matches, streams),
        false => write_files(&SetupArguments::from_arg_matches(matches)?, streams),
    },
};

// The subcommands that connect to the cluster. clap would print a doc comment as the tool's help.
#[derive(Debug, Subcommand)]
enum UserCommand {
    /// Give a user or the administrator a new random password, in the running cluster and in the files
    ChangePassword(password::ChangePassword),
    /// Remove a user from the running cluster, with its ACLs, quotas and files
    RemoveUser(removal::RemoveUser),
}

fn change_user(matches: &ArgMatches, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    let dir = required(matches.get_one::<PathBuf>("dir"), "dir")?;
    let text = match UserCommand::from_arg_matches(matches)? {
        UserCommand::ChangePassword(command) => command.run(dir)?,
        UserCommand::RemoveUser(command) => command.run(dir)?,
    };
    Ok(writeln!(streams.document(), "{text}")?)
}

fn write_files(arguments: &SetupArguments, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    print_outcome(cluster_setup::run(arguments, clock::now().wall), streams)?;
    // It is not selected, because that would change where `top` and `schemas` connect to.
    if let Some((dir, profiles)) = arguments.new_dir().zip(Profiles::of_user()) {
        let _ = match profiles.save_setup_dir(dir) {
            Ok(name) => writeln!(streams.err, "\nTo use this cluster without flags: corelog profile use {name}"),
            Err(why) => writeln!(streams.err, "\nNo profile was saved. {why}"),
        };
    }
    Ok(())
}
