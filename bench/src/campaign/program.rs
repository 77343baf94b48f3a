//! Workloads that restart their servers or need others than brokers. Each runs as a process, and hands back its figures.

use super::plan::{Item, Program};
use crate::figures::FILE_VARIABLE;
use crate::how::Once;
use std::collections::BTreeMap;
use std::path::{PathBuf, absolute};
use std::process::{Command, Output, Stdio};
use std::{env, fs, io};

/// The figures of each server.
pub type Round = BTreeMap<String, BTreeMap<String, f64>>;

impl Program {
    /// Measures at least one round, and at most `wanted`.
    pub fn run(self, item: &Item, once: &Once, wanted: usize) -> io::Result<Vec<Round>> {
        // These warm up once for all rounds.
        let rounds = if matches!(self, Self::Replication | Self::Compressed) { wanted } else { 1 };
        let mut command = self.command(item, once, rounds)?;
        let mut lines = self.figures(command.args(&item.args[1..]).env("BROKER", "corelog"), once)?;
        if matches!(self, Self::Tiering | Self::Faults) && once.servers.kafka_libs.is_some() && item.wants("Kafka") {
            lines += &self.figures(command.env("BROKER", "apache-kafka"), once)?;
        }
        parse(&lines, rounds).map_err(io::Error::other)
    }

    fn command(self, item: &Item, once: &Once, rounds: usize) -> io::Result<Command> {
        let servers = &once.servers;
        let name = match self {
            Self::Apis => "apis",
            Self::Console => "console",
            Self::Faults => "faults",
            Self::Isolation => "isolation",
            Self::LogJobs => "log_jobs",
            Self::Mqtt => "mqtt",
            Self::Realistic => "realistic",
            Self::Registry => "registry",
            Self::Search => "search",
            Self::Tiering => "tiered_storage",
            Self::TieringScale => "tiered_scale",
            Self::Counts => {
                let mut command = Command::new(servers.binary.with_file_name("simulation"));
                command.arg("--counts");
                return Ok(command);
            }
            Self::Replication | Self::Controllers | Self::Compressed => {
                let mut command = Command::new(env::current_exe()?);
                command.args([&item.args[0], &format!("--runs={rounds}")]);
                command.arg("--binary").arg(&servers.binary).arg("--dir").arg(&servers.dir);
                let takes_libs = self == Self::Replication || (self == Self::Controllers && item.wants("Kafka"));
                if let Some(libs) = servers.kafka_libs.as_ref().filter(|_| takes_libs) {
                    command.arg("--kafka-libs").arg(libs);
                }
                if self == Self::Replication {
                    command.arg(format!("--warm-up={}", once.warm_up));
                    command.args((!item.wants("Kafka")).then_some("--only-corelog"));
                }
                return Ok(command);
            }
        };
        let mut command = script(name, once)?;
        if let Some(libs) = servers
            .kafka_libs
            .as_ref()
            .filter(|_| matches!(self, Self::Apis | Self::Isolation | Self::LogJobs) && item.wants("Kafka"))
        {
            command.arg("--kafka-libs").arg(libs);
        }
        Ok(command)
    }

    fn figures(self, command: &mut Command, once: &Once) -> io::Result<String> {
        let (output, lines) = run_with_figures(command, once)?;
        let printed = String::from_utf8_lossy(&output.stdout);
        match self {
            _ if !output.status.success() => {
                Err(io::Error::other(format!("{command:?}: {}\n{printed}", output.status)))
            }
            Self::Counts => Ok(counts(&printed)),
            _ => Ok(lines),
        }
    }
}

/// The command for a Python module of `bench/programs/`.
pub fn script(name: &str, once: &Once) -> io::Result<Command> {
    let target = env::var_os("CARGO_TARGET_DIR").map_or_else(|| once.checkout.join("target"), PathBuf::from);
    let mut command = Command::new(target.join("test-tools/venv/bin/python"));
    // Without -P, a checkout in the current directory would come first.
    command.args(["-B", "-P", "-m"]).arg(format!("bench.programs.{name}")).arg(&once.servers.binary);
    command.env("PYTHONPATH", absolute(&once.checkout)?).env("TMPDIR", absolute(&once.servers.dir)?);
    Ok(command)
}

/// Also returns what the command has written to its file of figures.
pub fn run_with_figures(command: &mut Command, once: &Once) -> io::Result<(Output, String)> {
    if once.address().is_some() {
        return Err(io::Error::other("this workload starts its own servers, and cannot use --address"));
    }
    let file = absolute(&once.servers.dir)?.join(format!("bench-figures-{}", std::process::id()));
    fs::write(&file, "")?;
    let output = command.env(FILE_VARIABLE, &file).stderr(Stdio::inherit()).output();
    let lines = fs::read_to_string(&file);
    fs::remove_file(&file)?;
    Ok((output.map_err(|error| super::plan::in_file(command.get_program().as_ref(), error))?, lines?))
}

/// The simulation's table as lines of figures.
fn counts(table: &str) -> String {
    let mut lines = String::new();
    for row in table.lines() {
        let numbers: Vec<f64> = row.split_whitespace().map_while(|word| word.parse().ok()).collect();
        if let [shards, load, cores, _, _, hops, wake_ups, messages, _] = numbers[..] {
            let rate = if row.ends_with("at the full rate") { " at the full rate" } else { "" };
            for (name, value) in [("cores", cores), ("hops", hops), ("wake-ups", wake_ups), ("messages", messages)] {
                lines += &format!("corelog\t{load} of {shards}{rate}: {name}\t{value}\n");
            }
        }
    }
    lines
}

/// A figure's values are divided evenly among the rounds, each of which takes the median of its own.
fn parse(lines: &str, count: usize) -> Result<Vec<Round>, String> {
    let mut all = BTreeMap::<_, Vec<f64>>::new();
    for line in lines.lines() {
        let [server, name, value] = line.split('\t').collect::<Vec<_>>()[..] else {
            return Err(format!("not a figure: {line}"));
        };
        let value = value.parse().ok().filter(|value: &f64| value.is_finite());
        all.entry((server, name)).or_default().push(value.ok_or_else(|| format!("not a number: {line}"))?);
    }
    let mut rounds = vec![Round::new(); count];
    for ((server, name), mut values) in all {
        let each = values.len() / count;
        if each * count != values.len() {
            return Err(format!("{name} has {} values for {count} runs", values.len()));
        }
        for (round, own) in rounds.iter_mut().zip(values.chunks_mut(each)) {
            round.entry(server.to_owned()).or_default().insert(name.to_owned(), crate::cpu::median(own));
        }
    }
    if lines.is_empty() { Err("the workload reported no figures".to_owned()) } else { Ok(rounds) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_divided_among_the_rounds() {
        let lines = "a\tms\t9\na\tms\t1\na\tms\t2\n";
        let values = |count| Vec::from_iter(parse(lines, count).unwrap().iter().map(|round| round["a"]["ms"]));
        assert_eq!((values(3), values(1)), (vec![9.0, 1.0, 2.0], vec![2.0]));
        for (wrong, count) in [(lines, 2), (lines, 5), ("", 1), ("a\t1", 1), ("a\tms\tNaN", 1)] {
            assert!(parse(wrong, count).is_err(), "{wrong}");
        }
    }
}
