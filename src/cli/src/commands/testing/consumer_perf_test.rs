//! `corelog consumer-perf-test` (`org.apache.kafka.tools.ConsumerPerformance`).

use super::consumer_perf::PerfArguments;
use super::statistics::Amount;
use crate::commands::connect::set;
use crate::commands::pattern::Pattern;
use crate::commands::print::{int, json};
use crate::commands::records::reading::{Reading, Wanted};
use crate::commands::records::settings::Settings;
use crate::commands::{Streams, Style, Tool, ToolError};
use clap::{Args, FromArgMatches};
use corelog_base::Now;
use corelog_log_dirs::random_uuid;
use corelog_protocol::json::Json;
use corelog_ring::clock;
use std::time::Duration;

pub const TOOL: Tool = Tool {
    name: "consumer-perf-test",
    script: "kafka-consumer-perf-test.sh",
    about: "Measures the throughput of a consumer",
    style: Style::Kafka,
    arguments: |command| Arguments::augment_args(command),
    run: |matches, streams| run(&Arguments::from_arg_matches(matches)?, streams),
};

const COLUMNS: &str = "data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, rebalance.time.ms, fetch.time.ms, \
    fetch.MB.sec, fetch.nMsg.sec";

#[derive(Debug, Args)]
struct Arguments {
    #[command(flatten)]
    common: PerfArguments,
    /// Consume all topics whose names match, instead of --topic
    #[arg(long, value_name = "REGEX")]
    include: Option<String>,
    /// Start at the end of partitions for which the group has no offset
    #[arg(long)]
    from_latest: bool,
}

#[derive(Clone, Copy, Default)]
struct Period {
    start: Now,
    amount: Amount,
    /// Time without partitions.
    rebalancing: Duration,
}

impl Period {
    /// The values of [`COLUMNS`]: sums of `total`, rates of this period.
    fn cells(&self, total: Amount, end: Now) -> String {
        let elapsed = end.mono.since(self.start.mono);
        let fetching = elapsed.saturating_sub(self.rebalancing);
        let ((rate, mib), (fetch_rate, fetch_mib)) = (self.amount.rates(elapsed), self.amount.rates(fetching));
        format!(
            "{:.4}, {mib:.4}, {}, {rate:.4}, {}, {}, {fetch_mib:.4}, {fetch_rate:.4}",
            total.mib(),
            total.records,
            self.rebalancing.as_millis(),
            fetching.as_millis()
        )
    }
}

fn run(arguments: &Arguments, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    let common = &arguments.common;
    let wanted = match (&common.topic, &arguments.include) {
        (Some(topic), None) => Wanted::Topic(topic.clone()),
        (None, Some(pattern)) => Wanted::Pattern(Pattern::whole(pattern)?),
        _ => return Err(ToolError::Usage("Exactly one of --topic and --include is required.".into())),
    };
    let (count, mut properties) = (common.count()?, common.properties()?);
    set(
        &mut properties,
        "group.id",
        common.group.clone().unwrap_or_else(|| format!("perf-consumer-{}", random_uuid())),
    );
    set(&mut properties, "max.partition.fetch.bytes", common.fetch_size);
    set(&mut properties, "auto.offset.reset", if arguments.from_latest { "latest" } else { "earliest" });
    let per_poll = Settings { properties: &properties }.max_poll_records()?;
    let cluster = common.connect.cluster_with("perf-consumer-client", &properties)?;
    let client_id = cluster.options().client_id.clone();
    let mut reading = Reading::new(cluster, &properties, wanted, Some(common.timeout()))?;
    let times = if common.show_detailed_stats { "time, threadId" } else { "start.time, end.time" };
    common.print_header(&format!("{times}, {COLUMNS}"), streams)?;
    let total = consume(common, &mut reading, count, per_poll, streams);
    let end = clock::now();
    reading.end();
    let total = total?;
    let elapsed = end.mono.since(total.start.mono);
    common.warn_if_short(total.amount, streams)?;
    if common.connect.json() {
        let more = vec![("rebalanceMs", int(total.rebalancing.as_millis()))];
        json(streams, &Json::Object([total.amount.fields(elapsed), more].concat()))?;
    } else if !common.show_detailed_stats {
        writeln!(
            streams.out,
            "{}, {}, {}",
            common.date(total.start),
            common.date(end),
            total.cells(total.amount, end)
        )?;
    }
    Ok(common.print_metrics("consumer-fetch-manager-metrics", &client_id, total.amount, elapsed, streams)?)
}

fn consume(
    common: &PerfArguments,
    reading: &mut Reading,
    count: u64,
    per_poll: usize,
    streams: &mut Streams<'_>,
) -> Result<Period, ToolError> {
    let mut total = Period { start: clock::now(), ..Period::default() };
    let (mut window, mut unassigned_since) = (total, Some(total.start.mono));
    while total.amount.records < count && !reading.has_timed_out() {
        let before = clock::mono();
        let amount = Amount::of(&reading.poll(per_poll, streams)?);
        let (now, rebalance) = (clock::now(), std::mem::take(&mut reading.rebalance));
        unassigned_since = unassigned_since.or(rebalance.revoked.map(|_| before));
        let ended = unassigned_since.take_if(|_| rebalance.assigned.is_some_and(|partitions| !partitions.is_empty()));
        for period in [&mut total, &mut window] {
            period.amount.add(amount);
            period.rebalancing += ended.map_or(Duration::ZERO, |since| now.mono.since(since));
        }
        if amount.records > 0 && common.is_report_due(window.start, now) {
            writeln!(streams.out, "{}, 0, {}", common.date(now), window.cells(total.amount, now))?;
            streams.out.flush()?;
            window = Period { start: now, ..Period::default() };
        }
    }
    Ok(total)
}
