//! `corelog profile`, and how the other commands find their profile.

use super::scripts::is_called_as_script;
use super::{Output, Streams, Style, Tool, ToolError};
use crate::client::Endpoint;
use crate::profile::{
    ADMIN_SERVERS, BOOTSTRAP_SERVERS, CONFIG_FILE, Profile, Profiles, Properties, SETUP_DIR, VARIABLE, absolute_text,
};
use crate::registry_client::URL_KEY;
use clap::{Args, FromArgMatches, Subcommand};
use serde_json::{Value, json};
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Once;

pub const TOOL: Tool = Tool {
    name: "profile",
    script: "",
    about: "Saves the connection to a cluster, which the other commands then use without flags",
    style: Style::Plain,
    arguments: |command| Arguments::augment_args(command).subcommand_required(true).arg_required_else_help(true),
    run: |matches, streams| run(&Arguments::from_arg_matches(matches)?, streams),
};

/// The keys with which a profile names a cluster.
const ADDRESS_KEYS: [&str; 3] = [BOOTSTRAP_SERVERS, ADMIN_SERVERS, URL_KEY];

#[derive(Args)]
struct Arguments {
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand)]
enum Action {
    /// Saves a connection, and selects it
    Add(Add),
    /// Selects the profile that commands use
    Use {
        #[arg(required_unless_present = "none")]
        name: Option<String>,
        /// Select none
        #[arg(long, conflicts_with = "name")]
        none: bool,
    },
    /// Lists the profiles; * marks the selected one
    List(Output),
    /// Removes a profile, but not the files that it names
    Remove { name: String },
}

#[derive(Args)]
struct Add {
    name: String,
    /// The brokers, unless --command-config or --dir has them
    #[arg(long, value_name = "host:port,...")]
    bootstrap_server: Option<String>,
    /// A file with client properties. Each command reads it from there
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// The directory of cluster-setup
    #[arg(long, conflicts_with = "bootstrap_server")]
    dir: Option<PathBuf>,
    /// The admin listeners, for top
    #[arg(long, value_name = "ADDRESS,...")]
    admin_server: Option<String>,
    /// The schema registry
    #[arg(long, value_name = "URL")]
    schema_registry: Option<String>,
    /// Replace a profile of this name
    #[arg(long)]
    replace: bool,
}

/// The profile of `flag`, else of the environment, else the selected one. Kafka's script names never take the selected one.
pub fn find(flag: Option<&str>) -> Result<Option<Profile>, ToolError> {
    let variable = std::env::var_os(VARIABLE).map(|name| name.to_string_lossy().into_owned());
    let name = match (flag.map(str::to_owned).or(variable), Profiles::of_user()) {
        (None, Some(profiles)) if !is_called_as_script() => profiles.selected().map_err(ToolError::Failed)?,
        (name, _) => name.filter(|name| !name.is_empty()),
    };
    name.map(|name| profiles()?.load(&name).map_err(ToolError::Failed)).transpose()
}

/// The profile's properties with `given` over them, if `given` has no address under `key`. It says which cluster that is.
pub fn merge(flag: Option<&str>, key: &str, given: &Properties) -> Result<Option<Properties>, ToolError> {
    // A login must not go to another cluster than its own.
    if given.contains_key(key) {
        return refuse_flag(flag, key).map(|()| None);
    }
    let Some(mut profile) = find(flag)? else { return Ok(None) };
    if !profile.properties.contains_key(key) {
        // The command's default is this machine, which may be of another cluster.
        return Err(ToolError::Usage(format!("Profile {} has no {key}. Give the address with a flag.", profile.name)));
    }
    announce(&profile, key);
    profile.properties.extend(given.clone());
    Ok(Some(profile.properties))
}

/// For a command that has got its address elsewhere.
pub fn refuse_flag(flag: Option<&str>, key: &str) -> Result<(), ToolError> {
    flag.map_or(Ok(()), |name| Err(ToolError::Usage(format!("Both --profile {name} and another argument give {key}."))))
}

fn announce(profile: &Profile, key: &str) {
    static ANNOUNCED: Once = Once::new();
    let address = without_password(profile.get(key).unwrap_or_default());
    ANNOUNCED.call_once(|| _ = writeln!(io::stderr(), "Using profile {}: {address}", profile.name));
}

/// A registry's URL may hold a login.
fn without_password(addresses: &str) -> String {
    let hide = |address: &str| match address.split_once("://").zip(address.rsplit_once('@')) {
        Some(((scheme, _), (_, host))) => format!("{scheme}://{host}"),
        None => address.to_owned(),
    };
    Vec::from_iter(addresses.split(',').map(hide)).join(",")
}

fn profiles() -> Result<Profiles, ToolError> {
    Profiles::of_user().ok_or_else(|| ToolError::Failed("Profiles need HOME or XDG_CONFIG_HOME.".into()))
}

fn run(arguments: &Arguments, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    let profiles = profiles()?;
    let done = match &arguments.action {
        Action::List(output) => return list(&profiles, output, streams),
        Action::Add(add) => add.run(&profiles).map(|()| format!("Saved and selected profile {}.", add.name)),
        Action::Use { name, .. } => profiles.select(name.as_deref()).map(|()| match name {
            Some(name) => format!("Selected profile {name}."),
            None => "No profile is selected.".into(),
        }),
        Action::Remove { name } => profiles.remove(name).map(|()| format!("Removed profile {name}.")),
    };
    Ok(writeln!(streams.out, "{}", done.map_err(ToolError::Failed)?)?)
}

impl Add {
    fn run(&self, profiles: &Profiles) -> Result<(), String> {
        if profiles.exists(&self.name) && !self.replace {
            return Err(format!("Profile {} exists. Add --replace to replace it.", self.name));
        }
        if [&self.admin_server, &self.schema_registry].into_iter().flatten().any(|address| address.contains('@')) {
            return Err("A profile holds no credentials: put them in the file of --command-config.".into());
        }
        let own = [
            (BOOTSTRAP_SERVERS, self.bootstrap_server.clone()),
            (ADMIN_SERVERS, self.admin_server.clone()),
            (URL_KEY, self.schema_registry.clone()),
            (CONFIG_FILE, self.command_config.as_deref().map(absolute_text).transpose()?),
            (SETUP_DIR, self.dir.as_deref().map(absolute_text).transpose()?),
        ];
        let own = Properties::from_iter(own.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))));
        let profile = Profile::resolve(&self.name, own.clone())?;
        if ADDRESS_KEYS.iter().all(|key| profile.get(key).is_none()) {
            return Err("Name the brokers with --bootstrap-server.".into());
        }
        profile.get(BOOTSTRAP_SERVERS).map(Endpoint::list).transpose().map_err(|error| error.to_string())?;
        profiles.save(&self.name, &own)?;
        profiles.select(Some(&self.name))
    }
}

fn list(profiles: &Profiles, output: &Output, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    let (selected, names) = (profiles.selected().map_err(ToolError::Failed)?, profiles.names());
    let width = names.iter().map(|name| name.chars().count()).max().unwrap_or_default();
    let mut items = Vec::new();
    for name in &names {
        let is_selected = selected.as_ref() == Some(name);
        let first_address =
            |profile: Profile| ADDRESS_KEYS.iter().find_map(|key| profile.get(key).map(without_password));
        let address = profiles.load(name).map(|profile| first_address(profile).unwrap_or_default());
        if output.is_json() {
            let (servers, error) = (address.as_ref().ok(), address.as_ref().err());
            items.push(json!({ "name": name, "selected": is_selected, "servers": servers, "error": error }));
        } else {
            let mark = if is_selected { '*' } else { ' ' };
            writeln!(streams.out, "{mark} {name:width$}  {}", address.unwrap_or_else(|why| why))?;
        }
    }
    if output.is_json() {
        writeln!(streams.document(), "{}", Value::Array(items))?;
    }
    Ok(())
}
