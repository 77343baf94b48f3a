//! What a campaign runs, as its file says it. The keys of a workload are the flags of its subcommand; where a key has a
//! list of values, there is a workload for each of them.

use super::openmessaging;
use crate::how::Once;
use crate::workload::Workload;
use clap::{Args, ValueEnum};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use toml::{Table, Value};

/// A file of workloads.
#[derive(Debug)]
pub struct Plan {
    /// Runs of each workload on each server that count; one more before them warms up.
    pub rounds: usize,
    /// The workloads, in order.
    pub items: Vec<Item>,
}

/// One workload.
#[derive(Clone, Debug)]
pub struct Item {
    /// For tables and comparisons.
    pub name: String,
    /// Its name without what varies: points of one curve.
    pub family: String,
    /// What varies.
    pub varied: BTreeMap<String, String>,
    /// The flags, as `bench` takes them.
    pub args: Vec<String>,
    /// What they say.
    pub job: Job,
    /// Instead of the plan's.
    pub rounds: Option<usize>,
    /// The servers that are of interest; `None`: all.
    pub servers: Option<BTreeSet<String>>,
    /// Upper limits for figures of corelog, by name.
    pub below: BTreeMap<String, f64>,
}

#[derive(Clone, Debug)]
pub enum Job {
    /// On brokers that the campaign provides.
    Load(Box<Workload>),
    Program(Program),
}

/// A workload that runs as a process, with servers of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Program {
    Replication,
    Controllers,
    Compressed,
    Apis,
    Faults,
    Isolation,
    LogJobs,
    Mqtt,
    /// Runs through `realistic::run`.
    Realistic,
    Registry,
    Search,
    Console,
    Tiering,
    TieringScale,
    /// `simulation --counts`, which lies beside corelog's binary.
    Counts,
}

impl Item {
    pub fn new(name: String, args: Vec<String>, job: Job) -> Self {
        let (varied, below) = Default::default();
        Self { family: name.clone(), name, varied, args, job, rounds: None, servers: None, below }
    }

    pub fn workload(&self) -> Option<&Workload> {
        if let Job::Load(workload) = &self.job { Some(workload) } else { None }
    }

    pub fn wants(&self, server: &str) -> bool {
        self.servers.as_ref().is_none_or(|servers| servers.contains(server))
    }
}

/// A campaign's file, or a workload file of the OpenMessaging Benchmark as a campaign.
pub fn read_table(path: &Path) -> io::Result<Table> {
    let text = std::fs::read_to_string(path).map_err(|error| in_file(path, error))?;
    match path.extension().is_some_and(|it| it == "yaml" || it == "yml") {
        true => openmessaging::campaign(&text).map_err(|why| in_file(path, why)),
        false => toml::from_str(&text).map_err(|error| in_file(path, error)),
    }
}

pub fn in_file(path: &Path, why: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!("{}: {why}", path.display()))
}

/// Of a campaign's file.
pub fn workloads(file: &mut Table) -> impl Iterator<Item = &mut Table> {
    file.get_mut("workload").and_then(Value::as_array_mut).into_iter().flatten().filter_map(Value::as_table_mut)
}

fn take_rounds(table: &mut Table) -> Result<Option<usize>, String> {
    match table.remove("rounds") {
        None => Ok(None),
        Some(Value::Integer(n)) if n >= 1 => Ok(Some(n as usize)),
        Some(_) => Err("rounds must be a number of at least one".to_owned()),
    }
}

impl Plan {
    /// Reads and checks a file.
    ///
    /// # Errors
    /// The file, what stands in it, or a value out of its range, by name.
    pub fn read(path: &Path) -> io::Result<Self> {
        Self::of(read_table(path)?).map_err(|why| in_file(path, why))
    }

    /// The same of a text.
    ///
    /// # Errors
    /// As above.
    pub fn parse(text: &str) -> Result<Self, String> {
        Self::of(toml::from_str(text).map_err(|error| error.to_string())?)
    }

    pub fn rounds_of(&self, item: &Item, once: &Once) -> usize {
        once.runs.or(item.rounds).unwrap_or(self.rounds).max(1)
    }

    pub fn of(mut table: Table) -> Result<Self, String> {
        let rounds = take_rounds(&mut table)?.unwrap_or(5);
        let Some(Value::Array(workloads)) = table.remove("workload") else {
            return Err("nothing to run: there is no [[workload]]".to_owned());
        };
        if let Some(key) = table.keys().next() {
            return Err(format!("unknown campaign key {key}"));
        }
        let mut items: Vec<Item> = Vec::new();
        for workload in &workloads {
            items.extend(workload.as_table().ok_or("a workload must be a table").map_err(str::to_owned).and_then(of)?);
        }
        let mut names = BTreeSet::new();
        if let Some(item) = items.iter().find(|item| !names.insert(item.name.clone())) {
            return Err(format!("two workloads are called {}", item.name));
        }
        Ok(Self { rounds, items })
    }
}

/// The workloads of one table: more than one where a key has a list.
fn of(table: &Table) -> Result<Vec<Item>, String> {
    let mut table = table.clone();
    let mut text = |key: &str| match table.remove(key) {
        Some(Value::String(text)) => Ok(text),
        _ => Err(format!("a workload must have a {key}")),
    };
    let (family, kind) = (text("name")?, text("kind")?);
    let wrong = |what: String| format!("workload {family}: {what}");
    let below = table.remove("below").map(Value::try_into).transpose();
    let below: BTreeMap<String, f64> = below.map_err(|error| wrong(format!("below: {error}")))?.unwrap_or_default();
    let rounds = take_rounds(&mut table).map_err(wrong)?;
    let program = Program::from_str(&kind, false).ok();
    let once = Once::augment_args(clap::Command::new("once"));
    if let Some(key) = table.keys().find(|key| once.get_arguments().any(|flag| flag.get_long() == Some(&dashed(key)))) {
        return Err(wrong(format!("{key} belongs on the command line")));
    }
    let mut combinations = vec![(vec![kind], BTreeMap::new())];
    for (key, value) in &table {
        let varies = value.is_array();
        let values = value.as_array().cloned().unwrap_or_else(|| vec![value.clone()]);
        if values.is_empty() {
            return Err(wrong(format!("{key} has no value")));
        }
        let mut next = Vec::new();
        for (args, varied) in &combinations {
            for value in &values {
                let (mut args, mut varied) = (args.clone(), varied.clone());
                args.extend(flags(key, value).map_err(wrong)?);
                if varies {
                    varied.insert(dashed(key), plain(value).map_err(wrong)?);
                }
                next.push((args, varied));
            }
        }
        combinations = next;
    }
    let item = |(args, varied): (Vec<String>, BTreeMap<String, String>)| {
        let job = match program {
            Some(program) => Job::Program(program),
            None => Job::Load(Workload::of(&args).map_err(wrong)?.into()),
        };
        let name = varied.iter().fold(family.clone(), |name, (key, value)| format!("{name}, {key} {value}"));
        Ok(Item { family: family.clone(), varied, rounds, below: below.clone(), ..Item::new(name, args, job) })
    };
    combinations.into_iter().map(item).collect()
}

fn dashed(key: &str) -> String {
    key.replace('_', "-")
}

fn plain(value: &Value) -> Result<String, String> {
    match value {
        Value::String(text) => Ok(text.clone()),
        Value::Integer(number) => Ok(number.to_string()),
        Value::Float(number) => Ok(number.to_string()),
        Value::Boolean(yes) => Ok(yes.to_string()),
        other => Err(format!("unsupported value type: {}", other.type_str())),
    }
}

/// A key and its value as flags.
fn flags(key: &str, value: &Value) -> Result<Vec<String>, String> {
    match (key, value) {
        ("properties", Value::Table(lines)) => {
            lines.iter().map(|(key, value)| Ok(format!("--property={key}={}", plain(value)?))).collect()
        }
        ("arguments", Value::String(words)) => Ok(words.split_whitespace().map(str::to_owned).collect()),
        (_, Value::Boolean(true)) => Ok(vec![format!("--{}", dashed(key))]),
        (_, Value::Boolean(false)) => Ok(Vec::new()),
        _ => Ok(vec![format!("--{}={}", dashed(key), plain(value)?)]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_plans_of_this_repository_are_read() {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("campaigns");
        let files: Vec<_> = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect();
        let plans = files.iter().filter(|file| file.extension().is_some_and(|ending| ending == "toml"));
        assert!(plans.map(|file| assert!(!Plan::read(file).unwrap().items.is_empty())).count() >= 2);
    }

    #[test]
    fn a_wrong_plan_is_refused_by_name() {
        let workload = |more: &str| format!("[[workload]]\nname='a'\nkind='produce'\n{more}");
        let bad = [
            (String::new(), "workload"),
            (workload("requests=0"), "workload a"),
            (workload("requests=1\nrate=0"), "rate"),
            (workload("rate=5\nclosed=true"), "closed"),
            (workload("size=1"), "size"),
            (workload("cores=0"), "cores"),
            (workload("shards=0"), "shards"),
            (workload("below={hops='few'}"), "below"),
            (workload("what=3"), "what"),
            (workload("rate=[]"), "no value"),
            (workload("address='127.0.0.1:1'"), "command line"),
            ("[[workload]]\nname='a'\nkind='nothing'".to_owned(), "nothing"),
            ("[[workload]]\nkind='produce'".to_owned(), "name"),
            (workload("") + &workload(""), "two workloads"),
            ("rounds=0\n".to_owned() + &workload(""), "rounds"),
            ("round=1\n".to_owned() + &workload(""), "unknown campaign key round"),
        ];
        for (text, said) in bad {
            let why = Plan::parse(&text).unwrap_err();
            assert!(why.contains(said), "{text}: {why}");
        }
    }

    #[test]
    fn keys_are_flags_and_lists_are_workloads() {
        let plan = Plan::parse(
            "[[workload]]\nname='a'\nkind='small'\nclosed=true\nin_flight=3\ncores=[1,2]\nacks=[-1,1]\n\
             properties={'flush.messages'='1'}",
        )
        .unwrap();
        assert_eq!(plan.rounds, 5);
        let names: Vec<_> = plan.items.iter().map(|item| item.name.as_str()).collect();
        assert_eq!(names, ["a, acks -1, cores 1", "a, acks -1, cores 2", "a, acks 1, cores 1", "a, acks 1, cores 2"]);
        let item = &plan.items[1];
        assert_eq!((item.family.as_str(), item.varied["cores"].as_str()), ("a", "2"));
        let setting = item.workload().unwrap().how().setting;
        assert_eq!(setting.cores, Some(2));
        assert_eq!(setting.properties, [("flush.messages".to_owned(), "1".to_owned())]);
    }
}
