//! The parts of a switch that run as Kafka's user, in the sandbox of corelog's service.
//!
//! A [`Request`] comes on standard input. Each line of the output is for the operator, except the one with the [`Answer`].

use super::observation::{await_return, count_behind, explain, observe};
use crate::client::Cluster;
use crate::commands::member_doctor::client_options;
use crate::commands::{Streams, ToolError};
use crate::switch::state::{FILE_BYTES_MAX, NodeFacts, Observation};
use crate::switch::systemd::require_running;
use crate::{config_file, takeover};
use corelog_base::BrokerId;
use corelog_config::Config;
use corelog_config::meta_properties::{META_PROPERTIES, MetaProperties};
use corelog_log::directories::dir::{CLEAN_SHUTDOWN, lock_for_command};
use corelog_log::format::names;
use corelog_log::journal;
use corelog_log::removal::Cause;
use corelog_log::removal::stray::StrayLog;
use corelog_log_dirs::all_dirs;
use corelog_metadata::{MetadataImage, ResourceType, store};
use corelog_ring::{clock, copy, fs, probe};
use serde::{Deserialize, Serialize};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

pub const ANSWER_PREFIX: &str = "answer=";
/// Apache Kafka does not have the topic keys of schema validation.
const VALIDATION_PREFIXES: [&str; 2] = ["confluent.key.", "confluent.value."];
/// Kafka exits at the first write that fails, and has to catch up.
const KAFKA_FREE_BYTES_MIN: u64 = 64 << 20;

#[derive(Serialize, Deserialize)]
pub struct Request {
    pub properties_file: String,
    pub overrides: Vec<(String, String)>,
    /// The log directories that Kafka had locked.
    pub log_dirs: Vec<PathBuf>,
    pub node: NodeFacts,
    pub step: Step,
}

#[derive(Clone, Serialize, Deserialize)]
pub enum Step {
    CheckTakeover,
    CheckHandBack,
    ReplayJournal,
    Observe,
    AwaitReturn(Observation),
}

#[derive(Default, Serialize, Deserialize)]
pub struct Answer {
    pub problems: Vec<String>,
    pub node: NodeFacts,
    pub observation: Observation,
    pub replicas_behind: usize,
}

impl Step {
    pub fn asks_cluster(&self) -> bool {
        matches!(self, Self::Observe | Self::AwaitReturn(_))
    }

    /// For a step that [asks the cluster](Self::asks_cluster). It fails if the unit `watched` stops meanwhile.
    pub fn ask(
        &self,
        cluster: &mut Cluster,
        node: &NodeFacts,
        watched: Option<&str>,
        streams: &mut Streams<'_>,
    ) -> Result<Answer, String> {
        let Self::AwaitReturn(before) = self else {
            let observation = observe(cluster, node).map_err(|error| explain(&error))?;
            return Ok(Answer { observation, ..Answer::default() });
        };
        let mut said = String::new();
        let mut on_wait = |awaited: &str| {
            if std::mem::replace(&mut said, awaited.to_owned()) != awaited {
                let _ = writeln!(streams.out, "Waiting for {awaited}.");
            }
            watched.map_or(Ok(()), require_running)
        };
        let problems = await_return(cluster, node, before, &mut on_wait)?;
        let replicas_behind = count_behind(cluster, node).map_err(|error| explain(&error))?;
        Ok(Answer { problems, replicas_behind, ..Answer::default() })
    }
}

pub fn run(streams: &mut Streams<'_>) -> Result<(), ToolError> {
    let input = io::BufReader::new(io::stdin().take(FILE_BYTES_MAX));
    let request: Request = serde_json::from_reader(input).map_err(|error| ToolError::Usage(error.to_string()))?;
    let answer = serde_json::to_string(&perform(&request, streams)).map_err(io::Error::other)?;
    Ok(writeln!(streams.out, "{ANSWER_PREFIX}{answer}")?)
}

fn perform(request: &Request, streams: &mut Streams<'_>) -> Result<Answer, String> {
    let config = config_file::load(Some(request.properties_file.clone().into()), request.overrides.clone());
    let problems = |problems| Answer { problems, ..Answer::default() };
    // The way back must not depend on a file that may be the reason for it.
    let dirs = config.as_ref().map_or_else(|_| request.log_dirs.clone(), all_dirs);
    match (&request.step, config.map_err(|error| error.to_string())) {
        (Step::CheckTakeover, Err(why)) => Ok(problems(vec![why])),
        (Step::CheckTakeover, Ok(config)) => check_takeover(&config, &request.log_dirs, streams),
        (Step::CheckHandBack, _) => check_hand_back(&dirs, &request.node).map(problems),
        (Step::ReplayJournal, _) => replay_journals(&dirs).map(problems),
        (step, config) => step.ask(&mut own_cluster(&config?)?, &request.node, None, streams),
    }
}

/// With the login that the broker uses towards other brokers.
fn own_cluster(config: &Config) -> Result<Cluster, String> {
    let listeners = &config.listeners;
    let own = listeners.advertised.iter().find(|listener| listener.name == listeners.inter_broker);
    let own = own.ok_or(
        "This node is no broker. Name the brokers with --bootstrap-server, and the login with --command-config.",
    )?;
    let options = client_options(config, own, "sasl.mechanism.inter.broker.protocol");
    options.map(Cluster::new).map_err(|error| explain(&error))
}

fn check_takeover(config: &Config, locked: &[PathBuf], streams: &mut Streams<'_>) -> Result<Answer, String> {
    let report = takeover::check_running(config, clock::now().wall)?;
    let (mut problems, dirs) = (Vec::new(), all_dirs(config));
    for line in &report.lines {
        let _ = writeln!(streams.out, "  {line}");
    }
    problems.extend((!report.clear).then(|| "See the lines with AGAINST above.".to_owned()));
    problems.extend(probe::check(config.io_backend).err().map(|error| error.to_string()));
    let denied = dirs.iter().filter(|dir| fs::ownership::is_denied(dir));
    problems.extend(denied.map(|dir| format!("Kafka's user cannot write to {}.", dir.display())));
    problems.extend(other_directories(config, locked));
    if !problems.is_empty() {
        return Ok(Answer { problems, ..Answer::default() });
    }
    let stored = fs::read(&config.metadata_log_dir.join(META_PROPERTIES)).map_err(|error| error.to_string())?;
    let cluster_id = MetaProperties::parse(&stored).map_err(|error| error.to_string())?.cluster_id;
    let (image, id) = (metadata(&config.metadata_log_dir)?, BrokerId(config.node.node_id));
    let of_broker = image.broker(id).into_iter().flat_map(|it| &it.features).map(|it| (&*it.name, it.max));
    let of_controller =
        image.controller(id).into_iter().flat_map(|it| &it.features).map(|it| (&*it.name, it.max_supported_version));
    let feature_levels =
        image.features().chain(of_controller).chain(of_broker).map(|(name, max)| (name.to_owned(), max));
    let is_broker = !config.listeners.broker.is_empty();
    Ok(Answer {
        node: NodeFacts { id: id.0, cluster_id, is_broker, feature_levels: feature_levels.collect() },
        ..Answer::default()
    })
}

/// The file may have been edited since Kafka's start, or may not be the one that Kafka has read.
fn other_directories(config: &Config, locked: &[PathBuf]) -> Option<String> {
    let configured = Vec::from_iter(all_dirs(config).iter().filter_map(|dir| fs::canonical(dir).ok()));
    let advice = "Correct the file, or add --override.";
    if let Some(dir) = locked.iter().find(|dir| fs::exists(&dir.join(META_PROPERTIES)) && !configured.contains(dir)) {
        return Some(format!("Kafka runs on {}, which these properties do not name. {advice}", dir.display()));
    }
    let dir = &config.metadata_log_dir;
    let is_used = fs::is_locked(&dir.join(".lock")).unwrap_or(false);
    (!is_used).then(|| format!("Kafka does not run on {}. {advice}", dir.display()))
}

fn metadata(dir: &Path) -> Result<MetadataImage, String> {
    let peeked = store::peek(dir).map_err(|error| error.to_string())?;
    peeked
        .map(|it| it.image().clone())
        .ok_or_else(|| "The node has no metadata log. See docs/start/ZOOKEEPER.md.".into())
}

fn check_hand_back(dirs: &[PathBuf], node: &NodeFacts) -> Result<Vec<String>, String> {
    let metadata_dir = dirs.iter().find(|dir| fs::exists(&dir.join(store::METADATA_PARTITION_DIR)));
    let image = metadata(metadata_dir.ok_or("No log directory has the metadata log. Is its disk mounted?")?)?;
    let mut problems = Vec::new();
    for (name, level) in image.features() {
        let known = node.feature_levels.get(name).copied().unwrap_or(0);
        problems.extend((level > known).then(|| {
            format!("{name} is at level {level}, and the Kafka that was taken over reads up to {known}. Upgrade it, and add --kafka-is-upgraded.")
        }));
    }
    problems.retain(|_| !node.feature_levels.is_empty());
    problems.extend(dirs.iter().flat_map(|dir| obstacles_for_kafka(dir)));
    for topic in image.configured(ResourceType::Topic) {
        let keys =
            image.topic_overrides(topic).filter(|(key, _)| VALIDATION_PREFIXES.iter().any(|it| key.starts_with(it)));
        problems.extend(keys.map(|(key, _)| format!("Kafka does not have {key}. Delete that key from topic {topic}.")));
    }
    problems.extend(dirs.iter().filter_map(|dir| linked_segment(dir)).map(|segment| {
        format!("{segment} is hard-linked, as by a backup, which Kafka would change. Move that backup to another file system.")
    }));
    Ok(problems)
}

/// What corelog starts with, and Kafka does not.
fn obstacles_for_kafka(log_dir: &Path) -> Vec<String> {
    let entries = fs::list_dir(log_dir, |_| false).unwrap_or_default();
    let has_partitions =
        entries.iter().any(|it| it.name != store::METADATA_PARTITION_DIR && names::parse(&it.name).is_some());
    // The journal's directories go when it is replayed.
    let is_known = |name: &str| {
        names::parse(name).is_some() || name == "remote-log-index-cache" || name.starts_with(journal::GUARD_PREFIX)
    };
    let unknown = entries.iter().filter(|it| has_partitions && it.is_dir && !is_known(&it.name));
    let unknown = unknown
        .map(|it| format!("Kafka refuses {}, which is no partition. Move it away.", log_dir.join(&it.name).display()));
    let is_full = fs::free_and_total_bytes(log_dir).is_ok_and(|(free, _)| free < KAFKA_FREE_BYTES_MIN);
    unknown
        .chain(
            is_full.then(|| {
                format!("Kafka would fail on the nearly full disk of {}. Free some space.", log_dir.display())
            }),
        )
        .collect()
}

fn linked_segment(log_dir: &Path) -> Option<String> {
    let names = |dir: &Path| fs::list_dir(dir, |_| false).unwrap_or_default().into_iter().map(|entry| entry.name);
    names(log_dir).map(|name| log_dir.join(name)).find_map(|dir| {
        let mut segments = names(&dir).filter(|name| name.ends_with(".log")).map(|name| dir.join(name));
        segments.find(|file| copy::is_hard_linked(file)).map(|file| file.display().to_string())
    })
}

/// A directory that has failed is left to Kafka, which treats it as offline.
fn replay_journals(dirs: &[PathBuf]) -> Result<Vec<String>, String> {
    let mut problems = Vec::new();
    for dir in dirs.iter().filter(|dir| fs::exists(&dir.join(META_PROPERTIES))) {
        let replayed = lock_for_command(dir).and_then(|lock| journal::replay(dir, &lock));
        let strays =
            replayed.and_then(|_| StrayLog::list(dir)).map_err(|error| format!("{}: {error}", dir.display()))?;
        // By the files, because an earlier run may have set the journal aside.
        if strays.iter().any(|it| it.cause == Cause::Journal) && !fs::exists(&dir.join(CLEAN_SHUTDOWN)) {
            problems.push(format!(
                "The journal in {} is damaged. Start corelog once, because Kafka would delete the records after the damage.",
                dir.display()
            ));
        }
    }
    Ok(problems)
}
