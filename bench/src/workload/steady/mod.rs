//! `steady`: keyed records at a fixed rate to many partitions, from producers and to consumers that behave like Kafka's
//! Java clients with default settings.

mod accumulator;
mod consumer;
mod counts;
mod producer;
mod route;
mod run;
mod schedule;
#[cfg(test)]
mod tests;

pub use counts::{BATCHES_PER_SECOND, DROPPED, GENERATOR_BUSY};

use super::tail::nice;
use super::{Ground, Measured, Unit, Work};
use crate::interrupt;
use crate::kafka::{self, Codec};
use crate::load::Gate;
use crate::schedule::Share;
use crate::target::Target;
use consumer::Consumer;
use counts::Counts;
use producer::Producer;
use route::Route;
use run::Run;
use std::collections::BTreeMap;
use std::io;
use std::thread::{self, ScopedJoinHandle};
use std::time::Duration;

/// Each has a thread per leader.
const CONSUMERS_MAX: u64 = 4000;
/// A producer has a queue for each partition of its topic.
const PRODUCER_PARTITIONS_MAX: u64 = 10_000_000;
/// For each of the two parts of a run that only warms a server up.
const WARM_UP_RUN_SECONDS_MAX: f64 = 15.0;

/// Flags of `steady`.
#[derive(clap::Args, Clone, Debug)]
pub struct Steady {
    /// Partitions of each topic.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    partitions: u32,
    /// Records per second, of all producers together.
    #[arg(long, default_value_t = 20_000, value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    pub rate: u64,
    /// Bytes of a record's value, which is text.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    record: u32,
    /// Compression codec of the producer.
    #[arg(long, value_enum)]
    compression: Option<Codec>,
    /// Consumer groups, each of which reads all records.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=100))]
    groups: u16,
    /// Seconds to measure.
    #[arg(long, default_value_t = 5.0, value_parser = seconds)]
    pub seconds: f64,
    /// Seconds of load before that, in which the broker can move partitions and connections between its cores.
    #[arg(long, default_value_t = 7.0, value_parser = seconds)]
    warm_up_seconds: f64,
    /// Number of topics.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=2000))]
    topics: u32,
    /// Replication factor. Above 1 and without --address, the bench starts three brokers and a controller.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(i16).range(1..))]
    replicas: i16,
    /// Topic configurations, KEY=VALUE,...
    #[arg(long, value_parser = crate::how::key_value, value_delimiter = ',')]
    topic_config: Vec<(String, String)>,
    /// Producers of each topic.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    producers: u16,
    /// Consumers that share a topic's partitions in each group.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    consumers: u16,
    /// Produce requests in flight per connection. Kafka's clients allow more than 5 only without idempotence.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..=64))]
    in_flight: u8,
    /// The producers' linger.ms.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(..=1000))]
    linger_ms: u64,
    /// Fill a batch before changing the partition, as producers do for records without a key.
    #[arg(long)]
    sticky: bool,
    /// Drop the records that are still unsent at the end, so that an overloaded run ends on time.
    #[arg(long)]
    drop_late: bool,
    /// After the warm-up the consumers pause for so many seconds, which are added to the run.
    #[arg(long, default_value_t = 0.0, value_parser = seconds)]
    backlog_seconds: f64,
}

pub fn seconds(text: &str) -> Result<f64, &'static str> {
    text.parse().ok().filter(|seconds| (0.0..=1e6).contains(seconds)).ok_or("expected 0 to 1000000 seconds")
}

impl Steady {
    /// The same load at a rate that may be too high.
    pub fn trial(&self, rate: u64, seconds: f64) -> Self {
        Self { rate, seconds, drop_late: true, ..self.clone() }
    }

    fn end(&self) -> Duration {
        Duration::from_secs_f64(self.warm_up_seconds + self.backlog_seconds + self.seconds)
    }

    fn producer_partitions(&self) -> u64 {
        u64::from(self.topics) * u64::from(self.producers) * u64::from(self.partitions)
    }

    fn check_bounds(&self) -> io::Result<()> {
        let consumers =
            u64::from(self.topics) * u64::from(self.groups) * u64::from(self.partitions.min(self.consumers.into()));
        if consumers > CONSUMERS_MAX {
            return Err(io::Error::other(format!("topics x groups x consumers must be at most {CONSUMERS_MAX}")));
        }
        if self.producer_partitions() > PRODUCER_PARTITIONS_MAX {
            return Err(io::Error::other(format!(
                "topics x producers x partitions must be at most {PRODUCER_PARTITIONS_MAX}"
            )));
        }
        Ok(())
    }

    /// The producers that write to one broker, which share a thread.
    fn connect_producers<'a>(&'a self, routes: &'a [Route]) -> io::Result<Vec<Producer<'a>>> {
        let count = routes.len() * usize::from(self.producers);
        (0..count).map(|n| Producer::connect(self, &routes[n % routes.len()], n as f64 / count as f64)).collect()
    }

    fn connect_consumers<'a>(&self, routes: &'a [Route]) -> io::Result<Vec<Consumer<'a>>> {
        let assignments = (0..self.groups).flat_map(|_| routes).flat_map(|route| {
            let mut by_consumer = BTreeMap::<_, Vec<_>>::new();
            for (partition, _) in &route.partitions {
                by_consumer.entry(partition % i32::from(self.consumers)).or_default().push(*partition);
            }
            by_consumer.into_values().map(move |partitions| (route, partitions))
        });
        assignments.map(|(route, partitions)| Consumer::connect(route, partitions)).collect()
    }

    /// Runs the clients on threads of their own, so that `observe` does not delay records.
    fn run_clients<T>(
        &self,
        run: &Run,
        producers: Vec<Vec<Producer<'_>>>,
        consumers: Vec<Consumer<'_>>,
        observe: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<(T, Counts)> {
        thread::scope(|scope| {
            let start_consumer = |consumer| {
                scope.spawn(move || {
                    // It shares a CPU with the producer, and must see a response at once.
                    nice(-10);
                    run.stop_on_error(Consumer::consume(consumer, self, run))?.with_cpu_of_thread(run)
                })
            };
            let start_producers =
                |some| scope.spawn(move || run.stop_on_error(producer::produce(some, run))?.with_cpu_of_thread(run));
            let consumers: Vec<_> = consumers.into_iter().map(start_consumer).collect();
            let producers: Vec<_> = producers.into_iter().map(start_producers).collect();
            let observed = run.stop_on_error(observe());
            let add = |sum: Counts, thread| sum.plus(run.stop_on_error(join(thread))?);
            let produced = producers.into_iter().try_fold(Counts::new()?, add)?;
            run.finish_producing();
            let counts = consumers.into_iter().try_fold(produced, add)?;
            interrupt::check()?;
            Ok((observed?, counts))
        })
    }
}

pub fn join<T>(thread: ScopedJoinHandle<'_, io::Result<T>>) -> io::Result<T> {
    thread.join().map_err(|_| io::Error::other("a client's thread panicked"))?
}

impl Work for Steady {
    fn prepare(&self, on: &Target) -> io::Result<Ground> {
        self.check_bounds()?;
        let configs: Vec<_> = self.topic_config.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
        let mut ground = Ground::default();
        for _ in 0..self.topics {
            let topic = kafka::fresh_topic("steady");
            let created =
                kafka::create_replicated_topic(on.address, &topic, self.partitions as i32, self.replicas, &configs);
            ground.topics.push(topic);
            created.and(interrupt::check()).inspect_err(|_| ground.remove(on))?;
        }
        Ok(ground)
    }

    fn load(&self, on: &Target, ground: &Ground, _: Share, gate: &dyn Gate) -> io::Result<Measured> {
        let routes = route::find(on, &ground.topics, self.partitions as i32)?;
        let producers = routes.chunk_by(|a, b| a.address == b.address).map(|routes| self.connect_producers(routes));
        let (producers, consumers) = (producers.collect::<io::Result<_>>()?, self.connect_consumers(&routes)?);
        gate.connected()?;
        let run = Run::start();
        // Both scrapes are outside the measured time, because they cost the broker CPU.
        let observe = || {
            run.sleep_until(Duration::from_secs_f64(self.warm_up_seconds));
            let counters = on.shard_counters()?;
            gate.measuring()?;
            let from = run.start_measuring();
            run.sleep_until(self.end());
            let seconds = (run.stop_measuring() - from).as_secs_f64();
            gate.done().map(|()| (counters, seconds))
        };
        let ((before, seconds), counts) = self.run_clients(&run, producers, consumers, observe)?;
        let measured = counts.into_measured(self, seconds)?;
        let Some((before, after)) = before.zip(on.shard_counters()?) else { return Ok(measured) };
        Ok(measured.with("hops per request", (after.hops - before.hops) / (after.requests - before.requests)))
    }

    fn unit(&self) -> Unit {
        Unit::Time
    }

    fn bare_broker_partitions(&self) -> Option<u32> {
        // The floor has one topic, and sends each new batch to every consumer.
        (self.topics == 1 && self.consumers == 1 && self.backlog_seconds == 0.0).then_some(self.partitions)
    }

    fn written_bytes(&self) -> u64 {
        (self.rate as f64 * self.end().as_secs_f64() * f64::from(self.record) * f64::from(self.replicas)) as u64
    }

    fn replicas(&self) -> usize {
        self.replicas as usize
    }

    fn warm_up_work(&self) -> Option<Box<dyn Work>> {
        Some(Box::new(Self {
            seconds: self.seconds.min(WARM_UP_RUN_SECONDS_MAX),
            warm_up_seconds: self.warm_up_seconds.min(WARM_UP_RUN_SECONDS_MAX),
            backlog_seconds: 0.0,
            ..self.clone()
        }))
    }

    fn open_loop(&self) -> bool {
        true
    }
}
