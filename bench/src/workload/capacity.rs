//! `capacity`: the highest rate of `steady` at which the end-to-end p99 stays under a limit.

use super::steady::{DROPPED, GENERATOR_BUSY, Steady, seconds};
use super::{Ground, Measured, Unit, Work, overload};
use crate::load::{Gate, ms};
use crate::page_cache;
use crate::schedule::Share;
use crate::target::{Gauge, Meter, Target};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};

pub const CAPACITY: &str = "capacity, records/s";
/// These two are of the lowest rate that failed.
pub const GENERATOR_AT_LIMIT: &str = "at the limit, generator % busy";
pub const DISK_AT_LIMIT: &str = "at the limit, % of the disk's rate";

/// The search ends when the passing and the failing rate differ by less than this part.
const PRECISION: u64 = 10;
const RATES: std::ops::RangeInclusive<u64> = 100..=10_000_000;

/// Flags of `capacity`. The search begins at `--rate`.
#[derive(clap::Args, Clone, Debug)]
pub struct Capacity {
    #[command(flatten)]
    steady: Steady,
    /// The limit of the end-to-end p99.
    #[arg(long, default_value_t = 50)]
    p99_ms: u32,
    /// Seconds at twice the capacity, or 0 for none; default: --seconds.
    #[arg(long, value_parser = seconds)]
    overload_seconds: Option<f64>,
    /// What each server reached last, where its next search begins.
    #[arg(skip)]
    found: Arc<Mutex<BTreeMap<SocketAddr, u64>>>,
}

/// Changes the rate by `factor`, and then in growing steps, until the outcome changes. Then it bisects. 0 if no rate passes.
fn highest_rate(mut rate: u64, mut factor: f64, mut passes: impl FnMut(u64) -> io::Result<bool>) -> io::Result<u64> {
    let (mut passed, mut failed) = (0, None);
    while RATES.contains(&rate) && failed.is_none_or(|failed| failed - passed > failed / PRECISION) {
        // One stall of the machine must not end the search.
        if passes(rate)? || passes(rate)? {
            passed = rate;
        } else {
            failed = Some(rate);
        }
        rate = match failed {
            None => (rate as f64 * factor) as u64,
            Some(_) if passed == 0 => (rate as f64 / factor) as u64,
            Some(failed) => passed.midpoint(failed),
        };
        factor = (factor * factor).min(2.0);
    }
    Ok(passed)
}

/// Runs `steady` on new topics.
fn trial(steady: &Steady, on: &Target, gate: &dyn Gate, is_watched: bool) -> io::Result<Measured> {
    let run = || {
        let ground = steady.prepare(on)?;
        let load = || steady.load(on, &ground, Share::WHOLE, gate);
        let measured = if is_watched { overload::watch(on, &ground.topics[0], load) } else { load() };
        ground.remove(on);
        measured
    };
    let Some(dir) = on.scratch_dir() else { return run() };
    page_cache::warm(dir, steady.written_bytes() as usize * 3 / 2)?;
    page_cache::awaiting_deletion(dir, run)
}

impl Capacity {
    /// The capacity, and the figures that tell what limits it.
    fn search(&self, on: &Target) -> io::Result<(u64, BTreeMap<String, f64>)> {
        let disk_rate = on.scratch_dir().map(page_cache::disk_bytes_per_second).transpose()?;
        let mut failures = BTreeMap::new();
        let passes = |rate| {
            let meter = Meter::new(&on.gauge);
            let mut measured = trial(&self.steady.trial(rate, self.steady.seconds), on, &meter, false)?;
            let (figures, seconds) = (std::mem::take(&mut measured.figures), measured.seconds);
            if ms(&measured.latency, 99.0) < f64::from(self.p99_ms)
                && figures[DROPPED] * 100.0 < measured.records as f64
            {
                failures.remove(&rate);
                return Ok(true);
            }
            let written = measured.bytes as f64 * self.replicas() as f64 / seconds;
            let measured = measured
                .with(GENERATOR_AT_LIMIT, figures[GENERATOR_BUSY])
                .with(DISK_AT_LIMIT, disk_rate.map(|disk_rate| written / disk_rate * 100.0))
                .with("at the limit, broker % of a core", meter.end()?.cpu.map(|cpu| cpu / seconds * 100.0));
            failures.insert(rate, measured.figures);
            Ok(false)
        };
        let mut found = self.found.lock().unwrap_or_else(PoisonError::into_inner);
        let rate = match found.get(&on.address) {
            Some(last) => highest_rate(*last, 1.0 + 1.0 / PRECISION as f64, passes)?,
            None => highest_rate(self.steady.rate.max(*RATES.start()), 2.0, passes)?,
        };
        if rate == 0 {
            return Err(io::Error::other(format!("no rate keeps the p99 under {} ms", self.p99_ms)));
        }
        found.insert(on.address, rate);
        Ok((rate, failures.into_values().next().unwrap_or_default()))
    }

    fn overload(&self, capacity: u64, seconds: f64, on: &Target) -> io::Result<Measured> {
        let bench = Gauge::Process(std::process::id());
        let meter = Meter::new(&bench);
        let measured = trial(&self.steady.trial(capacity * 2, seconds), on, &meter, true)?;
        let (kept, seconds) = (measured.records as f64 / measured.seconds, measured.seconds);
        Ok(measured
            .with("records/s", kept.round())
            .with("% of the capacity", kept / capacity as f64 * 100.0)
            .with("the bench's % of a core", meter.end()?.cpu.map(|cpu| cpu / seconds * 100.0)))
    }
}

impl Work for Capacity {
    fn load(&self, on: &Target, _: &Ground, _: Share, gate: &dyn Gate) -> io::Result<Measured> {
        let (rate, at_limit) = self.search(on)?;
        let mut measured = trial(&self.steady.trial(rate, self.steady.seconds), on, gate, false)?;
        measured.figures.extend(at_limit);
        let seconds = self.overload_seconds.unwrap_or(self.steady.seconds);
        if seconds > 0.0 {
            let figures = self.overload(rate, seconds, on)?.figures.into_iter();
            measured.figures.extend(figures.map(|(name, value)| (format!("at twice the load, {name}"), value)));
        }
        Ok(measured.with(CAPACITY, rate as f64))
    }

    fn properties(&self) -> Vec<(&'static str, &'static str)> {
        // Otherwise a trial's files are written to the disk during the next trials.
        vec![("log.segment.delete.delay.ms", "100"), ("log.initial.task.delay.ms", "100")]
    }

    fn replicas(&self) -> usize {
        self.steady.replicas()
    }

    fn warm_up_work(&self) -> Option<Box<dyn Work>> {
        self.steady.trial(self.steady.rate, self.steady.seconds).warm_up_work()
    }

    fn unit(&self) -> Unit {
        Unit::Time
    }

    fn open_loop(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_search_finds_a_capacity_above_or_below_its_start_despite_a_stall() {
        for (capacity, factor) in [700, 20_000, 333_333].into_iter().flat_map(|it| [(it, 1.1), (it, 2.0)]) {
            let mut has_stalled = false;
            let found =
                highest_rate(20_000, factor, |rate| Ok(std::mem::replace(&mut has_stalled, true) && rate <= capacity));
            assert!((capacity * 9 / 10..=capacity).contains(&found.unwrap()), "{capacity}");
        }
        assert_eq!(highest_rate(20_000, 2.0, |_| Ok(false)).unwrap(), 0);
        assert!(RATES.contains(&highest_rate(20_000, 2.0, |_| Ok(true)).unwrap()));
    }
}
