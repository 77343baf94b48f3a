//! Flipped bits and holes in the main topic, on several replicas and in journals.

use crate::cluster::Cluster;
use crate::coverage::count;
use crate::node::Node;
use crate::preservation::{self, checkpointed};
use crate::random::{one_in, pick, sample};
use crate::replica_log::{self, intact_batches};
use crate::workload::{PARTITIONS, TOPIC, partition_name};
use corelog::log::format::checkpoint::RECOVERY_POINTS;
use corelog::record::BatchHeader;
use corelog::ring::file::{File, OpenMode};
use corelog::ring::{fs, sim};
use std::io;
use std::ops::Range;
use std::path::Path;

/// In a batch: the length, and what follows the leader epoch. No checksum covers the rest.
const LENGTH: Range<usize> = 8..12;
const CHECKED_FROM: usize = 16;
const JOURNAL_BLOCK_BYTES: usize = 4096;

/// Flips one bit of the batch at `place`.
pub fn flip(path: &Path, place: &Range<usize>) -> io::Result<()> {
    let within = if one_in(8) { LENGTH } else { CHECKED_FROM..place.len() };
    let (position, mut byte) = ((place.start + within.start) as u64 + sim::random(within.len() as u64), [0]);
    tracing::info!("FAULT a bit flips in {} at {position}, in the batch at {place:?}", path.display());
    let file = File::open(path, OpenMode::ReadWrite)?;
    file.read_at(&mut byte, position)?;
    file.write_at(&[byte[0] ^ (1 << sim::random(8))], position)?;
    count("bits flipped");
    file.sync_data()
}

/// Each in-sync replica of a partition loses other flushed records, so together they still have all. A broker that runs only gets
/// flipped bits.
pub fn scatter(cluster: &Cluster) {
    let partition = sim::random(PARTITIONS as u64) as usize;
    let (name, state) = (partition_name(partition), cluster.metadata().partition(TOPIC, partition).cloned());
    let Some(state) = state.filter(|it| !it.is_reassigning() && cluster.is_durable(TOPIC, partition)) else { return };
    let replicas = Vec::from_iter(state.replicas.iter().map(|id| cluster.node(*id)));
    let committed = cluster.history.borrow().partitions[partition].last().map_or(0, |batch| batch.end_offset);
    let flushed = replicas.iter().map(|node| checkpointed(node, RECOVERY_POINTS, partition)).fold(committed, i64::min);
    if flushed == 0 || cluster.has_lost_files.replace(true) {
        return;
    }
    for node in &replicas {
        let segments = node.machine.with_disk(|| replica_log::segments(&name));
        let closed =
            Vec::from_iter(segments.windows(2).filter(|two| two[1].0 <= flushed).map(|two| two[0].1.as_path()));
        if !closed.is_empty() {
            damage_segment(node, &name, pick(&closed), &replicas);
        }
    }
}

fn damage_segment(node: &Node, name: &str, path: &Path, replicas: &[&Node]) {
    let batches = intact_batches(&node.machine.with_disk(|| fs::read(path)).expect("a listed file"));
    let (at, flips) = (pick(&[0, sim::random(batches.len() as u64) as usize]), node.machine.is_running() || one_in(3));
    let Some((_, place)) = batches.get(at) else { return };
    let lost = Vec::from_iter(batches[at..if flips { at + 1 } else { batches.len() }].iter().map(|(batch, _)| *batch));
    let others = || replicas.iter().filter(|other| other.id != node.id);
    // A producer's retry in another leader epoch has the same bytes, but is no copy: its replica will truncate it.
    let elsewhere = Vec::from_iter(others().flat_map(|other| replica_log::read(other.machine, name)));
    let stored = node.machine.with_disk(|| replica_log::read_segment(path));
    if !stored.iter().filter(|(batch, _)| lost.contains(batch)).all(|batch| elsewhere.contains(batch)) {
        return;
    }
    tracing::info!("FAULT broker {} loses {lost:?} of {name}", node.id);
    count(if others().any(|it| it.losses.was_damaged(name)) { "further replicas damaged" } else { "logs damaged" });
    let damage = || match at {
        _ if flips => flip(path, place),
        0 => fs::remove_file(path).and_then(|()| fs::sync_dir(path.parent().expect("a directory"))),
        _ => File::open(path, OpenMode::ReadWrite)
            .and_then(|file| file.set_len((place.start + pick(&[0, 30])) as u64).and(file.sync_data())),
    };
    node.has_had_disk_fault.set(true);
    node.losses.record_holes(node.machine, name, || node.machine.with_disk(damage).expect("a healthy disk"));
}

/// After a power cut: damages a batch in a commit that a later one follows.
pub fn flip_in_journal(cluster: &Cluster, node: &Node) {
    let partition = sim::random(PARTITIONS as u64) as usize;
    let mut candidates = Vec::new();
    for path in node.machine.with_disk(|| preservation::files(true)) {
        let bytes = node.machine.with_disk(|| fs::read(&path)).expect("a listed file");
        let (history, found) =
            (&cluster.history.borrow().partitions[partition], intact_batches(&bytes[..before_last_commits(&bytes)]));
        let committed = found.into_iter().filter(|(batch, _)| history.committed.get(&batch.offset) == Some(batch));
        // A transaction's markers in two partitions can be equal, so one does not tell its partition.
        let is_data = |place: &Range<usize>| BatchHeader::of(&bytes[place.clone()]).is_some_and(|it| !it.is_control());
        candidates.extend(committed.map(|(_, place)| place).filter(is_data).map(|place| (path.clone(), place)));
    }
    if candidates.is_empty() || cluster.has_lost_files.replace(true) {
        return;
    }
    let (path, place) = sample(candidates, 1).remove(0);
    tracing::info!("FAULT the journal loses a batch of {}", partition_name(partition));
    node.has_had_disk_fault.set(true);
    node.losses.record_damage(node.machine, &partition_name(partition), || {
        node.machine.with_disk(|| flip(&path, &place)).expect("a healthy disk")
    });
    count("journals damaged");
}

/// Where the last two commits of a journal file begin, of which the second may be torn.
fn before_last_commits(bytes: &[u8]) -> usize {
    let (mut starts, mut at, mut last) = (Vec::new(), 0, None);
    while let Some(header) =
        bytes.get(at..at + 24).filter(|header| header.starts_with(b"CLJN") && Some(&header[12..20]) > last)
    {
        starts.push(at);
        at += (u32::from_be_bytes(header[20..].try_into().expect("a length")) as usize)
            .next_multiple_of(JOURNAL_BLOCK_BYTES);
        last = Some(&header[12..20]);
    }
    starts.into_iter().nth_back(1).unwrap_or(0)
}
