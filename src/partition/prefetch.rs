//! Loads the state of several partitions into the CPU's caches at once: see [`crate::ring::prefetch`].

use super::Partition;
use crate::base::ProducerId;
use crate::ring::prefetch;

/// So many partitions fit the second-level cache together with their batches.
pub const PREFETCHED_MAX: usize = 64;

/// Prepares appends of these producers, and the writes and reads that follow. Each pass needs what the one before loaded.
pub fn prefetch_for_append<'a>(appends: impl Iterator<Item = (&'a Partition, Option<ProducerId>)>) {
    let appends: Vec<_> = appends.inspect(|(partition, _)| prefetch::value(*partition)).collect();
    for (partition, _) in &appends {
        let state = partition.state.borrow();
        state.log.prefetch_end();
        state.acks.prefetch();
        state.registration().into_iter().for_each(prefetch::value);
        state.isr().into_iter().for_each(|isr| prefetch::value(isr.followers()));
        partition.watches.prefetch();
        partition.write_watches.prefetch();
    }
    for (partition, producer) in &appends {
        partition.state.borrow().log.prefetch_files_and_producer(*producer);
    }
}
