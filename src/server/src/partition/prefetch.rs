//! Loads the state of several partitions into the CPU's caches at once: see [`corelog_ring::prefetch`].

use super::Partition;
use arrayvec::ArrayVec;
use corelog_log::Access;
use corelog_ring::prefetch;
use std::rc::Rc;

/// So many partitions fit the second-level cache together with their batches.
pub const PREFETCHED_MAX: usize = 64;

/// Each pass needs what the one before has loaded.
pub fn prefetch_all<'a>(partitions: impl Iterator<Item = (&'a Rc<Partition>, Access)>) {
    let mut loaded = ArrayVec::<_, PREFETCHED_MAX>::new();
    for (partition, access) in partitions.take(PREFETCHED_MAX) {
        prefetch::shared(partition);
        loaded.push((partition, access));
    }
    for &(partition, access) in &loaded {
        let state = partition.state.borrow();
        state.log.prefetch_end(access);
        state.registration().into_iter().for_each(prefetch::value);
        match access {
            Access::Append(_) => state.acks.prefetch(),
            Access::Write => {
                state.acks.prefetch();
                state.isr().into_iter().for_each(|isr| prefetch::value(isr.followers()));
                partition.watches.prefetch();
                partition.write_watches.prefetch();
            }
            Access::Read => partition.watches.prefetch(),
            Access::FollowerRead => {
                state.acks.prefetch();
                if let Some(isr) = state.isr() {
                    prefetch::value(isr.committed());
                    prefetch::value(isr.followers());
                }
                partition.write_watches.prefetch();
            }
        }
    }
    for &(partition, access) in &loaded {
        let state = partition.state.borrow();
        state.log.prefetch_files_and_producer(access);
        if let Some(registration) = state.registration().filter(|_| access == Access::FollowerRead) {
            prefetch::value(registration.replicas.as_slice());
        }
    }
}
