//! Loads the state of several partitions into the CPU's caches at once: see [`corelog_ring::prefetch`].

use super::Partition;
use arrayvec::ArrayVec;
use corelog_base::ProducerId;
use corelog_ring::prefetch;

/// So many partitions fit the second-level cache together with their batches.
pub const PREFETCHED_MAX: usize = 64;

/// Prepares an append of the given producer, a write or a read. Each pass needs what the one before has loaded.
pub fn prefetch_all<'a>(partitions: impl Iterator<Item = (&'a Partition, Option<ProducerId>)>) {
    let first_pass = partitions.take(PREFETCHED_MAX).inspect(|(partition, _)| prefetch::value(*partition));
    let partitions: ArrayVec<_, PREFETCHED_MAX> = first_pass.collect();
    for (partition, _) in &partitions {
        let state = partition.state.borrow();
        state.log.prefetch_end();
        state.acks.prefetch();
        state.registration().into_iter().for_each(prefetch::value);
        state.isr().into_iter().for_each(|isr| prefetch::value(isr.followers()));
        partition.watches.prefetch();
        partition.write_watches.prefetch();
    }
    for (partition, producer) in &partitions {
        partition.state.borrow().log.prefetch_files_and_producer(*producer);
    }
}
