//! Hands the small writes of a core's turn to their disk together. Waking a thread costs more than such a write.
//!
//! Invariant: a batch has the writes of one disk, and starts before its core sleeps.

use super::doorbell::RemoteWaker;
use super::pool::{Blocking, Pool, prepare};
use crate::reactor::Core;
use std::cell::RefCell;

/// A batch starts at once when it has reached this size, so large loads use several threads.
const BATCH_BYTES_MAX: usize = 512 << 10;
/// The system call of a write costs about as much as copying this.
const WRITE_BYTES_MIN: usize = 8 << 10;

struct Batch {
    pool: &'static Pool,
    bytes: usize,
    writes: Vec<Box<dyn FnOnce() -> Option<RemoteWaker> + Send>>,
}

impl Batch {
    fn start(self) {
        let Self { pool, writes, .. } = self;
        pool.submit(Box::new(move || RemoteWaker::fire_all(writes.into_iter().filter_map(|write| write()))));
    }
}

/// The batches of one core that have not started.
#[derive(Default)]
pub(crate) struct WriteBatches(RefCell<Vec<Batch>>);

impl WriteBatches {
    #[inline]
    pub fn start_all(&self) {
        if !self.0.borrow().is_empty() {
            self.0.take().into_iter().for_each(Batch::start);
        }
    }
}

/// Must be called on a core.
pub(super) fn add<T: Send + 'static>(
    pool: &'static Pool,
    len: usize,
    write: impl FnOnce() -> T + Send + 'static,
) -> Blocking<T> {
    let (write, result) = prepare(write);
    let full = Core::with(|core| {
        let mut batches = core.write_batches.0.borrow_mut();
        let at = batches.iter().position(|batch| std::ptr::eq(batch.pool, pool)).unwrap_or(batches.len());
        if at == batches.len() {
            batches.push(Batch { pool, bytes: 0, writes: Vec::new() });
        }
        batches[at].bytes += len.max(WRITE_BYTES_MIN);
        batches[at].writes.push(Box::new(write));
        (batches[at].bytes >= BATCH_BYTES_MAX || core.stopping.get()).then(|| batches.swap_remove(at))
    });
    full.into_iter().for_each(Batch::start);
    result
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::{Disk, on_each_backend};
    use corelog_base::local::join_all;

    #[test]
    fn a_batch_has_one_thread_one_disk_and_a_bounded_size() {
        on_each_backend(async || {
            let [hung, healthy] = ["/batches/hung", "/batches/healthy"].map(|dir| {
                Disk::register(dir.as_ref());
                Disk::of(dir.as_ref())
            });
            let (open, gate) = std::sync::mpsc::channel();
            let thread = || std::thread::current().id();
            let first = hung.run_write(1, move || gate.recv().map(|()| thread()).unwrap());
            let other_disk = healthy.run_write(1, thread);
            let rest = (1..BATCH_BYTES_MAX / WRITE_BYTES_MIN).map(|_| hung.run_write(1, thread)).collect();
            hung.run_write(1, thread).await;
            other_disk.await;
            open.send(()).unwrap();
            let first = first.await;
            assert!(join_all(rest).await.iter().all(|thread| *thread == first));
        });
    }
}
