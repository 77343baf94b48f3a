//! Finds the brokers that would delete or refuse records which the others keep. Topics inherit these keys from each broker's own
//! properties, and the followers of a leader delete what it deletes.

use super::view::{Ineligibility, View};
use corelog_config::TopicConfig;
use corelog_protocol::messages::extended::broker_heartbeat_request::TopicDefault;
use std::collections::BTreeMap;

/// What a broker reports. `config` is that of a topic without overrides.
pub fn reported_defaults(config: &TopicConfig) -> Vec<TopicDefault> {
    let policy = Vec::from_iter(
        [(config.cleanup_compact, "compact"), (config.cleanup_delete, "delete")]
            .into_iter()
            .filter(|it| it.0)
            .map(|it| it.1),
    );
    let values = [
        ("log.retention.ms", config.retention_ms.to_string()),
        ("log.retention.bytes", config.retention_bytes.to_string()),
        ("message.max.bytes", config.max_message_bytes.to_string()),
        ("log.cleanup.policy", policy.join(",")),
    ];
    Vec::from_iter(values.map(|(name, value)| TopicDefault { name: name.into(), value: value.into() }))
}

/// The brokers with a lower limit, or another policy, than that which holds for most replicas.
pub(super) fn deviating_brokers(view: &View, reports: &BTreeMap<i32, &[TopicDefault]>) -> Vec<(i32, Ineligibility)> {
    let mut replicas = BTreeMap::<i32, usize>::new();
    view.partitions.values().flat_map(|it| &it.replicas).for_each(|id| *replicas.entry(*id).or_default() += 1);
    let mut weights = BTreeMap::<&str, BTreeMap<&str, usize>>::new();
    for (id, defaults) in reports {
        for TopicDefault { name, value } in *defaults {
            *weights.entry(name).or_default().entry(value).or_default() += replicas.get(id).unwrap_or(&0);
        }
    }
    let deviation = |TopicDefault { name, value }: &TopicDefault| {
        let (usual, _) = weights[&**name].iter().max_by_key(|(value, weight)| (**weight, limit(value)))?;
        let is_safe = **usual == **value || limit(value) > limit(usual);
        (!is_safe).then(|| Ineligibility::TopicDefault(name.to_string(), value.to_string(), usual.to_string()))
    };
    reports.iter().filter_map(|(id, defaults)| Some((*id, defaults.iter().find_map(deviation)?))).collect()
}

/// A negative value means unlimited. `None` if it is not a number.
fn limit(value: &str) -> Option<u64> {
    value.parse::<i64>().ok().map(|it| it.try_into().unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::super::Partition;
    use super::*;
    use corelog_base::TopicPartition;

    /// Broker 1 has the only replica.
    fn deviating(values: [&str; 3]) -> Vec<i32> {
        let mut view = View::default();
        view.partitions.insert(TopicPartition::new("t", 0), Partition { replicas: vec![1], ..Partition::default() });
        let defaults = values.map(|value| [TopicDefault { name: "key".into(), value: value.into() }]);
        let reports = (1..).zip(defaults.iter().map(|it| &it[..])).collect();
        deviating_brokers(&view, &reports).into_iter().map(|(id, _)| id).collect()
    }

    #[test]
    fn new_brokers_deviate_by_a_lower_limit_or_another_policy_even_if_they_are_the_majority() {
        assert_eq!(deviating(["-1", "604800000", "604800000"]), [2, 3]);
        assert_eq!(deviating(["20", "-1", "3"]), [3]);
        assert_eq!(deviating(["compact", "compact", "delete"]), [3]);
    }
}
