//! Who asks for what: counts by topic and by pattern, and whether all members ask for the same.

use super::ConsumerGroup;
use super::member::ConsumerMember;
use crate::group::topic_names::TopicNames;
use crate::group::work::count_work;
use std::collections::BTreeMap;
use std::sync::Arc;

/// How often a topic is asked for (`SubscriptionCount`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Count {
    /// By name, in so many different subscriptions.
    pub names: usize,
    /// By so many patterns.
    pub patterns: usize,
}

/// Topics and how often they are asked for.
pub type Counts = BTreeMap<Arc<str>, Count>;

/// Whether all members ask for the same topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubscriptionType {
    /// They do.
    Homogeneous,
    /// They may not.
    Heterogeneous,
}

fn change(counts: &mut Counts, topic: &Arc<str>, f: impl FnOnce(&mut Count)) {
    let count = match counts.get_mut(topic) {
        Some(count) => count,
        None => counts.entry(topic.clone()).or_default(),
    };
    f(count);
    if *count == Count::default() {
        counts.remove(topic);
    }
}

fn step(number: usize, up: bool) -> usize {
    if up { number + 1 } else { number.saturating_sub(1) }
}

/// One subscription more or less names these topics.
fn count_names(counts: &mut Counts, topics: &TopicNames, up: bool) {
    count_work(topics.len());
    topics.iter().for_each(|topic| change(counts, topic, |count| count.names = step(count.names, up)));
}

/// One pattern more or less stands for the topic.
pub fn count_regex(counts: &mut Counts, topic: &Arc<str>, up: bool) {
    change(counts, topic, |count| count.patterns = step(count.patterns, up));
}

/// One more or less of `key`.
pub fn count(counts: &mut BTreeMap<Arc<str>, usize>, key: &Arc<str>, up: bool) {
    let count = counts.entry(key.clone()).or_default();
    *count = step(*count, up);
    if *count == 0 {
        counts.remove(key);
    }
}

/// What a group's members ask for, as it will be.
pub struct Subscriptions {
    /// Topics.
    pub topics: Counts,
    /// Patterns and how many members have each.
    pub patterns: BTreeMap<Arc<str>, usize>,
    /// How many members name the same topics as the changed one, itself included.
    alike: usize,
}

impl ConsumerGroup {
    /// Counts the topics of `new` instead of those of `old`. Only a subscription's first and last member visit them.
    pub(super) fn resubscribe(&mut self, old: Option<&ConsumerMember>, new: Option<&ConsumerMember>) {
        if let Some(new) = new
            && self.subscriptions.add(&new.topics)
        {
            count_names(&mut self.subscribed, &new.topics, true);
        }
        if let Some(old) = old
            && self.subscriptions.remove(&old.topics)
        {
            count_names(&mut self.subscribed, &old.topics, false);
        }
    }

    /// The subscriptions after `new` has taken the place of `old`.
    pub fn subscriptions_with(&self, old: &ConsumerMember, new: &ConsumerMember) -> Subscriptions {
        let mut topics = self.subscribed.clone();
        let mut alike = self.subscriptions.members_of(&new.topics);
        if old.topics != new.topics {
            if self.subscriptions.members_of(&old.topics) == 1 {
                count_names(&mut topics, &old.topics, false);
            }
            if alike == 0 {
                count_names(&mut topics, &new.topics, true);
            }
            alike += 1;
        }
        let mut patterns = self.patterns.clone();
        if old.regex != new.regex {
            if let Some(regex) = old.regex() {
                if self.patterns.get(regex) == Some(&1) {
                    self.forget_regex(&mut topics, regex);
                }
                count(&mut patterns, regex, false);
            }
            if let Some(regex) = new.regex() {
                count(&mut patterns, regex, true);
            }
        }
        Subscriptions { topics, patterns, alike }
    }

    /// The number of patterns after `new` replaces `old`. Every heartbeat needs it, so it copies nothing.
    pub fn pattern_count_with(&self, old: &ConsumerMember, new: &ConsumerMember) -> usize {
        if old.regex == new.regex {
            return self.patterns.len();
        }
        let removed = old.regex().is_some_and(|regex| self.patterns.get(regex) == Some(&1));
        let added = new.regex().is_some_and(|regex| !self.patterns.contains_key(regex));
        self.patterns.len() + usize::from(added) - usize::from(removed)
    }

    /// True if the group's set of topics is sure to stay the same when `new` replaces `old`.
    pub fn keeps_topics_with(&self, old: &ConsumerMember, new: &ConsumerMember) -> bool {
        let drops_pattern = old.regex != new.regex && old.regex().is_some_and(|it| self.patterns.get(it) == Some(&1));
        let ending = usize::from(self.subscriptions.members_of(&old.topics) == 1);
        !drops_pattern
            && new.topics.difference(&old.topics).all(|topic| self.subscribed.contains_key(topic))
            && old.topics.difference(&new.topics).all(|topic| self.keeps_topic(topic, ending))
    }

    /// Whether `topic` stays subscribed when `ending` subscriptions no longer name it.
    pub fn keeps_topic(&self, topic: &str, ending: usize) -> bool {
        self.subscribed.get(topic).is_some_and(|count| count.names > ending || count.patterns > 0)
    }

    /// The topics that remain without the subscriptions `ending` and the patterns `regexes`.
    pub fn topics_without(&self, ending: &[&TopicNames], regexes: &[Arc<str>]) -> Counts {
        let mut topics = self.subscribed.clone();
        ending.iter().for_each(|names| count_names(&mut topics, names, false));
        for regex in regexes {
            self.forget_regex(&mut topics, regex);
        }
        topics
    }

    fn forget_regex(&self, topics: &mut Counts, regex: &str) {
        for topic in self.resolved.get(regex).iter().flat_map(|resolved| &resolved.topics) {
            count_regex(topics, topic, false);
        }
    }
}

impl Subscriptions {
    /// Whether `members` members all ask for the same.
    pub fn kind(&self, members: usize) -> SubscriptionType {
        let same = if self.patterns.is_empty() {
            self.topics.values().all(|count| count.names == 1 && self.alike == members)
        } else {
            // One pattern for all, and nobody asks for a topic by its name.
            self.patterns.len() == 1
                && self.patterns.values().all(|count| *count == members)
                && self.topics.values().all(|count| count.patterns == 1 && count.names == 0)
        };
        if same { SubscriptionType::Homogeneous } else { SubscriptionType::Heterogeneous }
    }
}
