//! The cluster's rules for topics: the policy and the protected topics (docs/reference/TOPIC_RULES.md). Pure.
//!
//! Both are keys in the default configuration of all brokers, which Apache Kafka keeps too. No node has a value of its
//! own, so all nodes agree and the audit log has every change.

mod pattern;
mod policy;
mod protection;
#[cfg(test)]
mod tests;

pub use policy::{Policy, PolicyViolation, TopicShape};
pub use protection::{ProtectedTopics, ProtectionViolation};

use crate::settings::Settings;
use crate::table::Table;
use crate::topic::TopicDefaults;
use crate::value::Value;
use std::collections::BTreeMap;

pub const POLICY_KEY: &str = "corelog.topic.policy";
pub const PROTECTED_KEY: &str = "corelog.protected.topics";
pub const KEYS: [&str; 2] = [POLICY_KEY, PROTECTED_KEY];

type Map = BTreeMap<String, String>;

/// An element of one of the [`KEYS`] that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Cannot read element {number} of {key}, '{text:.200}': {reason}")]
pub struct UnreadableRule {
    key: &'static str,
    number: usize,
    text: String,
    reason: Reason,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
enum Reason {
    #[error("the list can have at most {0} elements")]
    TooMany(usize),
    #[error("a pattern is a topic name, in which * stands for any text")]
    Pattern,
    #[error("write PATTERN -> BOUND BOUND. Commas separate rules, and | separates the values of one key")]
    NoArrow,
    #[error("'{0:.200}' is no bound: write KEY>=NUMBER, KEY<=NUMBER or KEY=VALUE")]
    NoOperator(String),
    #[error("'{0:.200}' is not replication.factor, partitions or a topic configuration")]
    UnknownKey(String),
    #[error("{0} is no number, so its bound needs =")]
    NoNumber(&'static str),
    #[error("{0} takes a positive number")]
    NoCount(&'static str),
    #[error("{0:.400}")]
    Value(crate::ValueError),
    #[error("it never applies, because the earlier pattern {0} matches all its topics")]
    Shadowed(String),
}

/// Checks a new value of any broker key.
pub fn check_value(key: &str, text: &str) -> Result<(), UnreadableRule> {
    match key {
        POLICY_KEY => policy::parse(text).map(drop),
        PROTECTED_KEY => protection::parse(text).map(drop),
        _ => Ok(()),
    }
}

/// A rule in a properties file would bind only the requests that reach that node.
pub(super) fn refusals(settings: &Settings) -> impl Iterator<Item = String> {
    KEYS.into_iter().filter(|key| !settings.list(key).is_empty()).map(|key| {
        format!(
            "{key} applies to the whole cluster. Remove it from the properties, and set it with `corelog configs \
             --alter --entity-type brokers --entity-default --add-config-file FILE`"
        )
    })
}

/// Reads the elements of a list. `parse` also gets the earlier ones.
fn parse_list<T>(
    key: &'static str,
    text: &str,
    count_max: usize,
    parse: impl Fn(&str, &[T]) -> Result<T, Reason>,
) -> Result<Vec<T>, UnreadableRule> {
    let mut parsed = Vec::new();
    for (number, text) in (1..).zip(text.split(',').map(str::trim).filter(|text| !text.is_empty())) {
        let next = if number > count_max { Err(Reason::TooMany(count_max)) } else { parse(text, &parsed) };
        parsed.push(next.map_err(|reason| UnreadableRule { key, number, text: text.into(), reason })?);
    }
    Ok(parsed)
}

/// A topic's configuration on one broker. It resolves single keys, which is cheap enough to do for every topic.
#[derive(Clone, Copy)]
pub struct TopicValues<'a> {
    pub overrides: &'a Map,
    pub defaults: &'a TopicDefaults,
}

impl TopicValues<'_> {
    fn value(&self, key: &str) -> Value {
        let own = self.overrides.get(key).and_then(|text| Table::topic().get(key)?.parse(text).ok());
        own.unwrap_or_else(|| self.defaults.value(key).clone())
    }

    fn has_cleanup(&self, policy: &str) -> bool {
        matches!(self.value("cleanup.policy"), Value::List(list) if list.iter().any(|it| it == policy))
    }

    /// The value that takes effect. No limit is infinity.
    fn number(&self, key: &str) -> f64 {
        match (key, self.value(key)) {
            ("retention.ms" | "retention.bytes", _) if !self.has_cleanup("delete") => f64::INFINITY,
            ("local.retention.ms", Value::Int(-2)) => self.number("retention.ms"),
            ("local.retention.bytes", Value::Int(-2)) => self.number("retention.bytes"),
            ("segment.bytes", _) if self.overrides.contains_key("internal.segment.bytes") => {
                self.number("internal.segment.bytes")
            }
            (_, value) => number_of(key, &value),
        }
    }
}

fn is_retention(key: &str) -> bool {
    matches!(key, "retention.ms" | "retention.bytes" | "local.retention.ms" | "local.retention.bytes")
}

fn number_of(key: &str, value: &Value) -> f64 {
    match *value {
        Value::Int(..0) if is_retention(key) => f64::INFINITY,
        Value::Int(number) => number as f64,
        Value::Double(number) => number,
        _ => 0.0,
    }
}

fn describe(number: f64) -> String {
    if number.is_finite() { number.to_string() } else { "unlimited".into() }
}
