//! The registry's subjects and versions, and the compatibility between two versions. Nothing here changes them.

use super::{Caller, Error, Head, Result, filtered_list};
use crate::admin::console::records::registry_image;
use corelog_registry::access::may_read_subject;
use corelog_registry::{Image, Subject, Version, names};
use corelog_schema::{Level, Policy, incompatibilities};
use serde_json::{Value, json};
use std::sync::Arc;

/// The newest ones. The others open by their number.
const VERSIONS_LISTED_MAX: usize = 1000;

/// The subjects whose name contains `q`. With an `id`, the versions that have it.
pub(super) async fn list(caller: &Caller<'_>, head: &Head) -> Result<Value> {
    let (filter, id) = (head.optional::<String>("q")?.unwrap_or_default(), head.optional::<i32>("id")?);
    let Some(image) = registry_image(caller).await? else { return Ok(json!({ "subjects": [] })) };
    let permissions = caller.permissions.clone();
    let render = move || {
        let subjects = image.subjects().filter_map(|subject| {
            let version = match id {
                Some(id) => subject.versions().rfind(|version| version.schema.id() == id),
                None => newest(subject),
            }?;
            may_read_subject(&permissions, &subject.name).then_some((&subject.name, (subject, version)))
        });
        filtered_list("subjects", &filter, subjects, |(subject, version)| {
            let mut row = summary(version);
            row["name"] = json!(*subject.name);
            row["compatibility"] = image.compatibility(&subject.name).into();
            row
        })
    };
    Ok(caller.compute(render).await)
}

/// One `version`, by default the latest, compared with the one to `compare` with, by default the one before.
pub(super) async fn describe(caller: &Caller<'_>, head: &Head) -> Result<Value> {
    let (name, number, other) =
        (head.required::<String>("name")?, head.optional("version")?, head.optional("compare")?);
    let image = readable(caller, &name).await?;
    let render = move || {
        let subject = image.subject(&name).ok_or_else(|| missing(&name))?;
        let version = match number {
            Some(number) => numbered(subject, number)?,
            None => newest(subject).ok_or_else(|| missing(&name))?,
        };
        let other = match other {
            Some(number) => Some(numbered(subject, number)?),
            None => subject.live().rfind(|it| it.number < version.number),
        };
        let schema = &version.schema;
        let mut view = json!({
            "compatibility": image.compatibility(&name),
            "mode": image.mode(&name).name(),
            "versions": Value::from_iter(subject.versions().rev().take(VERSIONS_LISTED_MAX).map(summary)),
            "shown": summary(version),
            "guid": schema.guid().to_string(),
            "text": schema.text(),
            "references": references(&name, version),
            "metadata": schema.metadata(),
            "rule_set": schema.rule_set(),
        });
        view["compared"] = other.map(|other| compare(&image, version, other)).into();
        Ok(view)
    };
    caller.isolate(render).await?
}

/// The permission is checked first, so that a denial does not reveal whether the subject exists.
pub(super) async fn readable(caller: &Caller<'_>, subject: &str) -> Result<Arc<Image>> {
    if !may_read_subject(&caller.permissions, subject) {
        return Err(Error::forbidden(format!("{} may not read the subject {subject}.", caller.principal())));
    }
    registry_image(caller).await?.ok_or_else(|| missing(subject))
}

fn missing(subject: &str) -> Error {
    Error::not_found(format!("Subject {subject} does not exist."))
}

/// A soft-deleted one if there is no other.
pub(super) fn newest(subject: &Subject) -> Option<&Version> {
    subject.latest().or_else(|| subject.versions().next_back())
}

/// Their subjects are in the context of `subject`, unless they name another.
pub(super) fn references(subject: &str, version: &Version) -> Value {
    let (context, references) = (names::split(subject).0, version.schema.references().iter());
    references
        .map(|it| json!({ "name": it.name, "subject": names::qualify(context, &it.subject), "version": it.version }))
        .collect()
}

fn numbered(subject: &Subject, number: i32) -> Result<&Version> {
    subject
        .version(number)
        .ok_or_else(|| Error::not_found(format!("Subject {} has no version {number}.", subject.name)))
}

fn summary(version: &Version) -> Value {
    json!({ "version": version.number, "id": version.schema.id(), "type": version.schema.schema_type(), "deleted": version.is_deleted })
}

/// `backward` has what keeps a reader of `version` from reading the records of `other`, and `forward` the reverse.
fn compare(image: &Image, version: &Version, other: &Version) -> Value {
    let findings = |level| match (image.parse(&version.schema), image.parse(&other.schema)) {
        (Ok(new), Ok(old)) => {
            let findings = incompatibilities(&new, &old, level, Policy::Strict).into_iter();
            findings.map(|it| json!({ "path": it.path, "problem": it.problem, "remedy": it.remedy })).collect()
        }
        (Err(why), _) | (_, Err(why)) => json!([{ "problem": why.message }]),
    };
    let (backward, forward) = (findings(Level::Backward), findings(Level::Forward));
    json!({ "version": other.number, "text": other.schema.text(), "backward": backward, "forward": forward })
}
