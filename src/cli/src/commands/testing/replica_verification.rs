//! `corelog replica-verification` (`org.apache.kafka.tools.ReplicaVerificationTool`).

use super::date_format;
use crate::client::cluster::At;
use crate::client::offsets::LATEST;
use crate::client::{ClientError, Cluster};
use crate::commands::pattern::Pattern;
use crate::commands::print::{array, int, json, of_partition, string};
use crate::commands::{Connect, Streams, Style, Tool, ToolError};
use clap::{Args, FromArgMatches};
use corelog_base::{ErrorCode, TopicPartition};
use corelog_protocol::Records;
use corelog_protocol::messages::FetchRequest;
use corelog_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use corelog_protocol::messages::fetch_response::PartitionData;
use corelog_record as record;
use corelog_ring::clock;
use corelog_ring::plain::{pause, stopped};
use corelog_ring::process::Signals;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

pub const TOOL: Tool = Tool {
    name: "replica-verification",
    script: "kafka-replica-verification.sh",
    about: "Compares the batch checksums of all replicas, and reports how far behind the slowest is",
    style: Style::Kafka,
    arguments: |command| Arguments::augment_args(command),
    run: |matches, streams| run(&Arguments::from_arg_matches(matches)?, streams),
};

/// With this replica id, followers serve a fetch too.
const DEBUGGING_CONSUMER: i32 = -2;
/// Keeps a response below the brokers' `fetch.max.bytes`, so that every partition gets its share.
const RESPONSE_BYTES: i32 = 32 << 20;

#[derive(Debug, Args)]
struct Arguments {
    #[command(flatten)]
    connect: Connect,
    /// The topics to verify
    #[arg(long, value_name = "REGEX", default_value = ".*", alias = "topic-white-list")]
    topics_include: String,
    /// Where to start: a time in ms since 1970, -1 for the latest offset, -2 for the earliest
    #[arg(long, default_value_t = LATEST)]
    time: i64,
    /// The most to fetch from a partition per request
    #[arg(long, value_name = "bytes", default_value_t = 1 << 20, value_parser = clap::value_parser!(i32).range(1..))]
    fetch_size: i32,
    /// How long to wait when there are no new records
    #[arg(long, value_name = "ms", default_value_t = 1000)]
    max_wait_ms: u64,
    /// How often to print the lag
    #[arg(long, value_name = "ms", default_value_t = 30_000)]
    report_interval_ms: i64,
}

struct Partition {
    at: TopicPartition,
    replicas: Vec<i32>,
    /// The first offset that has not been compared.
    offset: i64,
    high_watermark: i64,
    /// The last offset and the checksum of each fetched batch, by replica.
    fetched: BTreeMap<i32, Vec<(i64, u32)>>,
}

fn run(arguments: &Arguments, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    let mut cluster = arguments.connect.cluster(TOOL.name)?;
    let mut partitions = partitions(arguments, &mut cluster)?;
    let _signals = Signals::install()?;
    cluster.end_with_signals(true);
    print_line("verification process is started", streams)?;
    let (as_json, mut reported) = (arguments.connect.json(), clock::mono());
    while !stopped() {
        let mut has_advanced = false;
        for chunk in partitions.chunks_mut((RESPONSE_BYTES / arguments.fetch_size).max(1) as usize) {
            for broker in chunk.iter().flat_map(|it| it.replicas.clone()).collect::<BTreeSet<_>>() {
                match fetch(&mut cluster, broker, chunk, arguments.fetch_size) {
                    Err(error) if error.is_retriable() => {
                        cluster.retrying(&error);
                        // The broker may return at another address; the next round tries again.
                        drop(cluster.metadata(Some(&[])));
                    }
                    fetched => fetched?,
                }
            }
            for partition in chunk {
                has_advanced |= partition.compare(as_json, streams)?;
            }
        }
        if clock::mono() >= reported.plus_ms(arguments.report_interval_ms) {
            reported = clock::mono();
            report_lag(&partitions, as_json, streams)?;
        }
        if !has_advanced {
            // A batch above the fetch size is only returned to the first partition of a request.
            partitions.rotate_left(1);
            pause(Duration::from_millis(arguments.max_wait_ms));
        }
    }
    Err(ToolError::Interrupted)
}

/// At least one.
fn partitions(arguments: &Arguments, cluster: &mut Cluster) -> Result<Vec<Partition>, ToolError> {
    let pattern = Pattern::list(&arguments.topics_include)?;
    let mut replicas = BTreeMap::new();
    for topic in cluster.topics()?.values() {
        if pattern.matches(&topic.name).map_err(ToolError::Failed)? {
            replicas.extend(topic.topic_partitions().zip(topic.partitions.iter().map(|it| it.replicas.clone())));
        }
    }
    if replicas.is_empty() {
        return Err(ToolError::Failed(format!("No topics found that match {}.", arguments.topics_include)));
    }
    let all = replicas.keys().cloned().collect();
    let (ends, starts) = (cluster.offsets_at(&all, LATEST)?, cluster.offsets_at(&all, arguments.time)?);
    let partitions = replicas.into_iter().map(|(at, replicas)| {
        let offset = starts.get(&at).filter(|offset| **offset >= 0).or(ends.get(&at)).copied().unwrap_or(0);
        Partition { at, replicas, offset, high_watermark: offset, fetched: BTreeMap::new() }
    });
    Ok(partitions.collect())
}

fn fetch(cluster: &mut Cluster, broker: i32, partitions: &mut [Partition], size: i32) -> Result<(), ClientError> {
    let topics = partitions.iter().filter(|it| it.replicas.contains(&broker)).map(|it| {
        let wanted = FetchPartition {
            partition: it.at.partition,
            fetch_offset: it.offset,
            partition_max_bytes: size,
            ..Default::default()
        };
        FetchTopic { topic: (&*it.at.topic).into(), partitions: vec![wanted].into(), ..Default::default() }
    });
    let request = FetchRequest {
        replica_id: DEBUGGING_CONSUMER,
        topics: topics.collect::<Vec<_>>().into(),
        ..Default::default()
    };
    let response = cluster.ask(At::Broker(broker), &request)?;
    ClientError::check(response.error_code, None)?;
    for (topic, data) in response.responses.iter().flat_map(|it| it.partitions.iter().map(move |data| (it, data))) {
        let at = TopicPartition::new(&*topic.topic, data.partition_index);
        match (ClientError::of(data.error_code, None), partitions.iter_mut().find(|it| it.at == at)) {
            (None, Some(partition)) => partition.take(broker, data),
            (Some(error), _) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => return Err(error),
            (Some(error), _) => cluster.warn(&format!("cannot verify {at} on broker {broker}: {error}")),
            (None, None) => {}
        }
    }
    Ok(())
}

impl Partition {
    fn take(&mut self, broker: i32, data: &PartitionData) {
        self.high_watermark = self.high_watermark.max(data.high_watermark);
        let Some(Records::Bytes(bytes)) = &data.records else { return };
        let batches =
            record::batches(bytes).map_while(Result::ok).map(|it| (it.header().last_offset().0, it.header().crc()));
        self.fetched.insert(broker, batches.take_while(|(last, _)| *last < data.high_watermark).collect());
    }

    /// Compares the batches that all replicas returned; false if there are none.
    fn compare(&mut self, as_json: bool, streams: &mut Streams<'_>) -> Result<bool, ToolError> {
        let (fetched, at) = (std::mem::take(&mut self.fetched), &self.at);
        let common = self.replicas.iter().map(|id| fetched.get(id).map_or(0, Vec::len)).min().unwrap_or(0);
        for index in 0..common {
            let mut copies = fetched.iter().filter_map(|(id, batches)| Some((*id, *batches.get(index)?)));
            let Some((first, (offset, crc))) = copies.next() else { break };
            for (other, (other_offset, other_crc)) in copies.filter(|(_, batch)| *batch != (offset, crc)) {
                if as_json {
                    let fields = [
                        ("event", string("mismatch")),
                        ("replicas", array([first, other], int)),
                        ("offsets", array([offset, other_offset], int)),
                        ("checksums", array([crc, other_crc], int)),
                    ];
                    json(streams, &of_partition(at, fields))?;
                }
                if other_offset != offset {
                    let line = format!(
                        "partition {at}: replica {first}'s offset {offset} doesn't match replica {other}'s offset \
                         {other_offset}"
                    );
                    print_line(&line, streams)?;
                    return Err(ToolError::Told);
                }
                let line = format!(
                    "partition {at} has unmatched checksum at offset {offset}; replica {first}'s checksum {crc}; \
                     replica {other}'s checksum {other_crc}"
                );
                print_line(&line, streams)?;
            }
            self.offset = offset + 1;
        }
        Ok(common > 0)
    }
}

fn report_lag(partitions: &[Partition], as_json: bool, streams: &mut Streams<'_>) -> io::Result<()> {
    let lags = partitions.iter().map(|it| (it.high_watermark - it.offset, &it.at, it.offset));
    let (Some((lag, at, offset)), count) = (lags.max(), partitions.len()) else { return Ok(()) };
    if as_json {
        let fields =
            [("event", string("maxLag")), ("lag", int(lag)), ("offset", int(offset)), ("partitions", int(count))];
        return json(streams, &of_partition(at, fields));
    }
    print_line(&format!("max lag is {lag} for partition {at} at offset {offset} among {count} partitions"), streams)
}

fn print_line(text: &str, streams: &mut Streams<'_>) -> io::Result<()> {
    writeln!(streams.out, "{}: {text}", date_format::format("yyyy-MM-dd HH:mm:ss,SSS", clock::now().wall))?;
    streams.out.flush()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether it goes on, the offset reached, and the output, when replica 2 returns `second`.
    fn compared(second: &[(i64, u32)]) -> (bool, i64, String) {
        let fetched = [(1, vec![(4, 40), (9, 90)]), (2, second.to_vec())].into();
        let mut partition =
            Partition { at: TopicPartition::new("t", 0), replicas: vec![1, 2], offset: 0, high_watermark: 10, fetched };
        let mut out = Vec::new();
        let goes_on = partition.compare(false, &mut Streams::new(&mut out, &mut io::sink())).is_ok();
        (goes_on, partition.offset, String::from_utf8(out).unwrap())
    }

    #[test]
    fn verification_waits_for_the_slowest_replica() {
        assert_eq!(compared(&[]), (true, 0, String::new()));
        assert_eq!(compared(&[(4, 40)]), (true, 5, String::new()));
    }

    #[test]
    fn a_different_checksum_is_reported_and_a_different_offset_ends_the_tool() {
        assert!(matches!(compared(&[(4, 41), (9, 90)]), (true, 10, out) if out.contains("checksum at offset 4")));
        assert!(matches!(compared(&[(5, 40)]), (false, 0, out) if out.contains("replica 2's offset 5")));
    }
}
