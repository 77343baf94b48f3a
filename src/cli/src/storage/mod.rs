//! `corelog storage ...`: the commands of kafka-storage.sh.

mod arguments;
#[cfg(test)]
mod tests;

pub use arguments::{
    FeatureDependenciesArguments, FormatArguments, StorageArguments, StorageCommand, VersionMappingArguments,
};

use crate::remote_ownership::take_ownership;
use corelog_base::file_text::{self, Comments};
use corelog_base::{Now, TimestampMs, Uuid, host_port};
use corelog_config::meta_properties::META_PROPERTIES;
use corelog_config::{Config, ConfigError, Role};
use corelog_log_dirs::features::Features;
use corelog_log_dirs::recover_quorum::recover_quorum;
use corelog_log_dirs::{FormatRequest, Quorum, all_dirs, explain_permission_denied, format, other_controllers};
use corelog_log_dirs::{MetadataInfo, feature_levels, info, random_uuid, scram};
use corelog_metadata::store::Voter;
use corelog_ring::{clock, fs};
use std::path::Path;

const SCRAM_FILE_BYTES_MAX: u64 = 1 << 20;

/// What a command prints and ends with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// For standard output (success) or standard error.
    pub text: String,
    /// Exit code 0, else 1.
    pub success: bool,
    /// For standard error, after a success.
    pub warning: Option<String>,
}

/// Runs a storage command; `load` reads a properties file. Blocking.
pub fn run(command: &StorageCommand, load: &dyn Fn(&Path) -> Result<Config, ConfigError>, now: TimestampMs) -> Outcome {
    let mut warning = None;
    let done = match command {
        StorageCommand::VersionMapping(asked) => feature_levels::mapping(asked.release_version.as_deref())
            .map_err(|error| error.to_string())
            .map(|text| (text, true)),
        StorageCommand::FeatureDependencies(asked) => {
            let found: Result<String, _> = asked
                .feature
                .iter()
                .map(|text| feature_levels::dependencies(text).map_err(|error| error.to_string()))
                .collect();
            found.map(|text| (text, true))
        }
        StorageCommand::RandomUuid => Ok((random_uuid().to_string(), true)),
        StorageCommand::Info(file) => load(&file.config).map(|config| info::info(&config)).map_err(|e| e.to_string()),
        StorageCommand::MetadataInfo(file) => load(&file.config)
            .map_err(|e| e.to_string())
            .and_then(|config| MetadataInfo::read(&config).map_err(|error| error.to_string()))
            .map(|info| (info.to_string(), true)),
        StorageCommand::RecoverQuorum(arguments) => load(&arguments.config)
            .map_err(|e| e.to_string())
            .and_then(|config| {
                recover_quorum(&config, arguments.execute, Now { wall: now, mono: clock::mono() })
                    .map_err(|error| error.to_string())
            })
            .map(|text| (text, true)),
        StorageCommand::TakeOwnership(file) => load(&file.config)
            .map_err(|e| e.to_string())
            .and_then(|config| take_ownership(&config))
            .map(|text| (text, true)),
        StorageCommand::Format(arguments) => load(&arguments.config)
            .map_err(|e| e.to_string())
            .and_then(|config| {
                warning = second_cluster_warning(arguments, &config);
                run_format(arguments, &config, now)
            })
            .map(|lines| (lines.join("\n"), true)),
    };
    match done {
        Ok((text, success)) => Outcome { text: text.trim_end_matches('\n').to_owned(), success, warning },
        Err(text) => Outcome { text, success: false, warning: None },
    }
}

/// Only a warning: this is also how the first node of a cluster is formatted, in Kafka too.
fn second_cluster_warning(arguments: &FormatArguments, config: &Config) -> Option<String> {
    let others = other_controllers(config);
    let starts_cluster = arguments.standalone && !fs::exists(&config.metadata_log_dir.join(META_PROPERTIES));
    (starts_cluster && !others.is_empty()).then(|| {
        format!(
            "Warning: --standalone has made node {} the only voter of a new cluster, but \
             controller.quorum.bootstrap.servers also names {}. That is right for the first node only. Format the other \
             controllers with --no-initial-controllers --cluster-id {}. If this is not the first node, do not start it: \
             empty its log directories, and format it in that way with the first node's cluster id. See \"Start a \
             cluster\" in docs/operate/CONTROLLERS.md",
            config.node.node_id,
            others.join(", "),
            arguments.cluster_id.trim()
        )
    })
}

/// The credentials of `--add-scram` and `--add-scram-file`.
fn scram_arguments(arguments: &FormatArguments) -> Result<Vec<String>, String> {
    let mut all = arguments.add_scram.clone();
    if let Some(file) = &arguments.add_scram_file {
        let unusable = |why: &dyn std::fmt::Display| format!("--add-scram-file {}: {why}", file.display());
        let bytes = fs::read_regular(file, SCRAM_FILE_BYTES_MAX).map_err(|error| unusable(&error))?;
        let text = file_text::decode(&bytes, Comments::Lines).map_err(|error| unusable(&error))?;
        let lines = text.split(['\r', '\n']).map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
        for (number, line) in (1..).zip(lines) {
            // The usual errors quote a part of the credential, and this may be a file of passwords.
            let parsed = line.split_once('=').map(|(name, settings)| scram::credential(name.trim(), settings, vec![0]));
            if !matches!(parsed, Some(Ok(_))) {
                return Err(unusable(&format!("credential {number} is not a valid value of --add-scram")));
            }
            all.push(line.to_owned());
        }
        if all.len() == arguments.add_scram.len() {
            return Err(unusable(&"it holds no credential"));
        }
    }
    Ok(all)
}

fn run_format(arguments: &FormatArguments, config: &Config, now: TimestampMs) -> Result<Vec<String>, String> {
    let mut features =
        Features::read(arguments.release_version.as_deref(), &arguments.feature).map_err(|error| error.to_string())?;
    let quorum = quorum(arguments, config)?;
    check_kraft_version(&features, arguments, &quorum)?;
    let cluster_id = arguments.cluster_id.trim();
    if cluster_id.is_empty() {
        return Err("The cluster id must not be empty".into());
    }
    let has_other_voters = matches!(&quorum, Quorum::Controllers(voters) if voters.len() > 1);
    if config.role.has_controller() || has_other_voters {
        features.add_cluster_defaults();
    }
    let mut bootstrap = features.release.bootstrap_records(&features.others);
    for argument in scram_arguments(arguments)? {
        if features.release.level < scram::METADATA_VERSION_MIN {
            return Err(format!(
                "SCRAM is only supported from metadata.version 3.5-IV2 on, not in {}",
                features.release.name
            ));
        }
        let (mechanism, settings) = argument.split_once('=').ok_or("add-scram must be written mechanism=[...]")?;
        bootstrap.push(
            scram::credential(mechanism.trim(), settings, random_uuid().0.to_vec())
                .map_err(|error| error.to_string())?,
        );
    }
    let request = FormatRequest {
        config,
        cluster_id: cluster_id.to_owned(),
        quorum,
        release: features.release.name,
        bootstrap,
        ignore_formatted: arguments.ignore_formatted,
    };
    format(&request, now).map_err(|error| explain_permission_denied(error.to_string(), &all_dirs(config)))
}

/// Where the voters are written, by the flags and the properties file, in Kafka's words where they contradict.
fn quorum(arguments: &FormatArguments, config: &Config) -> Result<Quorum, String> {
    if config.role == Role::Broker {
        if arguments.standalone || arguments.initial_controllers.is_some() {
            return Err(
                "--standalone and --initial-controllers are for controllers: this node has process.roles=broker".into(),
            );
        }
        return Ok(Quorum::NotInLog);
    }
    let voters_in_file = !config.settings.list("controller.quorum.voters").is_empty();
    if voters_in_file && (arguments.standalone || arguments.initial_controllers.is_some()) {
        return Err("You cannot specify controller.quorum.voters and format the node with --initial-controllers or \
                    --standalone. If you want to use dynamic quorum, please remove controller.quorum.voters and \
                    specify controller.quorum.bootstrap.servers instead."
            .into());
    }
    if arguments.standalone {
        return Ok(Quorum::Standalone);
    }
    if let Some(text) = &arguments.initial_controllers {
        return initial_controllers(text, config).map(Quorum::Controllers);
    }
    if voters_in_file || arguments.no_initial_controllers {
        return Ok(Quorum::NotInLog);
    }
    Err("Because controller.quorum.voters is not set on this controller, you must specify one of the following: \
         --standalone, --initial-controllers, or --no-initial-controllers."
        .into())
}

/// Reads `id@host:port:directory,...` (`DynamicVoters`).
fn initial_controllers(text: &str, config: &Config) -> Result<Vec<Voter>, String> {
    let names = &config.listeners.controller;
    let listener = names.first().map_or("CONTROLLER", |listener| listener.name.as_str());
    let one = |text: &str| -> Option<Voter> {
        let (id, rest) = text.trim().split_once('@')?;
        let (address, directory) = rest.rsplit_once(':')?;
        let (host, port) = host_port::split(address).filter(|(host, _)| !host.is_empty())?;
        Some(Voter {
            id: id.parse().ok().filter(|id| *id >= 0)?,
            directory_id: Uuid::parse(directory).filter(|id| !id.is_reserved())?,
            endpoints: vec![(listener.to_owned(), host.to_owned(), port)],
        })
    };
    let mut voters: Vec<Voter> = Vec::new();
    for part in text.split(',') {
        let voter = one(part).ok_or_else(|| {
            format!("Invalid value {part} for --initial-controllers: each is written id@host:port:directory")
        })?;
        if voters.iter().any(|other| other.id == voter.id || other.directory_id == voter.directory_id) {
            return Err(format!("Invalid value {part} for --initial-controllers: its id or directory is listed twice"));
        }
        voters.push(voter);
    }
    let own = config.node.node_id;
    if !voters.iter().any(|voter| voter.id == own) {
        return Err(format!("You cannot use --initial-controllers on this node: node {own} is not in the list"));
    }
    Ok(voters)
}

/// `kraft.version` follows from where the voters are; a given one must agree.
fn check_kraft_version(features: &Features, arguments: &FormatArguments, quorum: &Quorum) -> Result<(), String> {
    let in_log = *quorum != Quorum::NotInLog || arguments.no_initial_controllers;
    match features.kraft_version {
        Some(0) if in_log => Err("Cannot set kraft.version to 0 if one of the flags --standalone, \
                                  --initial-controllers, or --no-initial-controllers is used."
            .into()),
        Some(1..) if !in_log => Err("Cannot set kraft.version to 1 unless one of the flags --standalone, \
                                     --initial-controllers, or --no-initial-controllers is used."
            .into()),
        _ => Ok(()),
    }
}
