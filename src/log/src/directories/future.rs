//! Where logs move to (AlterReplicaLogDirs, KIP-113): `-future` directories, and directories that were named in advance.

use super::dirs::{LogDirs, locked};
use corelog_base::TopicPartition;
use corelog_ring::fs;
use std::path::{Path, PathBuf};

/// Clients choose the names of replicas that do not exist.
pub const PREFERRED_DIRS_MAX: usize = 20_000;

impl LogDirs {
    /// The number of the directory at `path`, if it is one of `log.dirs` that can be used.
    pub fn number_of(&self, path: &Path) -> Option<usize> {
        let found = self.dirs().iter().position(|dir| fs::absolute(dir.path()) == path);
        found.filter(|at| self.dirs().get(*at).is_some_and(|dir| !dir.health().has_failed()))
    }

    /// Partitions of which an unfinished copy was found at the start, each with the number of its directory.
    pub fn unfinished_moves(&self) -> Vec<(TopicPartition, usize)> {
        locked(&self.futures).iter().map(|(name, (at, _))| (name.clone(), *at)).collect()
    }

    /// The number of the directory that has such a copy of one partition.
    pub fn unfinished_move(&self, name: &TopicPartition) -> Option<usize> {
        locked(&self.futures).get(name).map(|(at, _)| *at)
    }

    /// Takes the unfinished copy of a partition: the number of its log directory, and its path.
    pub fn take_unfinished_move(&self, name: &TopicPartition) -> Option<(usize, PathBuf)> {
        locked(&self.futures).remove(name)
    }

    /// A replica of this name will be created in directory `at`, unless too many others are named first.
    pub fn prefer(&self, name: TopicPartition, at: usize) {
        let mut preferred = locked(&self.preferred);
        if preferred.len() >= PREFERRED_DIRS_MAX && !preferred.contains_key(&name) {
            preferred.pop_first();
        }
        preferred.insert(name, at);
    }

    /// Forgets the directory that was named for a replica, and returns it.
    pub fn take_preferred(&self, name: &TopicPartition) -> Option<usize> {
        locked(&self.preferred).remove(name)
    }

    /// The partition lies in directory `at` from now on.
    pub fn set_place(&self, name: &TopicPartition, at: usize) {
        self.places().insert(name.clone(), at);
    }

    /// The partition's directory was renamed. A second one of its name, from an interrupted move, takes its place.
    pub fn remove_place(&self, name: &TopicPartition) {
        let double = locked(&self.doubles).remove(name);
        match double {
            Some(at) => self.set_place(name, at),
            None => self.places().remove(name),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_directories_named_in_advance_are_bounded() {
        let dir = tempfile::tempdir().unwrap();
        let dirs = crate::tests::many::dirs(&[dir.path()]);
        let names = || (0..=PREFERRED_DIRS_MAX as i32).map(|partition| TopicPartition::new("t", partition));
        names().for_each(|name| dirs.prefer(name, 0));
        assert_eq!(names().filter_map(|name| dirs.take_preferred(&name)).count(), PREFERRED_DIRS_MAX);
    }
}
