//! Telling a file from a copy of it.

use crate::sim;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::UNIX_EPOCH;

/// The inode number and the birth time in nanoseconds (0 where the file system has none). Both survive a rename, a
/// change of owner and a remount; no tool that copies files can set them.
pub type FileIdentity = (u64, u128);

/// The identity of the file at `path`. Blocking.
pub fn file_identity(path: &Path) -> io::Result<FileIdentity> {
    if let Some(disk) = sim::disk() {
        return disk.stat(path).map(|_| (0, 0));
    }
    Ok(identity_of(&std::fs::metadata(path)?))
}

pub(crate) fn identity_of(metadata: &std::fs::Metadata) -> FileIdentity {
    let born = metadata.created().ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    (metadata.ino(), born.unwrap_or_default().as_nanos())
}
