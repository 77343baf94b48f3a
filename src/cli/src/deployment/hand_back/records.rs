//! Where Kafka would delete or hide records that corelog keeps.

use super::node::{Log, Node};
use super::start::has_plugin;
use corelog_base::{BrokerId, Offset};
use corelog_log::format::names::DirKind;
use corelog_log::gaps::GapHistory;
use corelog_log::recovery::loss::DAMAGE_MARKER;
use corelog_log::removal::Cause;
use corelog_log::removal::stray::StrayLog;
use corelog_log_dirs::remote_owner::OwnerFile;
use corelog_log_dirs::{restored_backup, tiered};
use corelog_metadata::store::disk_marker::{self, Verdict};
use corelog_metadata::{PartitionRegistration, recovery, store};
use corelog_remote_storage::URL_KEY;
use corelog_ring::{copy, fs};
use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};

fn unreadable(path: &Path, error: impl Display) -> String {
    format!("{} cannot be checked: {error}", path.display())
}

/// corelog has not changed a log that its user may not open, and that can be the reason to go back.
pub fn unreadable_log(log: &Log<'_>, error: &io::Error) -> Option<String> {
    (error.kind() != io::ErrorKind::PermissionDenied).then(|| unreadable(&log.path, error))
}

pub fn has_tiered_topics(node: &Node<'_>) -> bool {
    tiered::topics(&node.image).next().is_some()
}

/// Also the topics without a replica here, because a reassignment can bring one.
pub fn tiered_topics(node: &Node<'_>) -> Vec<String> {
    if !node.is_broker() || (has_plugin(node) && node.subject.key(URL_KEY).is_none()) {
        return Vec::new();
    }
    let describe = |name| {
        format!(
            "Topic {name} is tiered, and the properties give Kafka no plugin for its store. Kafka would hide its remote records, \
             and then have them deleted. Restart corelog with the keys of Aiven's plugin instead of {URL_KEY}, and install that \
             plugin in Kafka."
        )
    };
    tiered::topics(&node.image).map(|topic| describe(&topic.name)).collect()
}

/// Kafka does not ask who owns the store.
pub fn read_only_store(node: &Node<'_>) -> Vec<String> {
    if !node.is_broker() || !has_plugin(node) {
        return Vec::new();
    }
    let (mut found, mut is_read_only, mut is_restored) = (Vec::new(), recovery::is_read_only_copy(&node.image), false);
    for dir in &node.dirs {
        match OwnerFile::read(&dir.path) {
            Ok(None) => {}
            Ok(Some(owner)) => {
                is_read_only |= owner.generation == 0;
                is_restored |= owner.is_restored;
            }
            Err(error) => found.push(unreadable(&dir.path, error)),
        }
    }
    if is_read_only {
        found.push(
            "This cluster is a read-only copy, and Kafka would delete the original's objects. If the original is gone, run \
             corelog storage take-ownership."
                .into(),
        );
    } else if is_restored {
        found.push(
            "The restored logs have not been compared with the object store, so Kafka would use offsets again that the store \
             has. Run corelog until it has done that."
                .into(),
        );
    }
    found
}

pub fn hold(node: &Node<'_>) -> Vec<String> {
    Vec::from_iter((node.is_broker() && recovery::is_held(&node.image)).then(|| {
        "corelog holds the records of a recovery, and Kafka's retention would delete them. Review them with corelog \
         accept-recovery, and end the hold with --execute."
            .into()
    }))
}

pub fn unrecorded_recovery(node: &Node<'_>) -> Vec<String> {
    Vec::from_iter(fs::exists(&node.metadata_dir.join(restored_backup::FILE)).then(|| {
        "The node was restored, and its hold has not begun. Kafka's retention would delete restored records. Start corelog, and \
         run corelog accept-recovery."
            .into()
    }))
}

/// One for each log directory, since a backup links all closed segments.
pub fn linked_segments(node: &Node<'_>) -> Vec<String> {
    let linked_in = |dir: &Path| {
        let files = fs::list_dir(dir, |_| false).unwrap_or_default().into_iter().filter(|it| it.name.ends_with(".log"));
        files.map(|it| dir.join(it.name)).find(|file| copy::is_hard_linked(file))
    };
    let segments =
        node.dirs.iter().filter_map(|dir| dir.entries.iter().find_map(|it| linked_in(&dir.path.join(&it.name))));
    let describe = |segment: PathBuf| {
        format!(
            "{} is hard-linked, as by a backup, which Kafka would change. Move that backup to another file system.",
            segment.display()
        )
    };
    segments.map(describe).collect()
}

/// The node's replicas of which other brokers have a copy.
fn replicated<'a>(node: &'a Node<'_>) -> impl Iterator<Item = (Log<'a>, &'a PartitionRegistration)> {
    let replicas = node.logs(DirKind::Live).filter_map(|log| node.replica(&log.partition).map(|it| (log, it)));
    replicas.filter(|(_, partition)| partition.replicas.len() > 1)
}

/// Kafka would take such a replica for a whole one, and elect it.
pub fn damaged_logs(node: &Node<'_>) -> Vec<String> {
    let unrepaired = node.logs(DirKind::Live).filter(|log| fs::exists(&log.path.join(DAMAGE_MARKER))).map(|log| {
        format!(
            "{0} is damaged, and Kafka would serve it without the missing records. Let corelog repair it, or run corelog replica \
             --accept {0}.",
            log.partition
        )
    });
    let differing = replicated(node).filter_map(|(log, _)| match GapHistory::read(&log.path) {
        Ok(history) => history.may_differ.then(|| {
            format!(
                "{0} may differ from its other replicas, and Kafka would let it lead. Run corelog replica --rebuild {0}, or --accept.",
                log.partition
            )
        }),
        Err(error) => unreadable_log(&log, &error),
    });
    unrepaired.chain(differing).collect()
}

pub fn held_tombstones(node: &Node<'_>) -> Vec<String> {
    let held = replicated(node).filter_map(|(log, partition)| {
        let absent = partition.replicas.iter().find(|id| **id != node.id && !partition.isr.contains(id))?;
        // A stopped cluster has no ISR.
        let is_held = !partition.elr.contains(absent) && GapHistory::read(&log.path).is_ok_and(|it| it.held_bytes > 0);
        is_held.then(|| {
            format!(
                "{} keeps tombstones for broker {}, and Kafka would delete them. Let that broker catch up, or reassign its replica.",
                log.partition, absent.0
            )
        })
    });
    held.collect()
}

/// Those of format 4 have their segments where Kafka recovers them.
pub fn old_stray_logs(node: &Node<'_>) -> Vec<String> {
    let exposed =
        node.logs(DirKind::Stray).filter_map(|log| match StrayLog::at(log.path.clone(), log.partition.clone()) {
            Ok(stray) => (stray.cause != Cause::Unknown && stray.files == stray.path).then(|| {
                format!(
                    "Kafka would cut the stray log {} at its first damage. Start this corelog once.",
                    log.path.display()
                )
            }),
            Err(error) => unreadable_log(&log, &error),
        });
    exposed.collect()
}

/// Kafka would elect the last leader, and the others would cut their logs to match it.
pub fn pending_elections(node: &Node<'_>) -> Vec<String> {
    let is_pending = |it: &PartitionRegistration| {
        let is_affected = node.role.has_controller() || it.replicas.contains(&node.id);
        let has_no_candidate = it.leader == BrokerId::NONE && it.isr.is_empty() && it.elr.is_empty();
        is_affected && has_no_candidate && it.replicas.len() > 1 && !it.last_known_elr.is_empty()
    };
    let pending = node.image.topics().flat_map(|topic| {
        topic.partitions.iter().filter(|(_, it)| is_pending(it)).map(|(index, _)| {
            format!(
                "{}-{index} waits for the comparison of its logs, and Kafka could elect a shorter one. Start its brokers on corelog, \
                 or run corelog leader-election --election-type unclean.",
                topic.name
            )
        })
    });
    pending.collect()
}

pub fn recovering_voter(node: &Node<'_>) -> Vec<String> {
    let dir = node.metadata_dir.join(store::METADATA_PARTITION_DIR);
    if !node.role.has_controller() || !fs::exists(&dir.join(disk_marker::DISK_MARKER)) {
        return Vec::new();
    }
    // A running node has committed more since its log was read.
    let end = if node.is_running { Offset(i64::MAX) } else { node.metadata_end };
    Vec::from_iter(match disk_marker::check(&dir, end) {
        Ok(Verdict::Intact(_)) => None,
        Ok(Verdict::Suspect(why, _)) => Some(format!(
            "The metadata log may lack committed records, because {why}. Kafka would vote with it. Run corelog until this \
             voter has caught up."
        )),
        Ok(Verdict::Superseded) => Some(
            "Another quorum has replaced the one in this metadata log, and Kafka would run the old one. See \
             docs/operate/CONTROLLERS.md."
                .into(),
        ),
        Err(error) => Some(unreadable(&dir, error)),
    })
}
