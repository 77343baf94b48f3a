//! `corelog restore`. It never hard-links, so nothing that runs on the result can change the backup.

use super::manifest::Manifest;
use super::store::{compare_with_store, has_used_a_store, is_of_read_only_copy};
use super::{cannot, log_dir_in, require_empty, verify};
use crate::arguments::NodeArguments;
use crate::remote_ownership::{
    OwnershipArguments, Restored, mark_as_copy, mark_as_recovered, open_store, source_of_copy,
};
use clap::Args;
use corelog_base::topic::REMOTE_LOG_METADATA_TOPIC;
use corelog_config::meta_properties::META_PROPERTIES;
use corelog_config::{Config, Role};
use corelog_log_dirs::{all_dirs, read_meta, remote_owner};
use corelog_metadata::recovery::HOLD_ADVICE;
use corelog_remote_storage::block_on;
use corelog_ring::copy::{self, DirLock};
use corelog_ring::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// What `restore` takes.
#[derive(Debug, Args)]
pub struct RestoreArguments {
    /// The backup
    #[arg(required_unless_present = "from")]
    pub dir: Option<PathBuf>,
    /// The node to restore.
    #[command(flatten)]
    pub node: NodeArguments,
    /// Do not verify the backup first; restores what is left of a damaged one
    #[arg(long)]
    pub no_verify: bool,
    /// Allow restoring a broker or controller of a cluster (see docs/operate/BACKUP.md)
    #[arg(long)]
    pub cluster_node: bool,
    /// What the node may do with the object store.
    #[command(flatten)]
    pub ownership: OwnershipArguments,
}

/// Restores a backup into the absent or empty directories of `config`. The verification reports to `out`.
pub fn restore(
    config: &Config,
    arguments: &RestoreArguments,
    is_dry_run: bool,
    out: &mut dyn Write,
    progress: &mut dyn Write,
) -> Result<String, String> {
    let (backup, dirs) = (arguments.dir.as_ref().ok_or("No backup was named")?, all_dirs(config));
    let manifest = Manifest::read(backup)?;
    check_node(config, &manifest, arguments.cluster_node)?;
    if !is_dry_run {
        dirs.iter().try_for_each(|dir| require_empty(dir))?;
    }
    if !arguments.no_verify && verify(backup, out)?.findings > 0 {
        return Err("The backup is damaged; nothing was restored. --no-verify restores what there is".into());
    }
    let OwnershipArguments { take_ownership, read_only } = arguments.ownership;
    let read_only = read_only || (!take_ownership && is_of_read_only_copy(backup, manifest.dirs.len()));
    let ownership = OwnershipArguments { take_ownership, read_only };
    let notes = compare_with_store(config, backup, ownership)?;
    notes.iter().for_each(|note| _ = writeln!(out, "{note}"));
    if is_dry_run {
        return Ok(format!(
            "The backup has node {} as of {}. Nothing was written.",
            manifest.node_id,
            manifest.time.utc()
        ));
    }
    let lock = |dir: &Path| fs::create_dir_all(dir).and_then(|()| DirLock::acquire(dir)).map_err(cannot("create", dir));
    let locks = dirs.iter().map(|dir| lock(dir)).collect::<Result<Vec<_>, _>>()?;
    let tells_of_tiering = |path: &String| path == remote_owner::FILE || path.starts_with(REMOTE_LOG_METADATA_TOPIC);
    let is_tiered =
        config.remote_log.is_some() || manifest.dirs.iter().flat_map(|files| files.keys()).any(tells_of_tiering);
    // No node starts without meta.properties, so those come last, and that of the metadata log last of all.
    for meta_properties in [false, true] {
        if meta_properties {
            let is_copy = ownership.marks_read_only(config) && has_used_a_store(backup, manifest.dirs.len());
            mark_as_recovered(config, read_only || is_copy)?;
        }
        if meta_properties && is_tiered {
            mark_as_copy(config, true, source_of_copy(config))?;
        }
        for (index, files) in manifest.dirs.iter().enumerate().rev() {
            let (from, to) = (log_dir_in(backup, index), &dirs[index]);
            let present = super::list_files(&from, |_| true)?;
            let is_due = |path: &String| files.contains_key(path) && (path == META_PROPERTIES) == meta_properties;
            for (path, len) in present.iter().filter(|(path, _)| is_due(path)) {
                restore_file(&from, to, path, *len).map_err(|error| {
                    format!("Cannot restore {path} to {}: {error}. Empty the log directories and retry", to.display())
                })?;
            }
            locks[index].sync_file_system().map_err(cannot("flush", to))?;
        }
    }
    let restored =
        format!("Restored node {} as of {}. Start it without formatting.", manifest.node_id, manifest.time.utc());
    if !is_tiered && config.role == Role::Broker {
        return Ok(format!(
            "{restored}\nRetention spares the recovered records only if the controllers are restored too. Otherwise raise the \
             topics' retention before you start this broker."
        ));
    } else if !is_tiered {
        return Ok(format!("{restored}\n{HOLD_ADVICE}"));
    }
    let cluster_id = read_meta(&config.metadata_log_dir).map_err(|error| error.to_string())?.cluster_id;
    let source = source_of_copy(config).unwrap_or(cluster_id);
    let node = Restored { config, storage: open_store(config), source: Some(&source), may_be_behind: true };
    let outcome = format!("{restored} {}", block_on(node.settle(ownership, progress))?);
    Ok(format!("{}\n{HOLD_ADVICE}", outcome.trim_end()))
}

fn check_node(config: &Config, manifest: &Manifest, cluster_node: bool) -> Result<(), String> {
    let Manifest { node_id, log_dirs, .. } = *manifest;
    if node_id != config.node.node_id {
        return Err(format!("The backup is of node {node_id}, but node.id is {}", config.node.node_id));
    }
    if (log_dirs, manifest.dirs.len()) != (config.log_dirs.len(), all_dirs(config).len()) {
        let separate = if manifest.dirs.len() > log_dirs { "a" } else { "no" };
        return Err(format!(
            "The backup needs {log_dirs} path(s) in log.dirs and {separate} separate metadata.log.dir; they may share a disk"
        ));
    }
    if !manifest.standalone && !cluster_node {
        return Err("The backup is of one node of a cluster. Restoring it into a running cluster can lose committed \
                    data: read \"Clusters\" in docs/operate/BACKUP.md, then add --cluster-node"
            .into());
    }
    Ok(())
}

fn restore_file(from: &Path, to: &Path, path: &str, len: u64) -> io::Result<()> {
    if let Some((partition, _)) = path.split_once('/')
        && fs::create_dir(&to.join(partition))?
    {
        copy::copy_owner(to, &to.join(partition))?;
    }
    copy::duplicate(&from.join(path), &to.join(path), len, false)?;
    copy::copy_owner(to, &to.join(path))
}
