//! The rules that map MQTT topics to Kafka topics.

use super::{covers, is_name, overlap};
use corelog_config::mqtt::Selector;

/// One of the mapped Kafka topics. The number is valid only in this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicIndex(pub usize);

const DEFAULT: TopicIndex = TopicIndex(0);

/// See the module.
pub struct Routing {
    topics: Vec<String>,
    rules: Vec<(Selector, TopicIndex)>,
}

impl Routing {
    pub fn new(default_topic: &str, rules: &[(Selector, String)]) -> Self {
        let mut routing = Self { topics: vec![default_topic.to_owned()], rules: Vec::new() };
        for (selector, topic) in rules {
            let index = routing.topics.iter().position(|known| known == topic).unwrap_or(routing.topics.len());
            if index == routing.topics.len() {
                routing.topics.push(topic.clone());
            }
            routing.rules.push((selector.clone(), TopicIndex(index)));
        }
        routing
    }

    pub fn topic_count(&self) -> usize {
        self.topics.len()
    }

    pub fn name(&self, topic: TopicIndex) -> &str {
        &self.topics[topic.0]
    }

    /// The Kafka topic of an MQTT topic. `None` if a pattern gave up on it: a guess could pass by the right topic's
    /// ACLs.
    pub fn route(&self, name: &str) -> Option<TopicIndex> {
        for (selector, topic) in &self.rules {
            let matches = match selector {
                Selector::Filter(filter) => covers(filter, name),
                Selector::Regex(regex) => regex.matches(name).ok()?,
            };
            if matches {
                return Some(*topic);
            }
        }
        Some(DEFAULT)
    }

    /// The MQTT topic of a record of `topic`. `None` for a key that is no name or maps elsewhere: otherwise whoever may
    /// write one Kafka topic could publish to all MQTT topics.
    pub fn name_in<'a>(&self, topic: TopicIndex, key: Option<&'a [u8]>) -> Option<&'a str> {
        let name = std::str::from_utf8(key.filter(|key| is_name(key))?).ok()?;
        (self.route(name) == Some(topic)).then_some(name)
    }

    /// The Kafka topics that may hold messages for `filter`.
    pub fn topics_of(&self, filter: &str) -> Vec<TopicIndex> {
        if !filter.contains(['+', '#']) {
            return self.route(filter).into_iter().collect();
        }
        let (mut topics, mut last) = (Vec::new(), DEFAULT);
        for (selector, topic) in &self.rules {
            match selector {
                Selector::Filter(rule) if covers(rule, filter) => {
                    last = *topic;
                    break;
                }
                Selector::Filter(rule) if !overlap(rule, filter) => {}
                _ => topics.push(*topic),
            }
        }
        topics.push(last);
        topics.sort_unstable();
        topics.dedup();
        topics
    }
}
