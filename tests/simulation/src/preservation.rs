//! An acknowledged batch that is intact on any disk or in the store stays somewhere, until a user's order removes it. Stray logs,
//! future logs and journals count. No election and no damage to other batches is an excuse.

use crate::cluster::Cluster;
use crate::coverage::count;
use crate::node::Node;
use crate::replica_log::{self, Batch, LOG_DIRS, intact_batches};
use crate::tiered;
use crate::workload::{PARTITIONS, TOPIC, partition_name};
use corelog::base::{BrokerId, TopicPartition};
use corelog::log::format::checkpoint::OffsetCheckpoint;
use corelog::log::journal::is_journal_file;
use corelog::ring::fs;
use corelog::ring::sim::Machine;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// The segments of the main topic, whatever their directory's suffix, or else the journal files.
pub fn files(of_journal: bool) -> Vec<PathBuf> {
    let list =
        |dir: PathBuf| fs::read_dir(&dir).unwrap_or_default().into_iter().map(move |it| (dir.join(&it.name), it.name));
    let top = LOG_DIRS.into_iter().flat_map(|dir| list(dir.into()));
    let is_searched = |name: &str| {
        if of_journal { name.ends_with("-stray") } else { name.starts_with(TOPIC) && !name.ends_with("-delete") }
    };
    let all = top.flat_map(|(path, name)| if is_searched(&name) { list(path).collect() } else { vec![(path, name)] });
    let is_wanted = |name: &str| {
        if of_journal { is_journal_file(name) } else { name.ends_with(".log") || name.ends_with(".log.swap") }
    };
    all.filter(|(_, name)| is_wanted(name)).map(|(path, _)| path).collect()
}

/// Each batch has a random id in its records, so it needs no partition.
pub fn on_disk(machine: Machine, in_journal: bool) -> BTreeSet<Batch> {
    let read = |path: PathBuf| intact_batches(&fs::read(&path).expect("a listed file"));
    machine.with_disk(|| files(in_journal).into_iter().flat_map(read).map(|(batch, _)| batch).collect())
}

/// An offset of the main topic from a checkpoint `file`.
pub fn checkpointed(node: &Node, file: &str, partition: usize) -> i64 {
    let name = TopicPartition::new(TOPIC, partition as i32);
    let read = |dir: &Path| {
        OffsetCheckpoint::read(dir, file).ok()?.get(&name).filter(|_| fs::exists(&dir.join(name.to_string())))
    };
    node.machine.with_disk(|| LOG_DIRS.map(Path::new).into_iter().filter_map(read).min()).unwrap_or_default().0
}

/// Who had each acknowledged batch at the last check.
#[derive(Default)]
pub struct Holders(BTreeMap<(usize, Batch), Vec<BrokerId>>);

pub fn check(cluster: &Cluster) {
    let brokers = cluster.brokers();
    brokers.iter().for_each(check_moves);
    let segments = Vec::from_iter(brokers.iter().map(|node| on_disk(node.machine, false)));
    let mut journals = None;
    for partition in 0..PARTITIONS {
        let (history, Holders(known)) =
            (&cluster.history.borrow().partitions[partition], &mut *cluster.holders.borrow_mut());
        for (_, &batch) in history.committed.range(history.deleted_before..) {
            let holders_in = |disks: &[BTreeSet<Batch>]| {
                let holders = (0..brokers.len()).filter(|at| disks[*at].contains(&batch));
                Vec::from_iter(holders.map(|at| brokers[at].id))
            };
            let mut holders = holders_in(&segments);
            let is_stored = || cluster.store.as_ref().is_some_and(|store| tiered::is_stored(store, partition, batch));
            if holders.is_empty() && !is_stored() {
                holders = holders_in(
                    journals.get_or_insert_with(|| Vec::from_iter(brokers.iter().map(|it| on_disk(it.machine, true)))),
                );
                if holders.is_empty() {
                    known.remove(&(partition, batch)).inspect(|last| check_removal(cluster, partition, batch, last));
                    continue;
                }
            }
            known.insert((partition, batch), holders);
        }
    }
    for (node, present) in brokers.iter().zip(&segments) {
        node.losses.destroyed.borrow_mut().retain(|batch| !present.contains(batch));
    }
}

fn check_removal(cluster: &Cluster, partition: usize, batch: Batch, holders: &[BrokerId]) {
    let name = partition_name(partition);
    if holders.iter().any(|id| cluster.node(*id).losses.destroyed.borrow().contains(&batch)) {
        return count("last copies destroyed by a fault");
    }
    panic!("{name}: the last copy of the acknowledged {batch:?} is gone from {holders:?}");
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
