//! The step of a restore that makes the node an owner of the object store, or leaves it a read-only copy
//! (docs/recover/TIERED_DISASTERS.md). Blocking.

use clap::Args;
use corelog_config::{Config, Role};
use corelog_log::directories::dir::lock_for_command;
use corelog_log_dirs::read_meta;
use corelog_log_dirs::remote_owner::{self, OwnerFile};
use corelog_log_dirs::restored_backup::RestoredBackup;
use corelog_metadata::recovery::HOLD_ADVICE;
use corelog_remote_storage::ownership::{self, READ_ONLY, Takeover};
use corelog_remote_storage::{RemoteStorage, StorageConfig, block_on};
use corelog_ring::copy::copy_owner;
use std::io::Write;

/// The flags of `restore` for a node with tiered storage.
#[derive(Clone, Copy, Debug, Args)]
pub struct OwnershipArguments {
    /// With tiered storage: become the store's owner even if the present one still runs, which then only reads
    #[arg(long)]
    pub take_ownership: bool,
    /// With tiered storage: restore a copy that never changes the store, such as for a rehearsal
    #[arg(long, conflicts_with = "take_ownership")]
    pub read_only: bool,
}

impl OwnershipArguments {
    /// Whether the metadata of a tiered cluster starts as that of a copy. A separate controller cannot know what its brokers
    /// were told, so it takes them for copies until one registers as the owner.
    pub(crate) fn marks_read_only(self, config: &Config) -> bool {
        self.read_only || (config.role == Role::Controller && !self.take_ownership)
    }
}

/// Makes the node a read-only copy. A restore calls this before the node can start, so an interrupted one owns nothing.
pub(crate) fn mark_as_copy(config: &Config, is_restored: bool, source: Option<String>) -> Result<(), String> {
    if config.role != Role::Controller {
        mark_as_recovered(config, true)?;
    }
    write_file(config, &OwnerFile { generation: READ_ONLY, is_restored, source })
}

/// Has the node's next start record a recovery, if the node writes metadata.
pub(crate) fn mark_as_recovered(config: &Config, is_read_only: bool) -> Result<(), String> {
    let dir = &config.metadata_log_dir;
    let written = if config.role == Role::Broker { Ok(()) } else { RestoredBackup { is_read_only }.write(dir) };
    written.map_err(|error| format!("Cannot write to {}: {error}", dir.display()))
}

pub(crate) fn is_copy(config: &Config) -> bool {
    config.log_dirs.iter().find_map(|dir| OwnerFile::read(dir).ok()?).is_some_and(|file| file.generation == READ_ONLY)
}

/// The cluster whose store the node reads, if it is a copy under another id.
pub(crate) fn source_of_copy(config: &Config) -> Option<String> {
    config.log_dirs.iter().find_map(|dir| OwnerFile::read(dir).ok()??.source)
}

/// Makes the node's leaders compare their logs with the store.
pub(crate) fn mark_as_behind(config: &Config) -> Result<(), String> {
    let file = config.log_dirs.iter().find_map(|dir| OwnerFile::read(dir).ok()?);
    file.map_or(Ok(()), |file| write_file(config, &OwnerFile { is_restored: true, ..file }))
}

fn write_file(config: &Config, file: &OwnerFile) -> Result<(), String> {
    for dir in config.log_dirs.iter().filter(|_| config.role != Role::Controller) {
        let written = file.write(dir).and_then(|()| copy_owner(dir, &dir.join(remote_owner::FILE)));
        written.map_err(|error| format!("Cannot write {} in {}: {error}", remote_owner::FILE, dir.display()))?;
    }
    Ok(())
}

/// The store of the node's configuration.
pub(crate) fn open_store(config: &Config) -> Result<RemoteStorage, String> {
    config.remote_log.as_ref().ok_or("Tiered storage is off in this configuration")?;
    let started =
        StorageConfig::from_settings(&config.settings).and_then(|store| block_on(RemoteStorage::start(store)));
    started.map_err(|error| error.to_string())
}

/// A warning if segments of the cluster may be encrypted with key pairs that are not configured.
pub(crate) async fn warn_of_missing_keys(storage: &RemoteStorage, cluster_id: &str) -> Option<String> {
    let missing = ownership::missing_keys(storage, cluster_id).await.ok().filter(|ids| !ids.is_empty())?;
    Some(format!(
        "The key pairs {missing:?} are not configured, so segments that were encrypted with them cannot be read."
    ))
}

/// A node that has just been restored, and is marked as a copy.
pub(crate) struct Restored<'a> {
    pub config: &'a Config,
    pub storage: Result<RemoteStorage, String>,
    /// The cluster that owned the segments. `None` if the store does not tell.
    pub source: Option<&'a str>,
    /// Its logs may be older than the store's segments.
    pub may_be_behind: bool,
}

impl Restored<'_> {
    /// Returns what to tell the operator. Without a flag the node becomes the owner unless the present one answers.
    pub async fn settle(&self, arguments: OwnershipArguments, progress: &mut dyn Write) -> Result<String, String> {
        const COPY: &str = "The node is a read-only copy: it reads the object store and never changes it.";
        const REMEDY: &str = "To make it the owner, run corelog storage take-ownership before you start it.";
        if self.config.role == Role::Controller {
            return Ok(String::new());
        } else if arguments.read_only {
            return Ok(COPY.to_owned());
        } else if !arguments.take_ownership {
            let _ =
                writeln!(progress, "Asking whether the object store's owner still runs; this can take half a minute.");
        }
        match self.take(!arguments.take_ownership).await {
            Ok(Some(generation)) => Ok(owns(generation)),
            Ok(None) => Ok(format!("The store's owner still runs. {COPY} {REMEDY}")),
            Err(error) if arguments.take_ownership => Err(format!("{error}. {COPY} {REMEDY}")),
            Err(error) => Ok(format!("{error}. {COPY} {REMEDY}")),
        }
    }

    async fn take(&self, unless_running: bool) -> Result<Option<u32>, String> {
        let (storage, cluster_id) = (
            self.storage.clone()?,
            read_meta(&self.config.metadata_log_dir).map_err(|error| error.to_string())?.cluster_id,
        );
        let is_shared = self.config.role != Role::Standalone;
        let takeover = Takeover { cluster_id: &cluster_id, source: self.source, is_shared, unless_running };
        let generation = ownership::take(&storage, takeover).await.map_err(|error| error.to_string())?;
        if let Some(generation) = generation {
            if self.may_be_behind {
                mark_as_recovered(self.config, false)?;
            } else if self.config.role != Role::Broker {
                // The bootstrap records have the recovery.
                RestoredBackup::remove(&self.config.metadata_log_dir);
            }
            write_file(self.config, &OwnerFile { generation, is_restored: self.may_be_behind, source: None })?;
        }
        Ok(generation)
    }
}

fn owns(generation: u32) -> String {
    format!("The node owns the object store in generation {generation}. Any earlier owner only reads from now on.")
}

/// `corelog storage take-ownership`, for a stopped broker.
pub(crate) fn take_ownership(config: &Config) -> Result<String, String> {
    if config.role == Role::Controller {
        return Err("A controller does not use the object store: run this on the brokers".into());
    }
    let cluster_id = read_meta(&config.metadata_log_dir).map_err(|error| error.to_string())?.cluster_id;
    let lock = |dir| {
        lock_for_command(dir).map_err(|error| format!("Cannot lock {}: {error}. Stop the node first", dir.display()))
    };
    let _locks = config.log_dirs.iter().map(|dir| lock(dir)).collect::<Result<Vec<_>, _>>()?;
    let source = source_of_copy(config).unwrap_or(cluster_id);
    let node = Restored { config, storage: open_store(config), source: Some(&source), may_be_behind: true };
    Ok(block_on(node.take(false))?.map(|generation| format!("{}\n{HOLD_ADVICE}", owns(generation))).unwrap_or_default())
}
