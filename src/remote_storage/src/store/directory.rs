//! A directory as the store, such as a mounted network file system.

use super::client::{Client, Extension};
use super::explain::Explainer;
use crate::config::StoreConfig;
use crate::error::{ErrorKind, StorageError};
use crate::yielding::in_steps;
use corelog_ring::bulk::BulkWriter;
use corelog_ring::fs;
use object_store::PutPayload;
use object_store::local::LocalFileSystem;
use std::io;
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

    pub async fn stage(&self, path: &object_store::path::Path) -> object_store::Result<Staged> {
        let (root, path) = (self.root.clone(), self.root.join(path.as_ref()));
        blocking(move || {
            let create = || create_parents(&root, &path).and_then(|()| BulkWriter::create(&staging_path(&path)));
            // A deletion removes the directories that it has emptied.
            let writer = create()
                .or_else(|error| if error.kind() == io::ErrorKind::NotFound { create() } else { Err(error) })?;
            Ok(Staged { writer, path })
        })
        .await
    }

    /// Removes what a killed or failed upload has left.
    pub async fn remove_staging_file(&self, path: &object_store::path::Path) -> object_store::Result<()> {
        let staging = staging_path(&self.root.join(path.as_ref()));
        blocking(move || fs::remove_file(&staging)).await
    }
}

/// A large object that is being written. The library would fill the page cache with it, and flush it all at once.
pub(super) struct Staged {
    writer: BulkWriter,
    path: PathBuf,
}

impl Staged {
    pub async fn append(mut self, payload: PutPayload) -> object_store::Result<Self> {
        blocking(move || {
            payload.iter().flat_map(|piece| in_steps(piece)).try_for_each(|step| self.writer.write(step))?;
            Ok(self)
        })
        .await
    }

    /// Makes the object durable under its name.
    pub async fn publish(self) -> object_store::Result<()> {
        let Self { writer, path } = self;
        blocking(move || writer.finish().and_then(|()| fs::rename(&staging_path(&path), &path))).await
    }
}

/// Where the library writes an object first, and hides from listings.
fn staging_path(object: &Path) -> PathBuf {
    let mut name = object.as_os_str().to_owned();
    name.push("#1");
    name.into()
}

/// Creates the directories between `root` and `object`, but never `root`.
fn create_parents(root: &Path, object: &Path) -> io::Result<()> {
    let parents: Vec<_> = object.ancestors().skip(1).take_while(|dir| *dir != root).collect();
    for dir in parents.into_iter().rev() {
        fs::create_dir(dir)?;
        // Also for one that exists: whoever created it may not have flushed its entry yet.
        fs::sync_dir(dir.parent().unwrap_or(root))?;
    }
    Ok(())
}

/// Runs a job on the files of the directory.
pub(super) async fn blocking<T: Send + 'static>(
    job: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> object_store::Result<T> {
    let result = spawn_blocking(job).await.unwrap_or_else(|stopped| Err(stopped.into()));
    result.map_err(|error| object_store::Error::Generic { store: "directory", source: error.into() })
}
