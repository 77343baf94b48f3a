//! `corelog.protected.topics`: topics from which no request takes records.

use super::pattern::Pattern;
use super::{Map, PROTECTED_KEY, TopicValues, UnreadableRule, describe, parse_list};
use crate::value::Value;

pub(super) const PATTERNS_MAX: usize = 1000;

/// A topic is protected if a pattern matches it and no exception does.
#[derive(Clone, Debug)]
pub struct ProtectedTopics(Result<Vec<Entry>, UnreadableRule>);

#[derive(Clone, Debug)]
pub(super) struct Entry {
    pattern: Pattern,
    is_exception: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("The topic {topic} is protected, so {refused}. An administrator can take it out of {PROTECTED_KEY}.")]
pub struct ProtectionViolation {
    topic: String,
    refused: String,
}

impl ProtectedTopics {
    /// From the default configuration of all brokers.
    pub fn of(all_brokers: &Map) -> Self {
        Self(parse(all_brokers.get(PROTECTED_KEY).map_or("", String::as_str)))
    }

    pub fn is_empty(&self) -> bool {
        self.0.as_ref().is_ok_and(Vec::is_empty)
    }

    /// Only a node that does not know the key can store such a value. It protects every topic.
    pub fn unreadable(&self) -> Option<&UnreadableRule> {
        self.0.as_ref().err()
    }

    pub fn contains(&self, topic: &str) -> bool {
        let Ok(entries) = &self.0 else { return true };
        let matches =
            |is_exception| entries.iter().any(|it| it.is_exception == is_exception && it.pattern.matches(topic));
        matches(false) && !matches(true)
    }

    pub fn check_deletion(&self, topic: &str) -> Result<(), ProtectionViolation> {
        let violation = || ProtectionViolation { topic: topic.into(), refused: "it cannot be deleted".into() };
        if self.contains(topic) { Err(violation()) } else { Ok(()) }
    }

    /// Refuses a configuration under which the topic would keep less.
    pub fn check_change(
        &self,
        topic: &str,
        before: TopicValues<'_>,
        after: TopicValues<'_>,
    ) -> Result<(), ProtectionViolation> {
        let refused = self.contains(topic).then(|| loss(before, after)).flatten();
        refused.map_or(Ok(()), |refused| Err(ProtectionViolation { topic: topic.into(), refused }))
    }
}

/// Completes "The topic is protected, so ...".
fn loss(before: TopicValues<'_>, after: TopicValues<'_>) -> Option<String> {
    let is_tiered = |values: TopicValues<'_>| values.value("remote.storage.enable") == Value::Bool(true);
    if is_tiered(before) && !is_tiered(after) {
        return Some("its tiered storage cannot be turned off".into());
    }
    let is_compacted = after.has_cleanup("compact");
    if is_compacted && !before.has_cleanup("compact") {
        return Some("it cannot become compacted".into());
    }
    let of_compaction = ["delete.retention.ms", "min.compaction.lag.ms"].into_iter().filter(|_| is_compacted);
    ["retention.ms", "retention.bytes"].into_iter().chain(of_compaction).find_map(|key| {
        let (old, new) = (before.number(key), after.number(key));
        (new < old).then(|| format!("its {key} cannot fall from {} to {}", describe(old), describe(new)))
    })
}

pub(super) fn parse(text: &str) -> Result<Vec<Entry>, UnreadableRule> {
    parse_list(PROTECTED_KEY, text, PATTERNS_MAX, |text, _| {
        let excepted = text.strip_prefix('!');
        Ok(Entry { pattern: Pattern::parse(excepted.unwrap_or(text).trim())?, is_exception: excepted.is_some() })
    })
}
