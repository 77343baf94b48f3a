//! The config and the mode of a scope.

use crate::annotations::{check_size, checked_metadata, checked_rule_set, validate_rules};
use crate::coercion;
use crate::error::{Error, Result, code};
use corelog_schema::{Level, Policy};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// In requests the level is `compatibility`; in records and responses it has this name.
pub(crate) const LEVEL: &str = "compatibilityLevel";
pub(crate) const ALIAS: &str = "alias";

/// Checks a member's value, and returns what to store.
type Check = fn(&str, &Value) -> Result<Value>;

const MEMBERS: [(&str, Check); 13] = [
    (LEVEL, level),
    ("compatibilityPolicy", policy),
    ("compatibilityGroup", text),
    (ALIAS, text),
    ("aliasForDeks", text),
    ("normalize", flag),
    ("validateFields", flag),
    ("validateNewSchemas", flag),
    ("validateRules", flag),
    ("defaultMetadata", |_, value| checked_metadata(value)),
    ("overrideMetadata", |_, value| checked_metadata(value)),
    ("defaultRuleSet", rule_set),
    ("overrideRuleSet", rule_set),
];

fn invalid(name: &str, allowed: &str) -> Error {
    Error::new(code::INVALID_CONFIG, format!("Invalid {name}. It must be {allowed}."))
}

fn level(_: &str, value: &Value) -> Result<Value> {
    let allowed = || invalid("compatibility level", &format!("one of {}", Level::ALL.map(Level::name).join(", ")));
    value.as_str().and_then(Level::from_name).map(|level| level.name().into()).ok_or_else(allowed)
}

fn policy(name: &str, value: &Value) -> Result<Value> {
    let policy = value.as_str().and_then(Policy::from_name);
    policy.map(|policy| policy.name().into()).ok_or_else(|| invalid(name, "STRICT or LENIENT"))
}

fn text(name: &str, value: &Value) -> Result<Value> {
    coercion::to_text(value).ok_or_else(|| invalid(name, "a string"))
}

fn flag(name: &str, value: &Value) -> Result<Value> {
    coercion::to_flag(value).ok_or_else(|| invalid(name, "true or false"))
}

fn rule_set(_: &str, value: &Value) -> Result<Value> {
    let rule_set = checked_rule_set(value)?;
    validate_rules(&rule_set).map(|()| rule_set)
}

/// The members that a scope sets.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Config(pub(crate) Map<String, Value>);

impl Config {
    /// The known members of a record's value.
    pub(crate) fn of_record(mut value: Map<String, Value>) -> Self {
        value.retain(|name, value| !value.is_null() && MEMBERS.iter().any(|(known, _)| known == name));
        Self(value)
    }

    /// The known members of a request. One that is null is to be removed.
    pub fn of_request(request: &Value) -> Result<Self> {
        check_size(request)?;
        let mut members = Map::new();
        for (name, check) in MEMBERS {
            let given = if name == LEVEL { request.get("compatibility") } else { None };
            if let Some(value) = given.into_iter().chain(request.get(name)).min_by_key(|value| value.is_null()) {
                members.insert(name.to_owned(), if value.is_null() { Value::Null } else { check(name, value)? });
            }
        }
        if members.is_empty() {
            return Err(Error::new(code::INVALID_CONFIG, "The request sets nothing, such as \"compatibility\"."));
        }
        Ok(Self(members))
    }

    /// A member that is a string, and not empty.
    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.0.get(name)?.as_str().filter(|text| !text.is_empty())
    }

    pub(crate) fn level(&self) -> Level {
        self.text(LEVEL).and_then(Level::from_name).unwrap_or_default()
    }

    pub(crate) fn policy(&self) -> Policy {
        self.text("compatibilityPolicy").and_then(Policy::from_name).unwrap_or_default()
    }

    pub(crate) fn flag(&self, name: &str) -> Option<bool> {
        self.0.get(name)?.as_bool()
    }

    /// Whether it adds metadata or rules to schemas.
    pub(crate) fn annotates(&self) -> bool {
        ["defaultMetadata", "overrideMetadata", "defaultRuleSet", "overrideRuleSet"]
            .iter()
            .any(|it| self.0.contains_key(*it))
    }
}

/// Which changes a scope takes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mode {
    /// All but those that choose an id.
    #[default]
    ReadWrite,
    /// Only that of the mode.
    ReadOnly,
    /// The same, whatever the narrower scopes say.
    ReadOnlyOverride,
    /// Schemas with given ids, without a check of compatibility.
    Import,
}

impl Mode {
    const ALL: [Self; 4] = [Self::ReadWrite, Self::ReadOnly, Self::ReadOnlyOverride, Self::Import];

    /// As in requests and records.
    pub fn name(self) -> &'static str {
        match self {
            Self::ReadWrite => "READWRITE",
            Self::ReadOnly => "READONLY",
            Self::ReadOnlyOverride => "READONLY_OVERRIDE",
            Self::Import => "IMPORT",
        }
    }

    /// Ignores case.
    pub fn parse(name: &str) -> Result<Self> {
        let allowed = || format!("Invalid mode. It must be one of {}.", Self::ALL.map(Self::name).join(", "));
        let mode = Self::ALL.into_iter().find(|mode| mode.name().eq_ignore_ascii_case(name));
        mode.ok_or_else(|| Error::new(code::INVALID_MODE, allowed()))
    }
}
