//! The login and the errors of the commands that change a user in the running cluster.

use crate::client::{ClientError, Cluster, Options};
use crate::commands::ToolError;
use crate::commands::connect::{self, Properties};
use crate::deployment::cluster_setup::{self, UserFiles, UserFilesError};
use crate::profile::BOOTSTRAP_SERVERS;
use clap::Args;
use std::path::{Path, PathBuf};

pub const CLIENT_ID: &str = "corelog-cluster-setup";

#[derive(Debug, Args)]
pub struct Login {
    /// The brokers to connect to, instead of those in the client properties
    #[arg(long, value_name = "host:port,...")]
    bootstrap_server: Option<String>,
    /// The client properties to log in with [default: admin.properties in --dir]
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
}

#[derive(Debug, thiserror::Error)]
pub enum UserError {
    #[error(transparent)]
    Files(#[from] UserFilesError),
    #[error("Cannot log in with {}, and nothing was changed: {error}", file.display())]
    Login { file: PathBuf, error: ClientError },
    #[error("The command did not finish. Run it again. {0}")]
    Cluster(#[from] ClientError),
    #[error("The cluster was changed, but not all files. Run the command again. {0}")]
    FilesAfterCluster(UserFilesError),
    #[error("Neither the cluster nor the directory has anything of user {0}, and nothing was changed")]
    Unknown(String),
    #[error("The directory has no files of user {0}. Only a user of add-user can be changed here")]
    NoFiles(String),
    #[error(
        "The cluster has no password of user {0}, and nothing was changed. Create the user as add-user has printed"
    )]
    NoCredential(String),
    #[error("The administrator cannot be removed")]
    AdminRemoval,
    #[error("--disconnect would lock the administrator out. Change the password, and then restart each broker")]
    AdminDisconnect,
}

impl From<UserError> for ToolError {
    fn from(error: UserError) -> Self {
        Self::Failed(error.to_string())
    }
}

/// A user's files in the locked directory, and a connection to that directory's cluster.
pub struct Session {
    pub files: UserFiles,
    pub cluster: Cluster,
}

impl Session {
    pub fn open(dir: &Path, name: &str, login: &Login) -> Result<Self, ToolError> {
        let files = UserFiles::open(dir, name).map_err(UserError::Files)?;
        let file = login.command_config.clone().unwrap_or_else(|| cluster_setup::admin_properties(dir));
        let mut properties = connect::load(&file)?;
        let servers = login.bootstrap_server.clone().or_else(|| properties.get(BOOTSTRAP_SERVERS).cloned());
        let servers = connect::required(servers, "bootstrap-server")?;
        let mut connected = log_in(&servers, &properties);
        // An interrupted change of the administrator's password may have reached the cluster, but not the file.
        if matches!(connected, Err(ClientError::Sasl(_)))
            && login.command_config.is_none()
            && let Some((key, value)) = files.pending_admin_login().map_err(UserError::Files)?
        {
            properties.insert(key, value);
            connected = log_in(&servers, &properties);
        }
        let (cluster, id) = connected.map_err(|error| UserError::Login { file, error })?;
        cluster_setup::check_cluster_id(dir, &id).map_err(ToolError::Failed)?;
        Ok(Self { files, cluster })
    }
}

/// Also returns the cluster's id.
fn log_in(servers: &str, properties: &Properties) -> Result<(Cluster, String), ClientError> {
    let mut cluster = Cluster::new(Options::of(servers, CLIENT_ID, properties)?);
    let id = cluster.call(|cluster| cluster.metadata(Some(&[])))?.cluster_id;
    Ok((cluster, id.as_deref().unwrap_or_default().to_owned()))
}
