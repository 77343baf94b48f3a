//! The beginning of partitions' progress: the group notes which partitions it wants begun, the share coordinator begins
//! them, the group notes that it did (`GroupMetadataManager.maybeCreateInitializeShareGroupStateRequest`).

use super::Partitions;
use super::heartbeat::Beat;
use super::state::{Checked, Entry, add, take};
use crate::group::request::{Answer, Request};
use crate::group::{Groups, Step};
use corelog_base::{Instant, Uuid};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// `group.share.initialize.retry.interval.ms`: after so long what was asked for is asked for again.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// Partitions the share coordinator is to begin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Initialize {
    /// The group.
    pub group: Arc<str>,
    /// The state epoch.
    pub epoch: i32,
    /// Which, and where: -1 as the group's configuration says.
    pub partitions: Vec<(Uuid, i32, i64)>,
}

impl Groups {
    /// What of the subscribed topics has not begun; it is noted as beginning.
    pub(super) fn share_initialize(&mut self, group: &Arc<str>, beat: &mut Beat) -> Option<Initialize> {
        if beat.now.mono < beat.checked.initialize_at {
            return None;
        }
        let mut retry_at = Instant(u64::MAX);
        let share = self.shares.get_mut(group)?;
        let mut progress = beat.next.progress.clone();
        let mut partitions = Vec::new();
        for name in beat.next.subscribed() {
            let Some(topic) = self.image.topic_by_name(name) else { continue };
            let asked = share.asked_at.get(&topic.id);
            let recent = asked.is_some_and(|at| beat.now.mono.since(*at) < RETRY_INTERVAL);
            if let Some(at) = asked.filter(|_| recent) {
                retry_at = retry_at.min(at.plus(RETRY_INTERVAL));
            }
            let is_in = |topics: &std::collections::BTreeMap<Uuid, super::state::Named>, partition: i32| {
                topics.get(&topic.id).is_some_and(|named| named.partitions.contains(&partition))
            };
            let missing: Vec<i32> = (0..topic.partition_count())
                .filter(|partition| {
                    !is_in(&progress.initialized, *partition) && !(recent && is_in(&progress.initializing, *partition))
                })
                .collect();
            if missing.is_empty() {
                continue;
            }
            share.asked_at.insert(topic.id, beat.now.mono);
            // A partition that is added to a topic in use starts at 0, or `latest` would skip its first records.
            let start = |partition| {
                let is_added = progress.initialized.contains_key(&topic.id)
                    || progress.initializing.get(&topic.id).is_some_and(|named| !named.partitions.contains(partition));
                if is_added { 0 } else { -1 }
            };
            partitions.extend(missing.iter().map(|partition| (topic.id, *partition, start(partition))));
            add(&mut progress.initializing, topic.id, &topic.name, missing);
            progress.deleting.remove(&topic.id);
        }
        if partitions.is_empty() {
            beat.checked.initialize_at = retry_at;
            return None;
        }
        if progress != beat.next.progress {
            beat.take(Entry::Progress(Some(progress)));
        }
        Some(Initialize { group: group.clone(), epoch: beat.next.epoch, partitions })
    }

    /// The share coordinator has begun these partitions; or it has not, and they are asked for again.
    pub(in crate::group) fn share_initialized(
        &mut self,
        group: &Arc<str>,
        begun: &[(Uuid, i32)],
        done: bool,
        step: &mut Step,
    ) {
        let answer = Answer::ShareDone(Ok(()));
        let Some(share) = self.shares.get_mut(group) else { return step.answer(answer) };
        share.checked = Checked::default();
        let mut partitions = Partitions::new();
        for (topic, partition) in begun {
            partitions.entry(*topic).or_default().insert(*partition);
        }
        let mut progress = share.tail.progress.clone();
        for (topic, partitions) in &partitions {
            share.asked_at.remove(topic);
            let name = progress.initializing.get(topic).map(|named| named.name.clone());
            let Some(name) = name.or_else(|| self.image.topic_by_id(topic).map(|topic| topic.name.clone())) else {
                continue;
            };
            take(&mut progress.initializing, *topic, partitions);
            if done {
                add(&mut progress.initialized, *topic, &name, partitions.iter().copied());
            }
        }
        let entries = if progress == share.tail.progress { Vec::new() } else { vec![Entry::Progress(Some(progress))] };
        let refused = Request::ShareInitialized(group.clone(), begun.to_vec(), done);
        self.share_write(group, entries, Some((answer, refused)), step);
    }

    /// Topics are gone, and with them their progress.
    pub(in crate::group) fn share_topics_deleted(&mut self, gone: &BTreeSet<Uuid>, step: &mut Step) {
        let mut changed = Vec::new();
        for (group, share) in &mut self.shares {
            share.look_again = true;
            let old = &share.tail.progress;
            let mut topics = old.initializing.keys().chain(old.initialized.keys()).chain(old.deleting.keys());
            if !topics.any(|topic| gone.contains(topic)) {
                continue;
            }
            let mut progress = old.clone();
            progress.initializing.retain(|topic, _| !gone.contains(topic));
            progress.initialized.retain(|topic, _| !gone.contains(topic));
            progress.deleting.retain(|topic, _| !gone.contains(topic));
            changed.push((group.clone(), progress));
        }
        // A fixed order, so that a simulation replays.
        changed.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        for (group, progress) in changed {
            self.share_write(&group, vec![Entry::Progress(Some(progress))], None, step);
        }
    }

    /// After loading: a topic may have been deleted while no coordinator ran.
    pub(in crate::group) fn forget_unknown_share_topics(&mut self, step: &mut Step) {
        let all = self.shares.values().map(|share| &share.tail.progress);
        let topics = all.flat_map(|it| it.initializing.keys().chain(it.initialized.keys()).chain(it.deleting.keys()));
        let gone: BTreeSet<Uuid> = topics.copied().filter(|id| self.is_unknown_topic("", *id)).collect();
        self.share_topics_deleted(&gone, step);
    }
}
