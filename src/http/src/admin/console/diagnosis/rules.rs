//! Findings about the rules of a shared cluster: the topic policy, protected topics, groups and the names of token users.

use super::findings::{Finding, Severity};
use corelog_base::BrokerId;
use corelog_config::topic_rules::{POLICY_KEY, PROTECTED_KEY, Policy, ProtectedTopics, TopicShape, TopicValues};
use corelog_config::{ListenerConfig, Listeners, TopicDefaults};
use corelog_metadata::features::TOPIC_RULES;
use corelog_metadata::image::acls::{GROUP_PREFIX, Permission};
use corelog_metadata::{FeatureRange, MetadataImage, ResourceType};
use corelog_security::sasl::{SaslConfig, TOKEN_PREFIX_KEY};
use corelog_server::local::Permissions;
use std::collections::BTreeSet;

const TOPICS_NAMED_MAX: usize = 5;

/// Reads every topic and ACL, so it does not belong on a core.
pub fn of_rules(permissions: &Permissions, defaults: &TopicDefaults, voters: &[BrokerId]) -> Vec<Finding> {
    let image = permissions.image();
    let all_brokers = image.config(ResourceType::Broker, "");
    let (policy, protected) = (Policy::of(&all_brokers), ProtectedTopics::of(&all_brokers));
    let unreadable = [
        (policy.unreadable(), "No topic can be created until you set the key again."),
        (protected.unreadable(), "Every topic is protected until you set the key again."),
    ];
    let unreadable = unreadable.into_iter().filter_map(|(error, advice)| {
        Some(Finding::new(Severity::Warning, "rule_unreadable", format!("{}.", error?), advice))
    });
    let of_groups =
        Vec::from_iter(image.acls().iter().map(|it| it.1).filter(|it| it.principal.starts_with(GROUP_PREFIX)));
    let denials = of_groups.iter().filter(|it| it.permission == Permission::Deny.code()).count();
    let ignored = (denials > 0).then(|| {
        let message = format!("{denials} DENY ACL(s) name a group. Groups only grant, so these keep nobody out.");
        Finding::new(Severity::Warning, "group_deny_ignored", message, "Deny the users instead, and remove these ACLs.")
    });
    let in_use = [
        (policy.has_rules(), format!("Such a controller ignores {POLICY_KEY}.")),
        (
            !protected.is_empty(),
            format!("Such a node ignores {PROTECTED_KEY}, and such a broker deletes protected records."),
        ),
        (of_groups.len() > denials, "Such a node denies what only a group allows.".into()),
    ];
    let gaps = Vec::from_iter(in_use.into_iter().filter_map(|(is_used, gap)| is_used.then_some(gap)));
    let others = [ignored, not_enforced(image, voters, &gaps), outside_policy(permissions, &policy, defaults)];
    unreadable.chain(others.into_iter().flatten()).collect()
}

fn not_enforced(image: &MetadataImage, voters: &[BrokerId], gaps: &[String]) -> Option<Finding> {
    let brokers =
        image.live_brokers().filter(|it| !it.features.iter().any(|it: &FeatureRange| &*it.name == TOPIC_RULES));
    // The registration of a removed controller stays, so only voters count.
    let lacks_rules =
        |id: &BrokerId| image.controller(*id).is_some_and(|it| it.features.iter().all(|it| &*it.name != TOPIC_RULES));
    let nodes = BTreeSet::from_iter(brokers.map(|it| it.id).chain(voters.iter().copied().filter(lacks_rules)));
    (!nodes.is_empty() && !gaps.is_empty()).then(|| {
        let nodes = Vec::from_iter(nodes.iter().map(BrokerId::to_string)).join(", ");
        let message = format!("Nodes [{nodes}] run Apache Kafka or an older corelog. {}", gaps.join(" "));
        Finding::new(Severity::Warning, "rules_not_enforced", message, "Run this release of corelog on all nodes.")
    })
}

fn outside_policy(permissions: &Permissions, policy: &Policy, defaults: &TopicDefaults) -> Option<Finding> {
    let mut violations = permissions
        .topics()
        .take_while(|_| policy.has_rules())
        .filter_map(|topic| {
            let overrides = &permissions.image().config(ResourceType::Topic, &topic.name);
            let shape = TopicShape {
                replicas: topic.partitions.values().map(|it| it.replication_factor()).min(),
                partitions: Some(topic.partitions.len()),
                values: Some(TopicValues { overrides, defaults }),
            };
            policy.check_new(&topic.name, shape).err()
        })
        .fuse();
    let named = Vec::from_iter(violations.by_ref().take(TOPICS_NAMED_MAX).map(|it| it.to_string()));
    (!named.is_empty()).then(|| {
        let message =
            format!("{} topic(s) are outside the policy. {}", named.len() + violations.count(), named.join(" "));
        Finding::new(Severity::Note, "topics_outside_policy", message, "They keep working. Change them, or their rule.")
    })
}

/// A token's subject can then name a user who logs in another way, and gets that user's rights.
pub fn of_token_names(sasl: &SaslConfig, listeners: &Listeners) -> Option<Finding> {
    let has_other_logins = |listener: &ListenerConfig| {
        sasl.listener(&listener.name).is_none_or(|it| it.mechanisms().any(|name| name != "OAUTHBEARER"))
    };
    let unprefixed = &sasl.unprefixed_token_listeners;
    (!unprefixed.is_empty() && listeners.broker.iter().chain(&listeners.controller).any(has_other_logins)).then(|| {
        let message = format!(
            "Token users of {} share their names with the users of other logins. A token whose subject is the name of \
             an administrator or a node gets those rights.",
            unprefixed.join(", ")
        );
        let advice = format!(
            "Copy the ACLs and quotas of token users to User:oauth:NAME. Then set {TOKEN_PREFIX_KEY}=oauth: on all brokers."
        );
        Finding::new(Severity::Note, "token_names_overlap", message, &advice)
    })
}
