//! The command lines of `backup`, `restore` and `status`, which act on one node of this machine.

use super::key_value;
use clap::Args;
use std::path::PathBuf;

/// Which node is meant.
#[derive(Debug, Args)]
pub struct NodeArguments {
    /// The node's properties file, or env: in a container; without it, the node in ./data
    #[arg(long, short, value_name = "server.properties")]
    pub config: Option<PathBuf>,
    /// An override that the node is started with, such as log.dirs
    #[arg(long = "override", value_name = "key=value", value_parser = key_value)]
    pub overrides: Vec<(String, String)>,
}

/// What `backup` takes.
#[derive(Debug, Args)]
pub struct BackupArguments {
    /// Where to write the backup: a new or empty directory
    pub dir: PathBuf,
    /// The node to back up.
    #[command(flatten)]
    pub node: NodeArguments,
    /// Copy closed segments where the file system has no reflinks, instead of hard-linking them
    #[arg(long)]
    pub no_hard_links: bool,
}

/// What `restore` takes.
#[derive(Debug, Args)]
pub struct RestoreArguments {
    /// The backup
    pub dir: PathBuf,
    /// The node to restore.
    #[command(flatten)]
    pub node: NodeArguments,
    /// Do not verify the backup first; restores what is left of a damaged one
    #[arg(long)]
    pub no_verify: bool,
    /// Allow restoring a broker or controller of a cluster (see docs/operate/BACKUP.md)
    #[arg(long)]
    pub cluster_node: bool,
}
