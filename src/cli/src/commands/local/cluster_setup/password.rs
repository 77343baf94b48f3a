//! `corelog cluster-setup change-password`.
//!
//! The new password is durable in a file of its own before the cluster gets it, and that file goes last. So the directory
//! always has the password that the cluster accepts, and a repeated command sets the same one.

use super::session::{CLIENT_ID, Login, Session, UserError};
use crate::client::users::Credential;
use crate::client::{ClientError, Cluster, Options};
use crate::commands::ToolError;
use crate::commands::connect::{self, Properties};
use crate::deployment::cluster_setup::{ADMIN, MECHANISM, NewPassword};
use clap::Args;
use corelog_ring::clock;
use corelog_security::scram::ITERATIONS_MIN;
use std::path::Path;
use std::time::Duration;

/// For all brokers together to accept the new password.
const SPREAD_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Debug, Args)]
pub struct ChangePassword {
    /// The user's name, or admin
    name: String,
    /// Also close the user's connections and remove its delegation tokens, as after a leak
    #[arg(long)]
    disconnect: bool,
    #[command(flatten)]
    login: Login,
}

impl ChangePassword {
    /// Returns what to print.
    pub fn run(&self, dir: &Path) -> Result<String, ToolError> {
        if self.name == ADMIN && self.disconnect {
            return Err(UserError::AdminDisconnect.into());
        }
        let mut session = Session::open(dir, &self.name, &self.login)?;
        let new = self.change(&mut session)?;
        let [java, kcat] = ["properties", "kcat"].map(|ending| dir.join(session.files.name_of(ending)));
        let mut lines =
            vec![format!("Changed the password of {}. It is in {} and {}.", self.name, java.display(), kcat.display())];
        if new.is_resumed {
            lines.push("This finished an earlier change, with the password that was chosen then.".into());
        }
        lines.push(match self.disconnect {
            true => "Its connections were closed, and its delegation tokens removed.".into(),
            false => "New connections need the new password. Open connections stay.".into(),
        });
        // The change is done, so a file that only its application can resolve is no failure.
        if let Ok(Err(error)) = connect::load(&java).map(|properties| wait_for_brokers(&session, &properties)) {
            lines.push(format!("Note: not every broker has accepted the new password yet. {error}"));
        }
        Ok(lines.join("\n"))
    }

    fn change(&self, Session { files, cluster }: &mut Session) -> Result<NewPassword, UserError> {
        let name = self.name.as_str();
        if name != ADMIN && files.names().is_empty() {
            return Err(UserError::NoFiles(name.into()));
        }
        let credentials = cluster.credentials(name)?;
        // Otherwise a routine change would bring back a user that somebody has deleted with another tool.
        if name != ADMIN && credentials.is_empty() && !files.has_pending_password() {
            return Err(UserError::NoCredential(name.into()));
        }
        let new = files.begin_change()?;
        if self.disconnect {
            credentials.iter().try_for_each(|it| cluster.delete_credential(name, it.mechanism))?;
        }
        for credential in to_replace(credentials) {
            cluster.set_credential(name, credential, &new.password)?;
        }
        files.finish_change(&new).map_err(UserError::FilesAfterCluster)?;
        Ok(new)
    }
}

/// No mechanism may keep the old password. The one of the user's files is last, since this command may log in with it.
fn to_replace(mut credentials: Vec<Credential>) -> Vec<Credential> {
    if credentials.iter().all(|it| it.mechanism != MECHANISM) {
        credentials.push(Credential { mechanism: MECHANISM, iterations: ITERATIONS_MIN });
    }
    credentials.sort_by_key(|it| it.mechanism == MECHANISM);
    credentials
}

/// Brokers learn of the change after the controller has answered, and clients do not retry a refused login.
fn wait_for_brokers(session: &Session, properties: &Properties) -> Result<(), ClientError> {
    let until = clock::mono().plus(SPREAD_TIMEOUT);
    for (id, address) in session.files.brokers().filter(|(id, _)| session.cluster.brokers().contains_key(id)) {
        let options = Options { api_timeout: SPREAD_TIMEOUT, ..Options::of(&address, CLIENT_ID, properties)? };
        let mut broker = Cluster::new(options);
        broker.limit(Some(until));
        broker.call(|broker| match broker.metadata(Some(&[])) {
            Err(ClientError::Sasl(why)) => Err(ClientError::Disconnected(format!("broker {id}: {why}"))),
            other => other,
        })?;
    }
    Ok(())
}
