//! `corelog cluster-setup remove-user`.

use super::session::{Login, Session, UserError};
use crate::client::ClientError;
use crate::client::acls::{Acls, Entry, Resource};
use crate::client::users::Credential;
use crate::commands::ToolError;
use crate::deployment::cluster_setup::ADMIN;
use clap::Args;
use corelog_base::ErrorCode;
use corelog_protocol::messages::describe_client_quotas_response::EntryData;
use corelog_security::acl::{Operation, PatternType, Permission, ResourceType};
use std::path::Path;

const UNKNOWN: &str = "UNKNOWN";

#[derive(Debug, Args)]
pub struct RemoveUser {
    /// The user's name
    name: String,
    /// Only list what would be removed
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    login: Login,
}

impl RemoveUser {
    /// Returns what to print.
    pub fn run(&self, dir: &Path) -> Result<String, ToolError> {
        let name = self.name.as_str();
        if name == ADMIN {
            return Err(UserError::AdminRemoval.into());
        }
        let mut session = Session::open(dir, name, &self.login)?;
        let belongings = Belongings::find(&mut session, name).map_err(UserError::Cluster)?;
        let items = belongings.lines();
        if items.is_empty() {
            return Err(UserError::Unknown(name.into()).into());
        }
        if !self.dry_run {
            belongings.remove(&mut session, name)?;
        }
        let verb = if self.dry_run { "Would remove" } else { "Removed" };
        let mut text = format!("{verb} user {name}:\n- {}\nIts topics and consumer groups stay.", items.join("\n- "));
        if session.files.is_super_user() {
            text += &format!("\nNote: take User:{name} out of super.users on each node and in setup.properties.");
        }
        Ok(text)
    }
}

/// All that names one user.
struct Belongings {
    credentials: Vec<Credential>,
    acls: Acls,
    quotas: Vec<EntryData>,
    files: Vec<String>,
}

impl Belongings {
    fn find(session: &mut Session, name: &str) -> Result<Self, ClientError> {
        let mut acls = match session.cluster.describe_acls(None) {
            Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Acls::new(),
            other => other?,
        };
        let principal = format!("User:{name}");
        acls.retain(|_, entries| {
            entries.retain(|entry| entry.principal == principal);
            !entries.is_empty()
        });
        Ok(Self {
            credentials: session.cluster.credentials(name)?,
            acls,
            quotas: session.cluster.quotas_of(name)?,
            files: session.files.names(),
        })
    }

    /// The credentials go first, so that the user is never connected without its DENY ACLs or its quotas.
    fn remove(&self, session: &mut Session, name: &str) -> Result<(), UserError> {
        for credential in &self.credentials {
            session.cluster.delete_credential(name, credential.mechanism)?;
        }
        for (resource, entries) in &self.acls {
            session.cluster.delete_acls(resource, &Vec::from_iter(entries.iter().map(Some)))?;
        }
        for quota in &self.quotas {
            session.cluster.delete_quota(quota)?;
        }
        session.files.remove().map_err(UserError::FilesAfterCluster)
    }

    /// With enough detail to create the ACLs and quotas again.
    fn lines(&self) -> Vec<String> {
        let credentials = self.credentials.iter().map(|it| format!("credential {}", it.mechanism.name()));
        let acls = self.acls.iter().flat_map(|(resource, entries)| entries.iter().map(|it| acl_line(resource, it)));
        let files = self.files.iter().map(|file| format!("file {file}"));
        credentials.chain(acls).chain(self.quotas.iter().map(quota_line)).chain(files).collect()
    }
}

fn acl_line(resource: &Resource, entry: &Entry) -> String {
    format!(
        "ACL {} {} on {} {} {:?} from host {}",
        Permission::from_code(entry.permission).map_or(UNKNOWN, Permission::name),
        Operation::from_code(entry.operation).map_or(UNKNOWN, Operation::name),
        PatternType::from_code(resource.pattern_type).map_or(UNKNOWN, PatternType::name),
        ResourceType::from_code(resource.resource_type).map_or(UNKNOWN, ResourceType::name),
        resource.name,
        entry.host
    )
}

fn quota_line(quota: &EntryData) -> String {
    let values = Vec::from_iter(quota.values.iter().map(|it| format!("{}={}", it.key, it.value))).join(",");
    match quota.entity.iter().find(|part| &*part.entity_type == "client-id").map(|part| part.entity_name.as_deref()) {
        None => format!("quota {values}"),
        Some(None) => format!("quota {values} for the default client id"),
        Some(Some(client)) => format!("quota {values} for client id {client:?}"),
    }
}
