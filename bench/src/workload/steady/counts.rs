//! What the clients of a run have counted, and the figures that follow.

use super::run::Run;
use super::{Measured, Steady};
use crate::load::{histogram, ms};
use hdrhistogram::Histogram;
use nix::time::ClockId;
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

/// The name of the figure that counts produced batches.
pub const BATCHES_PER_SECOND: &str = "batches per second";
pub const DROPPED: &str = "records dropped";
/// Of the generator's CPUs, or of its busiest thread if that is more.
pub const GENERATOR_BUSY: &str = "generator % busy";

/// Of one thread or of several, without the warm-up.
pub struct Counts {
    pub produces: u64,
    pub batches: u64,
    pub dropped: u64,
    pub received: u64,
    pub fetches: u64,
    /// Fetches that named all partitions, because the broker had lost or refused the session.
    pub full_fetches: u64,
    /// Nanoseconds from when a record was due to its arrival, unless the machine stalled meanwhile.
    pub latency: Histogram<u64>,
    pub latency_in_stalls: Histogram<u64>,
    /// The part of a core that each thread took, with the warm-up.
    thread_loads: Vec<f64>,
}

impl Counts {
    pub fn new() -> io::Result<Self> {
        let (produces, batches, dropped, received, fetches, full_fetches, thread_loads) = Default::default();
        let (latency, latency_in_stalls) = (histogram()?, histogram()?);
        Ok(Self {
            produces,
            batches,
            dropped,
            received,
            fetches,
            full_fetches,
            latency,
            latency_in_stalls,
            thread_loads,
        })
    }

    pub fn with_cpu_of_thread(mut self, run: &Run) -> io::Result<Self> {
        self.thread_loads.push(Duration::from(ClockId::CLOCK_THREAD_CPUTIME_ID.now()?).div_duration_f64(run.now()));
        Ok(self)
    }

    pub fn plus(mut self, other: Self) -> io::Result<Self> {
        self.produces += other.produces;
        self.batches += other.batches;
        self.dropped += other.dropped;
        self.received += other.received;
        self.fetches += other.fetches;
        self.full_fetches += other.full_fetches;
        self.thread_loads.extend(other.thread_loads);
        self.latency.add(other.latency).map_err(io::Error::other)?;
        self.latency_in_stalls.add(other.latency_in_stalls).map_err(io::Error::other)?;
        Ok(self)
    }

    pub fn into_measured(self, work: &Steady, seconds: f64) -> io::Result<Measured> {
        let mut latency = self.latency_in_stalls;
        latency.add(&self.latency).map_err(io::Error::other)?;
        if latency.is_empty() {
            return Err(io::Error::other("no record was due after the warm-up: raise --seconds"));
        }
        let per_cpu = self.thread_loads.iter().sum::<f64>() / std::thread::available_parallelism()?.get() as f64;
        let (requests, records) = (self.produces + self.fetches, self.received / u64::from(work.groups));
        let bytes = records * u64::from(work.record);
        Ok(Measured { requests, records, bytes, seconds, latency, figures: BTreeMap::new() }
            .with(BATCHES_PER_SECOND, (self.batches as f64 / seconds).round())
            .with("partitions per produce request", self.batches as f64 / self.produces.max(1) as f64)
            .with("fetches per second", (self.fetches as f64 / seconds).round())
            .with("full fetches", self.full_fetches as f64)
            .with("p99.9 outside stalls, ms", (!self.latency.is_empty()).then(|| ms(&self.latency, 99.9)))
            .with(DROPPED, work.drop_late.then_some(self.dropped as f64))
            .with(GENERATOR_BUSY, self.thread_loads.into_iter().fold(per_cpu, f64::max) * 100.0))
    }
}
