//! A directory as the store, such as a mounted network file system.

use super::client::{Client, Extension};
use super::explain::Explainer;
use crate::config::StoreConfig;
use crate::error::{ErrorKind, StorageError};
use bytes::Bytes;
use corelog_ring::fs;
use object_store::local::LocalFileSystem;
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::task::spawn_blocking;

pub(super) struct Directory {
    root: PathBuf,
    missing: StorageError,
}

/// The directory is never created: if it is missing, its file system may not be mounted.
pub(super) fn connect(config: &StoreConfig, root: &Path, explainer: Arc<Explainer>) -> Result<Client, String> {
    let missing = format!(
        "The directory {} does not exist: create or mount it, or correct {}",
        root.display(),
        config.names.bucket
    );
    // The trailing dot makes a file count as missing.
    let files = LocalFileSystem::new_with_prefix(root).ok().filter(|_| fs::exists(&root.join(".")));
    let files = files.ok_or_else(|| missing.clone())?;
    let mut client = Client::new(files.with_fsync(true).with_automatic_cleanup(true), explainer);
    let missing = StorageError::new(ErrorKind::Misconfigured, missing);
    client.extension = Extension::Directory(Directory { root: root.to_owned(), missing });
    Ok(client)
}

impl Directory {
    /// Without this check a write would create the directory anew, and a deletion would count as done.
    pub async fn check_exists(&self) -> Result<(), StorageError> {
        let root = self.root.join(".");
        match spawn_blocking(move || fs::exists(&root)).await {
            Ok(true) => Ok(()),
            Ok(false) => Err(self.missing.clone()),
            Err(_) => Err(StorageError::stopped()),
        }
    }

    /// The library writes to `{name}#1` and renames it, so a killed upload leaves that file.
    pub async fn remove_staging_file(&self, path: &object_store::path::Path) {
        let staging = self.root.join(format!("{path}#1"));
        // What keeps it from being removed also fails the deletion of the object.
        let _ = spawn_blocking(move || fs::remove_file(&staging)).await;
    }
}

/// The library's own read fills its buffer with zeros first, which takes longer than the read.
pub(super) async fn read_range(
    mut file: impl Read + Seek + Send + 'static,
    range: Range<u64>,
) -> object_store::Result<Bytes> {
    let read = move || {
        let len = range.end - range.start;
        let mut bytes = Vec::with_capacity(len as usize);
        file.seek(SeekFrom::Start(range.start))?;
        if file.take(len).read_to_end(&mut bytes)? < len as usize {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(bytes.into())
    };
    let read: io::Result<Bytes> = spawn_blocking(read).await.unwrap_or_else(|stopped| Err(stopped.into()));
    read.map_err(|error| object_store::Error::Generic { store: "directory", source: error.into() })
}
