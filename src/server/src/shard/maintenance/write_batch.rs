//! Gathers a turn's writes by log directory. A batch takes one submission to the ring, and its rest one thread of the disk:
//! a system call or a wake-up costs as much as a small write.
//!
//! Invariants:
//! - A partition has one write under way. The rest of a short or refused write goes before its next one.
//! - A batch has the writes of one log directory, and is submitted in the turn that began it.

use super::cohort::{Cohort, Cohorts};
use super::write_slots::DirSlots;
use crate::partition::Partition;
use corelog_log::{WriteError, WriteJob};
use corelog_ring::file::{File, RING_APPENDS_MAX};
use corelog_ring::runtime;
use std::io;
use std::pin::pin;
use std::rc::Rc;

/// The system call of a write costs about as much as copying this.
const WRITE_BYTES_MIN: usize = 8 << 10;
/// A batch is submitted when it reaches this size, so large loads use several threads.
const BATCH_BYTES_MAX: usize = RING_APPENDS_MAX * WRITE_BYTES_MIN;

/// What the core does around a partition's writes.
pub(super) trait WriteHooks: Clone + 'static {
    /// Those of the batches on the threads of the disks.
    fn cohorts(&self) -> &Cohorts;
    /// A write leaves the core.
    fn write_waits(&self, partition: &Partition);
    /// The partition has no further write, and gives its slot back. An error is a failed disk.
    fn writes_ended(&self, partition: &Rc<Partition>, slots: &DirSlots, result: io::Result<()>);
}

struct Batch {
    slots: Rc<DirSlots>,
    partitions: Vec<Rc<Partition>>,
    jobs: Vec<WriteJob>,
    size: BatchSize,
}

struct BatchSize(usize);

impl BatchSize {
    fn add(&mut self, write_bytes: usize) {
        self.0 += write_bytes.max(WRITE_BYTES_MIN);
    }

    fn is_full(&self) -> bool {
        self.0 >= BATCH_BYTES_MAX
    }
}

/// The writes that were begun and not yet submitted. [`Self::submit`] has to follow.
pub(super) struct WriteBatches<'a, H: WriteHooks> {
    hooks: &'a H,
    open: Vec<Batch>,
}

impl<'a, H: WriteHooks> WriteBatches<'a, H> {
    pub(super) fn new(hooks: &'a H) -> Self {
        Self { hooks, open: Vec::new() }
    }

    /// Writes what `partition` has accepted. It holds one of `slots`.
    pub(super) fn begin(&mut self, partition: Rc<Partition>, slots: &Rc<DirSlots>) {
        let Some(mut job) = partition.take_write() else { return self.hooks.writes_ended(&partition, slots, Ok(())) };
        if !job.simple_target().is_some_and(File::appends_in_ring) {
            job.try_on_core();
        }
        if job.is_done() {
            return self.complete(partition, slots, job, Ok(()));
        }
        let known = self.open.iter().position(|batch| Rc::ptr_eq(&batch.slots, slots));
        let at = known.unwrap_or_else(|| {
            self.open.push(Batch {
                slots: slots.clone(),
                partitions: Vec::new(),
                jobs: Vec::new(),
                size: BatchSize(0),
            });
            self.open.len() - 1
        });
        let batch = &mut self.open[at];
        batch.size.add(job.len());
        batch.partitions.push(partition);
        batch.jobs.push(job);
        if batch.size.is_full() {
            let full = self.open.swap_remove(at);
            self.submit_batch(full);
        }
    }

    pub(super) fn submit(mut self) {
        while let Some(batch) = self.open.pop() {
            self.submit_batch(batch);
        }
    }

    fn submit_batch(&mut self, Batch { slots, partitions, mut jobs, size }: Batch) {
        WriteJob::try_in_ring(&mut jobs);
        let (mut waiting, mut rest) = (Vec::new(), Vec::new());
        for (partition, job) in partitions.into_iter().zip(jobs) {
            if job.is_done() {
                self.complete(partition, &slots, job, Ok(()));
                continue;
            }
            self.hooks.write_waits(&partition);
            // On a slow disk each write of a batch would wait for those before it.
            if job.simple_target().is_none_or(File::is_slow) {
                runtime::spawn(write_alone(self.hooks.clone(), slots.clone(), partition, Box::new(job))).detach();
            } else {
                waiting.push(partition);
                rest.push(job);
            }
        }
        if !rest.is_empty() {
            // A full batch is worth a fetch by itself.
            let cohort = (!size.is_full()).then(|| self.hooks.cohorts().join());
            runtime::spawn(write_on_one_thread(self.hooks.clone(), slots, cohort, waiting, rest)).detach();
        }
    }

    fn complete(
        &mut self,
        partition: Rc<Partition>,
        slots: &Rc<DirSlots>,
        job: WriteJob,
        result: Result<(), WriteError>,
    ) {
        match partition.complete_write(job, result) {
            Ok(true) => self.begin(partition, slots),
            ended => self.hooks.writes_ended(&partition, slots, ended.map(drop)),
        }
    }
}

async fn write_alone(hooks: impl WriteHooks, slots: Rc<DirSlots>, partition: Rc<Partition>, mut job: Box<WriteJob>) {
    let result = partition.count_wait(pin!(job.run())).await;
    let mut next = WriteBatches::new(&hooks);
    next.complete(partition, &slots, *job, result);
    next.submit();
}

async fn write_on_one_thread(
    hooks: impl WriteHooks,
    slots: Rc<DirSlots>,
    cohort: Option<Rc<Cohort>>,
    partitions: Vec<Rc<Partition>>,
    mut jobs: Vec<WriteJob>,
) {
    let disk = jobs[0].simple_target().map(File::disk).unwrap_or_default();
    let written = disk.run_append(move || {
        let is_healthy = |job: &&mut WriteJob| !job.simple_target().is_some_and(File::is_slow);
        jobs.iter_mut().take_while(is_healthy).for_each(WriteJob::write_blocking);
        jobs
    });
    let jobs = partitions[0].count_wait(written).await;
    if let Some(cohort) = cohort {
        cohort.finish().await;
    }
    let mut next = WriteBatches::new(&hooks);
    for (partition, job) in partitions.into_iter().zip(jobs) {
        if job.is_done() {
            next.complete(partition, &slots, job, Ok(()));
        } else {
            // The disk has become slow, or an error needs a cut of the file.
            runtime::spawn(write_alone(hooks.clone(), slots.clone(), partition, Box::new(job))).detach();
        }
    }
    next.submit();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_ends_at_1_mib_or_128_writes() {
        for (write_bytes, writes) in [(0, 128), (100, 128), (8 << 10, 128), (64 << 10, 16), (1 << 20, 1)] {
            let mut size = BatchSize(0);
            let full_at = (1..=1_000).find(|_| {
                size.add(write_bytes);
                size.is_full()
            });
            assert_eq!(full_at, Some(writes), "writes of {write_bytes} bytes");
        }
    }
}
