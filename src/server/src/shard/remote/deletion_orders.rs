//! The evidence that all remote segments of a topic may go: this broker has applied the topic's deletion or the end of its tiered
//! storage, or an operator has said so. That the metadata lacks a topic is no evidence, because it may have been restored
//! from an older copy.

use super::working_dirs;
use crate::shard::Shard;
use crate::shard::hung_disks::unless_hung;
use corelog_base::{Offset, Uuid};
use corelog_cluster::peer::before;
use corelog_log::directories::dir::LogDir;
use corelog_log::removal::disk;
use corelog_log_dirs::tiered::{deletion_order_path, is_tiered, read_deletion_orders, write_deletion_orders};
use corelog_metadata::{MetadataDelta, MetadataImage, ResourceType, recovery};
use corelog_ring::runtime::Disk;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// An order outlasts its topic's segments by so many scans, for the uploads that were under way.
const IDLE_SCANS_MAX: u32 = 20;

/// A metadata change waits for the write.
const WRITE_WAIT_MAX: Duration = Duration::from_secs(2);

/// On the first core.
#[derive(Default)]
pub struct DeletionOrders {
    /// By topic id: the scans in a row that found nothing to delete.
    idle_scans: RefCell<BTreeMap<Uuid, u32>>,
    /// No log directory has taken their files yet.
    unsaved: RefCell<Vec<Uuid>>,
    is_loaded: Cell<bool>,
    /// Those that an earlier process left. They may be from the history that a recovery has replaced.
    inherited: RefCell<BTreeSet<Uuid>>,
    /// The metadata offset of the newest order. Until this core has that image, scans still see the topic in use.
    ordered_at: Cell<Offset>,
}

impl DeletionOrders {
    pub(super) fn contains(&self, topic_id: &Uuid) -> bool {
        self.idle_scans.borrow().contains_key(topic_id)
    }

    pub(super) fn is_held(&self, shard: &Shard, topic_id: &Uuid) -> bool {
        self.inherited.borrow().contains(topic_id) && shard.with_image(recovery::is_held)
    }

    /// To be called before the cores take `image`.
    pub async fn record(&self, shard: &Shard, image: &MetadataImage, delta: &MetadataDelta) {
        let Some(logs) = shard.shared.remote_logs.get().filter(|it| !it.ownership.is_owned_elsewhere()) else { return };
        let before = shard.image();
        let has_segments = |id: Uuid| logs.index().partitions_of(id).next().is_some();
        let deleted = delta.deleted.iter().filter(|topic| is_tiered(&before, &topic.name) || has_segments(topic.id));
        let disabled = delta
            .changed_configs()
            .filter(|(kind, name)| *kind == ResourceType::Topic && is_tiered(&before, name) && !is_tiered(image, name))
            .filter_map(|(_, name)| before.topic_by_name(name));
        for topic in deleted.chain(disabled) {
            self.idle_scans.borrow_mut().insert(topic.id, 0);
            self.inherited.borrow_mut().remove(&topic.id);
            self.unsaved.borrow_mut().push(topic.id);
            self.ordered_at.set(image.offset());
        }
        self.save(shard).await;
    }

    async fn save(&self, shard: &Shard) {
        let ids = self.unsaved.take();
        if ids.is_empty() {
            return;
        }
        let last_start = shard.now().mono.plus(2 * WRITE_WAIT_MAX);
        for dir in working_dirs(shard).take_while(|_| shard.now().mono < last_start) {
            let (path, ids) = (dir.path().to_owned(), ids.clone());
            let write = Disk::of(&path).run_open(move || write_deletion_orders(&path, &ids));
            if let Some(Ok(())) = before(shard.now().mono.plus(WRITE_WAIT_MAX), write).await {
                return;
            }
        }
        self.unsaved.borrow_mut().extend(ids.into_iter().filter(|id| self.contains(id)));
    }

    /// Reads the orders' files. Until that has ended once, `contains` lacks the orders of earlier processes.
    pub(super) async fn load(&self, dirs: impl Iterator<Item = &LogDir>) {
        let is_first = !self.is_loaded.get();
        for dir in dirs {
            let path = dir.path().to_owned();
            let read = Disk::of(&path).run(move || read_deletion_orders(&path).unwrap_or_default());
            for id in unless_hung(dir.health(), read).await.unwrap_or_default() {
                self.inherited.borrow_mut().extend((is_first && !self.contains(&id)).then_some(id));
                self.idle_scans.borrow_mut().entry(id).or_default();
            }
        }
        self.is_loaded.set(true);
    }

    /// Once per scan. `unused` are the topics that have segments, and are unknown or not tiered. Orders expire only while that
    /// list `is_complete`. The order of a topic that is tiered again ends at once.
    pub(super) async fn refresh(&self, shard: &Shard, unused: &BTreeSet<Uuid>, is_complete: bool) {
        let is_complete = is_complete && shard.borrow_image().offset() >= self.ordered_at.get();
        self.save(shard).await;
        if !self.is_loaded.get() || unused.iter().any(|id| !self.contains(id)) {
            self.load(working_dirs(shard)).await;
        }
        let (mut expired, image) = (Vec::new(), shard.image());
        let is_withdrawn = |id: &Uuid| {
            image.offset() >= self.ordered_at.get()
                && image.topic_by_id(id).is_some_and(|it| is_tiered(&image, &it.name))
        };
        self.idle_scans.borrow_mut().retain(|id, scans| {
            *scans = if is_complete && !unused.contains(id) { *scans + 1 } else { 0 };
            let has_ended = *scans == IDLE_SCANS_MAX || is_withdrawn(id);
            if has_ended {
                self.inherited.borrow_mut().remove(id);
                expired.push(*id);
            }
            !has_ended
        });
        for dir in working_dirs(shard).filter(|_| !expired.is_empty()) {
            let paths = Vec::from_iter(expired.iter().map(|id| deletion_order_path(dir.path(), *id)));
            // A file that stays expires again after the next start.
            let delete = move || paths.iter().for_each(|path| _ = disk::delete_auxiliary(path));
            unless_hung(dir.health(), Disk::of(dir.path()).run(delete)).await;
        }
    }
}
