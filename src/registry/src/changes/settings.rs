//! Sets and deletes configs and modes.

use super::{Decider, Decision, not_permitted};
use crate::access::Action;
use crate::annotations::value_bytes;
use crate::error::{Error, Result};
use crate::names;
use crate::records::{Key, Record};
use crate::settings::{ALIAS, Config, LEVEL, Mode};
use serde_json::{Value, json};

impl Decider<'_> {
    pub(super) fn set_config(&self, given: &Config) -> Result<Decision> {
        names::check_scope(self.scope)?;
        self.require_writable()?;
        if let Some(alias) = given.text(ALIAS) {
            names::check_subject(&names::qualify(names::split(self.scope).0, alias))?;
        }
        let old = self.image.own_config(self.scope);
        let mut config = old.cloned().unwrap_or_default();
        config.0.extend(given.0.clone());
        config.0.retain(|_, value| !value.is_null());
        let mut records = Vec::new();
        if old != Some(&config) {
            self.require_room(given.0.values().map(value_bytes).sum())?;
            records.push(Key::Config(self.scope.to_owned()).with(&self.with_subject(json!(config))));
        }
        let mut echo = given.0.clone();
        if let Some(level) = echo.remove(LEVEL) {
            echo.insert("compatibility".to_owned(), level);
        }
        // Metadata and rules may hold secrets.
        let details =
            echo.iter().map(|(name, it)| (name.clone(), if it.is_object() { "[hidden]".into() } else { it.clone() }));
        Ok(Decision { records, details: Value::Object(details.collect()), response: Value::Object(echo) })
    }

    pub(super) fn delete_config(&self) -> Result<Decision> {
        let own = self.image.own_config(self.scope);
        let mut old = own.cloned().unwrap_or_default();
        old.0.insert(LEVEL.to_owned(), self.image.compatibility(self.scope).into());
        let decision = self.delete_setting(&Key::Config(self.scope.to_owned()), own.is_some(), json!(old))?;
        self.require_writable().map(|()| decision)
    }

    pub(super) fn set_mode(&self, mode: Mode, force: bool) -> Result<Decision> {
        names::check_scope(self.scope)?;
        let (response, old, mut records) =
            (json!({ "mode": mode.name() }), self.image.own_mode(self.scope), Vec::new());
        if mode == Mode::Import && !force && self.image.mode(self.scope) != Mode::Import {
            records = self.clear_for_import()?;
        }
        if old.is_none() && !self.scope.is_empty() {
            self.require_room(0)?;
        }
        let details = json!({ "mode": mode.name(), "force": force, "removed_deleted_versions": !records.is_empty() });
        if old != Some(mode) {
            records.push(Key::Mode(self.scope.to_owned()).with(&self.with_subject(response.clone())));
        }
        Ok(Decision { records, response, details })
    }

    pub(super) fn delete_mode(&self) -> Result<Decision> {
        let own = self.image.own_mode(self.scope);
        let response = json!({ "mode": own.unwrap_or_else(|| self.image.mode(self.scope)).name() });
        self.delete_setting(&Key::Mode(self.scope.to_owned()), own.is_some(), response)
    }

    pub(super) fn delete_modes(&self) -> Result<Decision> {
        let mut decision = self.delete_mode()?;
        let is_within = |it: &&str| *it != self.scope && names::split(it).0 == names::split(self.scope).0;
        for subject in self.image.scopes_with_mode().filter(is_within).filter(|_| !names::is_subject(self.scope)) {
            self.rights.require(Action::ChangeSettings, subject)?;
            decision.records.extend(self.image.tombstones(&Key::Mode(subject.to_owned())));
        }
        decision.details["recursive"] = true.into();
        Ok(decision)
    }

    fn delete_setting(&self, key: &Key, is_set: bool, response: Value) -> Result<Decision> {
        if !is_set && names::is_subject(self.scope) {
            return Err(Error::subject_not_found(self.scope));
        }
        let records = if is_set { self.image.tombstones(key) } else { Vec::new() };
        Ok(Decision { records, response, details: json!({ "deleted": true }) })
    }

    /// An import starts from an empty scope, so soft-deleted versions are removed for good.
    fn clear_for_import(&self) -> Result<Vec<Record>> {
        if self.image.subjects_in(self.scope).any(|subject| subject.latest().is_some()) {
            return Err(not_permitted(
                "Cannot import since found existing subjects. Set force=true to keep them.".into(),
            ));
        }
        let mut tombstones = Vec::new();
        for subject in self.image.subjects_in(self.scope) {
            self.rights.require(Action::Delete, &subject.name)?;
            for version in subject.versions() {
                self.require_unreferenced(subject, version, |user| !names::is_in_scope(&user.name, self.scope))?;
                tombstones.extend(self.image.tombstones(&Key::Schema(subject.name.to_string(), version.number)));
            }
        }
        Ok(self.image.highest_ids_record(!tombstones.is_empty()).into_iter().chain(tombstones).collect())
    }

    fn with_subject(&self, mut value: Value) -> Value {
        if !self.scope.is_empty() {
            value["subject"] = self.scope.into();
        }
        value
    }
}
