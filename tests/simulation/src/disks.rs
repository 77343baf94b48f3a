//! Disks that fill up, stall, lose files or come back empty.

use crate::bit_rot;
use crate::cluster::Cluster;
use crate::coverage::count;
use crate::node::Node;
use crate::random::{one_in, pause, pick};
use crate::replica_log::{self, MOUNTS};
use crate::workload::{TOPIC, backlog, exactly_once, table};
use corelog::log::directories::reserve::RESERVE;
use corelog::log::format::files::PARTITION_METADATA;
use corelog::ring::file::{File, OpenMode};
use corelog::ring::fs;
use corelog::ring::runtime::{Task, sleep, spawn};
use corelog::ring::sim::{self, Crash, Machine};
use corelog::storage::Quorum;
use std::io;
use std::path::Path;
use std::time::Duration;

/// What a stopped broker loses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    Disk,
    Directory,
    Segment,
    /// The segment is cut, mostly within a batch.
    EndOfSegment,
    PartitionMetadata,
    /// `partition.metadata` has garbage in it.
    TopicId,
    /// One bit of any batch.
    Bit,
    /// Each replica loses other records.
    Scattered,
}

impl Loss {
    pub fn choose() -> Self {
        use Loss::*;
        if one_in(4) {
            Disk
        } else {
            pick(&[Directory, Segment, Segment, EndOfSegment, PartitionMetadata, TopicId, Bit, Scattered, Scattered])
        }
    }
}

/// Mostly a log dir, which may also hold the metadata log.
pub fn choose_mount(node: &Node) -> &'static str {
    if one_in(8) { node.metadata_mount() } else { pick(node.log_dirs()) }
}

/// The mount has room again when this is dropped.
pub struct Full {
    machine: Machine,
    mount: &'static str,
    _other_writer: Option<Task<()>>,
}

/// Half of the time another writer takes whatever the broker frees.
pub fn fill(node: &Node, mount: &'static str, free_bytes: usize) -> Full {
    let machine = node.machine;
    node.has_had_disk_fault.set(true);
    machine.fill_mount(mount, Some(free_bytes));
    count("disks filled");
    let take_all = async move {
        loop {
            pause(100..600).await;
            // The disk may have been replaced.
            if is_limited(machine, mount) {
                machine.fill_mount(mount, Some(0));
            }
        }
    };
    Full { machine, mount, _other_writer: one_in(2).then(|| spawn(take_all)) }
}

/// Moves the log dirs of a stopped broker to disks that have only `free_bytes` left.
pub fn shrink(node: &Node, free_bytes: usize) {
    node.has_had_disk_fault.set(true);
    for mount in node.log_dirs() {
        // The broker sizes its reserve by the disk.
        node.machine.with_disk(|| fs::remove_file(&Path::new(mount).join(RESERVE))).expect("a healthy disk");
        node.machine.shrink_mount(mount, free_bytes);
    }
}

/// Whether the mount was filled, and has not got room again.
pub fn is_limited(machine: Machine, mount: &str) -> bool {
    machine.with_disk(|| fs::free_and_total_bytes(Path::new(mount))).is_ok_and(|(free, total)| free < total)
}

impl Drop for Full {
    fn drop(&mut self) {
        self.machine.fill_mount(self.mount, None);
    }
}

pub fn stall(node: &Node, mount: &str, duration: Duration) {
    node.has_had_disk_fault.set(true);
    node.machine.stall_mount(mount, duration);
}

pub async fn fail_until_power_cut(node: &Node, duration: Duration) {
    let mount = choose_mount(node);
    node.has_had_disk_fault.set(true);
    node.has_had_disk_error.set(true);
    node.may_exit(true);
    node.machine.fail_mount(mount, true);
    count("disks failed");
    sleep(duration).await;
    node.machine.crash(Crash::PowerCut);
    node.machine.fail_mount(mount, false);
    node.may_exit(false);
}

/// Gives a stopped node new disks, and formats them.
pub fn replace(node: &Node, quorum: &Quorum) {
    replace_mounts(node, &MOUNTS, quorum);
}

pub fn replace_mounts(node: &Node, mounts: &[&str], quorum: &Quorum) {
    empty_mounts(node, mounts);
    node.format(quorum);
}

/// Gives a stopped node new disks that are not formatted.
pub fn empty(node: &Node) {
    empty_mounts(node, &MOUNTS);
}

fn empty_mounts(node: &Node, mounts: &[&str]) {
    node.losses.record(node.machine, || {
        for mount in mounts {
            node.machine.fill_mount(mount, None);
            node.machine.with_disk(|| fs::remove_dir_all(Path::new(mount))).expect("a healthy disk");
        }
    });
    node.forget_incarnations();
}

/// Only one broker of a seed loses files: with two, a partition could be left without a replica that may lead.
pub fn lose(cluster: &Cluster, node: &Node, loss: Loss) {
    if loss == Loss::Scattered {
        return bit_rot::scatter(cluster);
    }
    if cluster.is_standalone() || !node.is_broker || cluster.has_lost_files.replace(true) {
        return;
    }
    let holds_voter = node.is_controller && node.log_dirs().contains(&node.metadata_mount());
    if loss != Loss::Disk {
        return damage(node, loss);
    }
    if holds_voter && (cluster.is_only_controller(node) || cluster.has_emptied_voter.replace(true)) {
        return damage(node, Loss::Directory);
    }
    tracing::info!("FAULT the log dirs of broker {} are emptied", node.id);
    count("broker disks emptied");
    replace_mounts(node, node.log_dirs(), &node.voters);
}

fn damage(node: &Node, loss: Loss) {
    let mut names = Vec::from_iter(replica_log::directories(node.machine).into_iter().map(|(name, _)| name));
    // Only the main topic is read from every replica, which finds the damage.
    names.retain(|name| !name.starts_with(backlog::TOPIC) && !name.starts_with(exactly_once::TOPIC));
    if matches!(loss, Loss::Segment | Loss::EndOfSegment)
        && names.iter().any(|it| it == table::PARTITION_NAME)
        && one_in(2)
    {
        names.retain(|name| name == table::PARTITION_NAME);
    } else if loss == Loss::Bit || !one_in(4) {
        names.retain(|name| name.starts_with(TOPIC));
    }
    if names.is_empty() {
        return;
    }
    let name = &names[sim::random(names.len() as u64) as usize];
    node.has_had_disk_fault.set(true);
    node.losses.record_damage(node.machine, name, || {
        node.machine.with_disk(|| damage_log(name, loss)).expect("a healthy disk")
    });
    count("logs damaged");
}

fn damage_log(name: &str, loss: Loss) -> io::Result<()> {
    let segments = replica_log::segments(name);
    let Some((_, segment)) = segments.get(sim::random(segments.len() as u64) as usize) else { return Ok(()) };
    let dir = segment.parent().expect("the log's directory");
    tracing::info!("FAULT {name} loses {loss:?}, at {} of {} segments", segment.display(), segments.len());
    let overwrite = |path: &Path, change: &dyn Fn(&File) -> io::Result<()>| {
        let Ok(file) = File::open(path, OpenMode::ReadWrite) else { return Ok(()) };
        change(&file).and_then(|()| file.sync_data())
    };
    match loss {
        Loss::Disk | Loss::Directory => fs::remove_dir_all(dir)?,
        Loss::Bit | Loss::Scattered => {
            let batches = replica_log::intact_batches(&fs::read(segment)?);
            batches
                .get(sim::random(batches.len() as u64) as usize)
                .map_or(Ok(()), |(_, place)| bit_rot::flip(segment, place))?;
        }
        Loss::Segment => fs::remove_file(segment)?,
        Loss::EndOfSegment => overwrite(segment, &|file| file.set_len(sim::random(file.len()?)))?,
        Loss::PartitionMetadata => fs::remove_file(&dir.join(PARTITION_METADATA))?,
        Loss::TopicId => {
            overwrite(&dir.join(PARTITION_METADATA), &|file| file.write_at(&vec![b'?'; file.len()? as usize], 0))?
        }
    }
    fs::sync_dir(dir.parent().expect("the log dir"))
}
