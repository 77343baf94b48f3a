//! A producer that keeps to a target rate and to `buffer.memory`.

use crate::client::ClientError;
use crate::client::producer::{NewRecord, Producer, ProducerConfig};
use crate::commands::connect::{Properties, set};
use crate::commands::records::console_producer::producer;
use crate::commands::{Connect, ToolError};
use corelog_base::{Instant, TimestampMs};
use corelog_ring::clock;
use std::time::Duration;

/// The sockets are served after about a batch of records, because that costs system calls.
const TURN_BYTES: usize = 16 << 10;
const RECORD_OVERHEAD_BYTES: usize = 32;

pub struct Paced {
    pub producer: Producer,
    /// Records handed to the producer.
    pub sent: u64,
    /// Negative for no limit.
    records_per_second: f64,
    started: Option<Instant>,
    bytes_since_turn: usize,
}

impl Paced {
    pub fn new(
        connect: &Connect,
        client_id: &str,
        mut properties: Properties,
        records_per_second: f64,
    ) -> Result<Self, ToolError> {
        if let Some(ms) = properties.remove("max.block.ms") {
            set(&mut properties, "default.api.timeout.ms", ms);
        }
        let producer = producer(connect.cluster_with(client_id, &properties)?, ProducerConfig::of(&properties)?);
        Ok(Self { producer, sent: 0, records_per_second, started: None, bytes_since_turn: 0 })
    }

    /// Whether the next record may be sent. If not, it has waited for a response, a signal or the record's time.
    pub fn is_ready(&mut self) -> Result<bool, ClientError> {
        let due = self.started.filter(|_| self.records_per_second >= 0.0).map(|started| {
            started
                .plus(Duration::try_from_secs_f64(self.sent as f64 / self.records_per_second).unwrap_or(Duration::MAX))
        });
        let later = due.filter(|due| *due > clock::mono());
        if later.is_none() && self.bytes_since_turn < TURN_BYTES {
            return Ok(true);
        }
        self.producer.turn(false)?;
        if later.is_none() && self.producer.buffered() <= self.producer.buffer_memory() {
            self.bytes_since_turn = 0;
            return Ok(true);
        }
        // Results are reported before the wait, which may be long.
        if !self.producer.has_results() {
            self.producer.wait(None, later.unwrap_or(clock::mono().plus_ms(100)))?;
        }
        Ok(false)
    }

    /// One step of a flush.
    pub fn drain(&mut self) -> Result<(), ClientError> {
        self.producer.turn(true)?;
        if !self.producer.has_results() {
            self.producer.wait(None, clock::mono().plus_ms(100))?;
        }
        Ok(())
    }

    pub fn send(&mut self, topic: &str, record: &NewRecord, time: TimestampMs) -> Result<(), ClientError> {
        self.started.get_or_insert_with(clock::mono);
        self.sent += 1;
        self.bytes_since_turn += record.value.as_ref().map_or(0, Vec::len) + RECORD_OVERHEAD_BYTES;
        self.producer.send(topic, record, time)
    }
}
