//! When each record is due, and its partition. Both follow from the record's number, so a consumer can time the
//! records of a batch without decompressing it.

use corelog::client::producer::partitioner::murmur2;
use std::collections::VecDeque;
use std::time::Duration;

/// Records are numbered from 0, and times count from the start of the run.
#[derive(Clone, Copy)]
pub struct RecordSchedule {
    pub records_per_second: u64,
    pub records: u64,
    pub partitions: u32,
}

/// Every record has a key of its own.
pub fn key(record: u64) -> [u8; 8] {
    record.to_be_bytes()
}

impl RecordSchedule {
    pub fn due(&self, record: u64) -> Duration {
        Duration::from_nanos((u128::from(record) * 1_000_000_000 / u128::from(self.records_per_second)) as u64)
    }

    /// As Kafka's default partitioner.
    pub fn partition(&self, record: u64) -> usize {
        (murmur2(&key(record)) & i32::MAX) as usize % self.partitions as usize
    }
}

/// The records of a schedule, sorted into a queue per partition as far as they were needed.
pub struct PartitionQueues {
    schedule: RecordSchedule,
    next_record: u64,
    pub queues: Vec<VecDeque<u64>>,
}

impl PartitionQueues {
    pub fn new(schedule: RecordSchedule) -> Self {
        Self { schedule, next_record: 0, queues: vec![VecDeque::new(); schedule.partitions as usize] }
    }

    /// When the first record that is not queued yet is due; `None` after the last.
    pub fn next_due(&self) -> Option<Duration> {
        (self.next_record < self.schedule.records).then(|| self.schedule.due(self.next_record))
    }

    /// Queues that record, and returns its partition.
    pub fn queue_next(&mut self) -> usize {
        let partition = self.schedule.partition(self.next_record);
        self.queues[partition].push_back(self.next_record);
        self.next_record += 1;
        partition
    }

    /// Takes the partition's next record; `None` if the schedule has no more for it.
    pub fn pop(&mut self, partition: usize) -> Option<u64> {
        while self.queues[partition].is_empty() {
            self.next_due()?;
            self.queue_next();
        }
        self.queues[partition].pop_front()
    }
}
