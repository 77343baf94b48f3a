//! Every script of Apache Kafka's `bin/`, with its subcommand or its successor. Packages and the manual are generated
//! from this table (`corelog scripts`), and the binary acts as a script when it is started under the script's name.

use super::print::{json, text};
use super::{Output, Streams, Style, TOOLS, Tool, ToolError};
use clap::{Args, FromArgMatches};
use corelog_protocol::json::Json;
use std::ffi::OsString;
use std::path::Path;

pub const TOOL: Tool = Tool {
    name: "scripts",
    script: "",
    about: "Lists Kafka's scripts, each with its corelog subcommand or what to use instead",
    style: Style::Kafka,
    arguments: |command| Output::augment_args(command),
    run: |matches, streams| list(&Output::from_arg_matches(matches)?, streams),
};

/// A script of Apache Kafka.
#[derive(Clone, Copy, Debug)]
pub struct Script {
    /// The file name, with `.sh`.
    pub name: &'static str,
    kind: Kind,
    /// What it does, or what to use instead.
    pub description: &'static str,
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    /// `corelog SUBCOMMAND` does the job.
    Tool(&'static str),
    /// A shell script of this name in `scripts/` does the job.
    Shell,
    /// It runs Java code by its nature.
    Java,
    /// Apache Kafka no longer ships it.
    Removed,
}

const CONNECT: &str = "Kafka Connect runs Java plugins. Use this script from an Apache Kafka distribution, with \
    bootstrap.servers set to the corelog brokers.";
const NO_ZOOKEEPER: &str = "Neither Kafka 4 nor corelog uses ZooKeeper. Leave this step out; kafka-server-start.sh and \
    kafka-server-stop.sh are all that a node needs.";

/// The scripts that are not in [`TOOLS`].
const OTHERS: &[(&str, Kind, &str)] = &[
    ("kafka-server-start.sh", Kind::Shell, "Starts a node"),
    ("kafka-server-stop.sh", Kind::Shell, "Stops the nodes of this machine"),
    ("connect-distributed.sh", Kind::Java, CONNECT),
    ("connect-standalone.sh", Kind::Java, CONNECT),
    (
        "connect-plugin-path.sh",
        Kind::Java,
        "It inspects Java plugins. Use this script from an Apache Kafka distribution.",
    ),
    (
        "connect-mirror-maker.sh",
        Kind::Java,
        "MirrorMaker 2 runs on Kafka Connect. Use this script from an Apache Kafka distribution; corelog can be its \
         source and its target.",
    ),
    ("kafka-jmx.sh", Kind::Java, "corelog has no JMX. Read /metrics on the admin listener, or run corelog top."),
    (
        "kafka-run-class.sh",
        Kind::Java,
        "corelog cannot run Java classes. It knows GetOffsetShell, DumpLogSegments and EndToEndLatency by name; for \
         another tool, use its script (corelog scripts lists them).",
    ),
    (
        "trogdor.sh",
        Kind::Java,
        "Trogdor is a Java test framework. Use this script from an Apache Kafka distribution, or generate load with \
         kafka-producer-perf-test.sh and kafka-consumer-perf-test.sh.",
    ),
    (
        "kafka-preferred-replica-election.sh",
        Kind::Removed,
        "Removed in Kafka 3.0, with --zookeeper. Use kafka-leader-election.sh --bootstrap-server HOST:PORT \
         --election-type preferred --all-topic-partitions (or --path-to-json-file FILE).",
    ),
    (
        "kafka-mirror-maker.sh",
        Kind::Removed,
        "Removed in Kafka 4.0. Use connect-mirror-maker.sh from an Apache Kafka distribution.",
    ),
    ("zookeeper-server-start.sh", Kind::Removed, NO_ZOOKEEPER),
    ("zookeeper-server-stop.sh", Kind::Removed, NO_ZOOKEEPER),
    (
        "zookeeper-shell.sh",
        Kind::Removed,
        "Neither Kafka 4 nor corelog uses ZooKeeper. Browse the metadata with kafka-metadata-shell.sh, and list \
         brokers with kafka-cluster.sh list-endpoints.",
    ),
    (
        "zookeeper-security-migration.sh",
        Kind::Removed,
        "Neither Kafka 4 nor corelog uses ZooKeeper. Protect the metadata with TLS or SASL on the controller \
         listener, and with kafka-acls.sh.",
    ),
];

/// Tools that had no script for years, so that runbooks start them through `kafka-run-class.sh`.
const CLASSES: &[(&str, &str)] =
    &[("GetOffsetShell", "get-offsets"), ("DumpLogSegments", "dump-log"), ("EndToEndLatency", "e2e-latency")];

/// All scripts, sorted by name.
pub fn scripts() -> Vec<Script> {
    let tools = TOOLS.iter().map(|tool| (tool.script, Kind::Tool(tool.name), tool.about));
    let named = tools.chain(OTHERS.iter().copied()).filter(|(name, ..)| !name.is_empty());
    let mut all: Vec<_> = named.map(|(name, kind, description)| Script { name, kind, description }).collect();
    all.sort_by_key(|script| script.name);
    all
}

impl Script {
    /// The subcommand that does the script's job.
    pub fn subcommand(&self) -> Option<&'static str> {
        if let Kind::Tool(name) = self.kind { Some(name) } else { None }
    }

    /// `tool`, `shell`, `java` or `removed`.
    pub fn kind(&self) -> &'static str {
        match self.kind {
            Kind::Tool(_) => "tool",
            Kind::Shell => "shell",
            Kind::Java => "java",
            Kind::Removed => "removed",
        }
    }
}

/// The process's command line, with `kafka-topics[.sh] ...` rewritten to `corelog topics ...`.
///
/// # Errors
/// What to use instead, if the program was started under the name of a script that has no subcommand.
pub fn command_line() -> Result<Vec<OsString>, String> {
    let words: Vec<OsString> = std::env::args_os().collect();
    let Some(script) = called_script() else { return Ok(words) };
    let class = words.get(1).and_then(|class| class.to_str()?.rsplit_once("kafka.tools."));
    let class = class.and_then(|(_, class)| CLASSES.iter().find(|(known, _)| *known == class));
    let (subcommand, replaced) = match (script.kind, class) {
        (Kind::Shell, _) => return Ok(words),
        (Kind::Tool(name), _) => (name, 1),
        (_, Some((_, name))) if script.name == "kafka-run-class.sh" => (*name, 2),
        _ => return Err(format!("{}: {}", script.name, script.description)),
    };
    Ok(["corelog".into(), subcommand.into()].into_iter().chain(words.into_iter().skip(replaced)).collect())
}

/// Whether the program was started under the name of one of Kafka's scripts.
pub fn is_called_as_script() -> bool {
    called_script().is_some()
}

fn called_script() -> Option<Script> {
    let path = std::env::args_os().next()?;
    let program = Path::new(&path).file_name()?.to_str()?;
    scripts().into_iter().find(|script| script.name == program || script.name.strip_suffix(".sh") == Some(program))
}

fn list(output: &Output, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    if output.is_json() {
        let item = |script: &Script| {
            Json::Object(vec![
                ("script", text(Some(script.name))),
                ("kind", text(Some(script.kind()))),
                ("subcommand", text(script.subcommand())),
                ("description", text(Some(script.description))),
            ])
        };
        return Ok(json(streams, &Json::Array(scripts().iter().map(item).collect()))?);
    }
    for script in scripts() {
        let subcommand = script.subcommand().unwrap_or("-");
        writeln!(streams.out, "{}\t{}\t{subcommand}\t{}", script.name, script.kind(), script.description)?;
    }
    Ok(())
}
