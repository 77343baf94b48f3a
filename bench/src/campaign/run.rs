//! Runs a campaign: for each workload its servers, in turn.

use super::contender::{self, Contender, Needs};
use super::facts::Machine;
use super::limits;
use super::marks::{JIT_LOAD, MACHINE_BUSY};
use super::plan::{self, Item, Job, Plan, Program};
use super::program::Round;
use super::realistic;
use super::result::{self, Run};
use super::table;
use crate::child;
use crate::how::Once;
use crate::load::Gate;
use crate::page_cache;
use crate::progress::Progress;
use crate::schedule::Share;
use crate::syscalls::Counter;
use crate::target::{Meter, Target, Used};
use crate::workload::{BATCHES_PER_SECOND, Ground, Measured, Work, Workload};
use crate::{cpu, interrupt, kafka, node, stalls, warm_up};
use std::fs::File;
use std::io::{self, Write};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Instant;

/// Arguments of `campaign`.
#[derive(clap::Args)]
pub struct Args {
    /// The file of workloads (TOML), or a workload file of the OpenMessaging Benchmark (.yaml).
    plan: PathBuf,
    /// Sets a key in every workload, as in replicas=3; may be repeated.
    #[arg(long, value_name = "KEY=VALUE", value_parser = crate::how::key_value)]
    set: Vec<(String, String)>,
    /// Only workloads whose name contains this.
    #[arg(long, default_value = "")]
    only: String,
    #[command(flatten)]
    once: Once,
}

/// `campaign`.
pub fn run(args: &Args) -> io::Result<()> {
    let mut file = plan::read_table(&args.plan)?;
    for (key, value) in &args.set {
        for workload in plan::workloads(&mut file) {
            workload.insert(key.replace('-', "_"), value.parse().unwrap_or_else(|_| value.as_str().into()));
        }
    }
    let mut plan = Plan::of(file).map_err(|why| plan::in_file(&args.plan, why))?;
    plan.items.retain(|item| item.name.contains(&args.only));
    if plan.items.is_empty() {
        return Err(io::Error::other(format!("no workload matches {:?}", args.only)));
    }
    print(&all(&plan, &args.once)?)
}

/// Arguments of `groups`.
#[derive(clap::Args)]
pub struct GroupsArgs {
    /// Only workloads whose name contains this: heartbeats, commits, rebalance, load.
    #[arg(long, default_value = "")]
    only: String,
    #[command(flatten)]
    once: Once,
}

/// `groups`: the campaign of groups that stands in the binary.
pub fn groups(args: &GroupsArgs) -> io::Result<()> {
    let mut plan = Plan::parse(include_str!("../../campaigns/groups.toml")).map_err(io::Error::other)?;
    plan.items.retain(|item| item.name.contains(&args.only));
    print(&all(&plan, &args.once)?)
}

/// A workload as a subcommand: a campaign of one.
pub fn one_workload(workload: &Workload, args: Vec<String>) -> io::Result<()> {
    let name = args.first().cloned().unwrap_or_default();
    let item = Item::new(name, args, Job::Load(workload.clone().into()));
    print(&all(&Plan { rounds: 3, items: vec![item] }, workload.how().once)?)
}

/// What came of a campaign.
pub struct Made {
    /// The runs that count; after Ctrl-C those that were made until then.
    pub runs: Vec<Run>,
    /// Workloads that could not be run to their end or exceeded a limit, and why.
    pub failed: Vec<String>,
}

fn print(made: &Made) -> io::Result<()> {
    table::print(&made.runs, &mut io::stdout())?;
    interrupt::check()?;
    if made.failed.is_empty() { Ok(()) } else { Err(io::Error::other(made.failed.join("\n"))) }
}

/// Runs all of it; a workload that fails does not keep the others from being run.
///
/// # Errors
/// What no workload can do without: files, nodes that cannot share a workload.
pub fn all(plan: &Plan, once: &Once) -> io::Result<Made> {
    if let Some(item) =
        plan.items.iter().find(|item| !once.nodes.is_empty() && !item.workload().is_some_and(|it| it.work().divides()))
    {
        return Err(io::Error::other(format!("{}: this workload cannot be divided among nodes", item.name)));
    }
    let mut campaign = Campaign::start(once, plan.items.iter().map(|item| plan.rounds_of(item, once)).sum())?;
    for item in plan.items.iter().take_while(|_| !interrupt::requested()) {
        if campaign.measure(item, 1..=plan.rounds_of(item, once)) {
            campaign.made.failed.extend(limits::violations(&item.name, &item.below, &campaign.made.runs));
        }
    }
    Ok(campaign.made)
}

/// Measures workloads one after the other.
pub struct Campaign<'a> {
    once: &'a Once,
    machine: Machine,
    progress: Progress,
    json: Option<File>,
    /// The brokers of the last workload.
    kept: Option<(Needs, Vec<Contender>)>,
    /// Noted in each run.
    pub build: String,
    pub made: Made,
}

impl<'a> Campaign<'a> {
    pub fn start(once: &'a Once, rounds: usize) -> io::Result<Self> {
        interrupt::watch()?;
        stalls::watch();
        let open =
            |path: &Path| File::options().create(true).append(true).open(path).map_err(|it| plan::in_file(path, it));
        let (machine, json) = (Machine::here(&once.servers.dir), once.json.as_deref().map(open).transpose()?);
        let made = Made { runs: Vec::new(), failed: Vec::new() };
        Ok(Self { once, machine, progress: Progress::of(rounds), json, kept: None, build: String::new(), made })
    }

    /// Returns whether all these rounds were measured.
    pub fn measure(&mut self, item: &Item, rounds: RangeInclusive<usize>) -> bool {
        let outcome = match &item.job {
            Job::Load(workload) => self.load(item, workload, rounds),
            Job::Program(Program::Realistic) => self.realistic(&[(item, rounds)]),
            Job::Program(program) => self.program(item, *program, rounds),
        };
        self.note(&item.name, outcome)
    }

    /// Measures workloads of the kind `realistic` in one process.
    pub fn measure_together(&mut self, wanted: &[(&Item, RangeInclusive<usize>)]) -> bool {
        let outcome = self.realistic(wanted);
        self.note("realistic", outcome)
    }

    fn note(&mut self, name: &str, outcome: io::Result<()>) -> bool {
        if let Some(error) = outcome.as_ref().err().filter(|_| !interrupt::requested()) {
            self.progress.tell(&format!("{name} failed: {error}"));
            self.made.failed.push(format!("{name}: {error}"));
        }
        outcome.is_ok()
    }

    fn load(&mut self, item: &Item, workload: &Workload, rounds: RangeInclusive<usize>) -> io::Result<()> {
        let (once, work, needs) = (self.once, workload.work(), Needs::of(workload));
        // The generator has the CPUs that the brokers leave, or else the last one.
        let is_remote = once.address().is_some_and(|address| !address.ip().is_loopback());
        cpu::run_from(if is_remote {
            0
        } else {
            workload.how().setting.cores.map_or(usize::MAX, |cores| cores as usize)
        })?;
        let mut kept = self.kept.take().filter(|(had, _)| *had == needs).map_or_else(Vec::new, |(_, kept)| kept);
        let mut contenders = contender::of(once, item, workload, &mut kept)?;
        let warm_ups = contenders.iter_mut().map(|it| self.warm_up(it, item, work)).collect::<io::Result<Vec<_>>>()?;
        for round in rounds {
            // Otherwise each start would also load what the earlier runs wrote.
            if work.restarts() {
                contenders.clear();
                contenders = contender::of(once, item, workload, &mut Vec::new())?;
            }
            let mut runs = Vec::new();
            for (contender, warm_up) in contenders.iter_mut().zip(&warm_ups) {
                self.progress.now(&format!("{} on {}", item.name, contender.name()));
                let mut run = figures(
                    work,
                    run_once(contender, item, work, once, false)?,
                    self.blank(item, contender.name(), round),
                );
                run.syscalls_per_request = warm_up.syscalls_per_request();
                run.figures
                    .extend(warm_up.syscalls_per_batch().map(|calls| ("system calls per batch".to_owned(), calls)));
                self.progress.tell(&format!(
                    "{}, run {round}, {}: {:.3} {}",
                    item.name,
                    run.server,
                    run.cost(),
                    run.unit()
                ));
                runs.push(run);
            }
            self.save(runs)?;
        }
        kept.extend(contenders.into_iter().filter(|it| matches!(it, Contender::Own { .. } | Contender::Cluster(_))));
        self.kept = once.keep_brokers.then_some((needs, kept));
        Ok(())
    }

    /// For buffers, the page cache and Java's compiler. Returns the first run, in which system calls are counted.
    fn warm_up(&self, contender: &mut Contender, item: &Item, work: &dyn Work) -> io::Result<Sample> {
        self.progress.tell(&format!("{}: warming up {}", item.name, contender.name()));
        let shorter = work.warm_up_work();
        let mut run = |syscalls| run_once(contender, item, shorter.as_deref().unwrap_or(work), self.once, syscalls);
        let first = run(self.once.syscalls)?;
        // The JIT compiler never settles if each run restarts the broker.
        if let Some(load) = first.jit_load().filter(|_| !work.restarts()) {
            let again = || Ok(run(false)?.jit_load().unwrap_or_default());
            warm_up::until_settled(self.once.warm_up, load <= warm_up::SETTLED_LOAD, again)?;
        }
        Ok(first)
    }

    fn program(&mut self, item: &Item, program: Program, mut rounds: RangeInclusive<usize>) -> io::Result<()> {
        self.kept = None;
        cpu::run_from(0)?;
        while !rounds.is_empty() {
            interrupt::check()?;
            self.progress.tell(&format!("{}, run {}", item.name, rounds.start()));
            let began = Instant::now();
            let measured = program.run(item, self.once, rounds.clone().count())?;
            let stalls = stalls::between(began, Instant::now());
            for (servers, round) in measured.into_iter().zip(&mut rounds) {
                self.save_figures(servers, &Run { stalls: stalls.clone(), ..self.blank(item, "", round) })?;
            }
        }
        Ok(())
    }

    fn realistic(&mut self, wanted: &[(&Item, RangeInclusive<usize>)]) -> io::Result<()> {
        self.kept = None;
        cpu::run_from(0)?;
        let items = Vec::from_iter(wanted.iter().map(|(item, _)| *item));
        let count = wanted.iter().map(|(_, rounds)| rounds.clone().count()).max().unwrap_or_default();
        let (rows, outcome) = realistic::run(&items, self.once, count)?;
        for (item, rounds) in wanted {
            let Some(row) = rows.iter().find(|row| row.is_of(item)) else { continue };
            for (servers, round) in row.rounds.iter().zip(rounds.clone()) {
                let blank = Run { conditions: row.conditions.clone(), ..self.blank(item, "", round) };
                self.save_figures(servers.clone(), &blank)?;
            }
        }
        outcome
    }

    fn save_figures(&mut self, servers: Round, blank: &Run) -> io::Result<()> {
        self.save(servers.into_iter().map(|(server, figures)| Run { server, figures, ..blank.clone() }).collect())
    }

    fn blank(&self, item: &Item, server: &str, round: usize) -> Run {
        let Item { name: workload, family, varied, args, .. } = item.clone();
        let (server, machine, build) = (server.to_owned(), self.machine.clone(), self.build.clone());
        Run { workload, family, varied, args, server, round, machine, build, ..Run::default() }
    }

    /// In one write, so that a resumed campaign finds only whole rounds.
    fn save(&mut self, round: Vec<Run>) -> io::Result<()> {
        if let Some(json) = &mut self.json {
            let lines = round.iter().map(|run| Ok(serde_json::to_string(run)? + "\n"));
            json.write_all(lines.collect::<io::Result<String>>()?.as_bytes())?;
        }
        self.made.runs.extend(round);
        self.progress.round();
        Ok(())
    }
}

/// What the load and the server's gauges report of one run.
struct Sample {
    measured: Measured,
    used: Used,
    syscalls: Option<u64>,
}

impl Sample {
    /// The part of a core that a JVM spent on compiling.
    fn jit_load(&self) -> Option<f64> {
        Some(self.used.jit? / self.measured.seconds)
    }

    fn syscalls_per_request(&self) -> Option<f64> {
        Some(self.syscalls? as f64 / self.measured.requests.max(1) as f64)
    }

    fn syscalls_per_batch(&self) -> Option<f64> {
        Some(self.syscalls? as f64 / (self.measured.figures.get(BATCHES_PER_SECOND)? * self.measured.seconds))
    }
}

fn run_once(
    contender: &mut Contender,
    item: &Item,
    work: &dyn Work,
    once: &Once,
    count_syscalls: bool,
) -> io::Result<Sample> {
    let name = contender.name().to_owned();
    let warm_page_cache = || page_cache::warm(&once.servers.dir, work.written_bytes() as usize * 3 / 2);
    let measure = |target: &Target, ground: &Ground| {
        let meter = Meter::new(&target.gauge);
        let counter = count_syscalls.then(|| Counter::attach(target.gauge.pid(), &meter));
        let gate: &dyn Gate = counter.as_ref().map_or(&meter, |counter| counter);
        let outcome = if once.nodes.is_empty() {
            work.load(target, ground, Share::WHOLE, gate)
        } else {
            node::load(&once.nodes, &item.args, target, ground, gate)
        };
        let used = meter.end();
        let syscalls = counter.and_then(|counter| counter.end(&name, outcome.as_ref().map_or(0, |it| it.requests)));
        Ok(Sample { measured: outcome?, used: used?, syscalls })
    };
    let (target, server) = match contender {
        Contender::Floor(floor) => {
            let run = floor.run(&once.servers.dir)?;
            let measured = Measured { bytes: run.bytes, ..Measured::of(run.outcome, 0, 0) };
            return Ok(Sample { measured, used: run.used, syscalls: None });
        }
        Contender::BareBroker { partitions } => {
            let (_servers, target) = child::Server::start_brokers(work.replicas(), *partitions, &once.servers.dir)?;
            warm_page_cache()?;
            return measure(&target, &Ground { topics: vec![kafka::fresh_topic("floor")] });
        }
        Contender::Own { server, .. } => {
            warm_page_cache()?;
            (server.target(), Some(server))
        }
        Contender::Cluster(cluster) => {
            warm_page_cache()?;
            (cluster.target(), None)
        }
        Contender::Other(_, target) => (target.clone(), None),
    };
    let ground = work.prepare(&target)?;
    let target = match server {
        Some(server) if work.restarts() => {
            server.restart()?;
            server.target()
        }
        None if work.restarts() => {
            return Err(io::Error::other("only a broker that the bench started can be restarted"));
        }
        _ => target,
    };
    let sample = measure(&target, &ground);
    ground.remove(&target);
    sample
}

fn figures(work: &dyn Work, sample: Sample, blank: Run) -> Run {
    let (jit_load, Sample { measured, used, .. }) = (sample.jit_load(), sample);
    let busy = used.machine.map(|seconds| seconds / measured.seconds / cpu::allowed_count() as f64 * 100.0);
    let measured = measured
        .with("JIT % of CPU", used.jit.map(|_| used.jit_share() * 100.0))
        .with(JIT_LOAD, jit_load.map(|load| load * 100.0))
        .with(MACHINE_BUSY, busy);
    Run {
        per: work.unit(),
        requests: measured.requests,
        records: measured.records,
        bytes: measured.bytes,
        seconds: measured.seconds,
        cpu_seconds: used.without_jit(used.cpu),
        user_seconds: used.without_jit(used.user),
        system_seconds: used.system,
        rss_bytes: used.rss_bytes,
        context_switches: used.context_switches,
        dirtied_bytes: used.dirtied_bytes,
        written_back_bytes: used.written_back_bytes,
        open_loop: work.open_loop(),
        latency_us: result::percentiles(&measured.latency),
        figures: measured.figures,
        stalls: used.period.map(|(from, until)| stalls::between(from, until)).unwrap_or_default(),
        ..blank
    }
}
