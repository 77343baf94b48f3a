//! What both directions of a switch do: run steps in the sandbox, and stop and start units.

use super::step::{ANSWER_PREFIX, Answer, Request, Step};
use crate::client::{Cluster, Options};
use crate::commands::{Streams, ToolError, connect};
use crate::switch::kafka_service::KafkaService;
use crate::switch::state::{FILE_BYTES_MAX, NodeFacts, RUNTIME_DIR, State, create_private_dir};
use crate::switch::systemd::{
    Activity, CORELOG_UNIT, Unit, delete_file, program_of, require_running, systemctl, write_file,
};
use crate::switch::unit_text::{self, DROP_IN};
use clap::Args;
use corelog_ring::plain::pause;
use corelog_ring::{clock, fs};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub const POLL_INTERVAL: Duration = Duration::from_millis(100);
const STEP_UNIT: &str = "corelog-takeover-step.service";
const PROBLEMS_LISTED_MAX: usize = 10;

/// The flags of both directions.
#[derive(Debug, Args)]
pub struct SwitchArguments {
    /// Stop the service even though the cluster cannot spare its node
    #[arg(long)]
    pub accept_outage: bool,
    /// Ask these brokers about the cluster, instead of the service's own with its login; needed for a separate controller
    #[arg(long, value_name = "host:port,...")]
    pub bootstrap_server: Option<String>,
    /// A file with an administrator's client properties
    #[arg(long, value_name = "FILE", requires = "bootstrap_server")]
    pub command_config: Option<PathBuf>,
}

pub enum Stop {
    /// Exit code 1.
    Refused(String),
    /// Exit code 2.
    Failed(String),
}

impl From<String> for Stop {
    fn from(why: String) -> Self {
        Self::Failed(why)
    }
}

pub struct Session<'a, 'b> {
    pub arguments: &'a SwitchArguments,
    pub streams: &'a mut Streams<'b>,
    pub program: String,
}

impl<'a, 'b> Session<'a, 'b> {
    /// One at a time on a machine.
    pub fn run(
        arguments: &'a SwitchArguments,
        streams: &'a mut Streams<'b>,
        work: impl FnOnce(&mut Self) -> Result<(), Stop>,
    ) -> Result<(), ToolError> {
        let prepare = || {
            create_private_dir(RUNTIME_DIR)?;
            let lock = fs::lock(&Path::new(RUNTIME_DIR).join("lock")).map_err(|error| match error.kind() {
                ErrorKind::PermissionDenied => "This needs root. Use sudo.".into(),
                ErrorKind::WouldBlock => "Another takeover or hand-back is running.".into(),
                _ => format!("{RUNTIME_DIR}: {error}"),
            })?;
            if !Unit::show(CORELOG_UNIT)?.exists() {
                return Err(format!("{CORELOG_UNIT} is not installed. See docs/start/INSTALL.md."));
            }
            Ok((lock, program_of(CORELOG_UNIT)?))
        };
        let (_lock, program) = prepare().map_err(ToolError::Failed)?;
        let mut session = Self { arguments, streams, program };
        match work(&mut session) {
            Ok(()) => Ok(()),
            Err(Stop::Failed(why)) => Err(ToolError::Failed(why)),
            Err(Stop::Refused(why)) => {
                let _ = writeln!(session.streams.err, "{why}");
                Err(ToolError::Exit(1))
            }
        }
    }

    /// A reader that has gone must not stop a switch halfway.
    pub fn say(&mut self, text: impl Display) {
        let _ = writeln!(self.streams.out, "{text}");
    }

    /// Fails if `watched` stops meanwhile.
    pub fn step(
        &mut self,
        kafka: &KafkaService,
        node: &NodeFacts,
        step: Step,
        watched: Option<&str>,
    ) -> Result<Answer, String> {
        if let Some(servers) = self.arguments.bootstrap_server.as_deref().filter(|_| step.asks_cluster()) {
            let properties = self.arguments.command_config.as_deref().map(connect::load).transpose();
            let properties = properties.map_err(|error| match error {
                ToolError::Failed(why) => why,
                other => format!("{other:?}"),
            })?;
            let options = Options::of(servers, "corelog-takeover", &properties.unwrap_or_default());
            return step.ask(
                &mut Cluster::new(options.map_err(|error| error.to_string())?),
                node,
                watched,
                self.streams,
            );
        }
        let [unit_file, environment, input, output] = [
            format!("/run/systemd/system/{STEP_UNIT}"),
            format!("{RUNTIME_DIR}/environment"),
            format!("{RUNTIME_DIR}/input"),
            format!("{RUNTIME_DIR}/output"),
        ];
        // An interrupted command leaves its step running.
        let _ = systemctl(&["stop", STEP_UNIT]);
        let (properties_file, overrides) = (kafka.properties_file.clone(), kafka.overrides.clone());
        let log_dirs = kafka.log_dirs.iter().map(PathBuf::from).collect();
        let request =
            serde_json::to_string(&Request { properties_file, overrides, log_dirs, node: node.clone(), step });
        let unit = service_text(&unit_text::as_kafka(kafka, &environment))?
            + &unit_text::one_command(&self.program, "takeover --step", &input, &output);
        let files = [
            (&input, request.map_err(|error| error.to_string())?),
            (&environment, unit_text::environment_file(kafka)),
            (&output, String::new()),
            (&unit_file, unit),
        ];
        files.iter().try_for_each(|(path, text)| write_file(Path::new(path), text))?;
        systemctl(&["daemon-reload"])?;
        systemctl(&["start", "--no-block", STEP_UNIT])?;
        let answer = self.follow_step(Path::new(&output), watched);
        let _ = (systemctl(&["stop", STEP_UNIT]), systemctl(&["reset-failed", STEP_UNIT]));
        files.iter().try_for_each(|(path, _)| delete_file(Path::new(path)))?;
        answer
    }

    fn follow_step(&mut self, output: &Path, watched: Option<&str>) -> Result<Answer, String> {
        let mut shown = 0;
        loop {
            let has_ended = Unit::show(STEP_UNIT)?.activity() == Activity::Stopped;
            let bytes =
                fs::read_regular(output, FILE_BYTES_MAX).map_err(|error| format!("{}: {error}", output.display()))?;
            for line in bytes
                .get(shown..)
                .unwrap_or_default()
                .split_inclusive(|byte| *byte == b'\n')
                .filter(|it| it.ends_with(b"\n"))
            {
                shown += line.len();
                let line = String::from_utf8_lossy(line);
                match line.strip_prefix(ANSWER_PREFIX) {
                    Some(answer) => return serde_json::from_str(answer).map_err(|error| error.to_string())?,
                    None => self.say(line.trim_end()),
                }
            }
            if has_ended {
                return Err(format!(
                    "corelog cannot run as Kafka's user in its sandbox. See journalctl -u {STEP_UNIT}"
                ));
            }
            watched.map_or(Ok(()), require_running)?;
            pause(POLL_INTERVAL);
        }
    }

    /// Refuses unless the cluster can spare the node, or the operator accepts the outage.
    pub fn check_spared(&mut self, objections: &[String]) -> Result<(), Stop> {
        match (objections.is_empty(), self.arguments.accept_outage) {
            (true, _) => self.say("The cluster can spare the node."),
            (false, true) => self.say(format!("Accepting an outage:{}", listed(objections))),
            (false, false) => {
                let why = format!("The cluster cannot spare the node:{}", listed(objections));
                return Err(Stop::Refused(format!(
                    "{why}\nNothing was changed. To stop it anyway, add --accept-outage."
                )));
            }
        }
        Ok(())
    }

    /// Waits until the unit runs or has stopped, and shows its progress.
    pub fn until_settled(&mut self, name: &str) -> Result<Activity, String> {
        let mut shown = clock::mono();
        loop {
            let unit = Unit::show(name)?;
            if unit.activity() != Activity::Changing {
                return Ok(unit.activity());
            }
            if clock::mono().since(shown).as_secs() >= 10 {
                self.say(format!("  {name} is {}. {}", unit.get("ActiveState"), unit.get("StatusText")));
                shown = clock::mono();
            }
            pause(POLL_INTERVAL / 4);
        }
    }

    pub fn stop(&mut self, name: &str) -> Result<(), String> {
        if Unit::show(name)?.get("LoadState") != "not-found" {
            self.say(format!("Stopping {name}."));
            systemctl(&["stop", "--no-block", name])?;
            self.until_settled(name)?;
            // A JVM exits with 143.
            let _ = systemctl(&["reset-failed", name]);
        }
        Ok(())
    }

    /// False if it has failed to start.
    pub fn start(&mut self, name: &str) -> Result<bool, String> {
        let unit = Unit::show(name)?;
        if unit.activity() == Activity::Stopped && unit.get("ActiveState") == "active" {
            self.stop(name)?;
        }
        self.say(format!("Starting {name}."));
        let _ = systemctl(&["reset-failed", name]);
        systemctl(&["start", "--no-block", name])?;
        Ok(self.until_settled(name)? == Activity::Running)
    }

    /// Waits until the node, which `unit` runs, is in sync. Returns the offsets that went back.
    pub fn await_return(&mut self, state: &State, unit: &str) -> Result<Vec<String>, String> {
        let before = state.before.clone().unwrap_or_default();
        let compared = (before.log_ends.values().map(BTreeMap::len).sum::<usize>(), before.group_offsets.len());
        let Answer { problems: lower, replicas_behind, .. } =
            self.step(&state.kafka, &state.node, Step::AwaitReturn(before), Some(unit))?;
        let (id, elapsed) = (state.node.id, elapsed(state));
        self.say(match replicas_behind {
            0 => format!("Node {id} is in sync, {elapsed} after the stop began."),
            _ => format!(
                "Node {id} is back, {elapsed} after the stop began. {replicas_behind} replica(s) were not in sync before, \
                 and are not now."
            ),
        });
        if lower.is_empty() && state.before.is_some() {
            self.say(format!("No offset went back in {} partition(s) and {} group(s).", compared.0, compared.1));
        }
        Ok(lower)
    }
}

pub fn elapsed(state: &State) -> String {
    format!("{:.1} s", (clock::now().wall.0 - state.stopped_at_ms) as f64 / 1000.0)
}

pub fn listed(problems: &[String]) -> String {
    let more = problems
        .len()
        .checked_sub(PROBLEMS_LISTED_MAX)
        .filter(|more| *more > 0)
        .map(|more| format!("\n  and {more} more"));
    problems.iter().take(PROBLEMS_LISTED_MAX).map(|problem| format!("\n  {problem}")).chain(more).collect()
}

/// Refuses with the `problems`, if there are any.
pub fn refuse_any(heading: &str, problems: &[String]) -> Result<(), Stop> {
    if problems.is_empty() { Ok(()) } else { Err(Stop::Refused(format!("{heading}:{}", listed(problems)))) }
}

/// corelog's unit with its drop-ins in systemd's order, and `own` in the place of [`DROP_IN`].
fn service_text(own: &str) -> Result<String, String> {
    let unit = Unit::show(CORELOG_UNIT)?;
    let paths = unit.get("DropInPaths").split_whitespace().chain([DROP_IN]);
    let drop_ins = BTreeMap::from_iter(paths.map(|path| (Path::new(path).file_name(), path)));
    let read = |path: &str| match path {
        DROP_IN => Ok(own.to_owned()),
        _ => fs::read(Path::new(path))
            .map(|it| String::from_utf8_lossy(&it).into_owned() + "\n")
            .map_err(|error| format!("{path}: {error}")),
    };
    [unit.get("FragmentPath")].into_iter().chain(drop_ins.into_values()).map(read).collect()
}
