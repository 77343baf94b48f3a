//! Deletes versions, subjects and contexts.

use super::{Decider, Decision};
use crate::error::{Error, Result, code};
use crate::image::{Subject, Version, VersionNumber};
use crate::names;
use crate::records::{Key, Record, version_record};
use serde_json::{Value, json};

impl Decider<'_> {
    pub(super) fn delete_subject(&self, permanent: bool) -> Result<Decision> {
        let (name, subject) = (self.scope, self.image.require_subject(self.scope, true)?);
        self.require_writable()?;
        if permanent && subject.latest().is_some() {
            let message = format!("Subject '{name}' was not deleted first before being permanently deleted");
            return Err(Error::new(code::SUBJECT_NOT_SOFT_DELETED, message));
        }
        if !permanent && subject.latest().is_none() {
            let message = format!("Subject '{name}' was soft deleted. Set permanent=true to delete permanently");
            return Err(Error::new(code::SUBJECT_SOFT_DELETED, message));
        }
        let versions: Vec<_> = subject.versions().filter(|version| version.is_deleted == permanent).collect();
        for version in &versions {
            self.require_unreferenced(subject, version, |user| *user.name != *name)?;
        }
        let records = if permanent {
            self.removal(subject, &versions)
        } else {
            let last = subject.versions().next_back().map(|version| version.number);
            vec![Key::DeleteSubject(name.to_owned()).with(&json!({ "subject": name, "version": last }))]
        };
        let numbers: Value = versions.iter().map(|version| version.number).collect();
        Ok(Decision { records, details: json!({ "versions": numbers, "permanent": permanent }), response: numbers })
    }

    pub(super) fn delete_version(&self, number: VersionNumber, permanent: bool) -> Result<Decision> {
        let (subject, version) = self.image.require_version(self.scope, number, true)?;
        self.require_writable()?;
        let (name, number) = (self.scope, version.number);
        if permanent && !version.is_deleted {
            let message =
                format!("Subject '{name}' Version {number} was not deleted first before being permanently deleted");
            return Err(Error::new(code::VERSION_NOT_SOFT_DELETED, message));
        }
        if !permanent && version.is_deleted {
            let message =
                format!("Subject '{name}' Version {number} was soft deleted. Set permanent=true to delete permanently");
            return Err(Error::new(code::VERSION_SOFT_DELETED, message));
        }
        self.require_unreferenced(subject, version, |_| true)?;
        let records = match permanent {
            true => self.removal(subject, &[version]),
            false => vec![version_record(name, number, &version.schema, true)],
        };
        Ok(Decision {
            records,
            response: number.into(),
            details: json!({ "versions": [number], "permanent": permanent }),
        })
    }

    pub(super) fn delete_context(&self) -> Result<Decision> {
        self.require_writable()?;
        let (name, "") = names::split(self.scope) else {
            return Err(Error::new(code::INVALID_SUBJECT, "The name of a context has no colon."));
        };
        if self.image.subjects_in(self.scope).next().is_some() {
            return Err(Error::new(code::CONTEXT_NOT_EMPTY, format!("The context '{name}' is not empty.")));
        }
        let is_declared = self.image.context(name).is_some_and(|context| context.is_declared);
        let records = if is_declared { self.image.tombstones(&Key::Context(name.to_owned())) } else { Vec::new() };
        Ok(Decision { records, response: Value::Null, details: json!({}) })
    }

    /// A soft-deleted schema can still be read by its id, so it keeps its references from being removed for good.
    pub(super) fn require_unreferenced(
        &self,
        subject: &Subject,
        version: &Version,
        stays: impl Fn(&Subject) -> bool,
    ) -> Result<()> {
        let needs_it = |(user, it): (&Subject, &Version)| stays(user) && (version.is_deleted || !it.is_deleted);
        match self.image.referrers(subject, version.number).find(|schema| self.image.users(schema).any(needs_it)) {
            None => Ok(()),
            Some(referrer) => {
                let (number, name, id) = (version.number, &subject.name, referrer.id());
                let message = format!(
                    "One or more references exist to version {number} of subject '{name}', such as from the schema with id {id}."
                );
                Err(Error::new(code::REFERENCED, message))
            }
        }
    }

    /// The settings of a subject go with its last version.
    fn removal(&self, subject: &Subject, versions: &[&Version]) -> Vec<Record> {
        let name = || subject.name.to_string();
        let mut keys: Vec<_> = versions.iter().map(|version| Key::Schema(name(), version.number)).collect();
        if versions.len() == subject.versions().count() {
            keys.extend(self.image.own_config(&subject.name).map(|_| Key::Config(name())));
            keys.extend(self.image.own_mode(&subject.name).map(|_| Key::Mode(name())));
        }
        let tombstones = keys.iter().flat_map(|key| self.image.tombstones(key));
        self.image.highest_ids_record(true).into_iter().chain(tombstones).collect()
    }
}
