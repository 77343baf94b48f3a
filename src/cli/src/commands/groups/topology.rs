//! The topics of a Kafka Streams application.

use crate::client::{ClientError, Cluster};
use corelog_base::TopicPartition;
use corelog_protocol::messages::streams_group_describe_response::{DescribedGroup, Subtopology};
use std::collections::BTreeSet;

fn subtopologies(group: &DescribedGroup) -> impl Iterator<Item = &Subtopology> {
    group.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten())
}

fn is_input(group: &DescribedGroup, topic: &str) -> bool {
    subtopologies(group).flat_map(|it| &it.source_topics).any(|source| source == topic)
}

/// The partitions of input topics for which the group has committed an offset.
pub fn committed_inputs(cluster: &mut Cluster, id: &str) -> Result<BTreeSet<TopicPartition>, ClientError> {
    let group = cluster.describe_streams_group(id)?;
    Ok(cluster.committed(id)?.into_keys().filter(|at| is_input(&group, &at.topic)).collect())
}

/// The partitions that the members' active tasks read.
pub fn active_partitions(group: &DescribedGroup) -> BTreeSet<TopicPartition> {
    let mut found = BTreeSet::new();
    for tasks in group.members.iter().flat_map(|member| &member.assignment.active_tasks) {
        for part in subtopologies(group).filter(|it| it.subtopology_id == tasks.subtopology_id) {
            for topic in part.source_topics.iter().chain(part.repartition_source_topics.iter().map(|it| &it.name)) {
                found.extend(tasks.partitions.iter().map(|index| TopicPartition::new(&**topic, *index)));
            }
        }
    }
    found
}

/// Repartition and changelog topics, except input topics that also serve as a changelog.
pub fn internal_topics(group: &DescribedGroup) -> BTreeSet<String> {
    let all = subtopologies(group).flat_map(|it| it.repartition_source_topics.iter().chain(&it.state_changelog_topics));
    all.map(|topic| topic.name.to_string()).filter(|name| !is_input(group, name)).collect()
}

/// Whether Kafka Streams would give this name to an internal topic of the application.
pub fn has_internal_name(topic: &str, application: &str) -> bool {
    const SUFFIXES: [&str; 4] =
        ["-changelog", "-repartition", "-subscription-registration-topic", "-subscription-response-topic"];
    const NUMBERED: [&str; 2] = ["-KTABLE-FK-JOIN-SUBSCRIPTION-REGISTRATION", "-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE"];
    let is_numbered =
        topic.strip_suffix("-topic").and_then(|name| name.rsplit_once('-')).is_some_and(|(name, number)| {
            number.parse::<u64>().is_ok() && NUMBERED.iter().any(|suffix| name.ends_with(suffix))
        });
    topic.starts_with(&format!("{application}-")) && (is_numbered || SUFFIXES.iter().any(|it| topic.ends_with(it)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_applications_own_generated_names_are_internal() {
        for name in ["app-s-changelog", "app-s-repartition", "app-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-0014-topic"] {
            assert!(has_internal_name(name, "app"), "{name}");
        }
        for name in ["app-out", "apple-s-changelog", "app-1-topic", "app-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-x-topic"]
        {
            assert!(!has_internal_name(name, "app"), "{name}");
        }
    }
}
