//! `corelog share-consumer-perf-test` (`org.apache.kafka.tools.ShareConsumerPerformance`).

use super::consumer_perf::PerfArguments;
use super::statistics::Amount;
use crate::client::ClientError;
use crate::client::share_consumer::{AcknowledgeType, ShareConsumer};
use crate::commands::connect::{required, set};
use crate::commands::print::{array, json};
use crate::commands::records::settings::Settings;
use crate::commands::{Streams, Style, Tool, ToolError};
use clap::{Args, FromArgMatches, value_parser};
use corelog_base::Now;
use corelog_protocol::json::Json;
use corelog_ring::clock;
use corelog_ring::plain::with_threads;
use corelog_ring::process::Signals;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

pub const TOOL: Tool = Tool {
    name: "share-consumer-perf-test",
    script: "kafka-share-consumer-perf-test.sh",
    about: "Measures the throughput of share consumers",
    style: Style::Kafka,
    arguments: |command| Arguments::augment_args(command),
    run: |matches, streams| run(&Arguments::from_arg_matches(matches)?, streams),
};

const COLUMNS: &str =
    "start.time, end.time, data.consumed.in.MB, MB.sec, nMsg.sec, data.consumed.in.nMsg, fetch.time.ms";
const THREADS_MAX: i64 = 1000;
/// How soon an idle consumer notices that the others have finished.
const POLL_MS: i64 = 100;

#[derive(Debug, Args)]
struct Arguments {
    #[command(flatten)]
    common: PerfArguments,
    /// How many share consumers to run
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u16).range(1..=THREADS_MAX))]
    threads: u16,
    /// Also print a line for each consumer
    #[arg(long)]
    show_consumer_stats: bool,
}

/// A consumer's index, and the result of one of its polls.
type Polled = (usize, Result<Amount, ClientError>);

#[derive(Default)]
struct Progress {
    client_id: String,
    total: Amount,
    window: Amount,
    reported: Option<Now>,
}

fn run(arguments: &Arguments, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    let common = &arguments.common;
    let (topic, count) = (required(common.topic.as_deref(), "topic")?, common.count()?);
    let group = common.group.as_deref().unwrap_or("perf-share-consumer");
    let mut properties = common.properties()?;
    set(&mut properties, "fetch.max.bytes", common.fetch_size);
    let name = properties.remove("client.id").unwrap_or_else(|| "perf-share-consumer-client".into());
    let (sender, polls) = sync_channel(THREADS_MAX as usize);
    let (mut workers, mut progress, remaining) = (Vec::new(), Vec::new(), &AtomicU64::new(count));
    for (index, sender) in vec![sender; arguments.threads.into()].into_iter().enumerate() {
        let client_id = if arguments.threads == 1 { name.clone() } else { format!("{name}-{}", index + 1) };
        let config = Settings { properties: &properties }.share(group, topic)?;
        let consumer = ShareConsumer::new(common.connect.cluster_with(&client_id, &properties)?, config);
        workers.push(move || consume(common, consumer, remaining, index, sender));
        progress.push(Progress { client_id, ..Progress::default() });
    }
    common.print_header(COLUMNS, streams)?;
    let _signals = Signals::install()?;
    let start = clock::now();
    let end = with_threads(workers, || collect(common, polls, start, &mut progress, streams))??;
    print_summary(arguments, &progress, (start, end), streams)
}

fn consume(
    common: &PerfArguments,
    mut consumer: ShareConsumer,
    remaining: &AtomicU64,
    index: usize,
    sender: SyncSender<Polled>,
) {
    let mut deadline = clock::mono().plus(common.timeout());
    while remaining.load(Ordering::Relaxed) > 0 && clock::mono() < deadline {
        consumer.cluster.limit(Some(deadline));
        let polled = consumer.poll(clock::mono().plus_ms(POLL_MS)).map(|records| {
            records.iter().for_each(|record| consumer.acknowledge(record, AcknowledgeType::Accept));
            Amount::of(&records)
        });
        if let Ok(Amount { records: records @ 1.., .. }) = polled {
            deadline = clock::mono().plus(common.timeout());
            // The closure never refuses the update.
            let _ = remaining.try_update(Ordering::Relaxed, Ordering::Relaxed, |it| Some(it.saturating_sub(records)));
        }
        let has_failed = polled.is_err();
        if sender.send((index, polled)).is_err() || has_failed {
            break;
        }
    }
    // Closing is not part of the measured time.
    drop(sender);
    consumer.close();
}

/// Returns when all consumers have finished.
fn collect(
    common: &PerfArguments,
    polls: Receiver<Polled>,
    start: Now,
    progress: &mut [Progress],
    streams: &mut Streams<'_>,
) -> Result<Now, ToolError> {
    for (index, amount) in polls {
        let (amount, now) = (amount?, clock::now());
        let Some(own) = progress.get_mut(index).filter(|_| amount.records > 0) else { continue };
        own.total.add(amount);
        own.window.add(amount);
        let since = own.reported.unwrap_or(start);
        if common.is_report_due(since, now) {
            let cells = cells(common, own.total, std::mem::take(&mut own.window), (since, now));
            writeln!(streams.out, "{cells} for share consumer {}", index + 1)?;
            streams.out.flush()?;
            own.reported = Some(now);
        }
    }
    Ok(clock::now())
}

/// The values of [`COLUMNS`]: sums of `total`, rates of `window`.
fn cells(common: &PerfArguments, total: Amount, window: Amount, (start, end): (Now, Now)) -> String {
    let elapsed = end.mono.since(start.mono);
    let ((rate, mib), start, end) = (window.rates(elapsed), common.date(start), common.date(end));
    format!("{start}, {end}, {:.4}, {mib:.4}, {rate:.4}, {}, {}", total.mib(), total.records, elapsed.as_millis())
}

fn print_summary(
    arguments: &Arguments,
    progress: &[Progress],
    times: (Now, Now),
    streams: &mut Streams<'_>,
) -> Result<(), ToolError> {
    let (common, elapsed, mut sum) = (&arguments.common, times.1.mono.since(times.0.mono), Amount::default());
    for (Progress { client_id, total, .. }, number) in progress.iter().zip(1..) {
        sum.add(*total);
        if arguments.show_consumer_stats {
            let cells = cells(common, *total, *total, times);
            writeln!(streams.out, "Share consumer {number} having client id {client_id} consumption metrics- {cells}")?;
        }
    }
    common.warn_if_short(sum, streams)?;
    if common.connect.json() {
        let consumers = array(progress, |own| Json::Object(own.total.fields(elapsed)));
        json(streams, &Json::Object([sum.fields(elapsed), vec![("consumers", consumers)]].concat()))?;
    } else {
        writeln!(streams.out, "{}", cells(common, sum, sum, times))?;
    }
    for own in progress {
        common.print_metrics("consumer-share-fetch-manager-metrics", &own.client_id, own.total, elapsed, streams)?;
    }
    Ok(())
}
