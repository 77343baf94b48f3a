//! Subscriptions by pattern (KIP-848's SubscribedTopicRegex): when a group's patterns are looked up, and what the
//! outcome changes (`GroupMetadataManager.maybeUpdateRegularExpressions`).

use super::ConsumerGroup;
use super::advance::Refusal;
use super::entry::{Entry, GroupEpoch, Resolved};
use super::hash::TopicHashes;
use super::regex_scan::{RegexScan, ScanOutcome};
use super::subscription::{Counts, count_regex};
use crate::group::Groups;
use crate::group::effects::Step;
use crate::group::refresh::Refresh;
use corelog_base::pattern::excerpt;
use corelog_base::pattern::re2::{Alphabet, Re2};
use corelog_base::{ErrorCode, Now};
use corelog_metadata::MetadataImage;
use corelog_security::acl::Requester;
use std::collections::{BTreeSet, HashSet, VecDeque};
use std::rc::Rc;
use std::sync::Arc;

/// Refuses a pattern that is new to its group and cannot be used.
pub(super) fn check(pattern: &str) -> Result<(), Refusal> {
    Re2::check(pattern, Alphabet::Ascii).map_err(|why| {
        let message = format!("SubscribedTopicRegex `{}` is not a valid regular expression: {why}.", excerpt(pattern));
        Refusal::new(ErrorCode::InvalidRegularExpression, message)
    })
}

/// The look-ups of one coordinator. One runs at a time, which bounds the jobs that wait for a thread.
#[derive(Default)]
pub struct RegexScans {
    /// Each group with the client whose heartbeat caused its look-up.
    waiting: VecDeque<(Arc<str>, Option<Requester>)>,
    /// The groups whose look-up waits or runs.
    pending: HashSet<Arc<str>>,
    is_running: bool,
}

impl RegexScans {
    pub(super) fn is_pending(&self, group: &str) -> bool {
        self.pending.contains(group)
    }
}

impl Groups {
    /// Has the patterns of group `id` looked up with the permissions of `requester`.
    pub(super) fn request_scan(&mut self, id: &Arc<str>, requester: Option<Requester>, step: &mut Step) {
        let RegexScans { waiting, pending, .. } = &mut self.scans;
        // Groups can be created and deleted faster than their look-ups run.
        if waiting.len() > 2 * self.consumers.len() {
            waiting.retain(|(id, _)| self.consumers.contains_key(id) || !pending.remove(id));
        }
        if pending.insert(id.clone()) {
            waiting.push_back((id.clone(), requester));
        }
        self.start_next_scan(step);
    }

    fn start_next_scan(&mut self, step: &mut Step) {
        while !self.scans.is_running
            && let Some((id, requester)) = self.scans.waiting.pop_front()
        {
            let Some(group) = self.consumers.get(&id) else {
                self.scans.pending.remove(&id);
                continue;
            };
            let (patterns, image) = (group.patterns.keys().cloned().collect(), self.image.clone());
            step.fx.work.push(RegexScan { group: id, patterns, image, requester, began: step.now });
            self.scans.is_running = true;
        }
    }

    /// A look-up has ended. A busy group cannot take the outcome; its next heartbeat asks again.
    pub(in crate::group) fn scan_ended(&mut self, outcome: ScanOutcome, step: &mut Step) {
        let id = outcome.group.clone();
        self.scans.is_running = false;
        self.scans.pending.remove(&id);
        if !self.is_busy(&id)
            && let Some(group) = self.consumers.get_mut(&id)
        {
            let entries = group.take_resolved(outcome, &self.image, &mut self.hashes, step.now);
            tracing::debug!(group = %id, patterns = entries.len(), "resolved regular expression subscriptions");
            // Where the outcome is refused, the patterns keep their topics until the next look-up.
            if self.consumers.get(&id).is_some_and(|group| self.admit_entries(group, &entries).is_ok()) {
                self.change(&id, entries, step.fx);
            }
        }
        self.start_next_scan(step);
    }
}

impl ConsumerGroup {
    /// What the outcome of a look-up changes: the patterns, and the group's epoch where the topics differ.
    fn take_resolved(
        &mut self,
        outcome: ScanOutcome,
        image: &MetadataImage,
        hashes: &mut TopicHashes,
        now: Now,
    ) -> Vec<Entry> {
        let mut topics: Counts = self.subscribed.clone();
        let mut entries = Vec::new();
        let mut bump = false;
        for (pattern, found) in outcome.topics {
            if !self.patterns.contains_key(&pattern) {
                continue;
            }
            let old = self.resolved.get(&pattern);
            let none = BTreeSet::new();
            let before = old.map_or(&none, |old| &old.topics);
            // A pattern that exceeded a limit keeps its topics: its members go on consuming.
            let topics_now = found.unwrap_or_else(|| before.clone());
            let new = Resolved { topics: topics_now, version: outcome.version, looked_up: outcome.began };
            if *before != new.topics {
                bump = true;
                before.iter().for_each(|topic| count_regex(&mut topics, topic, false));
                new.topics.iter().for_each(|topic| count_regex(&mut topics, topic, true));
            }
            entries.push(Entry::Regex(pattern, Some(Rc::new(new))));
        }
        let hash = hashes.of_group(topics.keys(), image);
        if bump || hash != self.epoch.hash {
            let epoch = self.epoch.epoch.saturating_add(1);
            entries.push(Entry::Epoch(Some(GroupEpoch { epoch, hash })));
            self.refresh = Some(Refresh::begin(now, epoch));
        }
        entries
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_that_cannot_be_used_are_refused() {
        for pattern in ["(", "a)|(b", "[z-a]", "(?P<n", r"(a)\1", "((a{500}){500}){500}"] {
            let why = check(pattern).expect_err(pattern).message;
            assert!(why.contains(pattern), "{why}");
        }
        assert!(check(&"(".repeat(32_767)).unwrap_err().message.len() < 1000, "it must fit into a response");
    }
}
