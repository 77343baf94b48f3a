//! The command line.

pub mod node;
pub mod size;
pub mod tool;

use clap::{Args, Parser, Subcommand};
use node::{BackupArguments, NodeArguments, RestoreArguments};
use size::SizeArguments;
use std::path::PathBuf;
use tool::{DoctorArguments, DumpArguments, TakeoverArguments, VerifyArguments};

/// A drop-in replacement for the Apache Kafka broker.
///
/// Without a properties file a node starts that is ready to use: node 1 on 127.0.0.1:9092 with its data in ./data,
/// which is created and formatted when absent or empty. With one, Kafka's names and defaults hold, and the log
/// directories must have been formatted.
#[derive(Debug, Parser)]
#[command(name = "corelog", version, args_conflicts_with_subcommands = true, after_help = EXAMPLES)]
pub struct Arguments {
    /// The server.properties file, in Apache Kafka's format; env: reads the KAFKA_* variables instead, as in a container
    #[arg(value_name = "server.properties")]
    pub file: Option<PathBuf>,
    /// Override a property of the file; may be repeated, and the last value of a key wins
    #[arg(long = "override", value_name = "key=value", value_parser = key_value)]
    pub overrides: Vec<(String, String)>,
    /// A subcommand to run instead of the broker.
    #[command(subcommand)]
    pub command: Option<Command>,
}

const EXAMPLES: &str = "Examples:
  corelog
  corelog --override listeners=PLAINTEXT://0.0.0.0:9092 --override advertised.listeners=PLAINTEXT://kafka1:9092
  corelog storage format --standalone -t $(corelog storage random-uuid) -c server.properties
  corelog server.properties";

/// What the program does besides serving.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Formats and describes log directories (kafka-storage.sh)
    #[command(subcommand)]
    Storage(StorageCommand),
    /// Prints log segments, indexes and snapshots (kafka-dump-log.sh)
    DumpLog(DumpArguments),
    /// Checks the files of a stopped node without changing them. Exit code: 0 intact, 1 problems found, 2 check failed
    /// to run
    Verify(VerifyArguments),
    /// Checks whether corelog can start on an Apache Kafka node's directories (--check), or converts a ZooKeeper-era
    /// node to KRaft. Exit code: 0 possible, 1 blocked, 2 failed to run
    Takeover(TakeoverArguments),
    /// Checks this machine and its settings. Exit code: 0 all checks passed, 1 a setting deviates, 2 corelog cannot
    /// run here
    Doctor(DoctorArguments),
    /// Restarts the running broker in place with the current binary and properties, without moving leaders. If these
    /// would fail to start, the broker keeps running and the exit code is 1
    Restart(RestartArguments),
    /// Calculates the brokers, partitions, disks, memory and network that a workload needs
    Size(SizeArguments),
    /// Reports whether a node of this machine is running and has finished starting: exit code 0 if so, else 1
    Status(NodeArguments),
    /// Copies a running or stopped node as of one instant; check the copy with verify
    Backup(BackupArguments),
    /// Restores a backup into empty log directories
    Restore(RestoreArguments),
    /// Writes man pages, and completions for bash, zsh and fish
    ShellFiles {
        /// A share directory, such as ~/.local/share
        dir: PathBuf,
    },
}

/// What `restart` takes.
#[derive(Debug, Args)]
pub struct RestartArguments {
    /// The running broker's properties file; the broker is found by its metadata log directory
    #[arg(value_name = "server.properties")]
    pub file: Option<PathBuf>,
    /// The same file, given as for status, doctor and backup
    #[arg(long, short, value_name = "server.properties", conflicts_with = "file")]
    pub config: Option<PathBuf>,
    /// An override that the broker was started with, such as log.dirs; used only to find the broker
    #[arg(long = "override", value_name = "key=value", value_parser = key_value)]
    pub overrides: Vec<(String, String)>,
    /// Internal: state of the running broker; only check whether this binary could replace it
    #[arg(long, hide = true)]
    pub trial: Option<String>,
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
    /// Change the metadata log. Read "A majority of voters is lost" in docs/cluster/CONTROLLERS.md first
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
    /// Skip directories that are already formatted instead of failing
    #[arg(long, short = 'g')]
    pub ignore_formatted: bool,
    /// The release that sets the initial metadata.version
    #[arg(long, short)]
    pub release_version: Option<String>,
    /// The initial level of a feature, e.g. metadata.version=30
    #[arg(long, short, value_name = "feature=level", value_parser = key_value)]
    pub feature: Vec<(String, String)>,
    /// Make this node the only voter of a dynamic quorum
    #[arg(long, short, group = "voters")]
    pub standalone: bool,
    /// Format without initial voters, to join an existing dynamic quorum
    #[arg(long, short = 'N', group = "voters")]
    pub no_initial_controllers: bool,
    /// The voters of a dynamic quorum: id@host:port:directory, separated by commas
    #[arg(long, short = 'I', group = "voters")]
    pub initial_controllers: Option<String>,
}

/// Splits `key=value` at the first `=`.
pub(super) fn key_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.trim().is_empty() => Ok((key.trim().to_owned(), value.to_owned())),
        _ => Err("expected key=value".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::tool::STRING_DECODER;

    fn read(line: &str) -> Result<Arguments, clap::Error> {
        Arguments::try_parse_from(std::iter::once("corelog").chain(line.split_whitespace()))
    }

    #[test]
    fn the_file_may_stand_before_or_after_overrides() {
        for line in ["a.properties --override k=1 --override k=2=3", "--override k=1 --override k=2=3 a.properties"] {
            let arguments = read(line).unwrap();
            assert_eq!(arguments.file, Some(PathBuf::from("a.properties")));
            assert_eq!(arguments.overrides, [("k".into(), "1".into()), ("k".into(), "2=3".into())]);
        }
        assert!(read("").unwrap().file.is_none());
    }

    #[test]
    fn kafkas_format_flags_are_taken_long_and_short() {
        for line in [
            "storage format --config c --cluster-id t --standalone --ignore-formatted --feature f=1 --release-version 4.0",
            "storage format -c c -t t -s -g -f f=1 -r 4.0",
        ] {
            let Some(Command::Storage(StorageCommand::Format(format))) = read(line).unwrap().command else {
                panic!("{line}");
            };
            assert_eq!((format.config, format.cluster_id.as_str()), (PathBuf::from("c"), "t"));
            assert!(format.standalone && format.ignore_formatted && !format.no_initial_controllers);
            assert_eq!(format.feature, [("f".to_owned(), "1".to_owned())]);
            assert_eq!(format.release_version.as_deref(), Some("4.0"));
        }
    }

    #[test]
    fn kafkas_dump_flags_are_taken() {
        let dump = |line: &str| match read(line).unwrap().command {
            Some(Command::DumpLog(dump)) => dump,
            _ => panic!("{line}"),
        };
        let given = dump("dump-log --files a.log,b.index c.log --value-decoder-class --max-bytes 7");
        assert_eq!((given.files.len(), given.more.len(), given.max_bytes), (2, 1, Some(7)));
        assert_eq!(given.value_decoder_class.as_deref(), Some(STRING_DECODER));
        assert_eq!((given.key_decoder_class, given.max_message_size), (None, 5 << 20));
        assert_eq!(dump("dump-log a.log --key-decoder-class x").key_decoder_class.as_deref(), Some("x"));
    }

    #[test]
    fn wrong_lines_are_refused() {
        for line in [
            "--override",
            "--override k",
            "--override =v",
            "--frob",
            "a b",
            "storage",
            "storage frob",
            "storage format -c c",
            "storage format -t t",
            "storage format -c c -t t -s -N",
            "storage format -c c -t t -s -I 1@h:1:x",
            "storage info",
            "dump-log",
            "verify",
            "dump-log --files",
            "dump-log --files a --max-bytes x",
        ] {
            assert!(read(line).is_err(), "{line}");
        }
    }
}
