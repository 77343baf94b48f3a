//! The measurements. Broker 1 leads, except in the row idle.

use super::cluster::{BROKERS, Cluster};
use super::producer::Producer;
use super::{Args, Figures};
use crate::interrupt::pause;
use crate::load::{Frames, Length, Load, Replies, ms};
use crate::nodes::run_to_end;
use crate::page_cache;
use crate::poll::wait_until;
use crate::server::Kind;
use crate::workload::NoGate;
use crate::{cpu, kafka};
use bytes::Bytes;
use nix::sys::signal::Signal;
use std::io;
use std::process::Command;
use std::time::{Duration, Instant};

const RECORD_BYTES: usize = 1000;
/// Records that fill a batch of just under 1 MiB.
const LARGE_BATCH_RECORDS: usize = 1030;
/// Of the row cpu, each with a connection of its own.
const PARTITIONS: usize = 4;
/// Of the row latency. Kafka serves the requests of one connection one after the other.
const CONNECTIONS: usize = 64;

/// Sends a multiple of five `requests` to broker 1, in a closed loop.
fn send(
    cluster: &Cluster,
    connections: usize,
    requests: u64,
    error_code: fn(&[u8]) -> i16,
    frames: &dyn Fn(usize) -> io::Result<Frames>,
) -> io::Result<()> {
    // A load adds a quarter to warm up.
    let (replies, length) = (Replies::Framed(error_code), Length::Requests(requests / 5 * 4));
    Load { address: cluster.nodes.addresses[1], connections, in_flight: 2, frames, replies, length, rate: None }
        .run(&NoGate)
        .map(drop)
}

/// How many of these batches make `--mb`.
fn batch_count(args: &Args, batch: &Bytes) -> u64 {
    (args.mb * 1_000_000 / batch.len() as u64).next_multiple_of(5)
}

/// Writes `--mb` with acks=all.
fn fill(cluster: &Cluster, args: &Args, topic: &str, partitions: usize, batch: &Bytes) -> io::Result<()> {
    let frames = |partition| Ok(Frames::same(kafka::produce(topic, partition as i32, -1, batch.clone())?));
    send(cluster, partitions, batch_count(args, batch), kafka::produced_error, &frames)
}

/// Reads `--mb`, one batch a request. Partitions fill unevenly, so only the first batches of each are read, repeatedly.
fn read(cluster: &Cluster, args: &Args, topic: &str, batch: &Bytes, records: usize) -> io::Result<()> {
    let count = batch_count(args, batch);
    let offsets: Vec<i64> = (0..(count as usize / PARTITIONS / 4).max(2)).map(|n| (n * records) as i64).collect();
    let frames = |partition| {
        Frames::varying(offsets.clone(), 8, |offset| kafka::fetch(topic, partition as i32, offset, batch.len() as i32))
    };
    send(cluster, PARTITIONS, count, kafka::fetched_error, &frames)
}

/// CPU per GB with three replicas; for corelog also with one replica and a consumer.
pub fn cpu(cluster: &Cluster, args: &Args, figures: &mut Figures) -> io::Result<()> {
    for (size, records) in [("1 MiB", LARGE_BATCH_RECORDS), ("16 KiB", 16)] {
        let batch = kafka::batch(records, RECORD_BYTES);
        let gb = (batch_count(args, &batch) * batch.len() as u64) as f64 / 1e9;
        let run = |replicas: &[i32]| {
            let topic = cluster.create_topic(&vec![replicas.to_vec(); PARTITIONS])?;
            page_cache::warm(&args.dir, (args.mb as usize * replicas.len()) << 20)?;
            let used = cluster.cpu_during(|| {
                fill(cluster, args, &topic, PARTITIONS, &batch)?;
                if replicas.len() == 1 { read(cluster, args, &topic, &batch, records) } else { Ok(()) }
            })?;
            cluster.delete_topic(&topic).map(|()| used)
        };
        run(&[1, 2, 3])?; // warms up
        cluster.warm_up(args, || run(&[1, 2, 3]).map(drop))?;
        for _ in 0..args.runs {
            let used = run(&[1, 2, 3])?;
            figures.add(&format!("{size} batches: leader, CPU s/GB"), used[0] / gb);
            figures.add(&format!("{size} batches: follower, CPU s/GB"), (used[1] + used[2]) / 2.0 / gb);
            if let Kind::Corelog(_) = cluster.kind {
                figures.add(&format!("{size} batches: leader / unreplicated produce + fetch"), used[0] / run(&[1])?[0]);
            }
        }
    }
    Ok(())
}

/// One partition, written by clients that have 32 MiB in flight.
pub fn throughput(cluster: &Cluster, args: &Args, figures: &mut Figures) -> io::Result<()> {
    let batch = kafka::batch(LARGE_BATCH_RECORDS, RECORD_BYTES);
    let run = || {
        let topic = cluster.create_topic(&[vec![1, 2, 3]])?;
        let frames = |_| Ok(Frames::same(kafka::produce(&topic, 0, -1, batch.clone())?));
        // The first batches wait for the followers to find the topic.
        send(cluster, 1, 5, kafka::produced_error, &frames)?;
        page_cache::warm(&args.dir, (args.mb as usize * BROKERS.len()) << 20)?;
        let (count, began) = (batch_count(args, &batch), Instant::now());
        send(cluster, 16, count, kafka::produced_error, &frames)?;
        let mb_per_second = (count * batch.len() as u64) as f64 / 1e6 / began.elapsed().as_secs_f64();
        cluster.delete_topic(&topic).map(|()| mb_per_second)
    };
    cluster.warm_up(args, || run().map(drop))?;
    (0..args.runs).try_for_each(|_| run().map(|rate| figures.add("one partition: MB/s", rate)))
}

/// Single records of 100 bytes to one partition, in an open loop.
pub fn latency(cluster: &Cluster, args: &Args, figures: &mut Figures) -> io::Result<()> {
    let topic = cluster.create_topic(&[vec![1, 2, 3]])?;
    let load = Load {
        address: cluster.nodes.addresses[1],
        connections: CONNECTIONS,
        in_flight: 1,
        frames: &|_| Ok(Frames::same(kafka::produce(&topic, 0, -1, kafka::batch(1, 100))?)),
        replies: Replies::Framed(kafka::produced_error),
        length: Length::Time(args.duration()),
        rate: Some(args.rate),
    };
    Load { rate: None, length: Length::Time(args.duration() / 2), ..load }.run(&NoGate)?;
    cluster.warm_up(args, || load.run(&NoGate).map(drop))?;
    for _ in 0..args.runs {
        let latency = load.run(&NoGate)?.latency;
        for percentile in [50.0, 99.0, 99.9] {
            figures.add(&format!("acks=all at {}/s: p{percentile}, ms", args.rate), ms(&latency, percentile));
        }
    }
    cluster.delete_topic(&topic)
}

/// A third replica is added to a filled partition, without a throttle, while a producer writes to it.
pub fn catch_up(cluster: &Cluster, args: &Args, figures: &mut Figures) -> io::Result<()> {
    for _ in 0..args.slow_runs() {
        let topic = cluster.create_topic(&[vec![1, 2]])?;
        fill(cluster, args, &topic, 1, &kafka::batch(LARGE_BATCH_RECORDS, RECORD_BYTES))?;
        let producer =
            Producer { addresses: cluster.nodes.addresses.clone(), topic: &topic, interval: Duration::from_millis(4) };
        let before = ms(&producer.during(|| pause(args.duration()))?.latency, 99.0);
        page_cache::warm(&args.dir, (args.mb as usize) << 20)?;
        let (began, resident) = (Instant::now(), cluster.resident_mb()?);
        let mut peak = resident;
        let observed = producer.during(|| {
            cluster.reassign(&topic, vec![1, 2, 3])?;
            wait_until("the follower is in sync", || {
                peak = peak.max(cluster.resident_mb()?);
                Ok(cluster.is_in_sync(&topic))
            })
        })?;
        let during = ms(&observed.latency, 99.0);
        for (name, value) in [
            ("s", began.elapsed().as_secs_f64()),
            ("producer's p99 before, ms", before),
            ("producer's p99 meanwhile, ms", during),
            ("p99 meanwhile / before", during / before),
            ("largest broker before, MB", resident),
            ("largest broker meanwhile, MB", peak),
        ] {
            figures.add(&format!("catching up {} MB: {name}", args.mb), value);
        }
        cluster.delete_topic(&topic)?;
    }
    Ok(())
}

/// The longest wait for an acknowledgement while `event` happens to the cluster, in ms.
fn longest_pause(cluster: &mut Cluster, event: impl FnOnce(&mut Cluster, &str) -> io::Result<()>) -> io::Result<f64> {
    let topic = cluster.create_topic(&[vec![1, 2, 3]])?;
    let producer =
        Producer { addresses: cluster.nodes.addresses.clone(), topic: &topic, interval: Duration::from_millis(20) };
    // The first record waits for the followers to find the topic.
    producer.during(|| Ok(()))?;
    let observed = producer.during(|| pause(Duration::from_millis(500)).and_then(|()| event(cluster, &topic)))?;
    Ok(observed.longest_pause.as_secs_f64() * 1e3)
}

/// Restarts and a kill, with the default session timeout.
pub fn pauses(cluster: &mut Cluster, args: &Args, figures: &mut Figures) -> io::Result<()> {
    let rolled = if args.quick { &BROKERS[..1] } else { &BROKERS[..] };
    for _ in 0..args.slow_runs() {
        let rolling = longest_pause(cluster, |cluster, topic| {
            rolled.iter().try_for_each(|&node| {
                cluster.nodes.stop(node, Signal::SIGTERM)?;
                cluster.start_nodes(&[node])?;
                wait_until("the broker is in sync again", || Ok(cluster.is_in_sync(topic)))
            })
        })?;
        figures.add(&format!("longest pause: rolling restart of {} of 3 brokers, ms", rolled.len()), rolling);
        let killed = longest_pause(cluster, |cluster, _| cluster.nodes.stop(1, Signal::SIGKILL))?;
        figures.add("longest pause: kill -9 of the leader, ms", killed);
        cluster.start_nodes(&[1])?;
        let Kind::Corelog(binary) = cluster.kind.clone() else { continue };
        let quiet = longest_pause(cluster, |cluster, topic| {
            run_to_end(Command::new(binary).arg("restart").arg(cluster.nodes.properties(1)))?;
            match cluster.sees(2, topic, |partition| partition.leader_epoch == 0) {
                true => Ok(()),
                false => Err(io::Error::other("corelog restart changed the leader epoch")),
            }
        })?;
        figures.add("longest pause: corelog restart of the leader, ms", quiet);
    }
    Ok(())
}

/// Empty partitions with three replicas, the leaders spread evenly.
pub fn idle(cluster: &Cluster, args: &Args, figures: &mut Figures) -> io::Result<()> {
    let replicas = |first: i32| (first..first + 3).map(|n| n % 3 + 1).collect();
    let topic = cluster.create_topic(&(0..args.partitions.into()).map(replicas).collect::<Vec<_>>())?;
    // A record is acknowledged once the followers have opened their logs and fetch.
    Producer { addresses: cluster.nodes.addresses.clone(), topic: &topic, interval: Duration::ZERO }
        .during(|| Ok(()))?;
    pause(args.duration() * 2)?;
    wait_until("all replicas are in sync", || Ok(cluster.is_in_sync(&topic)))?;
    for _ in 0..args.runs {
        let used = cpu::median(&mut cluster.cpu_during(|| pause(args.duration()))?);
        let name = format!("{} partitions x 3, idle", args.partitions);
        figures.add(&format!("{name}: % of a core per broker"), used * 100.0 / args.seconds as f64);
        figures.add(&format!("{name}: largest broker, MB"), cluster.resident_mb()?);
    }
    Ok(())
}
