//! One consumer's connection to one leader, with an incremental fetch session (KIP-227).
//! It does not join its group or commit offsets.

use super::route::Route;
use super::run::Run;
use super::schedule::due_of;
use super::{Counts, Steady};
use crate::wire::Connection;
use crate::{kafka, stalls};
use corelog::protocol::messages::fetch_response::PartitionData;
use corelog::protocol::messages::{FetchRequest, FetchResponse};
use corelog::protocol::{ApiKey, Records};
use corelog::record::header::sequence_plus;
use corelog::record::{self, batches};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The default of `max.partition.fetch.bytes`.
const PARTITION_BYTES_MAX: i32 = 1 << 20;
/// How long a consumer waits for an acknowledged record: the default of `delivery.timeout.ms`.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(120);
const UNPACKED_BYTES_MAX: usize = 64 << 20;
const INITIAL_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;
const FETCH_SESSION_ID_NOT_FOUND: i16 = 70;
const INVALID_FETCH_SESSION_EPOCH: i16 = 71;

pub struct Consumer<'a> {
    connection: Connection,
    route: &'a Route,
    session: FetchSession,
}

impl<'a> Consumer<'a> {
    /// Connects and opens the session. The partitions must be empty.
    pub fn connect(route: &'a Route, partitions: Vec<i32>) -> io::Result<Self> {
        let mut consumer =
            Self { connection: Connection::open(route.address)?, route, session: FetchSession::new(partitions) };
        let open = FetchRequest { max_wait_ms: 0, ..consumer.session.next_request(&route.topic) };
        consumer.fetch(&open)?;
        Ok(consumer)
    }

    /// Reads all records of the run. Fails if one is missing or repeated.
    pub fn consume(mut self, work: &Steady, run: &Run) -> io::Result<Counts> {
        let (mut counts, mut progress_at) = (Counts::new()?, Duration::ZERO);
        let mut pause = Some(Duration::from_secs_f64(work.backlog_seconds)).filter(|pause| !pause.is_zero());
        while (run.is_producing() || self.lag() > 0) && !run.is_stopped() {
            if let Some(pause) = pause.take_if(|_| run.is_after_warm_up(run.now())) {
                run.sleep_until(run.now() + pause);
                // Brokers close idle connections.
                self.connection = Connection::open(self.route.address)?;
            }
            self.poll(work, run, &mut counts)?;
            if run.is_producing() || !self.session.changed.is_empty() {
                progress_at = run.now();
            } else if run.now() > progress_at.max(work.end()) + DELIVERY_TIMEOUT {
                return Err(io::Error::other(format!("{} acknowledged records did not arrive", self.lag())));
            }
        }
        // The broker's session cache is small, and outlives the run.
        let close = FetchRequest { max_wait_ms: 0, ..self.session.request(&self.route.topic, FINAL_EPOCH, []) };
        self.fetch(&close)?;
        Ok(counts)
    }

    fn lag(&self) -> i64 {
        let (partitions, offsets) = (self.route.partitions.iter(), &self.session.fetch_offsets);
        partitions.filter_map(|(index, sent)| Some(sent.load(Ordering::Relaxed) - offsets.get(index)?)).sum()
    }

    fn poll(&mut self, work: &Steady, run: &Run, counts: &mut Counts) -> io::Result<()> {
        let mut request = self.session.next_request(&self.route.topic);
        // The last fetch gets no record, and should not prolong the run.
        request.max_wait_ms =
            work.end().saturating_sub(run.now()).as_millis().clamp(20, request.max_wait_ms as u128) as i32;
        let response = self.fetch(&request)?;
        let now = run.now();
        let (measured, disturbed_until) = (u64::from(run.is_measured(now)), stalls::disturbed_until(run.started));
        counts.fetches += measured;
        counts.full_fetches += measured * u64::from(request.session_epoch == INITIAL_EPOCH);
        let mut count = |due: Duration| {
            counts.received += measured;
            // Under overload, all records that are due after the warm-up may be dropped.
            if run.is_after_warm_up(if work.drop_late { now } else { due }) {
                let latency = if due < disturbed_until { &mut counts.latency_in_stalls } else { &mut counts.latency };
                let _ = latency.record(now.saturating_sub(due).as_nanos() as u64);
            }
        };
        let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        partitions.try_for_each(|partition| self.session.advance(partition, &mut count))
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
    fetch_offsets: BTreeMap<i32, i64>,
    /// The next sequence, by partition and producer id. The floor assigns no offsets.
    sequences: BTreeMap<(i32, i64), i32>,
    /// Partitions whose fetch offset the broker has not been told yet.
    changed: BTreeSet<i32>,
}

impl FetchSession {
    fn new(partitions: impl IntoIterator<Item = i32>) -> Self {
        let fetch_offsets = partitions.into_iter().map(|partition| (partition, 0)).collect();
        Self { id: 0, epoch: INITIAL_EPOCH, fetch_offsets, sequences: BTreeMap::new(), changed: BTreeSet::new() }
    }

    fn next_request(&mut self, topic: &str) -> FetchRequest {
        let changed = std::mem::take(&mut self.changed);
        match self.epoch {
            INITIAL_EPOCH => self.request(topic, INITIAL_EPOCH, self.fetch_offsets.keys().copied()),
            epoch => self.request(topic, epoch, changed),
        }
    }

    fn request(&self, topic: &str, session_epoch: i32, partitions: impl IntoIterator<Item = i32>) -> FetchRequest {
        let offsets = partitions.into_iter().map(|partition| (partition, self.fetch_offsets[&partition]));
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

    /// Moves the partition's fetch offset past its complete batches, and tells when each of their records was due.
    fn advance(&mut self, partition: &PartitionData, mut each: impl FnMut(Duration)) -> io::Result<()> {
        let index = partition.partition_index;
        let failed = |why: String| io::Error::other(format!("fetch of partition {index} failed: {why}"));
        if partition.error_code != 0 {
            return Err(failed(format!("error {}", partition.error_code)));
        }
        let offset = self.fetch_offsets.get_mut(&index).ok_or_else(|| failed("not requested".to_owned()))?;
        let Some(Records::Bytes(bytes)) = &partition.records else { return Ok(()) };
        for batch in batches(bytes).map_while(Result::ok) {
            let (sequence, count) = (batch.header().base_sequence(), batch.header().count());
            let expected = self.sequences.entry((index, batch.header().producer_id().0)).or_default();
            if sequence != *expected {
                return Err(failed(format!("got sequence {sequence} instead of {expected} at offset {offset}")));
            }
            *expected = sequence_plus(sequence, count);
            *offset += i64::from(count);
            self.changed.insert(index);
            for record in record::Records::new(&batch.unpacked(UNPACKED_BYTES_MAX).map_err(kafka::invalid)?, count) {
                each(record.ok().and_then(|it| due_of(it.key?)).ok_or_else(|| failed("an unknown record".to_owned()))?);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog::base::{Offset, ProducerEpoch, ProducerId, TimestampMs};
    use corelog::record::BatchBuilder;

    fn one_record(partition_index: i32, sequence: i32) -> PartitionData {
        let mut batch = BatchBuilder::new(Offset(0)).producer(ProducerId(1), ProducerEpoch(0), sequence);
        batch.append(TimestampMs(1), Some(&7_u64.to_be_bytes()), Some(b"value"), &[]);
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
        let mut session = FetchSession::new(0..3);
        assert_eq!(next(&mut session), (0, 0, vec![(0, 0), (1, 0), (2, 0)]));
        session.handle_response(&response(0, 9)).unwrap();
        session.advance(&one_record(1, 0), drop).unwrap();
        assert_eq!(next(&mut session), (9, 1, vec![(1, 1)]));
        session.handle_response(&response(0, 9)).unwrap();
        assert_eq!(next(&mut session), (9, 2, vec![]));
        session.handle_response(&response(FETCH_SESSION_ID_NOT_FOUND, 0)).unwrap();
        assert_eq!(next(&mut session), (0, 0, vec![(0, 0), (1, 1), (2, 0)]));
    }

    #[test]
    fn missing_and_repeated_records_and_partition_errors_fail_the_run() {
        let mut session = FetchSession::new([0]);
        let mut due = Vec::new();
        session.advance(&one_record(0, 0), |it| due.push(it.as_nanos())).unwrap();
        assert_eq!(due, [7]);
        for wrong in
            [one_record(0, 0), one_record(0, 2), one_record(1, 0), PartitionData { error_code: 6, ..one_record(0, 1) }]
        {
            assert!(session.advance(&wrong, drop).is_err(), "{wrong:?}");
        }
    }
}
