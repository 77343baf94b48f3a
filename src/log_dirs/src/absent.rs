//! Log directories that are missing at startup: unmounted, replaced, or removed from `log.dirs`. They may return, so
//! their partitions are recreated only after an operator has formatted a replacement.

use super::known_dirs::{KnownDirs, Standing};
use super::other_controllers::is_cluster_node;
use super::pasted::{program, quoted};
use corelog_base::{BrokerId, TopicIdPartition, TopicPartition, Uuid};
use corelog_config::{Config, Role};
use corelog_log::directories::dirs::LogDirs;
use corelog_metadata::MetadataImage;
use corelog_metadata::features::METADATA_VERSION_DIRECTORIES;
use corelog_ring::fs;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::path::{Path, PathBuf};

/// The log directories as a start finds them.
#[derive(Clone, Copy, Debug)]
pub struct FoundDirs<'a> {
    /// Formatted ones, with their ids.
    pub formatted: &'a [(Uuid, PathBuf)],
    /// The others of `log.dirs`.
    pub others: &'a [PathBuf],
}

/// A log directory that is not here.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct AbsentDir {
    /// How many partitions it holds.
    partitions: usize,
    /// Where it was last, if that is known.
    path: Option<PathBuf>,
}

/// What is not here of the log directories that a node had.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AbsentDirs {
    dirs: BTreeMap<Uuid, AbsentDir>,
    /// Partitions of which the metadata does not say where they are, and which are in no directory that is here.
    unassigned: usize,
    /// Paths in `log.dirs` at which no usable directory is.
    vacant: Vec<PathBuf>,
}

impl AbsentDirs {
    /// Holds what the metadata and `known` say against what was `found`, and brings `known` up to date; `is_here` says
    /// whether a partition is in a directory that was found. A directory is given up where an operator formatted another one at
    /// its path; or somewhere else, and no path is left at which it could be missed.
    pub fn of(
        image: &MetadataImage,
        node: BrokerId,
        known: &mut KnownDirs,
        found: FoundDirs<'_>,
        mut is_here: impl FnMut(&TopicPartition) -> bool,
    ) -> Self {
        let vacant: Vec<PathBuf> = found.others.iter().map(|path| fs::absolute(path)).collect();
        let mut absent = Self { vacant, ..Self::default() };
        let mut in_metadata: BTreeMap<Uuid, usize> = registered(image, node).iter().map(|id| (*id, 0)).collect();
        for (_, name, directory) in replicas_of(image, node) {
            if directory.is_reserved() {
                absent.unassigned += usize::from(!is_here(&name));
            } else {
                *in_metadata.entry(directory).or_default() += 1;
            }
        }
        let is_found = |id: &Uuid| found.formatted.iter().any(|(found, _)| found == id);
        for id in in_metadata.keys().chain(known.awaited().map(|(id, _)| id)) {
            if !is_found(id) && !known.is_given_up(id) {
                let path = known.get(id).and_then(|dir| dir.path.clone());
                let partitions = in_metadata.get(id).copied().unwrap_or_default();
                absent.dirs.insert(*id, AbsentDir { partitions, path });
            }
        }
        let is_new = |id: &Uuid| match known.get(id) {
            Some(dir) => dir.standing == Standing::New,
            None => !in_metadata.contains_key(id),
        };
        let new: Vec<(Uuid, PathBuf)> =
            found.formatted.iter().filter(|(id, _)| is_new(id)).map(|(id, path)| (*id, fs::absolute(path))).collect();
        let spare = absent.give_up(new, known);
        let is_undecided = !absent.dirs.is_empty() && !absent.vacant.is_empty();
        for (id, path) in found.formatted {
            let standing = if is_undecided && spare.contains(id) { Standing::New } else { Standing::Used };
            known.set(*id, standing, Some(path));
        }
        absent.dirs.keys().for_each(|id| known.set(*id, Standing::Used, None));
        absent
    }

    /// Returns those of the `new` directories that are at no absent one's path.
    fn give_up(&mut self, new: Vec<(Uuid, PathBuf)>, known: &mut KnownDirs) -> Vec<Uuid> {
        let paths: BTreeSet<PathBuf> = self.dirs.values().filter_map(|dir| dir.path.clone()).collect();
        let (replacing, spare): (Vec<_>, Vec<_>) = new.into_iter().partition(|(_, path)| paths.contains(path));
        let all_found = self.vacant.is_empty();
        // Where the metadata does not say what was in it, an empty one cannot be told.
        let is_told = self.unassigned == 0;
        self.dirs.retain(|id, dir| {
            let is_replaced = replacing.iter().any(|(_, path)| dir.path.as_ref() == Some(path));
            let is_gone = is_replaced || all_found && (!spare.is_empty() || is_told && dir.partitions == 0);
            if is_gone {
                known.set(*id, Standing::GivenUp, None);
            }
            !is_gone
        });
        spare.into_iter().map(|(id, _)| id).collect()
    }

    /// True where `path`, at which no formatted directory is, may be the mount point of an absent one.
    pub fn may_be_at(&self, path: &Path) -> bool {
        let path = fs::absolute(path);
        let is_elsewhere = |at: &PathBuf| *at != path && self.vacant.contains(at);
        self.unassigned > 0 || self.dirs.values().any(|dir| !dir.path.as_ref().is_some_and(is_elsewhere))
    }

    /// What may be missing at `path`, for a sentence: "this node had ... there".
    pub fn describe(&self, path: &Path) -> String {
        let path = fs::absolute(path);
        let told = |id: &Uuid, dir: &AbsentDir| match dir.partitions {
            0 => format!("directory.id {id}"),
            count => format!("directory.id {id}, with {count} partitions"),
        };
        if let Some((id, dir)) = self.dirs.iter().find(|(_, dir)| dir.path.as_ref() == Some(&path)) {
            return format!("this node had a log directory there ({})", told(id, dir));
        }
        let ids: Vec<String> = self.dirs.iter().map(|(id, dir)| told(id, dir)).collect();
        match ids.len() {
            0 => format!(
                "the metadata lists {} partitions that are in none of the available log directories",
                self.unassigned
            ),
            1 => format!("the metadata lists a log directory that was not found ({})", ids.join("")),
            _ => format!("the metadata lists log directories that were not found ({})", ids.join("; ")),
        }
    }
}

/// The log directories with which `node` registered last.
fn registered(image: &MetadataImage, node: BrokerId) -> &[Uuid] {
    image.broker(node).map(|broker| broker.log_dirs.as_slice()).unwrap_or_default()
}

/// Whether the metadata has `node` use a directory.
pub fn is_in_use(image: &MetadataImage, node: BrokerId, id: Uuid) -> bool {
    registered(image, node).contains(&id) || replicas_of(image, node).any(|(_, _, directory)| directory == id)
}

/// Each replica of `node`: its partition, and the id of the directory in which the metadata has it.
pub(super) fn replicas_of(
    image: &MetadataImage,
    node: BrokerId,
) -> impl Iterator<Item = (TopicIdPartition, TopicPartition, Uuid)> + '_ {
    image.topics().flat_map(move |topic| {
        topic.partitions.iter().filter(move |(_, partition)| partition.replicas.contains(&node)).map(
            move |(index, partition)| {
                let id = TopicIdPartition { topic_id: topic.id, partition: *index };
                (id, TopicPartition::new(topic.name.clone(), *index), partition.directory_of(node))
            },
        )
    })
}

/// The partitions that must not be begun anew, as their directory may come back.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MissingPartitions {
    /// These answer KAFKA_STORAGE_ERROR until the directory is here.
    pub missing: HashSet<TopicIdPartition>,
    /// The ids of the directories that hold them; where the metadata does not say it, of all that may.
    held_by: BTreeSet<Uuid>,
    /// The ids of directories that are given up, and in how many partitions' place new ones begin.
    pub begun_anew: BTreeMap<Uuid, usize>,
}

impl MissingPartitions {
    /// Looks for the log of every partition of `node`, before any is opened or created.
    pub fn find(image: &MetadataImage, node: BrokerId, dirs: &LogDirs, known: &KnownDirs) -> Self {
        let found: BTreeSet<Uuid> = dirs.dirs().iter().filter_map(|dir| dir.meta().directory_id).collect();
        let all_online = dirs.are_all_online();
        let is_assigned = image.metadata_version() >= METADATA_VERSION_DIRECTORIES;
        let awaited: Vec<Uuid> = known.awaited().map(|(id, _)| *id).filter(|id| !found.contains(id)).collect();
        let mut result = Self::default();
        for (id, name, directory) in replicas_of(image, node) {
            // A crash may have left a partition without its log, which is then created. While a directory is offline the
            // log may be in that one, whatever the metadata says: a move may not have been recorded.
            let may_be_created =
                found.contains(&directory) || directory.is_reserved() && (is_assigned || awaited.is_empty());
            if all_online && may_be_created || dirs.holds(&name, id.topic_id) {
                continue;
            }
            if known.is_given_up(&directory) {
                *result.begun_anew.entry(directory).or_default() += 1;
            } else {
                result.missing.insert(id);
                result.held_by.extend(if directory.is_reserved() {
                    &*awaited
                } else {
                    std::slice::from_ref(&directory)
                });
            }
        }
        result
    }

    /// Tells what was found, and how to go on.
    pub fn tell(&self, config: &Config, cluster_id: &str, dirs: &LogDirs, known: &KnownDirs) {
        for (id, count) in &self.begun_anew {
            tracing::warn!(
                "{count} partitions are recreated empty: their log directory (directory.id {id}) was replaced by a \
                 newly formatted one"
            );
        }
        let count = self.missing.len();
        if count > 0 && dirs.are_all_online() {
            let told = |id: &Uuid| match known.get(id).and_then(|dir| dir.path.as_ref()) {
                Some(path) => format!("directory.id {id}, last at {}", path.display()),
                None => format!("directory.id {id}"),
            };
            let held_by: Vec<String> = self.held_by.iter().map(told).collect();
            tracing::error!(
                "{count} partitions are offline: their log directory is no longer in log.dirs ({}). Add it back \
                 and restart. If its records are permanently lost, add a new directory in its place, format it \
                 with: {}, and restart: the partitions are then recreated empty",
                held_by.join("; "),
                format_command(config, cluster_id)
            );
        } else if count > 0 {
            tracing::error!(
                "{count} partitions are offline until their log directory is back and the broker is restarted"
            );
        }
    }
}

/// What declares an empty log directory a new one.
pub(super) fn format_command(config: &Config, cluster_id: &str) -> String {
    let quorum = match config.role {
        _ if !config.settings.list("controller.quorum.voters").is_empty() => "",
        Role::Broker => "",
        _ if is_cluster_node(config) => " --no-initial-controllers",
        _ => " --standalone",
    };
    let file = match &config.properties_file {
        Some(file) => quoted(&file.to_string_lossy()),
        None => "FILE (a properties file with this node's node.id and log.dirs)".to_owned(),
    };
    format!("{} storage format --ignore-formatted{quorum} --cluster-id {cluster_id} --config {file}", program())
}

#[cfg(test)]
mod tests;
