//! Formatting at a container's start. `CLUSTER_ID` alone never formats: it is still set after a volume was lost.

use super::{ENVIRONMENT, variable};
use crate::storage::{self, FormatArguments, StorageCommand};
use clap::{Args, Command, FromArgMatches};
use corelog_config::meta_properties::{META_PROPERTIES, MetaProperties};
use corelog_config::{Config, Role};
use corelog_log::dir::{self, DirState};
use corelog_ring::{clock, fs};

const FORMAT: &str = "CORELOG_FORMAT";
const OPTIONS: &str = "CORELOG_FORMAT_OPTIONS";

/// What follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Formatted {
    /// The node starts.
    Serve,
    /// The process exits successfully.
    Exit,
}

/// Formats a node without any data if `CORELOG_FORMAT` says so, and checks `CLUSTER_ID` against a formatted one.
pub fn format_if_told(config: &Config) -> Result<Formatted, String> {
    let told = match variable(FORMAT).as_deref() {
        None | Some("never") => None,
        Some("if-empty") => Some(Formatted::Serve),
        Some("only") => Some(Formatted::Exit),
        Some(other) => return Err(format!("{FORMAT} is {other:?}; it must be never, if-empty or only")),
    };
    let cluster_id = variable("CLUSTER_ID").or_else(|| variable("KAFKA_CLUSTER_ID"));
    let first = config.metadata_log_dir.display();
    let dirs = corelog_log_dirs::all_dirs(config);
    // With data in any directory the start decides, which knows about missing disks.
    if !dirs.iter().all(|path| matches!(dir::state_of(path), Ok(DirState::Empty | DirState::Unformatted))) {
        let meta = fs::read(&config.metadata_log_dir.join(META_PROPERTIES)).unwrap_or_default();
        return match (MetaProperties::parse(&meta), cluster_id) {
            (Ok(meta), Some(id)) if meta.cluster_id != id => {
                Err(format!("CLUSTER_ID is {id}, but {first} belongs to cluster {}", meta.cluster_id))
            }
            (Err(_), _) if told == Some(Formatted::Exit) => {
                Err(format!("{first} was not formatted: a log directory holds data or cannot be read"))
            }
            _ => Ok(told.unwrap_or(Formatted::Serve)),
        };
    }
    let next = told.ok_or_else(|| {
        format!(
            "{first} is not formatted. If this node had data, its volume is missing: mount it. For a new node, run the \
             container once with {FORMAT}=only, or set {FORMAT}=if-empty where losing the data does not matter"
        )
    })?;
    let command = StorageCommand::Format(arguments(config, cluster_id)?);
    let outcome = storage::run(&command, &|_| Ok(config.clone()), clock::now().wall);
    if !outcome.success {
        return Err(format!("Cannot format the node: {}", outcome.text));
    }
    outcome.text.lines().for_each(|line| tracing::info!("{line}"));
    Ok(next)
}

fn arguments(config: &Config, cluster_id: Option<String>) -> Result<FormatArguments, String> {
    let is_standalone = config.role == Role::Standalone;
    let cluster_id = cluster_id
        .or_else(|| is_standalone.then(|| corelog_log_dirs::random_uuid().to_string()))
        .ok_or("Set CLUSTER_ID to the same value on all nodes; corelog storage random-uuid prints a new one")?;
    let (cluster_id, options) = (format!("--cluster-id={cluster_id}"), variable(OPTIONS).unwrap_or_default());
    let words = ["format", "--config", ENVIRONMENT, &cluster_id].into_iter().chain(options.split_whitespace());
    let matches = FormatArguments::augment_args(Command::new("format")).try_get_matches_from(words);
    // clap's full message would quote a part of a SCRAM password.
    let mut arguments = matches
        .and_then(|matches| FormatArguments::from_arg_matches(&matches))
        .map_err(|error| format!("{OPTIONS}: {}; see corelog storage format --help", error.kind()))?;
    let names_voters = arguments.no_initial_controllers
        || arguments.initial_controllers.is_some()
        || !config.settings.list("controller.quorum.voters").is_empty();
    arguments.standalone |= is_standalone && !names_voters;
    Ok(arguments)
}
