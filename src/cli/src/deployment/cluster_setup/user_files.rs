//! One user's files in the setup directory, for `change-password` and `remove-user`. Blocking.

use super::client_properties::{self, ADMIN, JAAS_KEY, LIBRDKAFKA_PASSWORD_KEY, User};
use super::cluster::Cluster;
use super::directory::{ADMIN_CREDENTIAL, Directory, File, USERS, read_text};
use super::properties_text::with_value;
use super::{SECRET_BYTES, admin_credential, client_files, client_trust, in_folder, random_secret};
use corelog_base::file_text::Comments;
use corelog_ring::fs;
use std::io;
use std::path::{Path, PathBuf};

/// The ending of the file that holds a new password until the cluster and the user's other files have it.
const PENDING: &str = "new-password";

#[derive(Debug, thiserror::Error)]
pub enum UserFilesError {
    /// The name is invalid, or a file cannot be read or written.
    #[error("{0}")]
    Unusable(String),
    #[error("This cluster was created with --plaintext, and has no users")]
    Plaintext,
    #[error("{} does not hold a password of cluster-setup, and nothing was changed", .0.display())]
    DamagedPending(PathBuf),
    #[error(transparent)]
    Removal(#[from] io::Error),
}

/// It keeps the directory locked.
pub struct UserFiles {
    name: String,
    path: PathBuf,
    directory: Directory,
    cluster: Cluster,
}

/// A password that is durable in the directory, so the cluster may get it.
pub struct NewPassword {
    pub password: String,
    /// An interrupted command has chosen it.
    pub is_resumed: bool,
    files: Vec<File>,
}

impl UserFiles {
    pub fn open(dir: &Path, name: &str) -> Result<Self, UserFilesError> {
        if name != ADMIN {
            client_properties::check_user_name(name).map_err(UserFilesError::Unusable)?;
        }
        let path = fs::absolute(dir);
        let (directory, cluster) = Directory::open(&path).map_err(UserFilesError::Unusable)?;
        if !cluster.is_secured() {
            return Err(UserFilesError::Plaintext);
        }
        Ok(Self { name: name.to_owned(), path, directory, cluster })
    }

    /// The path of one of the user's files within the directory.
    pub fn name_of(&self, ending: &str) -> String {
        format!("{}.{ending}", self.stem())
    }

    fn stem(&self) -> String {
        if self.name == ADMIN { ADMIN.to_owned() } else { format!("{USERS}/{}", self.name) }
    }

    fn exists(&self, name: &str) -> bool {
        fs::exists(&self.path.join(name))
    }

    /// The user's files that exist.
    pub fn names(&self) -> Vec<String> {
        let names = [PENDING, "scram", "kcat", "properties"].map(|ending| self.name_of(ending));
        names.into_iter().filter(|name| self.exists(name)).collect()
    }

    pub fn remove(&self) -> Result<(), UserFilesError> {
        Ok(self.names().iter().try_for_each(|name| self.directory.remove(name))?)
    }

    /// Whether `create` has named the user in `super.users`.
    pub fn is_super_user(&self) -> bool {
        let list = self.cluster.overrides.get("super.users");
        list.is_some_and(|list| list.split(';').any(|it| it.trim().strip_prefix("User:") == Some(&self.name)))
    }

    /// Each broker's id and address for clients.
    pub fn brokers(&self) -> impl Iterator<Item = (i32, String)> {
        self.cluster.brokers().map(|node| (node.id, node.client_address()))
    }

    /// The client property that logs in with the password of an interrupted `change-password admin`.
    pub fn pending_admin_login(&self) -> Result<Option<(String, String)>, UserFilesError> {
        let password = read_pending(self.path.join(format!("{ADMIN}.{PENDING}")))?;
        Ok(password
            .map(|password| (JAAS_KEY.into(), client_properties::jaas(&User { name: ADMIN, password: &password }))))
    }

    pub fn has_pending_password(&self) -> bool {
        self.exists(&self.name_of(PENDING))
    }

    /// Chooses a password and saves it. That of an interrupted command is kept, because the cluster may have it or still get it.
    pub fn begin_change(&self) -> Result<NewPassword, UserFilesError> {
        let pending = read_pending(self.path.join(self.name_of(PENDING)))?;
        let (is_resumed, password) = (pending.is_some(), pending.unwrap_or_else(random_secret));
        let files = self.with_password(&User { name: &self.name, password: &password })?;
        let saved = [(self.name_of(PENDING), format!("{password}\n"))];
        self.directory.write(&[], &saved).map_err(UserFilesError::Unusable)?;
        Ok(NewPassword { password, is_resumed, files })
    }

    /// For when the cluster has the password.
    pub fn finish_change(&self, new: &NewPassword) -> Result<(), UserFilesError> {
        self.directory.write(&[], &new.files).map_err(UserFilesError::Unusable)?;
        Ok(self.directory.remove(&self.name_of(PENDING))?)
    }

    /// The operator's other edits stay. A client's file that is missing is written anew.
    fn with_password(&self, user: &User) -> Result<Vec<File>, UserFilesError> {
        let trust = client_trust(&self.cluster, &self.path).map_err(UserFilesError::Unusable)?;
        let mut files = client_files(&self.cluster, user, &self.stem(), trust.as_deref(), &self.path);
        for (name, content) in files.iter_mut().filter(|(name, _)| self.exists(name)) {
            let old = read_text(&self.path.join(&*name), Comments::Lines).map_err(UserFilesError::Unusable)?;
            *content = match name.ends_with(".kcat") {
                true => with_value(&old, LIBRDKAFKA_PASSWORD_KEY, user.password),
                false => with_value(&old, JAAS_KEY, &client_properties::jaas(user)),
            };
        }
        if user.name == ADMIN {
            // A cluster that is formatted again from these folders must accept admin.properties.
            let credential = admin_credential(user);
            let copies = self.cluster.controllers().map(|node| in_folder(node, ADMIN_CREDENTIAL, credential.clone()));
            files.extend(copies.filter(|(name, _)| self.exists(name)));
        } else {
            files.push((self.name_of("scram"), client_properties::credential(user)));
        }
        Ok(files)
    }
}

fn read_pending(file: PathBuf) -> Result<Option<String>, UserFilesError> {
    if !fs::exists(&file) {
        return Ok(None);
    }
    let password = read_text(&file, Comments::Lines).map_err(UserFilesError::Unusable)?.trim().to_owned();
    let is_whole = password.len() == 2 * SECRET_BYTES && password.bytes().all(|byte| byte.is_ascii_hexdigit());
    if is_whole { Ok(Some(password)) } else { Err(UserFilesError::DamagedPending(file)) }
}
