//! `takeover --check` for a broker or controller of a cluster.

use super::check::Subject;
use super::look::Look;
use super::report::Report;
use crate::absent::replicas_of;
use crate::member::check_several_dirs;
use corelog_base::BrokerId;
use corelog_base::topic::CLUSTER_METADATA_TOPIC;
use corelog_config::Role;
use corelog_log::format::names::DirKind;
use corelog_metadata::MetadataImage;
use corelog_metadata::features::REGISTERED;
use std::collections::BTreeSet;

/// What comes first for a cluster under ZooKeeper.
pub const MIGRATE_FIRST: &str = "a cluster of several brokers under ZooKeeper is first upgraded to Apache Kafka 3.9, migrated \
     to KRaft and given controllers of 4.0 or newer; then its brokers are taken over one at a time";

/// Checks the broker `node` against its own copy of the metadata.
pub fn check(subject: &Subject, node: BrokerId, look: &Look, image: &MetadataImage, report: &mut Report) {
    let brokers: Vec<i32> = image.brokers().map(|broker| broker.id.0).collect();
    report.fact(format!("node {node} is a member of a cluster with the brokers {brokers:?}"));
    report.assumption(format!(
        "this report is based on the local copy of the cluster metadata at offset {}",
        image.offset()
    ));
    for (name, level) in image.features().filter(|(name, _)| *name != "metadata.version") {
        if !REGISTERED.iter().any(|feature| feature.name == name && (feature.min..=feature.max).contains(&level)) {
            report.against(format!(
                "the cluster has finalized {}={level}, which needs a newer corelog",
                name.escape_debug()
            ));
        }
    }
    if subject.role == Role::Controller {
        return;
    }
    if let Err(why) = check_several_dirs(subject.dirs.len(), image) {
        report.against(why);
    }
    let mut absent: BTreeSet<_> = replicas_of(image, node).map(|(id, name, _)| (name, Some(id.topic_id))).collect();
    report.fact(format!("{} replicas are assigned to this broker", absent.len()));
    let logs = look.partitions().filter(|found| found.kind == DirKind::Live);
    for found in logs.filter(|found| &*found.partition.topic != CLUSTER_METADATA_TOPIC) {
        if !absent.remove(&(found.partition.clone(), found.topic_id)) {
            report.plan(format!("{} is not a replica of this broker: it is kept as -stray", found.path.display()));
        }
    }
    for (name, _) in absent {
        let partition = image.topic_by_name(&name.topic).and_then(|topic| topic.partition(name.partition));
        if partition.is_some_and(|partition| partition.isr.iter().chain(&partition.elr).any(|id| *id != node)) {
            report.plan(format!("{name} has no log here: it is copied from its leader"));
        } else {
            report.against(format!("{name} has no log here and no other in-sync replica: is a directory missing?"));
        }
    }
    report
        .plan("the broker registers once its old session has expired, and rejoins the in-sync replicas as a follower");
}
