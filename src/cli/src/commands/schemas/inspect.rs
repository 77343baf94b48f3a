//! `schemas list` and `schemas show`.

use super::{Session, items};
use crate::commands::ToolError;
use crate::commands::print::table;
use crate::registry_client::{Definition, RegistryClient, RegistryError, encoded};
use clap::Args;
use serde_json::{Value, json};
use std::collections::BTreeMap;

#[derive(Debug, Args)]
pub struct List {
    /// List the versions of this subject
    #[arg(long)]
    subject: Option<String>,
    /// Only subjects that start with this
    #[arg(long, conflicts_with = "subject")]
    prefix: Option<String>,
    /// Include what is soft-deleted
    #[arg(long)]
    deleted: bool,
}

#[derive(Debug, Args)]
pub struct Show {
    /// The subject
    #[arg(long, required_unless_present = "id")]
    subject: Option<String>,
    /// A number, or latest
    #[arg(long, default_value = "latest", conflicts_with = "id")]
    version: String,
    /// The schema with this id; --subject then only selects the context
    #[arg(long)]
    id: Option<i32>,
    /// Also find a soft-deleted version
    #[arg(long)]
    deleted: bool,
}

impl List {
    pub(super) fn run(&self, session: &mut Session<'_, '_>) -> Result<(), ToolError> {
        let Some(subject) = &self.subject else {
            let names = subjects(&mut session.registry, self.prefix.as_deref(), self.deleted)?;
            return session.print(&json!(names), names.iter().map(|name| format!("{name}\n")).collect::<String>());
        };
        let path = format!("/subjects/{}/versions?deleted={}", encoded(subject), self.deleted);
        // An unknown subject is an error here.
        session.registry.get(&path)?;
        let (mut objects, mut rows) = (Vec::new(), Vec::new());
        for (number, is_deleted) in version_numbers(&mut session.registry, subject)? {
            if self.deleted || !is_deleted {
                let version = fetch_version(&mut session.registry, subject, number)?;
                let (id, format) = (&version["id"], Definition::from_json(&version)?.format.name());
                objects.push(json!({"version": number, "id": id, "schemaType": format, "deleted": is_deleted}));
                rows.push([number.to_string(), id.to_string(), format.to_owned(), is_deleted.to_string()]);
            }
        }
        if session.is_json {
            return session.print(&objects.into(), "");
        }
        Ok(table(session.streams, ["VERSION", "ID", "TYPE", "DELETED"], &rows)?)
    }
}

impl Show {
    pub(super) fn run(&self, session: &mut Session<'_, '_>) -> Result<(), ToolError> {
        let subject = encoded(self.subject.as_deref().unwrap_or_default());
        let found = session.registry.get(&match (self.id, &self.subject) {
            (Some(id), None) => format!("/schemas/ids/{id}"),
            (Some(id), Some(_)) => format!("/schemas/ids/{id}?subject={subject}"),
            (None, _) => format!("/subjects/{subject}/versions/{}?deleted={}", encoded(&self.version), self.deleted),
        })?;
        session.print(&found, format_args!("{}\n", Definition::from_json(&found)?.text.trim_end()))
    }
}

/// Of all contexts, unless `prefix` names one.
pub(super) fn subjects(
    registry: &mut RegistryClient,
    prefix: Option<&str>,
    deleted: bool,
) -> Result<Vec<String>, RegistryError> {
    // To the registry, an empty prefix means the default context.
    let prefix = prefix.filter(|prefix| !prefix.is_empty());
    let filter = prefix.map(|prefix| format!("&subjectPrefix={}", encoded(prefix))).unwrap_or_default();
    let names = registry.get(&format!("/subjects?deleted={deleted}{filter}"))?;
    // Karapace ignores the parameter.
    let is_wanted = |name: &&str| prefix.is_none_or(|prefix| prefix.starts_with(':') || name.starts_with(prefix));
    Ok(items(&names).iter().filter_map(Value::as_str).filter(is_wanted).map(str::to_owned).collect())
}

/// Each with whether it is soft-deleted. Empty for an unknown subject.
pub(super) fn version_numbers(
    registry: &mut RegistryClient,
    subject: &str,
) -> Result<BTreeMap<i64, bool>, RegistryError> {
    let mut numbers = BTreeMap::new();
    for deleted in [true, false] {
        let listed = registry.find(&format!("/subjects/{}/versions?deleted={deleted}", encoded(subject)))?;
        numbers
            .extend(items(&listed.unwrap_or_default()).iter().filter_map(|number| Some((number.as_i64()?, deleted))));
    }
    Ok(numbers)
}

pub(super) fn fetch_version(registry: &mut RegistryClient, subject: &str, number: i64) -> Result<Value, RegistryError> {
    registry.get(&format!("/subjects/{}/versions/{number}?deleted=true", encoded(subject)))
}
