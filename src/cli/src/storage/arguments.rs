//! The command line of `corelog storage`.

use crate::arguments::key_value;
use clap::{Args, Subcommand};
use std::path::PathBuf;

/// What `storage` takes.
#[derive(Debug, Args)]
pub struct StorageArguments {
    /// What to do.
    #[command(subcommand)]
    pub command: StorageCommand,
}

/// The commands of kafka-storage.sh.
#[derive(Debug, Subcommand)]
pub enum StorageCommand {
    /// Get information about the log directories on this node
    Info(ConfigFile),
    /// Format the log directories on this node
    Format(FormatArguments),
    /// Print the feature levels of a release
    VersionMapping(VersionMappingArguments),
    /// Print the dependencies of feature levels
    FeatureDependencies(FeatureDependenciesArguments),
    /// Print a random UUID
    RandomUuid,
    /// Show how far this node's metadata log goes
    MetadataInfo(ConfigFile),
    /// Make this stopped controller the only voter, after a majority of voters is lost for good
    RecoverQuorum(RecoverQuorumArguments),
    /// Make this stopped broker's cluster the owner of the object store; any other copy of it then only reads
    TakeOwnership(ConfigFile),
}

/// What `recover-quorum` takes.
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("mode").required(true))]
pub struct RecoverQuorumArguments {
    /// The configuration file to use
    #[arg(long, short)]
    pub config: PathBuf,
    /// Only show what would be done
    #[arg(long, group = "mode")]
    pub dry_run: bool,
    /// Change the metadata log. Read "A majority of voters is lost" in docs/recover/LOST_QUORUM.md first
    #[arg(long, group = "mode")]
    pub execute: bool,
}

/// What `version-mapping` takes.
#[derive(Debug, Args)]
pub struct VersionMappingArguments {
    /// The release version; defaults to the latest
    #[arg(long, short)]
    pub release_version: Option<String>,
}

/// What `feature-dependencies` takes.
#[derive(Debug, Args)]
pub struct FeatureDependenciesArguments {
    /// A feature and its level: group.version=1
    #[arg(long, short, required = true, value_name = "feature=level")]
    pub feature: Vec<String>,
}

/// The properties file of a storage command.
#[derive(Debug, Args)]
pub struct ConfigFile {
    /// The configuration file to use
    #[arg(long, short)]
    pub config: PathBuf,
}

/// What `format` takes.
#[derive(Debug, Args)]
pub struct FormatArguments {
    /// The configuration file to use
    #[arg(long, short)]
    pub config: PathBuf,
    /// The cluster ID to use
    #[arg(long, short = 't')]
    pub cluster_id: String,
    /// A SCRAM credential to put into the metadata log, e.g. 'SCRAM-SHA-256=[name=alice,password=alice-secret]'
    #[arg(long, short = 'S')]
    pub add_scram: Vec<String>,
    /// A file with one such credential on each line, which keeps them off the command line
    #[arg(long, value_name = "FILE")]
    pub add_scram_file: Option<PathBuf>,
    /// Skip directories that are already formatted instead of failing
    #[arg(long, short = 'g')]
    pub ignore_formatted: bool,
    /// The release that sets the initial metadata.version
    #[arg(long, short)]
    pub release_version: Option<String>,
    /// The initial level of a feature, e.g. metadata.version=30
    #[arg(long, short, value_name = "feature=level", value_parser = key_value)]
    pub feature: Vec<(String, String)>,
    /// Start a new cluster with this node as its only voter; never for a second node
    #[arg(long, short, group = "voters")]
    pub standalone: bool,
    /// Format without initial voters, to join an existing dynamic quorum
    #[arg(long, short = 'N', group = "voters")]
    pub no_initial_controllers: bool,
    /// The voters of a dynamic quorum: id@host:port:directory, separated by commas
    #[arg(long, short = 'I', group = "voters")]
    pub initial_controllers: Option<String>,
}
