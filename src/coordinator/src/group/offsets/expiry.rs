//! Offset expiration (`GroupCoordinatorShard.cleanupGroupMetadata`, `OffsetMetadataManager.cleanupExpiredOffsets`).

use crate::group::classic::group::ClassicGroup;
use crate::group::classic::state::State;
use crate::group::offsets::committed::{Key, OffsetAndMetadata, TopicOffsets};
use crate::group::timers::Timer;
use crate::group::{Groups, Step};
use corelog_base::Now;
use corelog_base::state_budget::StateKind;
use corelog_metadata::recovery;
use std::sync::Arc;

/// From when an offset's age counts, by kind of group (KIP-211).
#[derive(Clone, Copy)]
enum AgeFrom {
    /// Since the group became Empty, where that is known.
    StateChange,
    /// Since its commit.
    Commit,
}

/// Groups and offsets that one step looks at. A group with more offsets is split between its topics.
const LOOKED_AT_ONCE: usize = 1_000;
/// Between two steps others have their turn.
const BETWEEN_STEPS_MS: i64 = 1;

/// A look over all groups, in steps. What comes while it runs is for the next one.
#[derive(Debug, Default)]
pub(in crate::group) struct Sweep {
    left: Vec<Arc<str>>,
    /// Where to continue in the last group of `left`.
    next_topic: Option<Arc<str>>,
    offsets: usize,
    groups: usize,
}

/// The topics of one group that a step looks at.
struct Page<'a> {
    topics: Vec<(&'a Arc<str>, &'a TopicOffsets)>,
    /// The group has no other offsets. If it has, only a later sweep may remove it: commits can arrive between steps.
    is_all: bool,
}

/// What a step found.
#[derive(Default)]
struct Expired {
    offsets: Vec<Key>,
    classic: Vec<Arc<str>>,
    consumers: Vec<Arc<str>>,
    streams: Vec<Arc<str>>,
}

impl Groups {
    pub(in crate::group) fn expire_offsets(&mut self, step: &mut Step) {
        if self.sweep.is_none() && self.is_held() {
            return self.schedule_expiry(step.now);
        }
        let mut sweep = self.sweep.take().unwrap_or_else(|| {
            let ids = self.groups.keys().chain(self.consumers.keys()).chain(self.streams.keys());
            Sweep { left: ids.cloned().collect(), ..Sweep::default() }
        });
        let mut expired = Expired::default();
        let mut looked_at = 0;
        while looked_at < LOOKED_AT_ONCE
            && let Some(id) = sweep.left.pop()
        {
            let first = sweep.next_topic.take();
            let (mut topics, mut count) = (Vec::new(), 0);
            for (topic, partitions) in self.offsets.group(&id).into_iter().flat_map(|it| it.iter_from(first.as_ref())) {
                if count >= LOOKED_AT_ONCE {
                    sweep.next_topic = Some(topic.clone());
                    sweep.left.push(id.clone());
                    break;
                }
                count += partitions.len();
                topics.push((topic, partitions));
            }
            looked_at += 1 + count;
            let is_all = first.is_none() && sweep.next_topic.is_none() && !self.offsets.has_pending(&id);
            self.look_at(&id, &Page { topics, is_all }, step.now, &mut expired);
        }
        let Expired { offsets, classic, consumers, streams } = expired;
        sweep.offsets += offsets.len();
        self.counts.offsets_expired += offsets.len() as u64;
        sweep.groups += classic.len() + consumers.len() + streams.len();
        self.remove_offsets(offsets, step);
        self.remove_groups(&classic, step);
        consumers.iter().for_each(|id| self.end_consumer(id, step));
        streams.iter().for_each(|id| self.end_streams(id, step));
        if !sweep.left.is_empty() {
            self.sweep = Some(sweep);
            return self.timers.schedule(Timer::Expiry, step.now.mono.plus_ms(BETWEEN_STEPS_MS));
        }
        let Sweep { offsets, groups, .. } = sweep;
        if offsets + groups > 0 {
            tracing::info!(offsets, groups, "expired offsets and groups were removed");
        }
        self.schedule_expiry(step.now);
    }

    /// The offsets of an old backup wait until the recovery is accepted. A hold that nobody ends must not use up their memory.
    fn is_held(&self) -> bool {
        let budget = self.budget.of(StateKind::Offsets);
        recovery::is_held(&self.image) && budget.used() < budget.limit() / 2
    }

    /// Collects the expired offsets of a group, and the group if it has neither members nor offsets left. Offsets in topics
    /// that members ask for stay.
    fn look_at(&self, id: &Arc<str>, page: &Page, now: Now, expired: &mut Expired) {
        let before = expired.offsets.len();
        if let Some(group) = self.groups.get(id) {
            if group.state() == State::Dead || group.commits_in_flight > 0 {
                return;
            }
            let all = self.expired(group, page, now, &mut expired.offsets);
            if all && group.state() == State::Empty && group.pending_join.is_empty() {
                expired.classic.push(id.clone());
            }
        } else if let Some(group) = self.consumers.get(id) {
            if group.commits_in_flight > 0 || self.is_writing(id) {
                return;
            }
            let all = self.expired_unread(id, page, |topic| group.is_subscribed(topic), now, &mut expired.offsets);
            if all && group.is_empty() {
                expired.consumers.push(id.clone());
            }
        } else if let Some(group) = self.streams.get(id) {
            if group.commits_in_flight > 0 || self.is_writing(id) {
                return;
            }
            let all = self.expired_unread(id, page, |topic| group.is_subscribed(topic), now, &mut expired.offsets);
            if all && group.is_empty() {
                expired.streams.push(id.clone());
            }
        }
        if expired.offsets.len() > before {
            tracing::debug!(group = %id, count = expired.offsets.len() - before, "expiring committed offsets");
        }
    }

    pub(in crate::group) fn schedule_expiry(&mut self, now: Now) {
        let interval_ms = self.config.offsets_retention_check_interval_ms.max(1);
        self.timers.schedule(Timer::Expiry, now.mono.plus_ms(interval_ms));
    }

    /// Collects a group's expired offsets but for those in topics that are read; true when none is left over.
    fn expired_unread(
        &self,
        id: &Arc<str>,
        page: &Page,
        is_read: impl Fn(&str) -> bool,
        now: Now,
        expired: &mut Vec<Key>,
    ) -> bool {
        let mut all = page.is_all;
        for &(topic, partitions) in &page.topics {
            let is_read = is_read(topic);
            for (&partition, offset) in partitions {
                let old = offset.is_expired(offset.committed_at, self.config.offsets_retention_ms, now);
                if old && !is_read && !self.offsets.is_unstable(id, topic, partition) {
                    expired.push(Key::new(id, topic, partition));
                } else {
                    all = false;
                }
            }
        }
        all
    }

    /// Collects the group's expired offsets; true when none is left over.
    fn expired(&self, group: &ClassicGroup, page: &Page, now: Now, expired: &mut Vec<Key>) -> bool {
        let mut all = page.is_all;
        if page.topics.is_empty() {
            return all;
        }
        let Some(age_from) = age_from(group) else { return false };
        for &(topic, partitions) in &page.topics {
            let subscribed = group.is_subscribed(topic);
            for (&partition, offset) in partitions {
                if !subscribed
                    && self.is_expired(group, offset, age_from, now)
                    && !self.offsets.is_unstable(&group.id, topic, partition)
                {
                    expired.push(Key::new(&group.id, topic, partition));
                } else {
                    all = false;
                }
            }
        }
        all
    }

    fn is_expired(&self, group: &ClassicGroup, offset: &OffsetAndMetadata, from: AgeFrom, now: Now) -> bool {
        let since = match from {
            AgeFrom::StateChange => group.state_since.unwrap_or(offset.committed_at),
            AgeFrom::Commit => offset.committed_at,
        };
        offset.is_expired(since, self.config.offsets_retention_ms, now)
    }
}

fn age_from(group: &ClassicGroup) -> Option<AgeFrom> {
    match group.state() {
        _ if group.protocol_type.is_none() => Some(AgeFrom::Commit),
        State::Empty => Some(AgeFrom::StateChange),
        // A consumer group's offsets in topics no member wants any more.
        State::Stable if group.is_consumer_group() && group.subscribed_topics.is_some() => Some(AgeFrom::Commit),
        _ => None,
    }
}
