//! Decides when a produce request is sent and which records it holds, as Kafka's `RecordAccumulator` does. Pure.
//!
//! A request is ready when any batch is full or has lingered. It then takes the first batch of every partition.

use super::schedule::{PartitionQueues, RecordSchedule};
use std::collections::VecDeque;
use std::time::Duration;

/// The defaults of `batch.size`, `max.request.size` and `buffer.memory`.
pub const BATCH_BYTES_MAX: usize = 16 << 10;
const REQUEST_BYTES_MAX: usize = 1 << 20;
const BUFFER_BYTES: usize = 32 << 20;

pub struct Accumulator {
    schedule: RecordSchedule,
    linger: Duration,
    records: PartitionQueues,
    /// Partitions with queued records, in the order in which they are drained.
    pending: VecDeque<usize>,
    batch_records_max: usize,
    request_records_max: usize,
    /// Records that still fit in the buffer. Later ones wait, as a caller of `send` does.
    room: usize,
}

pub struct PlannedRequest {
    pub send_at: Duration,
    /// Partitions in ascending order, each with the records of its batch.
    pub batches: Vec<(usize, Vec<u64>)>,
}

impl Accumulator {
    /// `record_bytes` is what a record takes in a batch, after compression.
    pub fn new(schedule: RecordSchedule, record_bytes: usize, linger: Duration) -> Self {
        Self {
            schedule,
            linger,
            records: PartitionQueues::new(schedule),
            pending: VecDeque::new(),
            batch_records_max: (BATCH_BYTES_MAX / record_bytes).max(1),
            request_records_max: (REQUEST_BYTES_MAX / record_bytes).max(1),
            room: BUFFER_BYTES / record_bytes,
        }
    }

    /// The next request of a producer that may send from `now` on; `None` when all records are sent.
    pub fn next_request(&mut self, now: Duration) -> Option<PlannedRequest> {
        self.next_send_at(now).map(|send_at| PlannedRequest { send_at, batches: self.drain() })
    }

    /// When that request is ready.
    pub fn next_send_at(&mut self, now: Duration) -> Option<Duration> {
        let mut ready_at =
            self.pending.iter().map(|&partition| self.ready_at(partition)).min().unwrap_or(Duration::MAX);
        while self.room > 0 && self.records.next_due().is_some_and(|due| due <= ready_at.max(now)) {
            self.room -= 1;
            let partition = self.records.queue_next();
            if self.records.queues[partition].len() == 1 {
                self.pending.push_back(partition);
            }
            ready_at = ready_at.min(self.ready_at(partition));
        }
        (!self.pending.is_empty()).then(|| ready_at.max(now))
    }

    /// A batch is full as soon as a record does not fit in it.
    fn ready_at(&self, partition: usize) -> Duration {
        let queue = &self.records.queues[partition];
        let full_at = queue.get(self.batch_records_max).map_or(Duration::MAX, |&record| self.schedule.due(record));
        full_at.min(self.schedule.due(queue[0]) + self.linger)
    }

    fn drain(&mut self) -> Vec<(usize, Vec<u64>)> {
        let (mut batches, mut room) = (Vec::new(), self.request_records_max);
        for _ in 0..self.pending.len() {
            let partition = self.pending[0];
            let queue = &mut self.records.queues[partition];
            let count = queue.len().min(self.batch_records_max);
            if count > room {
                break;
            }
            room -= count;
            self.room += count;
            batches.push((partition, queue.drain(..count).collect()));
            self.pending.pop_front();
            if !queue.is_empty() {
                self.pending.push_back(partition);
            }
        }
        batches.sort_unstable();
        batches
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINGER: Duration = Duration::from_millis(5);
    /// 20,000 records per second.
    const SCHEDULE: RecordSchedule =
        RecordSchedule { interval_ns: 50_000.0, phase: 0.0, records: u64::MAX, partitions: 100, sticky_records: 1 };

    /// All requests of a producer that starts at `now` and never waits for the broker.
    fn requests(schedule: RecordSchedule, record_bytes: usize, mut now: Duration) -> Vec<PlannedRequest> {
        let mut accumulator = Accumulator::new(schedule, record_bytes, LINGER);
        std::iter::from_fn(|| accumulator.next_request(now).inspect(|request| now = request.send_at)).collect()
    }

    fn records(request: &PlannedRequest) -> impl Iterator<Item = u64> {
        request.batches.iter().flat_map(|(_, records)| records.iter().copied())
    }

    #[test]
    fn a_request_leaves_when_its_oldest_record_has_lingered_and_takes_all_partitions() {
        let schedule = RecordSchedule { records: 10_100, partitions: 100, ..SCHEDULE };
        for request in requests(schedule, 1000, Duration::ZERO) {
            assert_eq!(request.send_at, schedule.due(records(&request).min().unwrap()) + LINGER);
            assert_eq!(records(&request).count(), 101);
            assert!(request.batches.len() > 40, "{}", request.batches.len());
        }
    }

    #[test]
    fn a_producer_that_is_far_behind_queues_no_more_than_its_buffer() {
        let mut accumulator = Accumulator::new(SCHEDULE, 1024, LINGER);
        accumulator.next_send_at(Duration::from_secs(3600));
        assert_eq!(accumulator.records.queues.iter().map(VecDeque::len).sum::<usize>(), 32 << 10);
    }

    #[test]
    fn sticky_records_fill_their_batches() {
        let all =
            requests(RecordSchedule { records: 1600, sticky_records: 16, ..SCHEDULE }, 1000, Duration::from_secs(1));
        assert_eq!(all.iter().map(|request| request.batches.len()).sum::<usize>(), 100);
    }

    #[test]
    fn the_linger_time_can_be_changed() {
        for linger in [0, 17].map(Duration::from_millis) {
            let send_at = Accumulator::new(SCHEDULE, 100, linger).next_send_at(Duration::ZERO);
            assert_eq!(send_at, Some(SCHEDULE.due(0) + linger));
        }
    }

    #[test]
    fn a_full_batch_does_not_linger() {
        let schedule = RecordSchedule { records: 100, partitions: 1, ..SCHEDULE };
        let first = &requests(schedule, 1000, Duration::ZERO)[0];
        assert_eq!((first.send_at, records(first).count()), (schedule.due(16), 16));
    }

    #[test]
    fn every_record_is_sent_once_in_order_and_within_the_limits_even_after_a_stall() {
        for (partitions, record_bytes, stall_ms) in [(1, 100, 0), (12, 1000, 200), (2000, 1000, 900), (5, 400_000, 10)]
        {
            let schedule = RecordSchedule { records: 10_000, partitions, ..SCHEDULE };
            let (mut expected, mut sent) = (PartitionQueues::new(schedule), 0);
            for request in requests(schedule, record_bytes, Duration::from_millis(stall_ms)) {
                assert!(request.batches.is_sorted_by(|a, b| a.0 < b.0), "one batch per partition");
                assert!(records(&request).count() * record_bytes <= REQUEST_BYTES_MAX);
                assert!(records(&request).all(|record| schedule.due(record) <= request.send_at));
                for (partition, batch) in request.batches {
                    assert!(batch.len() == 1 || batch.len() * record_bytes <= BATCH_BYTES_MAX);
                    assert!(batch.iter().all(|&record| expected.pop(partition) == Some(record)));
                    sent += batch.len() as u64;
                }
            }
            assert_eq!(sent, schedule.records);
        }
    }
}
