//! Opens a node's log directories at startup.

mod error;

pub use error::OpenError;

use super::absent::{AbsentDirs, FoundDirs, format_command, is_in_use};
use super::features::{Release, default_bootstrap_records};
use super::format::{FormatError, FormatRequest, Quorum, check_owner, format, read_meta};
use super::known_dirs::{KNOWN_DIRS, KnownDirs, Standing};
use super::other_controllers::is_cluster_node;
use super::pasted::{program, quoted};
use super::role::has_other_voters;
use super::{all_dirs, explain_permission_denied, random_uuid, takeover};
use corelog_base::topic::CLUSTER_METADATA_TOPIC;
use corelog_base::{BrokerId, TimestampMs, TopicPartition, Uuid};
use corelog_config::meta_properties::{META_PROPERTIES, MetaProperties};
use corelog_config::{Config, Role};
use corelog_log::directories::dir::{self, DirState, LogDir, LogDirError};
use corelog_log::format::names::{self, DirKind};
use corelog_metadata::store::{self, METADATA_PARTITION_DIR, Peeked};
use corelog_metadata::{MetadataImage, MetadataRecord};
use corelog_ring::fs;
use std::cell::LazyCell;
use std::collections::HashSet;
use std::io;
use std::path::{Path, PathBuf};

/// The directories, locked and ready.
#[derive(Debug)]
pub struct Opened {
    /// One for each of `log.dirs` that can be used, in that order.
    pub dirs: Vec<LogDir>,
    /// Those of `log.dirs` that cannot be used, also as they may be unmounted: they are offline until the next start.
    pub offline: Vec<PathBuf>,
    /// The directory of the metadata log where it is none of `log.dirs`: held for its lock.
    pub metadata_dir: Option<LogDir>,
    /// What the metadata log says, if there is one.
    pub metadata: Option<Peeked>,
    /// The log directories that this node has used.
    pub known: KnownDirs,
    /// The cluster they belong to.
    pub cluster_id: String,
    /// What was formatted, a line each.
    pub formatted: Vec<String>,
}

/// Checks that the directories are formatted and this node's, and locks them. Without a properties file a node whose
/// directories are all absent or empty is formatted first; with one, as in Kafka, the metadata log's must be formatted.
/// Empty directories join it unless the metadata knows one that is not here: that one may only be unmounted. Blocking.
pub fn open(config: &Config, now: TimestampMs) -> Result<Opened, OpenError> {
    refuse_zookeeper(config)?;
    let mut look = Look::at(config)?;
    let mut formatted = Vec::new();
    if look.unformatted.iter().any(|(path, _)| *path == config.metadata_log_dir) {
        formatted = format_first(config, &look, now)?;
        look.formatted = look.unformatted.drain(..).map(|(path, _)| path).collect();
    }
    let (cluster_id, ids) = check_owners(config, &look.formatted)?;
    // Before the clean-shutdown file is taken: who is refused here finds everything as it was.
    let (lines, metadata) = takeover::check_start(config)?;
    lines.iter().for_each(|line| tracing::warn!("{line}"));
    check_metadata_is_here(config, &look.formatted, metadata.as_ref())?;
    check_metadata_is_newest(config, &look.formatted, metadata.as_ref())?;
    let mut known = KnownDirs::read(&config.metadata_log_dir);
    let before = known.clone();
    let absent = look.hold_against(config, metadata.as_ref(), &ids, &mut known);
    let Look { formatted: mut dirs, unformatted, mut offline } = look;
    let (away, new): (Vec<_>, Vec<_>) = unformatted.into_iter().partition(|(path, _)| absent.may_be_at(path));
    formatted.extend(join(config, &new, &mut known)?);
    dirs.extend(new.into_iter().map(|(path, _)| path));
    for (path, state) in away {
        offline.push(goes_offline(&path, &why_not_formatted(config, &path, state, &absent, &cluster_id)));
    }
    let open = |path: &PathBuf| LogDir::open(path).map_err(OpenError::LogDir);
    let metadata_dir = (!config.log_dirs.contains(&config.metadata_log_dir)).then(|| open(&config.metadata_log_dir));
    let (mut opened, mut last_error) = (Vec::new(), None);
    for path in config.log_dirs.iter().filter(|path| dirs.contains(path)) {
        match LogDir::open(path) {
            Ok(dir) => opened.push(dir),
            Err(LogDirError::Io(_, e)) if *path != config.metadata_log_dir => {
                offline.push(goes_offline(path, &e.to_string()));
                last_error = Some(e);
            }
            Err(e) => return Err(OpenError::LogDir(e)),
        }
    }
    if opened.is_empty() {
        return Err(OpenError::NoUsableDir(last_error));
    }
    let metadata_dir = metadata_dir.transpose()?;
    // Now that the directories are locked. A node with one needs no note: without that one it does not start.
    let is_noted = !before.is_empty() || config.log_dirs != [config.metadata_log_dir.clone()];
    let written = if is_noted && known != before { known.write(&config.metadata_log_dir) } else { Ok(()) };
    if let Err(e) = written {
        tracing::warn!(dir = %config.metadata_log_dir.display(), error = %e, "cannot write {KNOWN_DIRS}");
    }
    Ok(Opened { dirs: opened, offline, metadata_dir, metadata, known, cluster_id, formatted })
}

/// The configured directories as a start finds them.
#[derive(Debug, Default)]
struct Look {
    formatted: Vec<PathBuf>,
    unformatted: Vec<(PathBuf, DirState)>,
    /// Cannot be read.
    offline: Vec<PathBuf>,
}

impl Look {
    fn at(config: &Config) -> Result<Self, OpenError> {
        let mut look = Self::default();
        for path in all_dirs(config) {
            match readable_state(&path) {
                Ok(DirState::Formatted) => look.formatted.push(path),
                Ok(state) => look.unformatted.push((path, state)),
                // As in Kafka the others serve without it, but for the one with the metadata log.
                Err(e) if path != config.metadata_log_dir => look.offline.push(goes_offline(&path, &e.to_string())),
                Err(e) => return Err(OpenError::Io(path, e)),
            }
        }
        Ok(look)
    }

    /// What is not here of the directories that this node had. One that was given up and is back with its partitions is taken
    /// offline: their newer records are elsewhere.
    fn hold_against(
        &mut self,
        config: &Config,
        metadata: Option<&Peeked>,
        ids: &[Uuid],
        known: &mut KnownDirs,
    ) -> AbsentDirs {
        let node = BrokerId(config.node.node_id);
        let no_metadata = MetadataImage::default();
        let image = metadata.map_or(&no_metadata, Peeked::image);
        let mut found = Vec::new();
        for (id, path) in ids.iter().zip(std::mem::take(&mut self.formatted)) {
            let is_back = known.is_given_up(id) && path != config.metadata_log_dir && !is_in_use(image, node, *id);
            if is_back && !partitions_in(std::slice::from_ref(&path)).is_empty() {
                self.offline.push(goes_offline(&path, &why_not_used_again(config, *id)));
                continue;
            }
            if config.log_dirs.contains(&path) {
                found.push((*id, path.clone()));
            }
            self.formatted.push(path);
        }
        let others: Vec<PathBuf> =
            config.log_dirs.iter().filter(|path| !self.formatted.contains(path)).cloned().collect();
        let partitions = LazyCell::new(|| partitions_in(&self.formatted));
        let found = FoundDirs { formatted: &found, others: &others };
        AbsentDirs::of(image, node, known, found, |name| partitions.contains(name))
    }
}

/// What the directory is; an error where it cannot be read, also where only its names are still in memory.
fn readable_state(path: &Path) -> io::Result<DirState> {
    let state = dir::state_of(path)?;
    if state == DirState::Formatted {
        fs::read(&path.join(META_PROPERTIES))?;
    }
    Ok(state)
}

fn goes_offline(path: &Path, why: &str) -> PathBuf {
    let message = format!("Log directory {} is offline: {why}", path.display());
    tracing::error!(dir = %path.display(), "{}", explain_permission_denied(message, &[path.to_owned()]));
    path.to_owned()
}

const ZOOKEEPER: &str = "zookeeper.connect";

fn zookeeper(config: &Config) -> Option<&str> {
    config.settings.unknown.get(ZOOKEEPER).map(|servers| servers.trim()).filter(|servers| !servers.is_empty())
}

/// A ZooKeeper-era file is good for directories that were taken over, and for nothing else.
fn refuse_zookeeper(config: &Config) -> Result<(), OpenError> {
    let first = &config.metadata_log_dir;
    match zookeeper(config) {
        // An empty directory may become a new node's, by the command that the user is then told.
        Some(_) if config.properties_file.is_some() && matches!(dir::state_of(first), Ok(DirState::Empty)) => Ok(()),
        Some(servers) if !fs::exists(&first.join(META_PROPERTIES)) => {
            Err(OpenError::ZooKeeper { servers: servers.into(), dir: first.clone() })
        }
        _ => Ok(()),
    }
}

/// Formats a node without a metadata log, if that is allowed: nothing may say that there was one.
fn format_first(config: &Config, look: &Look, now: TimestampMs) -> Result<Vec<String>, OpenError> {
    let first = &config.metadata_log_dir;
    if let Some((path, _)) = look.unformatted.iter().find(|(_, state)| *state == DirState::HoldsTopics) {
        return Err(OpenError::HoldsTopics { advice: holds_topics(path) });
    }
    if let Some(other) = look.formatted.first().or(look.offline.first()).filter(|_| !config.is_member()) {
        return Err(OpenError::MetadataDirNotFormatted { dir: first.clone(), other: other.clone() });
    }
    for (path, state) in &look.unformatted {
        refuse_content(config, path, *state)?;
    }
    if config.properties_file.is_some() || config.role != Role::Standalone {
        return Err(OpenError::NotFormatted { advice: not_formatted(config, first, "exists, but") });
    }
    let _locks = lock_all(&look.unformatted)?;
    let release = Release::DEFAULT;
    let request = FormatRequest {
        config,
        cluster_id: random_uuid().to_string(),
        quorum: if config.settings.list("controller.quorum.voters").is_empty() {
            Quorum::Standalone
        } else {
            Quorum::NotInLog
        },
        release: release.name,
        bootstrap: default_bootstrap_records(),
        ignore_formatted: false,
    };
    Ok(format(&request, now)?)
}

/// Lets empty directories join those that are formatted.
fn join(config: &Config, unformatted: &[(PathBuf, DirState)], known: &mut KnownDirs) -> Result<Vec<String>, OpenError> {
    for (path, state) in unformatted {
        refuse_content(config, path, *state)?;
    }
    let _locks = lock_all(unformatted)?;
    let of_cluster = read_meta(&config.metadata_log_dir)?;
    let mut lines = Vec::new();
    for (path, _) in unformatted {
        let id = random_uuid();
        let meta = MetaProperties { node_id: config.node.node_id, directory_id: Some(id), ..of_cluster.clone() };
        dir::format(path, &meta).map_err(OpenError::LogDir)?;
        known.set(id, Standing::Used, Some(path));
        lines.push(format!("Formatting data directory {} for cluster {}.", path.display(), meta.cluster_id));
    }
    Ok(lines)
}

/// Held while formatting, so that two processes started at once do not format the same directory.
fn lock_all(dirs: &[(PathBuf, DirState)]) -> Result<Vec<fs::Lock>, OpenError> {
    let lock = |(path, _): &(PathBuf, DirState)| {
        fs::create_dir_all(path).and_then(|()| fs::lock(&path.join(".lock"))).map_err(|e| match e.kind() {
            std::io::ErrorKind::WouldBlock => OpenError::InUse(path.clone()),
            _ => OpenError::Io(path.clone(), e),
        })
    };
    dirs.iter().map(lock).collect()
}

/// That all are one cluster's and this node's, each with an id of its own. Gives the cluster's id, and theirs.
fn check_owners(config: &Config, dirs: &[PathBuf]) -> Result<(String, Vec<Uuid>), OpenError> {
    let mut cluster_id = None;
    let mut ids = Vec::new();
    for path in dirs {
        let mut meta = read_meta(path)?;
        let expected = cluster_id.get_or_insert_with(|| meta.cluster_id.clone());
        check_owner(path, &meta, expected, config.node.node_id).map_err(FormatError::Foreign)?;
        let id = match meta.directory_id {
            Some(id) => id,
            None => {
                // Kafka before 3.7 gave directories no id.
                let id = random_uuid();
                meta.directory_id = Some(id);
                let file = path.join(META_PROPERTIES);
                let written = fs::write_atomic(&file, meta.text().as_bytes());
                written.map_err(|e| FormatError::Disk(file, e.into()))?;
                id
            }
        };
        if ids.contains(&id) {
            return Err(OpenError::DuplicateDirectoryId(path.clone(), id));
        }
        ids.push(id);
    }
    Ok((cluster_id.unwrap_or_default(), ids))
}

/// The partitions that lie in these directories, but that of the metadata log. One that cannot be read counts as empty.
fn partitions_in(dirs: &[PathBuf]) -> HashSet<TopicPartition> {
    let entries = dirs.iter().flat_map(|path| fs::read_dir(path).unwrap_or_default()).filter(|entry| entry.is_dir);
    let live = entries.filter_map(|entry| match names::parse(&entry.name) {
        Some((DirKind::Live, partition)) if &*partition.topic != CLUSTER_METADATA_TOPIC => Some(partition),
        _ => None,
    });
    live.collect()
}

/// A node that has partitions has a metadata log. Where that one is gone, an empty one would know no topic: the next
/// topics of their names would begin anew.
fn check_metadata_is_here(config: &Config, dirs: &[PathBuf], metadata: Option<&Peeked>) -> Result<(), OpenError> {
    let first = &config.metadata_log_dir;
    let knows_something =
        |peeked: &Peeked| peeked.image().topic_count() > 0 || peeked.image().brokers().next().is_some();
    // A node of ZooKeeper's time that was taken over finds its topics there.
    let begins_with_topics = || {
        let records = store::read_bootstrap_checkpoint(first).ok().flatten().unwrap_or_default();
        records.iter().any(|record| matches!(record, MetadataRecord::Topic(_)))
    };
    if metadata.is_some_and(knows_something) || begins_with_topics() {
        return Ok(());
    }
    let elsewhere = dirs.iter().find(|path| *path != first && fs::exists(&path.join(METADATA_PARTITION_DIR)));
    if let Some(other) = elsewhere {
        return Err(OpenError::MetadataElsewhere { dir: first.clone(), other: other.clone() });
    }
    match partitions_in(dirs).len() {
        0 => Ok(()),
        // It fetches the metadata from its controllers.
        _ if config.role == Role::Broker || (config.role.has_controller() && has_other_voters(config, metadata)) => {
            Ok(())
        }
        count => Err(OpenError::MetadataMissing { dir: first.clone(), partitions: count }),
    }
}

/// An old copy of the metadata log would not know the newer topics. Kafka refuses any second log; an older one does no harm.
fn check_metadata_is_newest(config: &Config, dirs: &[PathBuf], metadata: Option<&Peeked>) -> Result<(), OpenError> {
    let (first, end) = (&config.metadata_log_dir, |log: &Peeked| (log.log_end().epoch, log.log_end().offset));
    for other in dirs.iter().filter(|dir| *dir != first && fs::exists(&dir.join(METADATA_PARTITION_DIR))) {
        let advice = match store::peek(other) {
            Ok(log) if log.as_ref().map(end) > metadata.map(end) => {
                return Err(OpenError::NewerMetadataElsewhere { dir: first.clone(), other: other.clone() });
            }
            Ok(_) => "Move it away".to_owned(),
            Err(error) => {
                format!("It cannot be read ({error}), and may be the newer one. If no topic is missing, move it away")
            }
        };
        let path = other.join(METADATA_PARTITION_DIR);
        tracing::warn!(
            "{} is a second metadata log, and is not used. {advice}: Kafka would not start with it",
            path.display()
        );
    }
    Ok(())
}

/// Only an empty directory is formatted by a start.
fn refuse_content(config: &Config, path: &Path, state: DirState) -> Result<(), OpenError> {
    match state {
        DirState::Empty | DirState::Formatted => Ok(()),
        DirState::HoldsTopics => Err(OpenError::HoldsTopics { advice: holds_topics(path) }),
        DirState::Unformatted => {
            Err(OpenError::NotFormatted { advice: not_formatted(config, path, "is not empty, but") })
        }
    }
}

/// Why a directory is not used that was replaced by another one, and what to do.
fn why_not_used_again(config: &Config, id: Uuid) -> String {
    format!(
        "it was replaced by another log directory, where its partitions were recreated. Mount the replacement and \
         restart. To use this directory instead and lose the records written since, remove the line of \
         directory.id {id} in {} and restart",
        config.metadata_log_dir.join(KNOWN_DIRS).display()
    )
}

/// Why a directory is neither used nor formatted while others that this node had are not here, and what to do.
fn why_not_formatted(config: &Config, path: &Path, state: DirState, absent: &AbsentDirs, cluster_id: &str) -> String {
    let what = match state {
        DirState::HoldsTopics => {
            return format!(
                "it holds topic directories but no {META_PROPERTIES}. Restore the file (the lines version=1, \
                 cluster.id={cluster_id} and node.id={} are enough) and restart",
                config.node.node_id
            );
        }
        _ if !fs::exists(path) => "does not exist",
        DirState::Unformatted => "is not formatted",
        DirState::Empty | DirState::Formatted => "is empty",
    };
    format!(
        "it {what}, and {}. If a disk is not mounted there, mount it and restart. If its records are permanently \
         lost, format it as a new directory with: {}, and restart: its partitions are then recreated empty. The \
         command formats every empty directory in log.dirs, so mount all intact disks first",
        absent.describe(path),
        format_command(config, cluster_id)
    )
}

fn holds_topics(path: &Path) -> String {
    format!(
        "Log directory {} holds topic directories but no {META_PROPERTIES}: their cluster and node are unknown, so \
         it will not be formatted. Restore the file, or move the directory away",
        path.display()
    )
}

fn not_formatted(config: &Config, path: &Path, what: &str) -> String {
    let what = if fs::exists(path) { what } else { "does not exist and" };
    let told = format!("Log directory {} {what} is not formatted (no readable {META_PROPERTIES})", path.display());
    if is_cluster_node(config) {
        let new_cluster = match config.role {
            Role::Broker => "",
            _ => {
                "\nThat joins a running cluster. All nodes of a new cluster need one cluster id and one set of initial \
                 voters: see docs/secure/SECURED_CLUSTER.md, or \"Start a cluster\" in docs/operate/CONTROLLERS.md"
            }
        };
        let command = format_command(config, "ID");
        return format!(
            "{told}. If a disk is not mounted there, mount it. Otherwise format it, with the cluster.id in a controller's \
             {META_PROPERTIES} as ID: {command}{new_cluster}"
        );
    }
    let Some(file) = &config.properties_file else {
        return format!("{told}. Empty it, or choose another directory");
    };
    let quorum = if config.settings.list("controller.quorum.voters").is_empty() { " --standalone" } else { "" };
    let older = match zookeeper(config) {
        Some(_) => {
            ". If this node ran with ZooKeeper, its records are elsewhere: mount that disk, or add its directory \
             to log.dirs. To create a new node, format"
        }
        None => ". Format",
    };
    let program = program();
    format!(
        "{told}{older} it with: {program} storage format{quorum} --cluster-id $({program} storage random-uuid) --config {}",
        quoted(&file.to_string_lossy())
    )
}

#[cfg(test)]
mod tests;
