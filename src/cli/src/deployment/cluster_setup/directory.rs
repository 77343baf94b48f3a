//! The setup directory: the names of its files, and writing them so that only their owner can read them. Blocking.

use super::cluster::Cluster;
use corelog_base::file_text::{self, Comments};
use corelog_ring::copy::{self, DirLock};
use corelog_ring::{fs, ownership};
use std::io;
use std::path::{Path, PathBuf};

/// The saved [`Cluster`].
pub const SETUP: &str = "setup.properties";
/// The secrets of [`SETUP`]; in a node's folder, those of its properties.
pub const SECRETS: &str = "secrets.properties";
/// The key and certificate of the certificate authority.
pub const AUTHORITY: &str = "ca-key.pem";
/// The certificates that clients trust; in a node's folder, the one that nodes trust.
pub const CA: &str = "ca.pem";
pub const METRICS_TOKEN: &str = "metrics.token";
pub const INSTALL_SCRIPT: &str = "install.sh";
pub const USERS: &str = "users";

// In a node's folder.
pub const SERVER_PROPERTIES: &str = "server.properties";
pub const NODE_CLIENT_PROPERTIES: &str = "node-client.properties";
pub const NODE_STORE: &str = "node.pem";
pub const CLIENT_LISTENER_STORE: &str = "client-listener.pem";
pub const ADMIN_CREDENTIAL: &str = "admin.scram";

pub const FILE_BYTES_MAX: u64 = 1 << 20;

/// A file's path in the directory, at most one folder deep, and its content.
pub type File = (String, String);

/// Locked, so that two commands do not hand out one node id.
pub struct Directory {
    path: PathBuf,
    _lock: DirLock,
}

impl Directory {
    /// Creates the directory, or takes an empty one.
    pub fn create(path: &Path) -> Result<Self, String> {
        fs::create_dir_all(path).map_err(cannot("create", path))?;
        let directory = Self::lock(path)?;
        if !fs::read_dir(path).map_err(cannot("read", path))?.is_empty() {
            return Err(format!(
                "{} is not empty, and nothing was changed. Use add-node to extend a cluster, or another --dir for a new one",
                path.display()
            ));
        }
        copy::make_private(path).map_err(cannot("restrict access to", path))?;
        Ok(directory)
    }

    /// Opens a directory that `create` has filled.
    pub fn open(path: &Path) -> Result<(Self, Cluster), String> {
        Ok((Self::lock(path).map_err(with_hint)?, Self::read(path)?))
    }

    /// The saved cluster, for a command that changes no file.
    pub fn read(path: &Path) -> Result<Cluster, String> {
        let (file, secrets) = (path.join(SETUP), path.join(SECRETS));
        let mut text = read_text(&file, Comments::Lines).map_err(with_hint)?;
        if fs::exists(&secrets) {
            text = format!("{text}\n\n{}", read_text(&secrets, Comments::Lines)?);
        }
        Cluster::parse(text.as_bytes()).map_err(|why| format!("{}: {why}", file.display()))
    }

    fn lock(path: &Path) -> Result<Self, String> {
        match DirLock::acquire(path) {
            Ok(lock) => Ok(Self { path: path.to_owned(), _lock: lock }),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                Err(format!("Another command is using {}", path.display()))
            }
            Err(error) => Err(cannot("open", path)(error)),
        }
    }

    /// Writes the files in `new`, none of which may exist, and then replaces those in `replaced`, each atomically.
    /// After a failure the new files are removed, so that the command can be repeated.
    pub fn write(&self, new: &[File], replaced: &[File]) -> Result<(), String> {
        if let Some(path) = new.iter().map(|(name, _)| self.path.join(name)).find(|path| fs::exists(path)) {
            return Err(format!("{} exists, and nothing was changed", path.display()));
        }
        let mut folders = Vec::new();
        let written = self.write_all(new, replaced, &mut folders);
        if written.is_err() {
            new.iter().for_each(|(name, _)| _ = fs::remove_file(&self.path.join(name)));
            folders.iter().for_each(|folder| _ = fs::remove_dir_all(folder));
        }
        written
    }

    /// Removes a file durably.
    pub fn remove(&self, name: &str) -> io::Result<()> {
        let path = self.path.join(name);
        let removed = fs::remove_file(&path).and_then(|()| fs::sync_dir(path.parent().unwrap_or(&self.path)));
        removed.map_err(|error| io::Error::new(error.kind(), cannot("remove", &path)(error)))
    }

    fn write_all(&self, new: &[File], replaced: &[File], folders: &mut Vec<PathBuf>) -> Result<(), String> {
        for (folder, _) in new.iter().chain(replaced).filter_map(|(name, _)| name.split_once('/')) {
            let folder = self.path.join(folder);
            if !fs::exists(&folder) {
                ownership::create_private_dir(&folder).map_err(cannot("create", &folder))?;
                folders.push(folder);
            }
        }
        for (name, content) in new {
            let path = self.path.join(name);
            ownership::create_private_file(&path, content.as_bytes()).map_err(cannot("write", &path))?;
        }
        for (name, content) in replaced {
            // Not in a node's folder, where a leftover would be copied to the node.
            let (path, temporary) = (self.path.join(name), self.path.join("replacement.tmp"));
            fs::remove_file(&temporary)
                .and_then(|()| ownership::create_private_file(&temporary, content.as_bytes()))
                .and_then(|()| fs::rename(&temporary, &path))
                .map_err(cannot("write", &path))?;
        }
        fs::sync_dir(&self.path).map_err(cannot("flush", &self.path))
    }
}

/// The files from which [`Directory::read`] gets the cluster. The secrets are first, so that none is ever in neither file.
pub fn saved_files(cluster: &Cluster) -> Vec<File> {
    let secrets = cluster.secrets_text().map(|text| (SECRETS.into(), text));
    secrets.into_iter().chain([(SETUP.into(), cluster.text())]).collect()
}

pub fn read_text(file: &Path, comments: Comments) -> Result<String, String> {
    let bytes = fs::read_regular(file, FILE_BYTES_MAX).map_err(cannot("read", file))?;
    file_text::decode(&bytes, comments).map(Into::into).map_err(|error| format!("{}: {error}", file.display()))
}

fn with_hint(why: String) -> String {
    why + ". --dir must name the directory that cluster-setup create has written"
}

fn cannot(verb: &str, path: &Path) -> impl FnOnce(io::Error) -> String {
    let what = format!("Cannot {verb} {}", path.display());
    move |error| format!("{what}: {error}")
}
