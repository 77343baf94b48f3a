//! The parts of a switch that run as Kafka's user, in the sandbox of corelog's service.
//!
//! A [`Request`] comes on standard input. Each line of the output is for the operator, except the one with the [`Answer`].

use super::observation::{await_return, explain, observe};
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
use corelog_log::journal;
use corelog_log::removal::Cause;
use corelog_log::removal::stray::StrayLog;
use corelog_log_dirs::all_dirs;
use corelog_metadata::{MetadataImage, ResourceType, store};
use corelog_ring::{clock, copy, fs, probe};
use serde::{Deserialize, Serialize};
use std::io::{self, Read};
use std::path::Path;

pub const ANSWER_PREFIX: &str = "answer=";
/// Apache Kafka does not have the topic keys of schema validation.
const VALIDATION_PREFIXES: [&str; 2] = ["confluent.key.", "confluent.value."];

#[derive(Serialize, Deserialize)]
pub struct Request {
    pub properties_file: String,
    pub overrides: Vec<(String, String)>,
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
        await_return(cluster, node, before, &mut on_wait).map(|problems| Answer { problems, ..Answer::default() })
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
    match (&request.step, config.map_err(|error| error.to_string())) {
        (Step::CheckTakeover, Err(why)) => Ok(problems(vec![why])),
        (Step::CheckTakeover, Ok(config)) => check_takeover(&config, streams),
        (Step::CheckHandBack, config) => check_hand_back(&config?, &request.node).map(problems),
        (Step::ReplayJournal, config) => replay_journals(&config?).map(problems),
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

fn check_takeover(config: &Config, streams: &mut Streams<'_>) -> Result<Answer, String> {
    let report = takeover::check_running(config, clock::now().wall)?;
    let (mut problems, dirs) = (Vec::new(), all_dirs(config));
    for line in &report.lines {
        let _ = writeln!(streams.out, "  {line}");
    }
    problems.extend((!report.clear).then(|| "See the lines with AGAINST above.".to_owned()));
    problems.extend(probe::check(config.io_backend).err().map(|error| error.to_string()));
    let denied = dirs.iter().filter(|dir| fs::ownership::is_denied(dir));
    problems.extend(denied.map(|dir| format!("Kafka's user cannot write to {}.", dir.display())));
    if !problems.is_empty() {
        return Ok(Answer { problems, ..Answer::default() });
    }
    let stored = fs::read(&config.metadata_log_dir.join(META_PROPERTIES)).map_err(|error| error.to_string())?;
    let cluster_id = MetaProperties::parse(&stored).map_err(|error| error.to_string())?.cluster_id;
    let (image, id) = (metadata(config)?, BrokerId(config.node.node_id));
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

fn metadata(config: &Config) -> Result<MetadataImage, String> {
    let peeked = store::peek(&config.metadata_log_dir).map_err(|error| error.to_string())?;
    peeked
        .map(|it| it.image().clone())
        .ok_or_else(|| "The node has no metadata log. See docs/start/ZOOKEEPER.md.".into())
}

fn check_hand_back(config: &Config, node: &NodeFacts) -> Result<Vec<String>, String> {
    let (image, mut problems) = (metadata(config)?, Vec::new());
    for (name, level) in image.features() {
        let known = node.feature_levels.get(name).copied().unwrap_or(0);
        problems.extend((level > known).then(|| {
            format!("{name} is at level {level}, and the Kafka that was taken over reads up to {known}. Upgrade it, and add --kafka-is-upgraded.")
        }));
    }
    problems.retain(|_| !node.feature_levels.is_empty());
    for topic in image.configured(ResourceType::Topic) {
        let keys =
            image.topic_overrides(topic).filter(|(key, _)| VALIDATION_PREFIXES.iter().any(|it| key.starts_with(it)));
        problems.extend(keys.map(|(key, _)| format!("Kafka does not have {key}. Delete that key from topic {topic}.")));
    }
    problems.extend(config.log_dirs.iter().filter_map(|dir| linked_segment(dir)).map(|segment| {
        format!("{segment} is hard-linked, as by a backup, which Kafka would change. Move that backup to another file system.")
    }));
    Ok(problems)
}

fn linked_segment(log_dir: &Path) -> Option<String> {
    let names = |dir: &Path| fs::list_dir(dir, |_| false).unwrap_or_default().into_iter().map(|entry| entry.name);
    names(log_dir).map(|name| log_dir.join(name)).find_map(|dir| {
        let mut segments = names(&dir).filter(|name| name.ends_with(".log")).map(|name| dir.join(name));
        segments.find(|file| copy::is_hard_linked(file)).map(|file| file.display().to_string())
    })
}

/// A directory that has failed is left to Kafka, which treats it as offline.
fn replay_journals(config: &Config) -> Result<Vec<String>, String> {
    let mut problems = Vec::new();
    for dir in config.log_dirs.iter().filter(|dir| fs::exists(&dir.join(META_PROPERTIES))) {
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
