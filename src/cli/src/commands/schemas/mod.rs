//! `corelog schemas`, for corelog's registry or any other with Confluent's API. See docs/build/SCHEMA_TOOLS.md.

mod export;
mod import;
mod inspect;
mod submit;
mod verify;

use super::connect::load;
use super::{Output, Streams, Style, Tool, ToolError};
use crate::registry_client::{RegistryClient, URL_KEY};
use clap::{Args, FromArgMatches, Subcommand};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::PathBuf;

pub const TOOL: Tool = Tool {
    name: "schemas",
    script: "",
    about: "Lists, shows, registers, checks, exports and imports the schemas of a schema registry",
    style: Style::Check,
    arguments: |command| Arguments::augment_args(command).subcommand_required(true).arg_required_else_help(true),
    run: |matches, streams| run(&Arguments::from_arg_matches(matches)?, streams),
};

#[derive(Debug, Args)]
struct Arguments {
    #[command(subcommand)]
    action: Action,
    /// The registry; several URLs are separated by commas [default: http://localhost:8081]
    #[arg(long, visible_alias = "schema-registry", global = true, value_name = "URL")]
    url: Option<String>,
    /// A properties file: schema.registry.url, basic.auth.user.info, bearer.auth.token, schema.registry.ssl.*
    #[arg(long, global = true, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// A saved connection, instead of the selected one; see corelog profile
    #[arg(long, global = true, value_name = "NAME")]
    profile: Option<String>,
    #[command(flatten)]
    output: Output,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Lists the subjects, or the versions of one
    List(inspect::List),
    /// Prints a schema
    Show(inspect::Show),
    /// Registers a file as a version of a subject; exits with 1 if the schema is refused
    Register(submit::Register),
    /// Checks a file and changes nothing; exits with 1 if it is invalid or incompatible, and with 2 if that is unknown
    Check(submit::Check),
    /// Writes subjects, versions, ids and settings as one JSON document
    Export(export::Export),
    /// Registers the versions of an export with their ids
    Import(import::Import),
    /// Parses every version before a takeover or an import; exits with 1 if it finds obstacles
    Verify(verify::Verify),
}

/// What every action works with.
struct Session<'a, 'b> {
    registry: RegistryClient,
    is_json: bool,
    streams: &'a mut Streams<'b>,
}

impl Session<'_, '_> {
    /// Prints the result in the format that was asked for.
    fn print(&mut self, json: &Value, text: impl std::fmt::Display) -> Result<(), ToolError> {
        let out = self.streams.document();
        Ok(if self.is_json { writeln!(out, "{json}") } else { write!(out, "{text}") }?)
    }
}

fn run(arguments: &Arguments, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    let mut properties = arguments.command_config.as_deref().map_or(Ok(BTreeMap::new()), load)?;
    properties.extend(arguments.url.clone().map(|url| (URL_KEY.to_owned(), url)));
    let properties = super::profile::merge(arguments.profile.as_deref(), URL_KEY, &properties)?.unwrap_or(properties);
    let session =
        &mut Session { registry: RegistryClient::new(&properties)?, is_json: arguments.output.is_json(), streams };
    match &arguments.action {
        Action::List(list) => list.run(session),
        Action::Show(show) => show.run(session),
        Action::Register(register) => register.run(session),
        Action::Check(check) => check.run(session),
        Action::Export(export) => export.run(session),
        Action::Import(import) => import.run(session),
        Action::Verify(verify) => verify.run(session),
    }
}

/// The items of a JSON array; none for any other value.
fn items(json: &Value) -> &[Value] {
    json.as_array().map_or(&[], Vec::as_slice)
}
