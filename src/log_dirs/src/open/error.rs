//! Why a node's log directories cannot be opened.

use super::ZOOKEEPER;
use crate::format::FormatError;
use crate::takeover::StartRefusal;
use corelog_base::Uuid;
use corelog_log::directories::dir::LogDirError;
use corelog_metadata::store::METADATA_PARTITION_DIR;
use std::io;
use std::path::PathBuf;

/// Each is a sentence for the operator.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("Log directory {0}: {1}")]
    Io(PathBuf, #[source] io::Error),
    #[error("Log directory {0} is in use by another process")]
    InUse(PathBuf),
    #[error("{}", capital(&.0.to_string()))]
    LogDir(#[source] LogDirError),
    /// Formatting failed, or `meta.properties` cannot be read or is another node's.
    #[error(transparent)]
    Format(#[from] FormatError),
    #[error(transparent)]
    Refused(#[from] StartRefusal),
    /// With the error of the last one, unless it was missing or unreadable.
    #[error("None of the log directories can be used{}", .0.as_ref().map_or_else(String::new, |error| format!(": {error}")))]
    NoUsableDir(Option<io::Error>),
    /// The advice has the command that formats this node.
    #[error("{advice}")]
    NotFormatted { advice: String },
    /// A directory has partitions but no `meta.properties`.
    #[error("{advice}")]
    HoldsTopics { advice: String },
    #[error("Log directory {0} has the same directory.id as another log directory: {1}")]
    DuplicateDirectoryId(PathBuf, Uuid),
    #[error(
        "{ZOOKEEPER} is set to {servers}: corelog needs no ZooKeeper, and {dir} is not a KRaft node's directory. \
         To take over a ZooKeeper-era node, first run: corelog takeover --check --config server.properties"
    )]
    ZooKeeper { servers: String, dir: PathBuf },
    #[error(
        "Log directory {dir}, which should hold the metadata log, is not formatted, but {other} is in use: a disk is \
         not mounted, or the order of log.dirs has changed (the first entry holds the metadata log, unless \
         metadata.log.dir is set). Mount the disk, or restore the order. Nothing was changed"
    )]
    MetadataDirNotFormatted { dir: PathBuf, other: PathBuf },
    #[error(
        "There is no metadata log in {dir}, but there is one in {other}: the order of log.dirs has changed. Restore \
         the order, or set metadata.log.dir; by default the first entry holds the metadata log. Nothing was changed"
    )]
    MetadataElsewhere { dir: PathBuf, other: PathBuf },
    #[error(
        "The metadata log in {dir} is older than the one in {other}, and may lack topics. Set metadata.log.dir to \
         {other}, or move the {METADATA_PARTITION_DIR} that you do not want out of its log directory. Nothing was changed"
    )]
    NewerMetadataElsewhere { dir: PathBuf, other: PathBuf },
    #[error(
        "The metadata log in {dir} is missing or empty, but the log directories hold {partitions} partitions, which \
         cannot be served without it. Restore {METADATA_PARTITION_DIR}, or move the partition directories away \
         to start with an empty node. Nothing was changed"
    )]
    MetadataMissing { dir: PathBuf, partitions: usize },
}

/// With a capital, as the other sentences begin.
fn capital(text: &str) -> String {
    let mut chars = text.chars();
    chars.next().map_or(String::new(), |first| first.to_uppercase().chain(chars).collect())
}
