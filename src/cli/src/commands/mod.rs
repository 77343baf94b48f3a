//! All commands: corelog's own, and Kafka's tools without a JVM, with the flags, output and exit codes of Kafka's scripts.
//! Each tool has a file in a folder by subject and a line in [`table`]. See docs/operate/TOOLS.md.

mod balancing;
mod cluster_doctor;
mod connect;
mod groups;
mod help;
mod json_file;
mod lists;
mod local;
mod member_doctor;
mod node_doctor;
mod nodes;
mod output;
mod partitions;
mod pattern;
mod print;
mod profile;
pub mod program;
mod records;
mod schemas;
mod scripts;
mod settings;
mod table;
mod takeover;
mod testing;
mod top;
mod usage;

use crate::client::ClientError;
use crate::registry_client::RegistryError;
use clap::{ArgMatches, Command};
use corelog_ring::plain::stop_signal;
use corelog_ring::process::Signal;
use corelog_ring::process::installation::with_installed_paths;
use std::io;

pub use connect::{Connect, ConnectAnyNode};
pub use output::{Output, Streams};
pub use table::TOOLS;
pub use top::Source as MetricsSource;

/// A tool: `corelog NAME`, and the script that calls it.
pub struct Tool {
    /// The subcommand.
    pub name: &'static str,
    /// Kafka's script; empty for a tool that only corelog has.
    pub script: &'static str,
    /// One line of help.
    pub about: &'static str,
    style: Style,
    arguments: fn(Command) -> Command,
    run: fn(&ArgMatches, &mut Streams<'_>) -> Result<(), ToolError>,
}

/// The conventions of a tool's command line, output and exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Style {
    /// As Kafka's admin and client tools: a value may begin with a hyphen, and standard output is buffered.
    Kafka,
    /// clap's defaults.
    Plain,
    /// Like `Plain`, but exit code 1 reports a finding, so a failure to run is 2.
    Check,
}

/// Why a tool exits with a non-zero code.
#[derive(Debug)]
pub enum ToolError {
    /// The command line does not fit together.
    Usage(String),
    /// It did not work; a sentence for standard error.
    Failed(String),
    /// It did not work, and that was said already.
    Told,
    /// The printed report calls for this exit code.
    Exit(u8),
    /// A signal came.
    Interrupted,
    /// The text could not be written: its reader has gone, as a rule.
    Output(io::Error),
}

impl From<io::Error> for ToolError {
    fn from(error: io::Error) -> Self {
        Self::Output(error)
    }
}

impl From<ClientError> for ToolError {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::Config(why) => Self::Usage(why),
            ClientError::Interrupted => Self::Interrupted,
            other => Self::Failed(other.to_string()),
        }
    }
}

impl From<RegistryError> for ToolError {
    fn from(error: RegistryError) -> Self {
        Self::Failed(error.to_string())
    }
}

impl From<clap::Error> for ToolError {
    fn from(error: clap::Error) -> Self {
        Self::Usage(error.to_string())
    }
}

impl Tool {
    /// What the command line of the tool may hold.
    pub fn command(&self) -> Command {
        // The arguments' own description would stand in place of the tool's.
        let command = (self.arguments)(Command::new(self.name)).about(self.about).long_about(None);
        match (self.style, self.script) {
            (Style::Kafka, _) => {}
            (_, "") => return command,
            (_, script) => return command.about(format!("{} ({script})", self.about)),
        }
        // Values such as -1 are values; a tool told nothing says what it could be told.
        let command = command.mut_args(|argument| {
            let needs_value = argument.get_action().takes_values()
                && !argument.is_positional()
                && argument.get_num_args().is_none_or(|values| values == 1.into());
            if needs_value { argument.allow_hyphen_values(true) } else { argument }
        });
        command.arg_required_else_help(!self.script.is_empty())
    }

    /// Runs it, and says its exit code.
    pub fn run(&self, matches: &ArgMatches, streams: &mut Streams<'_>) -> u8 {
        let done = match matches!(matches.try_get_one("version"), Ok(Some(true))) {
            true => writeln!(streams.out, "{KAFKA_VERSION}-corelog-{}", env!("CARGO_PKG_VERSION")).map_err(Into::into),
            false => streams.routed(matches, |streams| (self.run)(matches, streams)),
        };
        let done = done.and_then(|()| streams.out.flush().map_err(Into::into));
        // Nobody is left to be told when standard error is gone too.
        let told = match &done {
            Ok(()) => Ok(()),
            Err(ToolError::Usage(why)) => {
                writeln!(streams.err, "{}\nFor more information, try 'corelog {} --help'.", why.trim_end(), self.name)
            }
            Err(ToolError::Failed(why)) => writeln!(streams.err, "{}", with_installed_paths(why)),
            Err(ToolError::Output(error)) if error.kind() != io::ErrorKind::BrokenPipe => {
                writeln!(streams.err, "Unable to write to standard out: {error}")
            }
            Err(ToolError::Told | ToolError::Exit(_) | ToolError::Interrupted | ToolError::Output(_)) => {
                streams.out.flush()
            }
        };
        match done {
            Err(ToolError::Interrupted) => stop_signal().map_or(1, Signal::exit_code),
            // Whoever read the text has had enough of it: no failure, as in Kafka's tools.
            Err(ToolError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => 0,
            Err(ToolError::Exit(code)) => code,
            Err(ToolError::Usage(_) | ToolError::Failed(_)) => self.failure_code(),
            done => u8::from(done.is_err() || told.is_err()),
        }
    }

    /// The exit code of a wrong command line, or of a failure to run.
    fn failure_code(&self) -> u8 {
        if self.style == Style::Check { 2 } else { 1 }
    }
}

/// The release whose tools these do as.
const KAFKA_VERSION: &str = "4.3.1";

/// The tool with this name.
pub fn find(name: &str) -> Option<&'static Tool> {
    TOOLS.iter().find(|tool| tool.name == name)
}
