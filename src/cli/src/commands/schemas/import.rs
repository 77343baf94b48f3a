//! `schemas import`. Each subject is in the mode IMPORT while it gets its versions. A second run adds what is missing.

use super::export::{FORMAT_VERSION, own_mode};
use super::inspect::{fetch_version, version_numbers};
use super::{Session, items};
use crate::commands::{ToolError, json_file};
use crate::registry_client::{Definition, RegistryClient, RegistryError, encoded, in_context_of};
use clap::Args;
use corelog_ring::plain::stopped;
use corelog_ring::process::Signals;
use corelog_schema::{Schema, Strictness};
use http::Method;
use serde_json::{Value, json};
use std::collections::{BTreeMap, HashSet};
use std::path::PathBuf;

#[derive(Debug, Args)]
pub struct Import {
    /// What schemas export wrote
    #[arg(long, value_name = "FILE")]
    file: PathBuf,
    /// Compare the file with the registry, and change nothing
    #[arg(long)]
    dry_run: bool,
}

struct Version<'a> {
    subject: &'a str,
    number: i64,
    id: i64,
    guid: Option<&'a str>,
    is_deleted: bool,
    definition: Definition,
}

impl Version<'_> {
    fn key(&self) -> (String, i64) {
        (self.subject.to_owned(), self.number)
    }

    fn references(&self) -> impl Iterator<Item = (String, i64)> {
        self.definition.references.iter().map(|it| (in_context_of(self.subject, &it.subject), it.version))
    }

    fn failure(&self, why: impl std::fmt::Display) -> ToolError {
        ToolError::Failed(format!("Version {} of {} (id {}): {why}", self.number, self.subject, self.id))
    }
}

/// What the registry lacks.
#[derive(Default)]
struct Plan<'a> {
    /// Each after those that it refers to.
    missing: Vec<&'a Version<'a>>,
    /// The registry has them, but not yet as soft-deleted.
    undeleted: Vec<&'a Version<'a>>,
}

impl Import {
    pub(super) fn run(&self, session: &mut Session<'_, '_>) -> Result<(), ToolError> {
        let document = json_file::read(&self.file).map_err(ToolError::Failed)?;
        let versions = read_versions(&document).ok_or_else(|| {
            ToolError::Failed(format!(
                "{} is not an export of schemas in format version {FORMAT_VERSION}",
                self.file.display()
            ))
        })?;
        let registry = &mut session.registry;
        let plan = plan(registry, &versions)?;
        if !self.dry_run {
            let _signals = Signals::install()?;
            let mut modes = BTreeMap::new();
            let imported = apply(registry, &plan, &mut modes);
            let restored = modes.iter().try_for_each(|(subject, mode)| set_mode(registry, subject, mode.as_deref()));
            imported?;
            restored?;
            copy_settings(registry, &document)?;
        }
        let (added, present) = (plan.missing.len(), versions.len() - plan.missing.len());
        let verb = if self.dry_run { "Would import" } else { "Imported" };
        session.print(
            &json!({"imported": added, "present": present, "dryRun": self.dry_run}),
            format_args!("{verb} {added} versions; {present} were there already.\n"),
        )
    }
}

fn read_versions(document: &Value) -> Option<Vec<Version<'_>>> {
    let mut versions = Vec::new();
    for entry in document["subjects"].as_array().filter(|_| document["version"] == FORMAT_VERSION)? {
        let subject = entry["subject"].as_str()?;
        for version in entry["versions"].as_array()? {
            versions.push(Version {
                subject,
                number: version["version"].as_i64()?,
                id: version["id"].as_i64()?,
                guid: version["guid"].as_str(),
                is_deleted: version["deleted"] == true,
                definition: Definition::from_json(version).ok()?,
            });
        }
    }
    Some(versions)
}

/// Fails if a version or an id is taken by another schema.
fn plan<'a>(registry: &mut RegistryClient, versions: &'a [Version<'a>]) -> Result<Plan<'a>, ToolError> {
    let (mut plan, mut missing) = (Plan::default(), Vec::new());
    for of_subject in versions.chunk_by(|a, b| a.subject == b.subject) {
        let present = version_numbers(registry, of_subject[0].subject)?;
        for version in of_subject {
            let Some(&is_deleted) = present.get(&version.number) else {
                check_id_is_free(registry, version)?;
                missing.push(version);
                continue;
            };
            let found = fetch_version(registry, version.subject, version.number)?;
            if found["id"] != version.id || is_other_schema(&Definition::from_json(&found)?, &version.definition) {
                let id = &found["id"];
                return Err(version
                    .failure(format_args!("the registry has another schema there (id {id}). Nothing was imported")));
            }
            plan.undeleted.extend((version.is_deleted && !is_deleted).then_some(version));
        }
    }
    let mut waiting: HashSet<_> = missing.iter().map(|version| version.key()).collect();
    while let Some(&first) = missing.first() {
        let count = missing.len();
        // A subject's versions keep their order.
        let mut blocked = None;
        missing.retain(|&version| {
            if blocked == Some(version.subject) || version.references().any(|key| waiting.contains(&key)) {
                blocked = Some(version.subject);
                return true;
            }
            waiting.remove(&version.key());
            plan.missing.push(version);
            false
        });
        if missing.len() == count {
            return Err(first.failure("its references form a cycle. Nothing was imported"));
        }
    }
    Ok(plan)
}

/// Only for the default context: a look-up in another one may answer from any context.
fn check_id_is_free(registry: &mut RegistryClient, version: &Version<'_>) -> Result<(), ToolError> {
    if version.subject.starts_with(":.") {
        return Ok(());
    }
    let users = registry.find(&format!("/schemas/ids/{}/versions?deleted=true", version.id))?.unwrap_or_default();
    let mut users = items(&users).iter().filter_map(|it| Some((it["subject"].as_str()?, it["version"].as_i64()?)));
    let Some((subject, number)) = users.find(|(subject, _)| !subject.starts_with(":.")) else { return Ok(()) };
    if is_other_schema(&Definition::from_json(&fetch_version(registry, subject, number)?)?, &version.definition) {
        return Err(
            version.failure(format_args!("the id belongs to another schema, in {subject}. Nothing was imported"))
        );
    }
    Ok(())
}

/// Registries spell one schema differently. Where a text needs its references to be read, the registry decides.
fn is_other_schema(a: &Definition, b: &Definition) -> bool {
    let parse = |it: &Definition| Schema::parse(it.format, &it.text, &[], Strictness::Lenient).ok();
    a.format != b.format
        || a.references.len() != b.references.len()
        || a.text != b.text && parse(a).zip(parse(b)).is_some_and(|(a, b)| a.identity() != b.identity())
}

/// Notes in `modes` what to restore, also after an error.
fn apply<'a>(
    registry: &mut RegistryClient,
    plan: &Plan<'a>,
    modes: &mut BTreeMap<&'a str, Option<String>>,
) -> Result<(), ToolError> {
    let referenced: HashSet<_> = plan.missing.iter().flat_map(|version| version.references()).collect();
    let mut deferred = plan.undeleted.clone();
    for &version in &plan.missing {
        if stopped() {
            return Err(ToolError::Interrupted);
        }
        if !modes.contains_key(version.subject) {
            modes.insert(version.subject, own_mode(registry, version.subject)?);
            set_mode(registry, version.subject, Some("IMPORT")).map_err(|error| version.failure(error))?;
        }
        let mut body = version.definition.to_json();
        (body["id"], body["version"]) = (version.id.into(), version.number.into());
        if let Some(guid) = version.guid {
            body["guid"] = guid.into();
        }
        let path = format!("/subjects/{}/versions", encoded(version.subject));
        let answer = registry.call(Method::POST, &path, Some(&body)).map_err(|error| version.failure(error))?;
        if answer["id"] != version.id {
            return Err(version.failure(format_args!("the registry gave it the id {}", answer["id"])));
        }
        // At once if possible, since a later version may have the same schema.
        match version.is_deleted {
            true if referenced.contains(&version.key()) => deferred.push(version),
            true => {
                soft_delete(registry, version)?;
                // Before 8.1, Confluent drops a subject's mode with its last live version.
                set_mode(registry, version.subject, Some("IMPORT"))?;
            }
            false => {}
        }
    }
    deferred.into_iter().rev().try_for_each(|version| soft_delete(registry, version))
}

fn soft_delete(registry: &mut RegistryClient, version: &Version<'_>) -> Result<(), ToolError> {
    let path = format!("/subjects/{}/versions/{}", encoded(version.subject), version.number);
    match registry.call(Method::DELETE, &path, None) {
        Ok(_) | Err(RegistryError::Refused { status: 404, .. }) => Ok(()),
        Err(error) => Err(version.failure(error)),
    }
}

fn set_mode(registry: &mut RegistryClient, subject: &str, mode: Option<&str>) -> Result<(), RegistryError> {
    let path = format!("/mode/{}", encoded(subject));
    // Without `force`, a subject with versions is refused, and its soft-deleted ones are forgotten.
    let answer = match mode {
        Some(mode) => registry.call(Method::PUT, &format!("{path}?force=true"), Some(&json!({"mode": mode}))),
        None => registry.call(Method::DELETE, &path, None),
    };
    match answer {
        Err(RegistryError::Refused { status: 404, .. }) if mode.is_none() => Ok(()),
        answer => answer.map(drop),
    }
}

/// After the versions, which `normalize` or default metadata would change.
fn copy_settings(registry: &mut RegistryClient, document: &Value) -> Result<(), RegistryError> {
    copy_config(registry, "/config", &document["config"])?;
    let subjects = || items(&document["subjects"]).iter().filter_map(|entry| Some((entry["subject"].as_str()?, entry)));
    for (subject, entry) in subjects() {
        copy_config(registry, &format!("/config/{}", encoded(subject)), &entry["config"])?;
    }
    for (subject, entry) in subjects() {
        // An interrupted run may have left the mode IMPORT.
        let present = registry.find(&format!("/mode/{}", encoded(subject)))?.unwrap_or_default();
        if present["mode"] != entry["mode"] && (entry["mode"].is_string() || present["mode"] == "IMPORT") {
            set_mode(registry, subject, entry["mode"].as_str())?;
        }
    }
    Ok(())
}

fn copy_config(registry: &mut RegistryClient, path: &str, config: &Value) -> Result<(), RegistryError> {
    let Some(members) = config.as_object() else { return Ok(()) };
    if registry.find(path)?.as_ref() == Some(config) {
        return Ok(());
    }
    let renamed = |name: &String| if name == "compatibilityLevel" { "compatibility".to_owned() } else { name.clone() };
    let body = members.iter().map(|(name, value)| (renamed(name), value.clone())).collect();
    registry.call(Method::PUT, path, Some(&Value::Object(body))).map(drop)
}
