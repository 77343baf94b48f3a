//! What a group's page has seen at its refreshes (pure). A group that nobody looks at costs nothing.
//!
//! Each user has their own histories, because a lag counts only the topics that the user may describe. All take at most 12 MB.

use corelog_base::{TimestampMs, Uuid};
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::hash::{BuildHasher, Hash, RandomState};

const GROUPS_MAX: usize = 128;
/// An hour of refreshes.
const SAMPLES_MAX: usize = 720;
const SAMPLE_INTERVAL_MS: i64 = 1000;
const MEMBERS_MAX: usize = 1000;
const JOINS_MAX: usize = 32;
const NAME_CHARS_MAX: usize = 60;
/// Members that join and leave count for so long.
const JOIN_WINDOW_MS: i64 = 300_000;

/// A partition, and the offset that is committed in it.
pub type Standing = (Uuid, i32, Option<i64>);

#[derive(Default)]
pub struct GroupHistories {
    hasher: RandomState,
    groups: HashMap<u64, GroupHistory>,
}

#[derive(Default)]
pub struct GroupHistory {
    /// Times and lags, oldest first.
    pub samples: VecDeque<(i64, Option<i64>)>,
    hasher: RandomState,
    members: BTreeSet<u64>,
    /// When which client has joined, in place of a member that has left.
    joins: VecDeque<(i64, String)>,
    /// Members that have left and were not replaced yet.
    vacancies: usize,
    standing_since: BTreeMap<Standing, i64>,
    /// When a partition was last seen at another offset than before.
    moved_at: Option<i64>,
}

impl GroupHistories {
    /// Forgets the history that was refreshed longest ago, if that makes room.
    pub fn of(&mut self, user_and_group: impl Hash) -> &mut GroupHistory {
        let key = self.hasher.hash_one(user_and_group);
        if self.groups.len() >= GROUPS_MAX && !self.groups.contains_key(&key) {
            let oldest =
                self.groups.iter().min_by_key(|(_, it)| it.samples.back().map(|(at, _)| *at)).map(|(key, _)| *key);
            self.groups.remove(&oldest.unwrap_or_default());
        }
        self.groups.entry(key).or_default()
    }
}

impl GroupHistory {
    pub fn add_lag(&mut self, now: TimestampMs, lag: Option<i64>) {
        if self.samples.back().is_none_or(|(at, _)| (now.0 - at).abs() >= SAMPLE_INTERVAL_MS) {
            self.samples.push_back((now.0, lag));
            self.samples.drain(..self.samples.len().saturating_sub(SAMPLES_MAX));
        }
    }

    /// Whether the lag is larger than it was at least `ms` ago.
    pub fn has_lag_grown(&self, ms: i64) -> bool {
        let Some(&(now, Some(lag))) = self.samples.back() else { return false };
        self.samples.iter().rfind(|(at, _)| now - at >= ms).is_some_and(|(_, before)| before.is_some_and(|it| it < lag))
    }

    /// Takes the id and the client of each member.
    pub fn add_members<'a>(&mut self, now: TimestampMs, members: impl Iterator<Item = (&'a str, String)>) {
        let members =
            BTreeMap::from_iter(members.take(MEMBERS_MAX).map(|(id, client)| (self.hasher.hash_one(id), client)));
        let left = self.members.iter().filter(|id| !members.contains_key(id)).count();
        self.vacancies = MEMBERS_MAX.min(self.vacancies + left);
        let joined =
            BTreeSet::from_iter(members.iter().filter(|(id, _)| !self.members.contains(id)).map(|(_, client)| client));
        for client in joined.into_iter().take(self.vacancies) {
            self.joins.push_back((now.0, client.chars().take(NAME_CHARS_MAX).collect()));
            self.vacancies -= 1;
        }
        self.joins.retain(|(at, _)| now.0 - at <= JOIN_WINDOW_MS);
        self.joins.drain(..self.joins.len().saturating_sub(JOINS_MAX));
        self.members = members.into_keys().collect();
    }

    /// The client that has joined again most often in the last minutes, and how often.
    pub fn most_rejoined(&self) -> Option<(String, usize)> {
        let count = |client: &String| self.joins.iter().filter(|(_, it)| it == client).count();
        self.joins.iter().map(|(_, client)| (client.clone(), count(client))).max_by_key(|(_, count)| *count)
    }

    /// For how many milliseconds each of these has had that offset and a lag. Other partitions are forgotten.
    pub fn standing_ms(&mut self, now: TimestampMs, lagging: &[Standing]) -> Vec<i64> {
        let before = std::mem::take(&mut self.standing_since);
        for &standing @ (topic, partition, offset) in lagging {
            let seen = before.range((topic, partition, None)..=(topic, partition, Some(i64::MAX))).next();
            if seen.is_some_and(|((_, _, old), _)| *old != offset) {
                self.moved_at = Some(now.0);
            }
            self.standing_since.insert(standing, before.get(&standing).copied().unwrap_or(now.0));
        }
        lagging.iter().map(|standing| now.0 - self.standing_since[standing]).collect()
    }

    /// Whether a commit was noticed in the last `ms`.
    pub fn has_moved(&self, now: TimestampMs, ms: i64) -> bool {
        self.moved_at.is_some_and(|at| now.0 - at < ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_groups_and_their_samples_are_bounded() {
        let mut histories = GroupHistories::default();
        (0..2000).for_each(|second| histories.of(0).add_lag(TimestampMs(second * 1000), Some(second)));
        assert!(histories.of(0).samples.len() == SAMPLES_MAX && histories.of(0).has_lag_grown(15_000));
        (1..500).for_each(|group| histories.of(group).add_lag(TimestampMs(group), None));
        assert!(histories.groups.len() == GROUPS_MAX && histories.of(0).samples.len() == SAMPLES_MAX);
    }

    #[test]
    fn only_a_member_that_replaces_another_has_joined_again() {
        let mut history = GroupHistory::default();
        let mut see = |ms, ids: &str| {
            history.add_members(TimestampMs(ms), ids.split_whitespace().map(|id| (id, id[..1].to_owned())));
            history.most_rejoined()
        };
        assert_eq!([see(0, "a1"), see(1, "a1 a2"), see(2, "a1 a2 b1")], [None, None, None]);
        assert_eq!([see(3, "a1 a2"), see(4, "a1 a2 b2")], [None, Some(("b".into(), 1))]);
        assert_eq!(see(5, "a1 a2 b3"), Some(("b".into(), 2)));
        assert_eq!(see(JOIN_WINDOW_MS + 6, "a1 a2 b3"), None);
    }
}
