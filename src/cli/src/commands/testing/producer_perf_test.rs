//! `corelog producer-perf-test` (`org.apache.kafka.tools.ProducerPerformance`).

use super::paced::Paced;
use super::payloads::{Payloads, random};
use super::statistics::{Amount, Latencies, print_metrics};
use crate::client::producer::{NewRecord, Receipt};
use crate::commands::connect::{Properties, key_values, print_deprecation, refuse_if, required};
use crate::commands::print::{int, json};
use crate::commands::records::settings::Settings;
use crate::commands::{Connect, Streams, Style, Tool, ToolError};
use clap::{Args, FromArgMatches, ValueEnum, value_parser};
use corelog_base::Instant;
use corelog_log_dirs::random_uuid;
use corelog_protocol::json::Json;
use corelog_ring::clock;
use corelog_ring::plain::stopped;
use corelog_ring::process::Signals;
use std::path::PathBuf;
use std::time::Duration;

pub const TOOL: Tool = Tool {
    name: "producer-perf-test",
    script: "kafka-producer-perf-test.sh",
    about: "Measures the throughput and latency of a producer",
    style: Style::Kafka,
    arguments: |command| Arguments::augment_args(command),
    run: |matches, streams| run(&Arguments::from_arg_matches(matches)?, streams),
};

#[derive(Debug, Args)]
struct Arguments {
    #[command(flatten)]
    connect: Connect,
    /// The topic (required)
    #[arg(long)]
    topic: Option<String>,
    /// How many records to send (required)
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    num_records: Option<u64>,
    /// Records per second, or -1 for no limit (required)
    #[arg(long, value_name = "N")]
    throughput: Option<f64>,
    /// Send random values of this size
    #[arg(long, value_name = "bytes", value_parser = value_parser!(u32).range(1..))]
    record_size: Option<u32>,
    /// Send values chosen at random from this text file
    #[arg(long, value_name = "FILE")]
    payload_file: Option<PathBuf>,
    /// Send increasing numbers
    #[arg(long)]
    payload_monotonic: bool,
    /// What separates the values in --payload-file
    #[arg(long, value_name = "REGEX", default_value = "\\n")]
    payload_delimiter: String,
    /// Producer properties, which override --command-config
    #[arg(long, value_name = "key=value", num_args = 1..)]
    command_property: Vec<String>,
    /// Deprecated: use --command-property
    #[arg(long, hide = true, num_args = 1.., conflicts_with = "command_property")]
    producer_props: Vec<String>,
    /// Deprecated: use --command-config
    #[arg(long = "producer.config", hide = true, conflicts_with = "command_config")]
    producer_config: Option<PathBuf>,
    /// Print the producer's metrics at the end
    #[arg(long)]
    print_metrics: bool,
    /// Send in transactions with this id
    #[arg(long, value_name = "ID")]
    transactional_id: Option<String>,
    /// Send in transactions, and commit each after this time [default with a transactional id: 3000]
    #[arg(long, value_name = "ms", value_parser = value_parser!(i64).range(1..))]
    transaction_duration_ms: Option<i64>,
    /// Leave the first records out of a second, steady state summary
    #[arg(long, value_name = "N", default_value_t = 0)]
    warmup_records: u64,
    /// How often to print progress
    #[arg(long, value_name = "ms", default_value_t = 5000, value_parser = value_parser!(i64).range(1..))]
    reporting_interval: i64,
    /// Which keys the records get
    #[arg(long, value_name = "KIND", default_value = "none")]
    key_distribution: KeyDistribution,
    /// Keys are the numbers from 0 to N - 1
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    record_key_range: Option<u64>,
    /// The seed of random keys and payloads
    #[arg(long, value_name = "N", default_value_t = 0, allow_hyphen_values = true)]
    random_seed: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum KeyDistribution {
    None,
    Range,
    Random,
}

impl Arguments {
    fn key(&self, number: u64) -> Option<Vec<u8>> {
        let number = match self.key_distribution {
            KeyDistribution::None => return None,
            KeyDistribution::Range => number,
            // Another sequence than the payloads', or a key would always have the same one.
            KeyDistribution::Random => random(!self.random_seed, number),
        };
        Some((number % self.record_key_range?).to_string().into_bytes())
    }

    fn payloads(&self, streams: &mut Streams<'_>) -> Result<Payloads, ToolError> {
        match (self.record_size, &self.payload_file, self.payload_monotonic) {
            (Some(size), None, false) => Ok(Payloads::Letters(size as usize)),
            (None, Some(file), false) => Payloads::of_file(file, &self.payload_delimiter, streams),
            (None, None, true) => Ok(Payloads::Monotonic),
            _ => Err(ToolError::Usage(
                "Give exactly one of --record-size, --payload-file and --payload-monotonic.".into(),
            )),
        }
    }

    fn properties(&self, streams: &mut Streams<'_>) -> Result<Properties, ToolError> {
        if !self.producer_props.is_empty() {
            print_deprecation("--producer-props", "--command-property", streams)?;
        }
        let mut properties =
            self.connect.properties_or("--producer.config", self.producer_config.as_deref(), streams)?;
        let pairs = [&self.producer_props[..], &self.command_property].concat();
        refuse_if(pairs.iter().any(|pair| !pair.contains('=')), "Invalid property: write each as key=value.")?;
        properties.extend(key_values(&pairs));
        Ok(properties)
    }
}

/// The records acknowledged since some moment.
struct Period {
    start: Instant,
    amount: Amount,
    latencies: Latencies,
}

impl Period {
    fn new() -> Result<Self, ToolError> {
        Ok(Self { start: clock::mono(), amount: Amount::default(), latencies: Latencies::new()? })
    }

    fn add(&mut self, record: &Receipt, acknowledged: Instant) {
        self.amount.add(Amount { records: 1, bytes: record.value_bytes as u64 });
        self.latencies.record(acknowledged.since(record.sent));
    }

    fn elapsed(&self) -> Duration {
        clock::mono().since(self.start)
    }

    fn progress(&self) -> String {
        let (count, (rate, mib)) = (self.amount.records, self.amount.rates(self.elapsed()));
        let (mean, max) = (self.latencies.mean_ms(), self.latencies.quantile_ms(1.0));
        format!(
            "{count} records sent, {rate:.1} records/sec ({mib:.2} MB/sec), {mean:.1} ms avg latency, {max:.1} ms max \
             latency."
        )
    }

    fn summary(&self, label: &str) -> String {
        let (count, (rate, mib)) = (self.amount.records, self.amount.rates(self.elapsed()));
        let [p50, p95, p99, p999, max] = [0.5, 0.95, 0.99, 0.999, 1.0].map(|it| self.latencies.quantile_ms(it));
        format!(
            "{count}{label} records sent, {rate:.6} records/sec ({mib:.2} MB/sec), {:.2} ms avg latency, {max:.2} ms \
             max latency, {p50:.0} ms 50th, {p95:.0} ms 95th, {p99:.0} ms 99th, {p999:.0} ms 99.9th.",
            self.latencies.mean_ms()
        )
    }

    fn fields(&self) -> Vec<(&'static str, Json)> {
        [self.amount.fields(self.elapsed()), vec![("latencyMs", self.latencies.json())]].concat()
    }
}

struct Test<'a> {
    arguments: &'a Arguments,
    paced: Paced,
    transaction_ms: Option<i64>,
    total: Period,
    window: Period,
    steady: Option<Period>,
    has_announced_steady: bool,
    batches: u64,
}

fn run(arguments: &Arguments, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    let topic = required(arguments.topic.as_deref(), "topic")?;
    let (count, warmup) = (required(arguments.num_records, "num-records")?, arguments.warmup_records);
    let throughput = required(arguments.throughput, "throughput")?;
    refuse_if(warmup >= count, "--warmup-records must be less than --num-records.")?;
    refuse_if(
        (arguments.key_distribution == KeyDistribution::None) != arguments.record_key_range.is_none(),
        "--record-key-range and a --key-distribution of range or random must be given together.",
    )?;
    let payloads = arguments.payloads(streams)?;
    let mut properties = arguments.properties(streams)?;
    let generated = arguments.transaction_duration_ms.map(|_| format!("performance-producer-{}", random_uuid()));
    let transactional_id = arguments.transactional_id.clone().or(properties.remove("transactional.id")).or(generated);
    let connect = arguments.connect.or_servers(properties.get("bootstrap.servers").map(String::as_str));
    let client_id = properties.get("client.id").map_or("perf-producer-client", String::as_str);
    let mut paced = Paced::new(&connect, client_id, properties.clone(), throughput)?;
    paced.producer.check_size(arguments.record_size.unwrap_or(0) as usize)?;
    if let Some(id) = &transactional_id {
        let timeout_ms = Settings { properties: &properties }.number("transaction.timeout.ms", 60_000)?;
        paced.producer.init_transactions(id, timeout_ms)?;
    }
    if warmup > 0 {
        writeln!(
            streams.out,
            "Warmup first {warmup} records. Steady state results will print after the complete test summary."
        )?;
    }
    streams.out.flush()?;
    let _signals = Signals::install()?;
    let transaction_ms = transactional_id.map(|_| arguments.transaction_duration_ms.unwrap_or(3000));
    let (total, window) = (Period::new()?, Period::new()?);
    let mut test =
        Test { arguments, paced, transaction_ms, total, window, steady: None, has_announced_steady: false, batches: 0 };
    let result = test.send_all(topic, count, &payloads, streams);
    if result.is_err() {
        // An open transaction would block read_committed consumers until it times out.
        drop(test.paced.producer.end_transaction(false));
    }
    if matches!(result, Ok(()) | Err(ToolError::Interrupted)) {
        test.print_summary(client_id, streams)?;
    }
    result
}

impl Test<'_> {
    fn send_all(
        &mut self,
        topic: &str,
        count: u64,
        payloads: &Payloads,
        streams: &mut Streams<'_>,
    ) -> Result<(), ToolError> {
        let (mut record, mut commit_due) = (NewRecord::default(), None);
        // With the buffer full, draining it takes long enough to need progress lines and signals.
        while self.paced.sent < count || self.paced.producer.buffered() > 0 {
            if stopped() {
                return Err(ToolError::Interrupted);
            }
            if self.paced.sent == count {
                self.paced.drain()?;
            } else if self.paced.is_ready()? {
                if self.paced.sent > 0 && self.paced.sent == self.arguments.warmup_records {
                    self.steady = Some(Period::new()?);
                }
                record.key = self.arguments.key(self.paced.sent);
                payloads.fill(self.paced.sent, self.arguments.random_seed, record.value.get_or_insert_default());
                let now = clock::now();
                self.paced.send(topic, &record, now.wall)?;
                commit_due = commit_due.or(self.transaction_ms.map(|ms| now.mono.plus_ms(ms)));
                if commit_due.take_if(|due| *due <= now.mono).is_some() {
                    self.paced.producer.flush()?;
                    self.take_results(streams)?;
                    self.paced.producer.end_transaction(true)?;
                }
            }
            self.take_results(streams)?;
        }
        Ok(self.paced.producer.end_transaction(true)?)
    }

    fn take_results(&mut self, streams: &mut Streams<'_>) -> Result<(), ToolError> {
        for failure in self.paced.producer.failures() {
            let why =
                format!("{} ({} records for {})", failure.error.with_exception(), failure.records.len(), failure.at);
            if self.transaction_ms.is_some() {
                return Err(ToolError::Failed(why));
            }
            writeln!(streams.err, "{why}")?;
        }
        for batch in self.paced.producer.written() {
            self.batches += 1;
            for record in &batch.records {
                let steady = self.steady.as_mut().filter(|_| record.number >= self.arguments.warmup_records);
                for period in [&mut self.total, &mut self.window].into_iter().chain(steady) {
                    period.add(record, batch.acknowledged);
                }
            }
            if batch.acknowledged >= self.window.start.plus_ms(self.arguments.reporting_interval) {
                if self.steady.is_some() && !std::mem::replace(&mut self.has_announced_steady, true) {
                    writeln!(streams.out, "In steady state.")?;
                }
                writeln!(streams.out, "{}", self.window.progress())?;
                streams.out.flush()?;
                self.window = Period::new()?;
            }
        }
        Ok(())
    }

    fn print_summary(&self, client_id: &str, streams: &mut Streams<'_>) -> std::io::Result<()> {
        let amount = self.total.amount;
        let failed = self.paced.sent - amount.records;
        if self.arguments.connect.json() {
            let steady = self.steady.as_ref().map_or(Json::Null, |period| Json::Object(period.fields()));
            let more = vec![("unacknowledged", int(failed)), ("steadyState", steady)];
            json(streams, &Json::Object([self.total.fields(), more].concat()))?;
        } else {
            writeln!(streams.out, "{}", self.total.summary(""))?;
            self.steady.iter().try_for_each(|period| writeln!(streams.out, "{}", period.summary(" steady state")))?;
        }
        if !self.arguments.print_metrics {
            return Ok(());
        }
        let metrics = [
            ("record-error-total", failed as f64),
            ("record-send-rate", amount.rates(self.total.elapsed()).0),
            ("record-send-total", amount.records as f64),
            ("records-per-batch-avg", amount.records as f64 / self.batches.max(1) as f64),
        ];
        print_metrics("producer-metrics", client_id, &metrics, streams)
    }
}
