//! `schemas verify`: what stands in the way of serving another registry's schemas with corelog.

use super::inspect::{fetch_version, subjects, version_numbers};
use super::{Session, items};
use crate::commands::ToolError;
use crate::registry_client::{Definition, RegistryClient, RegistryError, encoded};
use clap::Args;
use corelog_schema::{Format, Strictness};
use serde_json::{Value, json};

#[derive(Debug, Args)]
pub struct Verify {
    /// Only subjects that start with this
    #[arg(long)]
    prefix: Option<String>,
}

impl Verify {
    pub(super) fn run(&self, session: &mut Session<'_, '_>) -> Result<(), ToolError> {
        let (registry, mut count, mut found, mut lines) = (&mut session.registry, 0, Vec::new(), String::new());
        for subject in subjects(registry, self.prefix.as_deref(), true)? {
            let numbers = version_numbers(registry, &subject)?;
            let latest = numbers.iter().rfind(|(_, is_deleted)| !**is_deleted).map(|(number, _)| *number);
            for number in numbers.into_keys() {
                let version = fetch_version(registry, &subject, number)?;
                let id = &version["id"];
                for obstacle in obstacles(registry, &subject, &version, latest == Some(number))? {
                    lines += &format!("Version {number} of {subject} (id {id}): {obstacle}\n");
                    found.push(json!({"subject": subject, "version": number, "id": id, "obstacle": obstacle}));
                }
                count += 1;
            }
        }
        let printed = session.print(
            &json!({"versions": count, "obstacles": found}),
            format_args!("{lines}Checked {count} versions; found {} obstacles.\n", found.len()),
        );
        if found.is_empty() { printed } else { Err(ToolError::Exit(1)) }
    }
}

fn obstacles(
    registry: &mut RegistryClient,
    subject: &str,
    version: &Value,
    is_latest: bool,
) -> Result<Vec<String>, RegistryError> {
    let definition = match Definition::from_json(version) {
        Ok(definition) => definition,
        Err(error) => return Ok(vec![error.to_string()]),
    };
    let mut found = Vec::new();
    match registry.parse(subject, &definition, Strictness::Lenient) {
        Ok(Ok(_)) if is_latest => found.extend(obstacle_to_evolving(registry, subject, &definition)?),
        Ok(Ok(_)) => {}
        Ok(Err(error)) => found.push(format!("it cannot be parsed, so only its text is served: {error}")),
        Err(error @ RegistryError::Refused { status: 404, .. }) => {
            found.push(format!("a reference is missing: {error}"))
        }
        Err(error) => return Err(error),
    }
    if !items(&definition.metadata["sensitive"]).is_empty() {
        found.push("it has sensitive properties, which corelog neither encrypts nor decrypts".to_owned());
    }
    let mut rules = definition.rule_set.as_object().into_iter().flat_map(|lists| lists.values()).flat_map(items);
    if rules.any(|rule| rule["type"].as_str().is_some_and(|name| name.starts_with("ENCRYPT"))) {
        found.push("a rule encrypts with keys of the key registry, which corelog does not serve".to_owned());
    }
    Ok(found)
}

fn obstacle_to_evolving(
    registry: &mut RegistryClient,
    subject: &str,
    latest: &Definition,
) -> Result<Option<String>, RegistryError> {
    // A new Protobuf version may keep the flaw of the latest.
    if latest.format == Format::Protobuf {
        return Ok(None);
    }
    let Err(flaw) = registry.parse(subject, latest, Strictness::Strict)? else { return Ok(None) };
    let config = registry.find(&format!("/config/{}?defaultToGlobal=true", encoded(subject)))?.unwrap_or_default();
    let is_checked = config["validateNewSchemas"].as_bool() != Some(false);
    Ok(is_checked.then(|| format!("a further version needs validateNewSchemas=false, or a correction: {flaw}")))
}
