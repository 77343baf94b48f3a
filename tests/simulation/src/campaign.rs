//! Many seeds, each in a process of its own: statics start afresh, leaks end, and a panic costs one seed.

use crate::coverage;
use crate::situation::Situation;
use clap::ValueEnum;
use std::collections::BTreeMap;
use std::process::{Command, ExitCode};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc;
use std::time::Instant;

/// One seed in so many runs twice, and must give the same trace.
const REPLAY_EVERY: u64 = 23;
/// A campaign of so many seeds must reach every situation of [`coverage::REQUIRED`]. The rarest are in under one seed of 100.
const COVERAGE_FROM_SEEDS: u64 = 2000;

#[derive(clap::Args)]
pub struct Options {
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// How many seeds to run.
    #[arg(long, default_value_t = 3000)]
    seeds: u64,
    /// Stop after so many failed seeds.
    #[arg(long, default_value_t = 10)]
    failures: u64,
    /// Seeds that run at once; by default one per CPU.
    #[arg(long)]
    jobs: Option<std::num::NonZeroUsize>,
}

pub fn run(options: &Options, situation: Option<Situation>) -> ExitCode {
    let forced = situation.and_then(|it| it.to_possible_value()).map(|it| format!(" --situation {}", it.get_name()));
    let arguments = &|seed: u64| format!("--seed {seed}{}", forced.as_deref().unwrap_or_default());
    let began = Instant::now();
    let next = AtomicU64::new(0);
    let (mut passed, mut failed, mut totals) = (0, 0, BTreeMap::<String, u64>::new());
    std::thread::scope(|scope| {
        let (sender, outcomes) = mpsc::channel();
        let jobs = options.jobs.or(std::thread::available_parallelism().ok()).map_or(1, usize::from);
        for sender in vec![sender; jobs] {
            let numbers = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
            let mut seeds = numbers.take_while(|n| *n < options.seeds).map(|n| options.from.wrapping_add(n));
            scope.spawn(move || seeds.try_for_each(|seed| sender.send((seed, check(seed, &arguments(seed))))));
        }
        for (seed, outcome) in outcomes {
            match outcome {
                Ok(report) => {
                    passed += 1;
                    coverage::add_up(&report, &mut totals);
                }
                Err(why) => {
                    failed += 1;
                    println!("FAILED: simulation {} --log info\n{why}", arguments(seed));
                    if failed >= options.failures {
                        break;
                    }
                }
            }
        }
    });
    totals.iter().for_each(|(name, count)| println!("{count:>9} {name}"));
    println!("{passed} seeds passed and {failed} failed in {:.1?}", began.elapsed());
    let missed: Vec<_> = coverage::REQUIRED.iter().filter(|name| !totals.contains_key(**name)).collect();
    if passed >= COVERAGE_FROM_SEEDS && situation.is_none() && !missed.is_empty() {
        println!("FAILED: no seed reached {missed:?}");
        return ExitCode::FAILURE;
    }
    ExitCode::from(u8::from(failed > 0))
}

fn check(seed: u64, arguments: &str) -> Result<String, String> {
    let report = run_seed(arguments)?;
    if seed.is_multiple_of(REPLAY_EVERY) && run_seed(arguments)? != report {
        return Err("a second run gave another trace: something takes time or randomness from outside ring".into());
    }
    Ok(report)
}

fn run_seed(arguments: &str) -> Result<String, String> {
    let output = Command::new("/proc/self/exe").args(arguments.split(' ')).output();
    let output = output.map_err(|error| format!("cannot start a process: {error}"))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    Err(format!("{}\n{}", String::from_utf8_lossy(&output.stderr).trim(), output.status))
}
