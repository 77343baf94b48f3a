//! Opening the logs of the partitions this core gained.

use super::{Shard, repair};
use crate::partition::Partition;
use corelog_base::{TopicIdPartition, TopicPartition};
use corelog_cluster::replication::ReplicaFault;
use corelog_config::TopicConfig;
use corelog_log::Log;
use corelog_log::dir::LogDir;
use corelog_log::dirs::{LogDirs, Wanted};
use corelog_log_dirs::member::{TIERED_CAUSE, is_tiered};
use corelog_metadata::{MetadataDelta, MetadataImage, PartitionRegistration};
use corelog_ring::{errno, runtime};
use std::rc::Rc;
use std::sync::Arc;

/// A partition of which this node has a replica.
pub(super) type Gained = (TopicIdPartition, TopicPartition, Arc<PartitionRegistration>);

impl Shard {
    /// Every log of this node that `image` knows, whichever core will own it: what a start opens.
    pub fn wanted_logs(&self, image: &MetadataImage) -> Vec<Wanted> {
        let node = self.shared.identity.node_id;
        // Logs are opened before this core takes the image.
        self.settle(image);
        let all = MetadataDelta::all_of(image);
        let is_wanted = |(_, name, r): &Gained| r.replicas.contains(&node) && !is_tiered(image, &name.topic);
        let here = all.changed_partitions(image).filter(is_wanted).collect();
        self.with_settings(image, here).into_iter().map(|(gained, settings)| self.wanted(&gained, &settings)).collect()
    }

    /// Opens logs side by side on the blocking pool, those that are not open already.
    pub(super) async fn open(self: &Rc<Self>, image: &MetadataImage, gained: Vec<Gained>) {
        let mut opening = Vec::new();
        for (gained, settings) in self.with_settings(image, gained) {
            if self.shared.log_dirs.is_missing(&gained.0) {
                // The start told how many there are.
                self.offline.borrow_mut().insert(gained.0);
                continue;
            }
            if is_tiered(image, &gained.1.topic) {
                // The log was not recovered, so this process cannot vouch for it.
                let unrecovered = self.shared.log_dirs.of_partition(&gained.1).filter(|dir| !dir.was_clean());
                unrecovered.into_iter().for_each(LogDir::leave_unclean);
                repair::set_fault(self, gained.0, &gained.1, ReplicaFault::Tiered, TIERED_CAUSE);
                self.offline.borrow_mut().insert(gained.0);
                continue;
            }
            if let Some(log) = self.shared.log_dirs.take_opened(&gained.0) {
                self.insert(gained, &settings, log);
                continue;
            }
            let wanted = self.wanted(&gained, &settings);
            let (dirs, now) = (self.shared.log_dirs.clone(), self.now());
            let had_fault = self.shared.replica_faults.get(&gained.0).is_some();
            let open = if had_fault { LogDirs::reopen } else { LogDirs::open_or_create };
            let open = runtime::blocking(move || open(&dirs, &wanted, now));
            opening.push((gained, settings, open));
        }
        for (gained, settings, open) in opening {
            match open.await {
                Ok(log) => self.insert(gained, &settings, log),
                Err(e) => open_failed(self, gained.0, &gained.1, &e),
            }
        }
    }

    /// Opens what found no space before, now that there is some. True when nothing is left.
    pub(super) async fn reopen(self: Rc<Self>) -> bool {
        let waiting = self.maintenance.full_disks.take_waiting();
        if waiting.is_empty() {
            return true;
        }
        let (image, node) = (self.image(), self.shared.identity.node_id);
        let all = MetadataDelta::all_of(&image);
        let here = |(id, _, r): &Gained| waiting.contains(id) && r.replicas.contains(&node);
        let gained = all.changed_partitions(&image).filter(here).collect();
        self.open(&image, gained).await;
        for id in waiting {
            // Newer metadata may have come while the log was opened.
            if let Some((partition, registration)) = self.partition(&id).zip(self.image().partition(&id)) {
                self.replication.apply_registration(&self, &partition, registration.clone());
                self.replication.fetchers.assign(&self, id);
            }
        }
        self.coordinators.follow_leadership(&self);
        !self.maintenance.full_disks.has_waiting()
    }

    /// With each the settings of its topic, resolved once per topic: the partitions of one stand together.
    fn with_settings(&self, image: &MetadataImage, gained: Vec<Gained>) -> Vec<(Gained, Rc<TopicConfig>)> {
        let mut last: Option<(TopicIdPartition, Rc<TopicConfig>)> = None;
        let with = |gained: Gained| {
            let known = last.as_ref().filter(|(id, _)| id.topic_id == gained.0.topic_id).map(|(_, s)| s.clone());
            let settings = known.unwrap_or_else(|| Rc::new(self.topic_config(image, &gained.1.topic)));
            last = Some((gained.0, settings.clone()));
            (gained, settings)
        };
        gained.into_iter().map(with).collect()
    }

    fn wanted(&self, (id, name, registration): &Gained, settings: &TopicConfig) -> Wanted {
        let directory = registration.directory_of(self.shared.identity.node_id);
        Wanted { id: *id, name: name.clone(), directory, config: self.log_config(settings) }
    }

    fn insert(&self, (id, name, registration): Gained, settings: &TopicConfig, log: Log) {
        let partition = Rc::new(Partition::new(id, name, log, settings.min_insync_replicas));
        let dir = self.shared.log_dirs.of_partition(&partition.name);
        if let Some(dir) = dir {
            // The log may be shorter than at its last compaction, and what it appends next is not compacted.
            dir.limit_cleaned(&partition.name, partition.with_log(|log| log.active_base()));
        }
        if self.is_member() {
            partition.restore_high_watermark(
                dir.map(|dir| dir.checkpoint(&partition.name).high_watermark).unwrap_or_default(),
            );
        }
        self.replication.apply_registration(self, &partition, registration);
        self.offline.borrow_mut().remove(&id);
        self.partitions.borrow_mut().insert(id, partition.clone());
        self.maintenance.full_disks.forget(&id);
        repair::note_opened(self, &partition);
    }
}

fn open_failed(shard: &Rc<Shard>, id: TopicIdPartition, name: &TopicPartition, error: &std::io::Error) {
    let dir = shard.shared.log_dirs.of_partition(name);
    let full_dir = dir.filter(|_| errno::is_disk_full(error));
    if shard.is_member() {
        repair::note_unopened(shard, id, name, error);
    } else if full_dir.is_some() {
        tracing::warn!(topic = %name.topic, partition = %name, %error, "cannot open the log until the disk has free space");
    } else {
        tracing::error!(
            topic = %name.topic, partition = %name, %error,
            "the log cannot be opened; the partition is offline on this broker"
        );
        // Nobody checked its files: a clean stop of the others must not vouch for them.
        dir.into_iter().for_each(LogDir::leave_unclean);
    }
    if let Some(dir) = full_dir {
        shard.maintenance.full_disks.wait_for_space(shard, id, dir);
    }
    shard.offline.borrow_mut().insert(id);
}
