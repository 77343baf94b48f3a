//! When each record of one producer is due, and its partition.

use corelog::client::producer::partitioner::murmur2;
use std::collections::VecDeque;
use std::time::Duration;

/// Records are numbered from 0, and times count from the start of the run.
#[derive(Clone, Copy)]
pub struct RecordSchedule {
    pub interval_ns: f64,
    /// When the first record is due, as a part of the interval. It keeps producers from sending in step.
    pub phase: f64,
    pub records: u64,
    pub partitions: u32,
    /// So many consecutive records go to the same partition.
    pub sticky_records: u64,
}

/// When the record with this key was due.
pub fn due_of(key: &[u8]) -> Option<Duration> {
    Some(Duration::from_nanos(u64::from_be_bytes(key.try_into().ok()?)))
}

impl RecordSchedule {
    fn due_ns(&self, record: u64) -> u64 {
        ((record as f64 + self.phase) * self.interval_ns) as u64
    }

    pub fn due(&self, record: u64) -> Duration {
        Duration::from_nanos(self.due_ns(record))
    }

    pub fn key(&self, record: u64) -> [u8; 8] {
        self.due_ns(record).to_be_bytes()
    }

    /// As Kafka's default partitioner.
    pub fn partition(&self, record: u64) -> usize {
        ((murmur2(&self.key(record - record % self.sticky_records)) & i32::MAX) as u32 % self.partitions) as usize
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
    #[cfg(test)]
    pub fn pop(&mut self, partition: usize) -> Option<u64> {
        while self.queues[partition].is_empty() {
            self.next_due()?;
            self.queue_next();
        }
        self.queues[partition].pop_front()
    }
}
