//! An acknowledged record that is intact on any disk or in the store stays somewhere, until a user's order or the topic's policy
//! removes it. Stray logs, future logs and journals count. No damage to other records is an excuse, and an unclean
//! election only on a full disk, if the topic allows it.

use crate::cluster::Cluster;
use crate::coverage::count;
use crate::model::records_of;
use crate::node::Node;
use crate::replica_log::{self, Batch, LOG_DIRS, intact_batches};
use crate::tiered;
use crate::workload::{TOPIC, backlog, exactly_once, keyed, offsets, table};
use corelog::base::{BrokerId, TopicPartition};
use corelog::log::format::checkpoint::OffsetCheckpoint;
use corelog::log::journal::is_journal_file;
use corelog::log::removal::removed_bytes;
use corelog::record::BatchView;
use corelog::ring::fs;
use corelog::ring::sim::Machine;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

const OFFSETS_TOPIC: &str = "__consumer_offsets";
const TOPICS: [&str; 5] = [TOPIC, backlog::TOPIC, table::TOPIC, exactly_once::TOPIC, OFFSETS_TOPIC];

/// What must be preserved. Each has a random id in its bytes, so it needs no partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Item {
    Batch(Batch),
    /// A record of a model. Compaction may rewrite its batch.
    Record(u64),
    /// The offset commit of the group with this number.
    Commit(u64),
}

/// The segments of [`TOPICS`], whatever their directory's suffix, or else the journal files.
pub fn files(of_journal: bool) -> Vec<PathBuf> {
    let is_searched = |name: &str| match of_journal {
        true => name.ends_with("-stray") || name.contains("journal"),
        false => TOPICS.iter().any(|topic| name.starts_with(topic)) && !name.ends_with("-delete"),
    };
    let is_wanted = |name: &str| {
        if of_journal { is_journal_file(name) } else { name.ends_with(".log") || name.ends_with(".log.swap") }
    };
    let (mut dirs, mut found) = (Vec::from(LOG_DIRS.map(PathBuf::from)), Vec::new());
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(&dir).unwrap_or_default() {
            if entry.is_dir && is_searched(&entry.name) {
                dirs.push(dir.join(entry.name));
            } else if !entry.is_dir && is_wanted(&entry.name) {
                found.push(dir.join(entry.name));
            }
        }
    }
    found
}

pub fn has_stray_files(node: &Node, of_journal: bool) -> bool {
    node.machine.with_disk(|| files(of_journal)).iter().any(|path| path.to_string_lossy().contains("-stray/"))
}

pub fn on_disk(machine: Machine, in_journal: bool) -> BTreeSet<Item> {
    let mut items = Vec::new();
    for path in machine.with_disk(|| files(in_journal)) {
        let bytes = machine.with_disk(|| fs::read(&path)).expect("a listed file");
        let may_have_commits = in_journal || path.to_string_lossy().contains(OFFSETS_TOPIC);
        for (batch, place) in intact_batches(&bytes) {
            let view = BatchView::parse(&bytes[place]).expect("an intact batch");
            items.push(Item::Batch(batch));
            items.extend(records_of(&view).iter().map(|record| Item::Record(record.id)));
            if may_have_commits {
                let keys = view.records().map_while(Result::ok).filter_map(|record| record.value.and(record.key));
                items.extend(keys.filter_map(offsets::group_number).map(Item::Commit));
            }
        }
    }
    items.into_iter().collect()
}

/// An offset of the main topic from a checkpoint `file`.
pub fn checkpointed(node: &Node, file: &str, partition: usize) -> i64 {
    let name = TopicPartition::new(TOPIC, partition as i32);
    let read = |dir: &Path| {
        OffsetCheckpoint::read(dir, file).ok()?.get(&name).filter(|_| fs::exists(&dir.join(name.to_string())))
    };
    node.machine.with_disk(|| LOG_DIRS.map(Path::new).into_iter().filter_map(read).min()).unwrap_or_default().0
}

/// Who had each item at the last check.
#[derive(Default)]
pub struct Holders {
    known: BTreeMap<Item, Vec<BrokerId>>,
    /// Of stray logs that have made room on a full disk, after an unclean election that their topic allows.
    given_up_bytes: u64,
}

/// What the clients were promised and nothing may remove yet, with its topic and partition.
fn promised(cluster: &Cluster) -> Vec<(&'static str, usize, Item)> {
    let (history, mut items) = (cluster.history.borrow(), Vec::new());
    for (partition, history) in history.partitions.iter().enumerate() {
        let batches = history.committed.values().chain(&history.excused);
        let kept = batches.filter(|batch| batch.offset >= history.deleted_before);
        items.extend(kept.map(|batch| (TOPIC, partition, Item::Batch(*batch))));
    }
    // The store is searched only for batches. A drill with tiered storage reads its records instead.
    for (topic, model) in history.models.iter().filter(|(topic, _)| **topic != TOPIC || cluster.store.is_none()) {
        // A transaction whose commit was lost is aborted, and the cleaner removes its records.
        let has_all_commits = keyed::is_durable(cluster, topic);
        let kept = model.preserved().filter(|write| has_all_commits || !write.is_transactional);
        items.extend(kept.map(|write| (*topic, 0, Item::Record(write.id))));
    }
    items.extend(history.backlog.preserved().map(|(partition, batch)| (backlog::TOPIC, partition, Item::Batch(batch))));
    let groups = history.offsets.keys().filter_map(|group| offsets::group_number(group.as_bytes()));
    items.extend(groups.map(|number| (OFFSETS_TOPIC, 0, Item::Commit(number))));
    items
}

pub fn check(cluster: &Cluster) {
    let brokers = cluster.brokers();
    brokers.iter().for_each(check_moves);
    let read_all = |in_journal| Vec::from_iter(brokers.iter().map(|node| on_disk(node.machine, in_journal)));
    let (segments, mut journals) = (read_all(false), None);
    let Holders { known, given_up_bytes } = &mut *cluster.holders.borrow_mut();
    let given_up = removed_bytes().find_map(|(reason, bytes)| (reason == "unclean_election").then_some(bytes));
    let has_made_room = given_up.is_some_and(|bytes| std::mem::replace(given_up_bytes, bytes) < bytes);
    for (topic, partition, item) in promised(cluster) {
        let holders_in = |disks: &[BTreeSet<Item>]| {
            Vec::from_iter(brokers.iter().zip(disks).filter(|(_, disk)| disk.contains(&item)).map(|(node, _)| node.id))
        };
        let is_stored = || match (&cluster.store, item) {
            (Some(store), Item::Batch(batch)) => tiered::is_stored(store, partition, batch),
            _ => false,
        };
        let mut holders = holders_in(&segments);
        if holders.is_empty() && !is_stored() {
            holders = holders_in(journals.get_or_insert_with(|| read_all(true)));
            if holders.is_empty() {
                let Some(last) = known.remove(&item) else { continue };
                let is_destroyed = last.iter().any(|id| cluster.node(*id).losses.destroyed.borrow().contains(&item));
                // Apache Kafka deletes these at the truncation.
                if has_made_room && cluster.features.unclean_elections && !cluster.is_durable(topic, partition) {
                    continue;
                }
                assert!(is_destroyed, "{topic}-{partition}: the last copy of the acknowledged {item:?} left {last:?}");
                count("last copies destroyed by a fault");
                continue;
            }
        }
        known.insert(item, holders);
    }
    for (node, present) in brokers.iter().zip(&segments) {
        node.losses.destroyed.borrow_mut().retain(|item| !present.contains(item));
    }
}

/// A second directory has a partition's name only when it is complete.
fn check_moves(node: &Node) {
    if node.log_dirs().len() < 2 || node.has_had_loss() || node.has_had_disk_fault.get() {
        return;
    }
    for twins in replica_log::directories(node.machine).windows(2).filter(|two| two[0] == two[1]) {
        let last = |dir| {
            replica_log::segments_in(&Path::new(dir).join(&twins[0].0))
                .iter()
                .flat_map(|(_, it)| replica_log::read_segment(it))
                .last()
        };
        let [first, second] = node.machine.with_disk(|| LOG_DIRS.map(last));
        assert_eq!(first, second, "broker {}: an unfinished copy is named {}", node.id, twins[0].0);
    }
}
