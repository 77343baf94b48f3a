//! A disaster that brings back an old state, whose retention is shorter than the present one. No object may leave the store until
//! the operator accepts the recovery, and no offset or producer id is given again (docs/recover/AFTER_A_RECOVERY.md).

use crate::cluster::Cluster;
use crate::coverage::count;
use crate::disasters::{Uploaded, retry};
use crate::node::Node;
use crate::random::{one_in, pause, pick};
use crate::restored::Client;
use crate::workload::reconfiguration::{ALL_BROKERS, TOPIC_RESOURCE};
use crate::workload::{PARTITIONS, TOPIC, partition_name};
use crate::{disks, outage, rival, tiered};
use corelog::metadata::recovery::HOLD_KEY;
use corelog::metadata::store::METADATA_PARTITION_DIR;
use corelog::remote_storage::MemoryStore;
use corelog::ring::sim::{self, Crash};
use corelog::ring::{clock, fs};
use corelog::storage::Quorum;
use corelog::storage::recover_quorum::recover_quorum;
use corelog::storage::restored_backup::RestoredBackup;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

const OLD_RETENTION_MS: &str = "3600000";
const TWO_DAYS: Duration = Duration::from_secs(48 * 3600);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rollback {
    /// All nodes get their old disks, and what `corelog restore` or `storage take-ownership` adds to them.
    Backup,
    /// All nodes get their old disks, and nobody tells them.
    Snapshot,
    /// The only controller gets its old metadata, and `storage recover-quorum`.
    Quorum,
}

impl Rollback {
    pub fn choose(cluster: &Cluster) -> Self {
        if cluster.nodes.iter().any(|node| cluster.is_only_controller(node)) {
            pick(&[Self::Backup, Self::Snapshot, Self::Quorum])
        } else {
            pick(&[Self::Backup, Self::Snapshot])
        }
    }

    pub async fn strike(self, cluster: &Cluster, uploaded: &Uploaded) {
        let (store, client) = (cluster.store.as_ref().expect("a store"), &Client::of(cluster.any_broker()));
        let configure = async |key, value| retry(async || client.set((TOPIC_RESOURCE, TOPIC), key, value).await).await;
        configure("segment.ms", "300").await;
        configure("retention.ms", OLD_RETENTION_MS).await;
        pause(1000..1500).await;
        stop(cluster, pick(&[None, Some(Crash::Kill)])).await;
        let old = Vec::from_iter(cluster.nodes.iter().map(|node| self.save(node)));
        cluster.nodes.iter().for_each(Node::start);
        configure("retention.ms", "-1").await;
        let new = write_to_store(client, store).await;
        let producer_id = retry(async || client.init_producer_id().await).await;

        tracing::info!("FAULT rollback: {self:?}");
        stop(cluster, Some(Crash::Kill)).await;
        let segments = segments_with(store, &new.first);
        sim::advance_wall_clock(TWO_DAYS);
        self.recover(cluster, &old).await;
        cluster.nodes.iter().for_each(Node::start);
        if !cluster.is_standalone() && (self == Self::Backup || one_in(3)) {
            fail_first_leader(cluster).await;
        }
        uploaded.check_continued_by(cluster.any_broker()).await;
        for (partition, last) in new.last.iter().enumerate() {
            let offset = retry(async || client.produce(partition).await).await;
            assert!(offset > *last, "{}: offset {offset} is used again after {self:?}", partition_name(partition));
        }
        let next_id = retry(async || client.init_producer_id().await).await;
        assert!(next_id > producer_id, "producer id {next_id} follows {producer_id} after {self:?}");
        pause(3000..4000).await;
        let stored = segments_with(store, &new.first);
        // An upload that the kill interrupted goes once its segment has been uploaded again.
        let deleted = segments.iter().find(|it| !stored.iter().any(|other| without_id(other) == without_id(it)));
        assert_eq!(deleted, None, "a segment is deleted during the hold after {self:?}");
        uploaded.check_still_stored(cluster);

        retry(async || client.set(ALL_BROKERS, HOLD_KEY, "").await).await;
        while !segments.is_disjoint(&segments_with(store, &new.first)) {
            pause(200..400).await;
        }
        count(match self {
            Self::Backup => "recoveries from backups",
            Self::Snapshot => "recoveries from a snapshot",
            Self::Quorum => "recoveries of a quorum",
        });
    }

    fn roots(self, node: &Node) -> BTreeSet<PathBuf> {
        match self {
            Self::Quorum => [Path::new(node.metadata_mount()).join(METADATA_PARTITION_DIR)].into(),
            _ => node.log_dirs().iter().chain([&node.metadata_mount()]).map(PathBuf::from).collect(),
        }
    }

    fn save(self, node: &Node) -> Vec<Entry> {
        let mut entries = Vec::new();
        if self != Self::Quorum || node.is_controller {
            node.machine.with_disk(|| self.roots(node).into_iter().for_each(|root| read_tree(root, &mut entries)));
        }
        entries
    }

    async fn recover(self, cluster: &Cluster, old: &[Vec<Entry>]) {
        for (node, entries) in cluster.nodes.iter().zip(old) {
            let put_back = || {
                self.roots(node).iter().try_for_each(|root| fs::remove_dir_all(root))?;
                entries.iter().try_for_each(|(path, content)| match content {
                    Some(content) => fs::write_atomic(path, content),
                    None => fs::create_dir_all(path),
                })?;
                let dir = &node.config().metadata_log_dir;
                match self {
                    Self::Backup if node.is_controller || cluster.is_standalone() => {
                        RestoredBackup { is_read_only: false }.write(dir)
                    }
                    Self::Quorum if node.is_controller => {
                        recover_quorum(node.config(), true, clock::now()).map(drop).map_err(std::io::Error::other)
                    }
                    _ => Ok(()),
                }
            };
            node.machine.with_disk(put_back).expect("a healthy disk");
            node.forget_incarnations();
        }
        let is_replaceable = |node: &&Node| !node.is_broker && node.voters == Quorum::NotInLog;
        if let Some(voter) = cluster.nodes.iter().filter(is_replaceable).nth(2).filter(|_| one_in(3)) {
            tracing::info!("FAULT controller {} has no backup", voter.id);
            disks::replace(voter, &voter.voters);
        }
        if self == Self::Backup {
            rival::take_ownership(cluster).await;
        }
    }
}

/// The leader fails before, while or just after it records the restore.
async fn fail_first_leader(cluster: &Cluster) {
    let leads = |node: &&Node| {
        node.controller_shard().and_then(|it| it.quorum()).is_some_and(|it| it.status().role == "leader")
    };
    let leader = loop {
        pause(1..2).await;
        if let Some(leader) = cluster.nodes.iter().find(leads) {
            break leader;
        }
    };
    pause(0..pick(&[2, 10, 60])).await;
    tracing::info!("FAULT the first leader, node {}, fails", leader.id);
    outage::stop(leader, Some(pick(&[Crash::Kill, Crash::PowerCut]))).await;
    pause(0..5000).await;
    leader.start();
    count("first leaders of a restored quorum that failed");
}

/// A file with its content, or a directory.
type Entry = (PathBuf, Option<Vec<u8>>);

/// Without the markers the voters cannot tell, as after a rollback of whole devices.
fn read_tree(dir: PathBuf, entries: &mut Vec<Entry>) {
    let listed = fs::read_dir(&dir).expect("a healthy disk");
    entries.push((dir.clone(), None));
    for entry in listed.into_iter().filter(|entry| entry.name != "corelog-disk-marker") {
        let path = dir.join(&entry.name);
        if entry.is_dir {
            read_tree(path, entries);
        } else {
            entries.push((path.clone(), Some(fs::read(&path).expect("a listed file"))));
        }
    }
}

async fn stop(cluster: &Cluster, crash: Option<Crash>) {
    let (controllers, brokers): (Vec<_>, Vec<_>) = cluster.nodes.iter().partition(|node| node.is_controller);
    for node in brokers.into_iter().chain(controllers) {
        outage::stop(node, crash).await;
    }
}

/// By partition, the offsets of the first and the last batch that are newer than the old state and in the store.
#[derive(Default)]
pub struct NewOffsets {
    first: Vec<i64>,
    pub last: Vec<i64>,
}

pub async fn write_to_store(client: &Client, store: &MemoryStore) -> NewOffsets {
    let mut offsets = NewOffsets::default();
    for partition in 0..PARTITIONS {
        let produce = async || retry(async || client.produce(partition).await).await;
        let first = produce().await;
        let last = loop {
            pause(300..500).await;
            produce().await;
            match tiered::stored_batches(store, partition).iter().map(|it| it.batch.offset).max() {
                Some(last) if last >= first => break last,
                _ => {}
            }
        };
        offsets.first.push(first);
        offsets.last.push(last);
    }
    offsets
}

/// The segments that have one of `offsets`, by partition.
fn segments_with(store: &MemoryStore, offsets: &[i64]) -> BTreeSet<String> {
    let of_partition = |(partition, offset): (usize, &i64)| {
        let (stored, offset) = (tiered::stored_batches(store, partition), *offset);
        stored.into_iter().filter(move |it| it.batch.offset == offset).map(|it| it.segment)
    };
    offsets.iter().enumerate().flat_map(of_partition).collect()
}

/// A segment's key up to its start offset.
fn without_id(key: &str) -> &str {
    const OFFSET_DIGITS: usize = 20;
    &key[..key.rfind('/').unwrap() + 1 + OFFSET_DIGITS]
}
