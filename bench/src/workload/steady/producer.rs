//! Idempotent producers with `acks=all`. They do not retry: any error fails the run.

use super::accumulator::{Accumulator, BATCH_BYTES_MAX};
use super::route::Route;
use super::run::Run;
use super::schedule::RecordSchedule;
use super::{Counts, Steady};
use crate::wire::Connection;
use crate::{kafka, ready};
use bytes::Bytes;
use corelog::base::{Offset, ProducerEpoch, ProducerId};
use corelog::protocol::ApiKey;
use corelog::record::BatchBuilder;
use corelog::record::header::sequence_plus;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::io;
use std::sync::LazyLock;
use std::sync::atomic::Ordering;
use std::time::Duration;

const ACKS_ALL: i16 = -1;
/// Values start within so much text: far more than a batch holds, so that no value repeats in one.
const TEXT_BYTES: usize = 1 << 20;
static TEXT: LazyLock<Vec<u8>> = LazyLock::new(|| kafka::text(2 * TEXT_BYTES));
/// With `--drop-late`, how long after the end a record may still be sent.
const GRACE: Duration = Duration::from_millis(100);

/// One producer's connection to one leader.
pub struct Producer<'a> {
    work: &'a Steady,
    route: &'a Route,
    connection: Connection,
    id: ProducerId,
    epoch: ProducerEpoch,
    schedule: RecordSchedule,
    accumulator: Accumulator,
    sequences: Vec<i32>,
    unsent: u64,
}

/// Sends the records of all producers in the order in which they are ready, and waits for the acknowledgements.
pub fn produce(mut producers: Vec<Producer<'_>>, run: &Run) -> io::Result<Counts> {
    let mut counts = Counts::new()?;
    let entry = |(index, producer): (usize, &mut Producer<'_>)| Some(Reverse((producer.next_send_at(run)?, index)));
    let mut queue: BinaryHeap<_> = producers.iter_mut().enumerate().filter_map(entry).collect();
    while let Some(Reverse((_, index))) = queue.pop() {
        producers[index].send_next(run, &mut counts)?;
        queue.extend(entry((index, &mut producers[index])));
    }
    for producer in &mut producers {
        producer.await_responses(0)?;
        counts.dropped += producer.unsent;
    }
    Ok(counts)
}

impl<'a> Producer<'a> {
    pub fn connect(work: &'a Steady, route: &'a Route, phase: f64) -> io::Result<Self> {
        let mut connection = Connection::open(route.address)?;
        let (id, epoch) = ready::producer_id(&mut connection, None)?;
        let partitions = route.partitions.len() as u32;
        let rate = work.rate as f64 * f64::from(partitions) / work.producer_partitions() as f64;
        let records = (rate * work.end().as_secs_f64() - phase).ceil() as u64;
        let mut schedule = RecordSchedule { interval_ns: 1e9 / rate, phase, records, partitions, sticky_records: 1 };
        let sample: Vec<u64> = (0..16).collect();
        let record_bytes = fill(BatchBuilder::new(Offset(0)), work, &schedule, &sample)?.len().div_ceil(sample.len());
        if work.sticky {
            schedule.sticky_records = (BATCH_BYTES_MAX / record_bytes).max(1) as u64;
        }
        let (id, epoch) = (ProducerId(id), ProducerEpoch(epoch));
        let accumulator = Accumulator::new(schedule, record_bytes, Duration::from_millis(work.linger_ms));
        let sequences = vec![0; route.partitions.len()];
        Ok(Self { work, route, connection, id, epoch, schedule, accumulator, sequences, unsent: records })
    }

    fn next_send_at(&mut self, run: &Run) -> Option<Duration> {
        let is_over = run.is_stopped() || (self.work.drop_late && run.now() > self.work.end() + GRACE);
        self.accumulator.next_send_at(run.now()).filter(|_| !is_over)
    }

    fn send_next(&mut self, run: &Run, counts: &mut Counts) -> io::Result<()> {
        // A response is read only when its slot is needed. That blocks only if the broker has not sent it yet.
        self.await_responses(usize::from(self.work.in_flight) - 1)?;
        let Some(planned) = self.accumulator.next_request(run.now()) else { return Ok(()) };
        // Built before it is due, so that the latency does not include the bench's own compression.
        let mut batches = Vec::with_capacity(planned.batches.len());
        for (slot, records) in &planned.batches {
            let ((partition, sent), sequence) = (&self.route.partitions[*slot], &mut self.sequences[*slot]);
            let builder = BatchBuilder::new(Offset(0)).producer(self.id, self.epoch, *sequence);
            batches.push((*partition, fill(builder, self.work, &self.schedule, records)?));
            *sequence = sequence_plus(*sequence, records.len() as i32);
            sent.fetch_add(records.len() as i64, Ordering::Relaxed);
            self.unsent -= records.len() as u64;
        }
        let request = kafka::produce_batches(&self.route.topic, ACKS_ALL, None, batches);
        run.sleep_until(planned.send_at);
        if run.is_measured(run.now()) {
            counts.produces += 1;
            counts.batches += planned.batches.len() as u64;
        }
        self.connection.send(ApiKey::Produce, kafka::PRODUCE_VERSION, &request)
    }

    fn await_responses(&mut self, in_flight_max: usize) -> io::Result<()> {
        while self.connection.in_flight() > in_flight_max {
            kafka::check_produce_response(&self.connection.receive()?.parse()?)?;
        }
        Ok(())
    }
}

fn fill(mut builder: BatchBuilder, work: &Steady, schedule: &RecordSchedule, records: &[u64]) -> io::Result<Bytes> {
    let (timestamp, value_bytes) = (corelog::ring::clock::now().wall, work.record as usize);
    for &record in records {
        let value = &TEXT[record as usize * value_bytes % TEXT_BYTES..][..value_bytes];
        builder.append(timestamp, Some(&schedule.key(record)), Some(value), &[]);
    }
    let plain = builder.build();
    work.compression.map_or(Ok(plain.clone()), |codec| kafka::compress(&plain, codec))
}
