//! `corelog backup` and `corelog restore`.

use super::{config_of, config_of_existing, print_outcome, service_hint};
use crate::arguments::NodeArguments;
use crate::backup::{self, RestoreArguments};
use crate::bucket_restore::{self, BucketArguments};
use crate::commands::{Streams, Style, Tool, ToolError};
use clap::{Args, FromArgMatches};
use corelog_remote_storage::block_on;
use std::path::PathBuf;

pub const BACKUP: Tool = Tool {
    name: "backup",
    script: "",
    about: "Copies a running or stopped node as of one instant; check the copy with verify",
    style: Style::Plain,
    arguments: BackupArguments::augment_args,
    run: |matches, streams| create(&BackupArguments::from_arg_matches(matches)?, streams),
};

pub const RESTORE: Tool = Tool {
    name: "restore",
    script: "",
    about: "Restores a backup into empty log directories, or a cluster from its tiered storage",
    style: Style::Plain,
    arguments: |command| BucketArguments::augment_args(RestoreArguments::augment_args(command)),
    run: |matches, streams| {
        restore(&RestoreArguments::from_arg_matches(matches)?, &BucketArguments::from_arg_matches(matches)?, streams)
    },
};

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

fn create(given: &BackupArguments, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    let config = config_of_existing(&given.node, streams)?;
    print_outcome(backup::create(&config, &given.dir, !given.no_hard_links), streams)
}

fn restore(given: &RestoreArguments, bucket: &BucketArguments, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    // An absent ./data is what a restore needs, so it is no sign that the service is meant.
    let config = config_of(&given.node)?;
    if let Some(hint) = service_hint(&given.node, &config) {
        let _ = writeln!(streams.err, "Using ./data. {hint}");
    }
    if let Some(url) = &bucket.from {
        return print_outcome(
            block_on(bucket_restore::restore(&config, url, bucket, given.ownership, &mut streams.err)),
            streams,
        );
    }
    print_outcome(backup::restore(&config, given, bucket.dry_run, &mut streams.out, &mut streams.err), streams)
}
