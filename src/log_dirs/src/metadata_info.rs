//! `corelog storage metadata-info`: how far a node's metadata log goes. It changes nothing, so the node may run.

use super::format::{FormatError, check_owner, read_meta};
use corelog_base::LeaderEpoch;
use corelog_config::Config;
use corelog_config::meta_properties::MetaProperties;
use corelog_metadata::store::disk_marker::{self, Verdict};
use corelog_metadata::store::{self, METADATA_PARTITION_DIR, Peeked, QuorumState, StoreError};
use corelog_ring::fs;
use std::fmt;
use std::io;
use std::path::PathBuf;

/// A node's metadata log as it is on disk.
#[derive(Debug)]
pub struct MetadataInfo {
    /// `__cluster_metadata-0`.
    pub dir: PathBuf,
    /// Whose it is.
    pub meta: MetaProperties,
    /// What it says.
    pub log: Peeked,
    /// The highest epoch that the node has seen, with or without a record.
    pub quorum_epoch: LeaderEpoch,
    /// A process has locked the directory.
    pub is_running: bool,
    /// Another quorum has replaced the one in this log.
    pub is_superseded: bool,
}

/// Why a node's metadata log cannot be described.
#[derive(Debug, thiserror::Error)]
pub enum MetadataInfoError {
    /// `meta.properties` cannot be read, or is another node's.
    #[error(transparent)]
    Meta(#[from] FormatError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("There is no metadata log in {0}")]
    NoLog(PathBuf),
    /// It is unknown whether a process has locked this directory.
    #[error("{0}: {1}")]
    Lock(PathBuf, #[source] io::Error),
}

impl MetadataInfo {
    /// Blocking.
    pub fn read(config: &Config) -> Result<Self, MetadataInfoError> {
        let root = &config.metadata_log_dir;
        let dir = root.join(METADATA_PARTITION_DIR);
        let meta = read_meta(root)?;
        check_owner(root, &meta, &meta.cluster_id, config.node.node_id).map_err(FormatError::Foreign)?;
        let log = store::peek(root)?;
        let log = log.ok_or_else(|| MetadataInfoError::NoLog(root.clone()))?;
        // A damaged file must not keep a survivor's log from being looked at.
        let stored = QuorumState::read(&dir).ok().flatten().map(|state| state.epoch);
        Ok(Self {
            quorum_epoch: log.log_end().epoch.max(stored.unwrap_or_default()),
            is_running: fs::is_locked(&root.join(".lock"))
                .map_err(|error| MetadataInfoError::Lock(root.clone(), error))?,
            is_superseded: matches!(disk_marker::check(&dir, log.log_end().offset), Ok(Verdict::Superseded)),
            dir,
            meta,
            log,
        })
    }

    /// `stopped`, `running` or `superseded`.
    pub fn state(&self) -> &'static str {
        match (self.is_superseded, self.is_running) {
            (true, _) => "superseded",
            (false, true) => "running",
            (false, false) => "stopped",
        }
    }
}

impl fmt::Display for MetadataInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (end, voters) = (self.log.log_end(), self.log.voters());
        writeln!(f, "MetadataLog:  {}", self.dir.display())?;
        writeln!(f, "ClusterId:    {}", self.meta.cluster_id)?;
        writeln!(f, "NodeId:       {}", self.meta.node_id)?;
        writeln!(f, "State:        {}", self.state())?;
        writeln!(f, "LastEpoch:    {}", end.epoch)?;
        writeln!(f, "LogEndOffset: {}", end.offset)?;
        writeln!(f, "Voters:       {}", if voters.is_empty() { "static".into() } else { format!("{voters:?}") })?;
        writeln!(f, "Topics:       {}", self.log.image().topic_count())?;
        self.log.torn.iter().try_for_each(|why| writeln!(f, "Unreadable:   {why}"))
    }
}
