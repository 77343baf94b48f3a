//! What happens to a pod's volumes before the node starts.
//!
//! Strimzi's script also deletes `quorum-state`, because Kafka refuses a file that names other voters. corelog takes the
//! voters from the configuration, and would take a missing file for a restored disk, so the file stays.

use super::{input_dir, read_input};
use crate::storage::{self, FormatArguments, StorageCommand};
use corelog_config::Config;
use corelog_log::directories::dir;
use corelog_log_dirs::KNOWN_DIRS;
use corelog_metadata::store::METADATA_PARTITION_DIR;
use corelog_ring::{clock, fs};
use std::io;
use std::path::{Path, PathBuf};

/// The names of the metadata log during a move. They are beside the log directory, where Kafka refuses unknown folders.
const COPY: &str = "corelog-metadata-copy";
const ORIGINAL: &str = "corelog-metadata-moved";

/// Formats the empty volumes, as Strimzi does at each start, and moves the metadata log to `metadata.log.dir`. Does
/// nothing outside a pod of Strimzi.
pub fn prepare_volumes(config: &Config) -> Result<(), String> {
    let Some(input) = config.properties_file.as_deref().and_then(input_dir) else { return Ok(()) };
    // A volume that cannot be read goes offline at the start, and the others serve.
    if corelog_log_dirs::all_dirs(config).iter().all(|path| dir::state_of(path).is_ok()) {
        format(config, &input)?;
    }
    let to = &config.metadata_log_dir;
    move_metadata_log(&config.log_dirs, to)
        .map_err(|error| format!("Cannot move the metadata log to {}: {error}", to.display()))
}

fn format(config: &Config, input: &Path) -> Result<(), String> {
    let line = |name| read_input(input, name).map(|bytes| String::from_utf8_lossy(&bytes).trim().to_owned());
    let command = StorageCommand::Format(FormatArguments {
        config: input.to_owned(),
        cluster_id: line("cluster.id")?,
        release_version: Some(line("metadata.version")?),
        ignore_formatted: true,
        add_scram: Vec::new(),
        add_scram_file: None,
        feature: Vec::new(),
        standalone: false,
        no_initial_controllers: false,
        initial_controllers: None,
    });
    let outcome = storage::run(&command, &|_| Ok(config.clone()), clock::now().wall);
    if !outcome.success {
        return Err(format!("Cannot format the node: {}", outcome.text));
    }
    outcome.text.lines().for_each(|line| tracing::info!("{line}"));
    Ok(())
}

/// Strimzi deletes the log on the old volume, which an only controller would not survive. At no step are there two logs,
/// and the next start completes a move that was interrupted.
pub(super) fn move_metadata_log(log_dirs: &[PathBuf], to: &Path) -> io::Result<()> {
    let (target, copy) = (to.join(METADATA_PARTITION_DIR), to.with_file_name(COPY));
    let others = || log_dirs.iter().filter(|dir| *dir != to);
    if !fs::exists(&target) {
        if let Some(from) = others().find(|dir| fs::exists(&dir.join(METADATA_PARTITION_DIR))) {
            tracing::info!("moving the metadata log from {} to {}", from.display(), to.display());
            let _lock = fs::lock(&from.join(".lock"))?;
            copy_files(&from.join(METADATA_PARTITION_DIR), &copy)?;
            if let Ok(known) = fs::read(&from.join(KNOWN_DIRS)) {
                fs::write_atomic(&to.join(KNOWN_DIRS), &known)?;
            }
            fs::rename(&from.join(METADATA_PARTITION_DIR), &from.with_file_name(ORIGINAL))?;
        }
        // Only the renamed original proves that the copy is whole.
        if !fs::exists(&copy) || !others().any(|dir| fs::exists(&dir.with_file_name(ORIGINAL))) {
            return Ok(());
        }
        fs::rename(&copy, &target)?;
    }
    let originals = others().map(|dir| dir.with_file_name(ORIGINAL));
    originals.filter(|path| fs::exists(path)).try_for_each(|path| fs::remove_dir_all(&path))
}

fn copy_files(from: &Path, to: &Path) -> io::Result<()> {
    if fs::exists(to) {
        fs::remove_dir_all(to)?;
    }
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        fs::copy::duplicate(&from.join(&entry.name), &to.join(&entry.name), entry.len, false)?;
        fs::sync_file(&to.join(&entry.name))?;
    }
    fs::sync_dir(to)
}
