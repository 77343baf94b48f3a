//! `corelog backup` and `corelog restore` (docs/operate/BACKUP.md). Blocking; errors are sentences for the operator.
//!
//! A backup is a manifest and one directory in Kafka's format for each log directory. A running node captures its logs
//! as hard links (`shard::maintenance::backup`); the command copies from those, with its own permissions and priority.

mod create;
mod manifest;
mod restore;
mod store;
mod verify;

pub use create::create;
pub use restore::{RestoreArguments, restore};
pub use verify::{is_backup, verify};

use corelog_ring::fs;
use std::io;
use std::path::{Path, PathBuf};

/// The request on the control socket, followed by the backup's id and the number of directories.
pub const STAGE: &str = "stage-backup ";
/// The answer on success, followed by the captured instant in milliseconds.
pub const STAGED: &str = "staged ";

/// The copy of the node's `index`th directory; the metadata log's comes first.
fn log_dir_in(backup: &Path, index: usize) -> PathBuf {
    backup.join(format!("log-dir.{index}"))
}

/// For `map_err`.
fn cannot<'a>(verb: &'a str, path: &'a Path) -> impl Fn(io::Error) -> String + 'a {
    move |error| format!("Cannot {verb} {}: {error}", path.display())
}

/// Succeeds if `dir` is absent or empty.
fn require_empty(dir: &Path) -> Result<(), String> {
    let entries = if fs::exists(dir) { fs::read_dir(dir).map_err(cannot("read", dir))? } else { Vec::new() };
    match entries.iter().find(|entry| entry.name != "lost+found") {
        None => Ok(()),
        Some(entry) => {
            Err(format!("{} is not empty (it contains {:?}); nothing was overwritten", dir.display(), entry.name))
        }
    }
}

/// Relative path and length of each file in `dir` and in those of its directories that `descend` accepts.
fn list_files(dir: &Path, descend: impl Fn(&str) -> bool) -> Result<Vec<(String, u64)>, String> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir).map_err(cannot("read", dir))? {
        if !entry.is_dir {
            files.push((entry.name, entry.len));
        } else if descend(&entry.name) {
            let below = dir.join(&entry.name);
            let found = fs::read_dir(&below).map_err(cannot("read", &below))?.into_iter().filter(|file| !file.is_dir);
            files.extend(found.map(|file| (format!("{}/{}", entry.name, file.name), file.len)));
        }
    }
    Ok(files)
}
