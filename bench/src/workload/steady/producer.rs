//! An idempotent producer with `acks=all`. It does not retry: any error fails the run.

use super::accumulator::Accumulator;
use super::run::Run;
use super::schedule::key;
use crate::kafka::{self, Codec};
use crate::ready;
use crate::wire::Connection;
use bytes::Bytes;
use corelog::base::{Offset, ProducerEpoch, ProducerId};
use corelog::protocol::ApiKey;
use corelog::record::BatchBuilder;
use corelog::record::header::sequence_plus;
use std::io;
use std::net::SocketAddr;

/// The default of `max.in.flight.requests.per.connection`.
const IN_FLIGHT_MAX: usize = 5;
const ACKS_ALL: i16 = -1;
/// Values start within so much text: far more than a batch holds, so that no value repeats in one.
const TEXT_BYTES: usize = 1 << 20;

pub struct Producer<'a> {
    connection: Connection,
    topic: &'a str,
    id: ProducerId,
    epoch: ProducerEpoch,
    text: Vec<u8>,
    value_bytes: usize,
    compression: Option<Codec>,
    /// What a record takes in a batch, estimated from a sample.
    record_bytes: usize,
}

/// What was sent after the warm-up.
#[derive(Default)]
pub struct Produced {
    pub requests: u64,
    pub batches: u64,
    pub records: u64,
}

impl<'a> Producer<'a> {
    pub fn connect(
        address: SocketAddr,
        topic: &'a str,
        value_bytes: usize,
        compression: Option<Codec>,
    ) -> io::Result<Self> {
        let mut connection = Connection::open(address)?;
        let (id, epoch) = ready::producer_id(&mut connection, None)?;
        let (id, epoch, text) = (ProducerId(id), ProducerEpoch(epoch), kafka::text(TEXT_BYTES + value_bytes));
        let mut producer = Self { connection, topic, id, epoch, text, value_bytes, compression, record_bytes: 0 };
        let sample: Vec<u64> = (0..16).collect();
        producer.record_bytes = producer.batch(&sample, 0)?.len().div_ceil(sample.len());
        Ok(producer)
    }

    /// Sends all records of the run, and waits for their acknowledgements.
    pub fn produce(mut self, run: &Run) -> io::Result<Produced> {
        let mut accumulator = Accumulator::new(run.schedule, self.record_bytes);
        let mut sequences = vec![0; run.schedule.partitions as usize];
        let (mut produced, mut in_flight) = (Produced::default(), 0);
        while let Some(planned) = accumulator.next_request(run.now()).filter(|_| !run.is_stopped()) {
            // Built before it is due, so that the latency does not include the bench's own compression.
            let mut batches = Vec::with_capacity(planned.batches.len());
            for (partition, records) in &planned.batches {
                batches.push((*partition as i32, self.batch(records, sequences[*partition])?));
                sequences[*partition] = sequence_plus(sequences[*partition], records.len() as i32);
            }
            let request = kafka::produce_batches(self.topic, ACKS_ALL, None, batches);
            run.sleep_until(planned.send_at);
            self.connection.send(ApiKey::Produce, kafka::PRODUCE_VERSION, &request)?;
            if run.is_measured(run.now()) {
                produced.requests += 1;
                produced.batches += planned.batches.len() as u64;
                produced.records += planned.batches.iter().map(|(_, records)| records.len() as u64).sum::<u64>();
            }
            // A response is read only when its slot is needed. That blocks only if the broker has not sent it yet.
            in_flight += 1;
            if in_flight == IN_FLIGHT_MAX {
                self.await_response()?;
                in_flight -= 1;
            }
        }
        (0..in_flight).try_for_each(|_| self.await_response())?;
        Ok(produced)
    }

    fn await_response(&mut self) -> io::Result<()> {
        kafka::check_produce_response(&self.connection.receive()?.parse()?)
    }

    fn batch(&self, records: &[u64], base_sequence: i32) -> io::Result<Bytes> {
        let mut builder = BatchBuilder::new(Offset(0)).producer(self.id, self.epoch, base_sequence);
        let timestamp = corelog::ring::clock::now().wall;
        for &record in records {
            let value = &self.text[record as usize * self.value_bytes % TEXT_BYTES..][..self.value_bytes];
            builder.append(timestamp, Some(&key(record)), Some(value), &[]);
        }
        let plain = builder.build();
        self.compression.map_or(Ok(plain.clone()), |codec| kafka::compress(&plain, codec))
    }
}
