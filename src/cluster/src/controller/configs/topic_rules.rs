//! Holds the alterations of one request to the topic policy and to the protection of topics.
//!
//! Invariants:
//! - The rules are those from before the request, so lifting one is a step of its own.
//! - Each alteration is judged after the accepted ones before it, so two cannot do together what neither may do alone.

use super::{AlterContext, Alteration, changed, invalid_config, no_list, records};
use crate::controller::Refusal;
use corelog_base::BrokerId;
use corelog_config::dynamic::topic_defaults;
use corelog_config::table::Table;
use corelog_config::topic::{TopicDefaults, is_topic_default};
use corelog_config::topic_rules::{self, Policy, ProtectedTopics, TopicShape, TopicValues};
use corelog_metadata::{ConfigMap, MetadataImage, ResourceType, TopicImage};
use std::borrow::Cow;
use std::cell::OnceCell;

pub(super) struct RuleCheck<'a> {
    context: AlterContext<'a>,
    policy: Policy,
    protected: ProtectedTopics,
    /// With the accepted alterations, if there are rules.
    image: Cow<'a, MetadataImage>,
    /// Those of [`Self::nodes`] in `image`. They take long to derive.
    defaults: OnceCell<Vec<Cow<'a, TopicDefaults>>>,
}

impl<'a> RuleCheck<'a> {
    pub fn new(image: &'a MetadataImage, context: AlterContext<'a>) -> Self {
        let all_brokers = image.config(ResourceType::Broker, "");
        let (policy, protected) = (Policy::of(&all_brokers), ProtectedTopics::of(&all_brokers));
        Self { context, policy, protected, image: Cow::Borrowed(image), defaults: OnceCell::new() }
    }

    /// For a broker that forwards the request. It protects topics under any controller, and leaves the policy to that.
    pub fn without_policy(self) -> Self {
        Self { policy: Policy::of(&ConfigMap::new()), ..self }
    }

    /// The other checks refuse an alteration that is malformed.
    pub fn admit(&mut self, alteration: &Alteration) -> Result<(), Refusal> {
        let has_rules = self.policy.has_rules() || !self.protected.is_empty();
        let (kind, table) = match ResourceType::of(alteration.resource_type) {
            Some(ResourceType::Topic) if has_rules => (ResourceType::Topic, Table::topic()),
            Some(ResourceType::Broker) => (ResourceType::Broker, Table::broker()),
            _ => return Ok(()),
        };
        let name = &*alteration.resource_name;
        let old = self.image.config(kind, name);
        let Ok(new) = changed(&old, alteration, table, no_list) else { return Ok(()) };
        if kind == ResourceType::Broker {
            check_new_rules(name, &old, &new)?;
        }
        if !has_rules {
            return Ok(());
        }
        let mut next = MetadataImage::clone(&self.image);
        if records(alteration, &old, &new).iter().try_for_each(|record| next.apply(record)).is_err() {
            return Ok(());
        }
        if kind == ResourceType::Topic {
            self.check_overrides(name, &old, &new)?;
        } else if old.keys().chain(new.keys()).any(|key| is_topic_default(key) && old.get(key) != new.get(key)) {
            self.check_defaults(name, &next)?;
            self.defaults.take();
        }
        self.image = Cow::Owned(next);
        Ok(())
    }

    fn check_overrides(&self, name: &str, old: &ConfigMap, new: &ConfigMap) -> Result<(), Refusal> {
        let Some(topic) = self.image.topic_by_name(name) else { return Ok(()) };
        let all = self.defaults.get_or_init(|| self.nodes().map(|id| self.defaults_of(&self.image, id)).collect());
        all.iter().try_for_each(|defaults| {
            self.check(topic, TopicValues { overrides: old, defaults }, TopicValues { overrides: new, defaults })
        })
    }

    /// `broker` is an id, or empty for all.
    fn check_defaults(&self, broker: &str, next: &MetadataImage) -> Result<(), Refusal> {
        for node in broker.parse().map_or_else(|_| self.nodes().collect(), |id| vec![BrokerId(id)]) {
            let (before, after) = (self.defaults_of(&self.image, node), self.defaults_of(next, node));
            for topic in next.topics() {
                let overrides = &next.config(ResourceType::Topic, &topic.name);
                let values = |defaults| TopicValues { overrides, defaults };
                self.check(topic, values(&before), values(&after))?;
            }
        }
        Ok(())
    }

    fn check(&self, topic: &TopicImage, before: TopicValues<'_>, after: TopicValues<'_>) -> Result<(), Refusal> {
        self.protected.check_change(&topic.name, before, after).map_err(Refusal::by_policy)?;
        let replicas = topic.partitions.values().map(|it| it.replication_factor()).min();
        let shape = |values| TopicShape { replicas, partitions: None, values: Some(values) };
        self.policy.check_change(&topic.name, shape(before), shape(after)).map_err(Refusal::by_policy)
    }

    /// This node, and the brokers that have dynamic topic defaults of their own.
    fn nodes(&self) -> impl Iterator<Item = BrokerId> {
        let has_own = |id: &&str| self.image.config(ResourceType::Broker, id).keys().any(|key| is_topic_default(key));
        let others = self.image.configured(ResourceType::Broker).filter(has_own).filter_map(|id| id.parse().ok());
        others.map(BrokerId).chain([self.context.node])
    }

    /// This node's properties stand for those of the others.
    fn defaults_of(&self, image: &MetadataImage, node: BrokerId) -> Cow<'a, TopicDefaults> {
        let (own, all) = image.broker_configs(node);
        topic_defaults(self.context.config, &own, &all)
    }
}

fn check_new_rules(broker: &str, old: &ConfigMap, new: &ConfigMap) -> Result<(), Refusal> {
    for key in topic_rules::KEYS {
        let Some(value) = new.get(key).filter(|value| old.get(key) != Some(value)) else { continue };
        if !broker.is_empty() {
            return Err(invalid_config(format!("{key} applies to the whole cluster: use --entity-default.")));
        }
        topic_rules::check_value(key, value).map_err(invalid_config)?;
    }
    Ok(())
}
