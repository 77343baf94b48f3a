//! `schemas export`. The document is described in docs/build/SCHEMA_TOOLS.md.

use super::inspect::{fetch_version, subjects, version_numbers};
use super::{Session, items};
use crate::commands::ToolError;
use crate::registry_client::{Definition, RegistryClient, RegistryError, encoded};
use clap::Args;
use corelog_ring::fs;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::PathBuf;

pub(super) const FORMAT_VERSION: u64 = 1;
/// Its settings are the defaults of all contexts.
const GLOBAL_CONTEXT: &str = ".__GLOBAL";

#[derive(Debug, Args)]
pub struct Export {
    /// Write to this file instead of standard output
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Only subjects that start with this, and not the registry's own settings
    #[arg(long)]
    prefix: Option<String>,
}

impl Export {
    pub(super) fn run(&self, session: &mut Session<'_, '_>) -> Result<(), ToolError> {
        let registry = &mut session.registry;
        let mut names = BTreeSet::from_iter(subjects(registry, self.prefix.as_deref(), true)?);
        let mut config = None;
        if self.prefix.is_none() {
            config = Some(registry.get("/config")?);
            names.extend(context_names(registry)?);
        }
        let exported =
            names.iter().filter_map(|name| subject(registry, name).transpose()).collect::<Result<Vec<_>, _>>()?;
        let versions: usize = exported.iter().map(|subject| items(&subject["versions"]).len()).sum();
        let document = format!("{:#}\n", json!({"version": FORMAT_VERSION, "config": config, "subjects": exported}));
        let Some(file) = &self.file else { return Ok(session.streams.document().write_all(document.as_bytes())?) };
        fs::write_atomic(&fs::absolute(file), document.as_bytes())
            .map_err(|error| ToolError::Failed(format!("{}: {error}", file.display())))?;
        session.print(
            &json!({"versions": versions}),
            format_args!("Exported {versions} versions to {}.\n", file.display()),
        )
    }
}

/// The names under which contexts have their settings. None if the registry has no contexts.
fn context_names(registry: &mut RegistryClient) -> Result<Vec<String>, RegistryError> {
    let contexts = match registry.get("/contexts") {
        Err(RegistryError::Refused { status: 404 | 405, .. }) => return Ok(Vec::new()),
        answer => answer?,
    };
    let named = items(&contexts).iter().filter_map(Value::as_str).filter(|name| *name != ".");
    Ok(named.chain([GLOBAL_CONTEXT]).map(|name| format!(":{name}:")).collect())
}

/// `None` if it has neither versions nor settings.
fn subject(registry: &mut RegistryClient, name: &str) -> Result<Option<Value>, RegistryError> {
    let mut versions = Vec::new();
    let is_context = name.starts_with(":.") && name.matches(':').count() == 2 && name.ends_with(':');
    if !is_context {
        for (number, is_deleted) in version_numbers(registry, name)? {
            let found = fetch_version(registry, name, number)?;
            let mut version = Definition::from_json(&found)?.to_json();
            (version["version"], version["id"], version["deleted"]) =
                (number.into(), found["id"].clone(), is_deleted.into());
            if let Some(guid) = found["guid"].as_str() {
                version["guid"] = guid.into();
            }
            versions.push(version);
        }
    }
    let config = registry.find(&format!("/config/{}", encoded(name)))?;
    let mode = own_mode(registry, name)?;
    let is_empty = versions.is_empty() && config.is_none() && mode.is_none();
    Ok((!is_empty).then(|| json!({"subject": name, "config": config, "mode": mode, "versions": versions})))
}

/// The mode that is set for this very subject. A mode that only an import sets does not count.
pub(super) fn own_mode(registry: &mut RegistryClient, subject: &str) -> Result<Option<String>, RegistryError> {
    let found = registry.find(&format!("/mode/{}", encoded(subject)))?.unwrap_or_default();
    Ok(found["mode"].as_str().filter(|mode| *mode != "IMPORT").map(str::to_owned))
}
