//! The only consumer of a group: it reads all partitions in an incremental fetch session (KIP-227).
//! It does not join the group or commit offsets.

use super::run::Run;
use super::schedule::PartitionQueues;
use crate::kafka;
use crate::load::histogram;
use crate::wire::Connection;
use corelog::protocol::messages::fetch_response::PartitionData;
use corelog::protocol::messages::{FetchRequest, FetchResponse};
use corelog::protocol::{ApiKey, Records};
use corelog::record::batches;
use hdrhistogram::Histogram;
use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

/// The default of `max.partition.fetch.bytes`.
const PARTITION_BYTES_MAX: i32 = 1 << 20;
/// How long after the last record was due a consumer gives up: the default of `delivery.timeout.ms`.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(120);
const INITIAL_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;
const FETCH_SESSION_ID_NOT_FOUND: i16 = 70;
const INVALID_FETCH_SESSION_EPOCH: i16 = 71;

pub struct Consumer<'a> {
    connection: Connection,
    topic: &'a str,
    session: FetchSession,
}

/// What was received after the warm-up.
pub struct Consumed {
    /// Nanoseconds from when a record was due to its arrival.
    pub latency: Histogram<u64>,
    pub fetches: u64,
    /// Fetches that named all partitions, because the broker had lost or refused the session.
    pub full_fetches: u64,
}

impl<'a> Consumer<'a> {
    /// Connects and opens the session. The topic must be empty.
    pub fn connect(address: SocketAddr, topic: &'a str, partitions: u32) -> io::Result<Self> {
        let mut consumer = Self { connection: Connection::open(address)?, topic, session: FetchSession::new(partitions) };
        let open = FetchRequest { max_wait_ms: 0, ..consumer.session.next_request(topic) };
        consumer.fetch(&open)?;
        Ok(consumer)
    }

    /// Reads all records of the run. Fails if one is missing or repeated.
    pub fn consume(mut self, run: &Run) -> io::Result<Consumed> {
        let mut consumed = Consumed { latency: histogram()?, fetches: 0, full_fetches: 0 };
        let (mut expected, mut received) = (PartitionQueues::new(run.schedule), 0);
        while received < run.schedule.records && !run.is_stopped() {
            let request = self.session.next_request(self.topic);
            let response = self.fetch(&request)?;
            let now = run.now();
            if run.is_measured(now) {
                consumed.fetches += 1;
                consumed.full_fetches += u64::from(request.session_epoch == INITIAL_EPOCH);
            }
            for partition in response.responses.iter().flat_map(|topic| &topic.partitions) {
                for _ in 0..self.session.advance(partition)? {
                    let record = expected.pop(partition.partition_index as usize);
                    let due = run.schedule.due(record.ok_or_else(|| io::Error::other("fetched an unknown record"))?);
                    if run.is_measured(due) {
                        let _ = consumed.latency.record(now.saturating_sub(due).as_nanos() as u64);
                    }
                    received += 1;
                }
            }
            if received < run.schedule.records && now > run.schedule.due(run.schedule.records) + DELIVERY_TIMEOUT {
                return Err(io::Error::other(format!("only {received} of {} records arrived", run.schedule.records)));
            }
        }
        // The broker's session cache is small, and outlives the run.
        let close = FetchRequest { max_wait_ms: 0, ..self.session.request(self.topic, FINAL_EPOCH, []) };
        self.fetch(&close)?;
        Ok(consumed)
    }

    fn fetch(&mut self, request: &FetchRequest) -> io::Result<FetchResponse> {
        self.connection.send(ApiKey::Fetch, kafka::FETCH_VERSION, request)?;
        let response = self.connection.receive()?.parse()?;
        self.session.handle_response(&response)?;
        Ok(response)
    }
}

/// The client's side of a session, as Kafka's `FetchSessionHandler`.
struct FetchSession {
    id: i32,
    epoch: i32,
    fetch_offsets: Vec<i64>,
    /// Partitions whose fetch offset the broker has not been told yet.
    changed: BTreeSet<i32>,
}

impl FetchSession {
    fn new(partitions: u32) -> Self {
        Self { id: 0, epoch: INITIAL_EPOCH, fetch_offsets: vec![0; partitions as usize], changed: BTreeSet::new() }
    }

    fn next_request(&mut self, topic: &str) -> FetchRequest {
        let changed = std::mem::take(&mut self.changed);
        match self.epoch {
            INITIAL_EPOCH => self.request(topic, INITIAL_EPOCH, 0..self.fetch_offsets.len() as i32),
            epoch => self.request(topic, epoch, changed),
        }
    }

    fn request(&self, topic: &str, session_epoch: i32, partitions: impl IntoIterator<Item = i32>) -> FetchRequest {
        let offsets = partitions.into_iter().map(|partition| (partition, self.fetch_offsets[partition as usize]));
        FetchRequest { session_id: self.id, session_epoch, ..kafka::fetch_request(topic, offsets, PARTITION_BYTES_MAX) }
    }

    fn handle_response(&mut self, response: &FetchResponse) -> io::Result<()> {
        (self.id, self.epoch) = match (response.error_code, response.session_id) {
            (0, 0) | (FETCH_SESSION_ID_NOT_FOUND, _) => (0, INITIAL_EPOCH),
            (INVALID_FETCH_SESSION_EPOCH, _) => (self.id, INITIAL_EPOCH),
            (0, id) => (id, self.epoch + 1),
            (code, _) => return Err(io::Error::other(format!("fetch failed with error {code}"))),
        };
        Ok(())
    }

    /// Moves the partition's fetch offset past its complete batches, and returns the number of their records.
    fn advance(&mut self, partition: &PartitionData) -> io::Result<i64> {
        let index = partition.partition_index;
        let failed = |why: String| io::Error::other(format!("fetch of partition {index} failed: {why}"));
        if partition.error_code != 0 {
            return Err(failed(format!("error {}", partition.error_code)));
        }
        let offset = self.fetch_offsets.get_mut(index as usize).ok_or_else(|| failed("not requested".to_owned()))?;
        let Some(Records::Bytes(bytes)) = &partition.records else { return Ok(0) };
        let before = *offset;
        for batch in batches(bytes).map_while(Result::ok) {
            // With one producer on a new topic the sequence equals the offset, which the floor does not assign.
            let sequence = batch.header().base_sequence();
            if sequence != *offset as i32 & i32::MAX {
                return Err(failed(format!("got sequence {sequence} at offset {offset}")));
            }
            *offset += i64::from(batch.header().count());
            self.changed.insert(index);
        }
        Ok(*offset - before)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog::base::{Offset, ProducerEpoch, ProducerId, TimestampMs};
    use corelog::record::BatchBuilder;

    fn one_record(partition_index: i32, sequence: i32) -> PartitionData {
        let mut batch = BatchBuilder::new(Offset(0)).producer(ProducerId(1), ProducerEpoch(0), sequence);
        batch.append(TimestampMs(1), None, Some(b"value"), &[]);
        PartitionData { partition_index, records: Some(Records::Bytes(batch.build())), ..Default::default() }
    }

    /// Session id, epoch, and the partitions with their fetch offsets.
    fn next(session: &mut FetchSession) -> (i32, i32, Vec<(i32, i64)>) {
        let request = session.next_request("t");
        let partitions = request.topics.iter().flat_map(|topic| topic.partitions.iter().collect::<Vec<_>>());
        (request.session_id, request.session_epoch, partitions.map(|it| (it.partition, it.fetch_offset)).collect())
    }

    #[test]
    fn a_fetch_names_only_changed_partitions_until_the_session_is_lost() {
        let response = |error_code, session_id| FetchResponse { error_code, session_id, ..Default::default() };
        let mut session = FetchSession::new(3);
        assert_eq!(next(&mut session), (0, 0, vec![(0, 0), (1, 0), (2, 0)]));
        session.handle_response(&response(0, 9)).unwrap();
        session.advance(&one_record(1, 0)).unwrap();
        assert_eq!(next(&mut session), (9, 1, vec![(1, 1)]));
        session.handle_response(&response(0, 9)).unwrap();
        assert_eq!(next(&mut session), (9, 2, vec![]));
        session.handle_response(&response(FETCH_SESSION_ID_NOT_FOUND, 0)).unwrap();
        assert_eq!(next(&mut session), (0, 0, vec![(0, 0), (1, 1), (2, 0)]));
    }

    #[test]
    fn missing_and_repeated_records_and_partition_errors_fail_the_run() {
        let mut session = FetchSession::new(1);
        assert_eq!(session.advance(&one_record(0, 0)).unwrap(), 1);
        for wrong in [one_record(0, 0), one_record(0, 2), one_record(1, 0), PartitionData { error_code: 6, ..one_record(0, 1) }] {
            assert!(session.advance(&wrong).is_err(), "{wrong:?}");
        }
    }
}
