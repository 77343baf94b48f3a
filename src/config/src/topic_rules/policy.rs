//! `corelog.topic.policy`: bounds on a topic's replicas, partitions and configuration, by its name.

use super::pattern::Pattern;
use super::{Map, POLICY_KEY, Reason, TopicValues, UnreadableRule, describe, is_retention, number_of, parse_list};
use crate::replica_defaults::{MIN_ISR, REPLICAS};
use crate::table::Table;
use crate::value::{ConfigType, Value};
use corelog_base::topic::{Service, is_internal};

pub(super) const RULES_MAX: usize = 200;
const REPLICATION_FACTOR: &str = "replication.factor";
const PARTITIONS: &str = "partitions";

/// The rules, of which the first that matches a topic applies.
#[derive(Clone, Debug)]
pub struct Policy(Result<Vec<Rule>, UnreadableRule>);

#[derive(Clone, Debug)]
pub(super) struct Rule {
    pattern: Pattern,
    bounds: Vec<Bound>,
}

#[derive(Clone, Debug)]
struct Bound {
    text: String,
    key: &'static str,
    limit: Limit,
}

#[derive(Clone, Debug)]
enum Limit {
    /// The least and the greatest number.
    Ranges(Vec<(f64, f64)>),
    OneOf(Vec<String>),
}

/// What the bounds apply to. A bound on something that is `None` holds.
#[derive(Clone, Copy, Default)]
pub struct TopicShape<'a> {
    pub replicas: Option<usize>,
    pub partitions: Option<usize>,
    pub values: Option<TopicValues<'a>>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PolicyViolation {
    #[error("The rule '{pattern}' of {POLICY_KEY} requires {bound}. For the topic {topic} that is {value}.")]
    Bound { topic: String, pattern: String, bound: String, value: String },
    #[error("No topic can be created until an administrator repairs the policy. {0}")]
    Unreadable(#[from] UnreadableRule),
}

impl Policy {
    /// From the default configuration of all brokers.
    pub fn of(all_brokers: &Map) -> Self {
        Self(parse(all_brokers.get(POLICY_KEY).map_or("", String::as_str)))
    }

    /// Whether it has a rule that can be read.
    pub fn has_rules(&self) -> bool {
        self.0.as_ref().is_ok_and(|rules| !rules.is_empty())
    }

    /// Only a node that does not know the key can store such a value.
    pub fn unreadable(&self) -> Option<&UnreadableRule> {
        self.0.as_ref().err()
    }

    /// Requires all bounds.
    pub fn check_new(&self, topic: &str, shape: TopicShape<'_>) -> Result<(), PolicyViolation> {
        if let Some(error) = self.unreadable().filter(|_| !is_exempt(topic)) {
            return Err(error.clone().into());
        }
        self.check_change(topic, TopicShape::default(), shape)
    }

    /// A topic that is older than its rule may stay outside a bound, but may not move further from it.
    pub fn check_change(
        &self,
        topic: &str,
        before: TopicShape<'_>,
        after: TopicShape<'_>,
    ) -> Result<(), PolicyViolation> {
        let mut rules = self.0.iter().flatten().filter(|_| !is_exempt(topic));
        let Some(rule) = rules.find(|rule| rule.pattern.matches(topic)) else { return Ok(()) };
        for bound in &rule.bounds {
            let Some(value) = after.value(bound.key) else { continue };
            if bound.distance(&value) > before.value(bound.key).map_or(0.0, |old| bound.distance(&old)) {
                let (topic, pattern, bound) = (topic.into(), rule.pattern.text.clone(), bound.text.clone());
                let value = match value {
                    Value::Double(number) => describe(number),
                    other => format!("'{}'", other.text().unwrap_or_default()),
                };
                return Err(PolicyViolation::Bound { topic, pattern, bound, value });
            }
        }
        Ok(())
    }
}

/// The brokers choose the configuration of these topics.
fn is_exempt(topic: &str) -> bool {
    is_internal(topic) || Service::of_topic(topic).is_some()
}

fn is_number(key: &str) -> bool {
    use ConfigType::{Double, Int, Long, Short};
    Table::topic().get(key).is_none_or(|key| matches!(key.kind, Short | Int | Long | Double))
}

impl TopicShape<'_> {
    /// Every number is a `Double`.
    fn value(&self, key: &str) -> Option<Value> {
        let count = |count: Option<usize>| Some(Value::Double(count? as f64));
        let values = match key {
            REPLICATION_FACTOR => return count(self.replicas),
            PARTITIONS => return count(self.partitions),
            _ => self.values?,
        };
        let takes_default_min_isr = values.defaults.replicas.has_default_min_isr && !values.overrides.contains_key(key);
        match key {
            // The number of keys limits such a topic.
            _ if is_retention(key) && values.has_cleanup("compact") && !values.has_cleanup("delete") => None,
            MIN_ISR if takes_default_min_isr && self.replicas.is_some_and(|it| it < REPLICAS) => count(Some(1)),
            _ if is_number(key) => Some(Value::Double(values.number(key))),
            _ => Some(values.value(key)),
        }
    }
}

impl Bound {
    /// How far `value` is outside this bound; 0 if it is inside.
    fn distance(&self, value: &Value) -> f64 {
        let is_allowed = match (&self.limit, value) {
            (Limit::Ranges(ranges), &Value::Double(number)) => {
                let outside = |&(min, max): &(f64, f64)| match number {
                    _ if number < min => min - number,
                    _ if number > max => number - max,
                    _ => 0.0,
                };
                return ranges.iter().map(outside).fold(f64::INFINITY, f64::min);
            }
            (Limit::OneOf(allowed), Value::List(list)) => {
                list.iter().all(|it| allowed.contains(it)) && (!list.is_empty() || allowed.contains(&String::new()))
            }
            (Limit::OneOf(allowed), other) => other.text().is_some_and(|text| allowed.contains(&text)),
            (Limit::Ranges(_), _) => false,
        };
        f64::from(!is_allowed)
    }

    fn parse(text: &str) -> Result<Self, Reason> {
        let (left, right) = text.split_once('=').ok_or_else(|| Reason::NoOperator(text.into()))?;
        let name = left.strip_suffix(['<', '>']).unwrap_or(left);
        let definition = Table::topic().get(name);
        let count = [REPLICATION_FACTOR, PARTITIONS].into_iter().find(|key| *key == name);
        let key = count.or(definition.map(|it| it.name)).ok_or_else(|| Reason::UnknownKey(name.into()))?;
        let value = |text: &str| match definition {
            Some(definition) => definition.parse(text).map_err(Reason::Value),
            None => text.parse().ok().filter(|count| *count > 0).map(Value::Int).ok_or(Reason::NoCount(key)),
        };
        let number = |text: &str| value(text).map(|value| number_of(key, &value));
        let alternatives = right.split('|');
        let limit = match (&left[name.len()..], is_number(key)) {
            (">", true) => Limit::Ranges(vec![(number(right)?, f64::INFINITY)]),
            ("<", true) => Limit::Ranges(vec![(f64::NEG_INFINITY, number(right)?)]),
            (_, true) => Limit::Ranges(alternatives.map(|it| number(it).map(|it| (it, it))).collect::<Result<_, _>>()?),
            ("", false) => {
                let canonical = |text| value(text).map(|value| value.text().unwrap_or_default());
                Limit::OneOf(alternatives.map(canonical).collect::<Result<_, _>>()?)
            }
            (_, false) => return Err(Reason::NoNumber(key)),
        };
        Ok(Self { text: text.into(), key, limit })
    }
}

pub(super) fn parse(text: &str) -> Result<Vec<Rule>, UnreadableRule> {
    parse_list(POLICY_KEY, text, RULES_MAX, |text, earlier: &[Rule]| {
        let (pattern, bounds) = text.split_once("->").ok_or(Reason::NoArrow)?;
        let pattern = Pattern::parse(pattern.trim())?;
        if let Some(wider) = earlier.iter().find(|rule| rule.pattern.matches(&pattern.text)) {
            return Err(Reason::Shadowed(wider.pattern.text.clone()));
        }
        Ok(Rule { pattern, bounds: words(bounds).iter().map(|it| Bound::parse(it)).collect::<Result<_, _>>()? })
    })
}

/// Spaces separate bounds, except beside an operator.
fn words(text: &str) -> Vec<String> {
    const OPERATORS: [char; 4] = ['<', '>', '=', '|'];
    let mut words: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        match words.last_mut().filter(|last| last.ends_with(OPERATORS) || word.starts_with(OPERATORS)) {
            Some(last) => last.push_str(word),
            None => words.push(word.into()),
        }
    }
    words
}
