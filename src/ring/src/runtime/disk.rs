//! Each log directory has its own threads, so that a slow or hung disk occupies none that another disk needs.
//!
//! Invariants:
//! - A job queues only behind jobs of the same kind on the same disk.
//! - One disk occupies few of the ring's workers with syncs and reads. The rest go to its own threads.
//!   An [isolated](crate::append::isolate_disks) disk occupies none.

use super::blocking::{Blocking, run_on};
use super::disk_use::note_disk_use;
use super::pool::{DISKS, Group, Groups, Pool};
use crate::sim;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Mutex, OnceLock, PoisonError};

/// Per disk and group of shards. The kernel gives a ring four workers per CPU.
const RING_CALLS_MAX: usize = 3;

/// The list only grows, so a look-up takes no lock.
static FIRST: OnceLock<Box<Entry>> = OnceLock::new();

struct Entry {
    dir: PathBuf,
    groups: Groups,
    next: OnceLock<Box<Entry>>,
}

fn entries() -> impl Iterator<Item = &'static Entry> {
    std::iter::successors(FIRST.get(), |entry| entry.next.get()).map(|entry| &**entry)
}

/// The threads for the files below one directory. The default has those of [`super::blocking`].
#[derive(Clone, Copy, Default)]
pub struct Disk {
    groups: Option<&'static Groups>,
    is_awaited: bool,
}

/// Counts as one of a disk's calls in the ring.
pub(crate) struct RingPermit(&'static AtomicUsize);

impl Drop for RingPermit {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

impl Disk {
    /// Gives `dir` threads of its own. None starts before it has work.
    pub fn register(dir: &Path) {
        static REGISTERING: Mutex<()> = Mutex::new(());
        let _turn = REGISTERING.lock().unwrap_or_else(PoisonError::into_inner);
        if !sim::is_active() && entries().all(|entry| entry.dir != dir) {
            DISKS.fetch_add(usize::from(Self::of(dir).groups.is_none()), Relaxed);
            let end = entries().last().map_or(&FIRST, |last| &last.next);
            end.get_or_init(|| {
                Box::new(Entry { dir: dir.to_owned(), groups: Groups::new(true), next: OnceLock::new() })
            });
        }
    }

    /// The innermost registered directory that holds `path`. Makes no system call.
    pub fn of(path: &Path) -> Self {
        let holders = entries().filter(|entry| path.starts_with(&entry.dir));
        let groups = holders.max_by_key(|entry| entry.dir.as_os_str().len()).map(|entry| &entry.groups);
        Self { groups, is_awaited: false }
    }

    /// Whether a job runs for `dir`, or for a directory inside it.
    pub fn is_busy(dir: &Path) -> bool {
        entries().any(|entry| entry.dir.starts_with(dir) && entry.groups.is_busy())
    }

    /// If producers wait for the jobs of [`Self::run`], these get threads that background syncs cannot occupy.
    #[must_use]
    pub fn awaited(self, is_awaited: bool) -> Self {
        Self { is_awaited, ..self }
    }

    fn group(self) -> &'static Group {
        note_disk_use();
        self.groups.map_or_else(Group::current, |groups| groups.divided_by(DISKS.load(Relaxed)))
    }

    /// For syncs, checkpoints and other maintenance.
    pub fn run<T: Send + 'static>(self, job: impl FnOnce() -> T + Send + 'static) -> Blocking<T> {
        let group = self.group();
        run_on(if self.is_awaited { &group.awaited } else { &group.general }, job)
    }

    /// For opening, creating and renaming logs, which a metadata change waits for.
    pub fn run_open<T: Send + 'static>(self, job: impl FnOnce() -> T + Send + 'static) -> Blocking<T> {
        run_on(&self.group().opens, job)
    }

    /// For compaction and other long work, at a low priority.
    pub fn run_in_background<T: Send + 'static>(self, job: impl FnOnce() -> T + Send + 'static) -> Blocking<T> {
        run_on(&self.group().background, job)
    }

    /// For work that a producer waits for.
    pub fn run_append<T: Send + 'static>(self, job: impl FnOnce() -> T + Send + 'static) -> Blocking<T> {
        run_on(&self.group().appends, job)
    }

    /// For work that a consumer waits for.
    pub fn run_read<T: Send + 'static>(self, job: impl FnOnce() -> T + Send + 'static) -> Blocking<T> {
        run_on(&self.group().reads, job)
    }

    /// The same for opens, indexes and reads near the log's end. They must not queue behind consumers of old records.
    pub fn run_lookup<T: Send + 'static>(self, job: impl FnOnce() -> T + Send + 'static) -> Blocking<T> {
        run_on(&self.group().lookups, job)
    }

    /// For removing files that nobody uses any more. These jobs run in turn: freeing pages and blocks is slow, and a topic's files
    /// are due together.
    pub fn run_deletion<T: Send + 'static>(self, job: impl FnOnce() -> T + Send + 'static) -> Blocking<T> {
        run_on(&self.group().deletions, job)
    }

    /// For a job that reads this disk and writes `target`. Both count as busy, and it occupies the threads of neither.
    pub fn run_copy<T: Send + 'static>(self, target: Self, job: impl FnOnce() -> T + Send + 'static) -> Blocking<T> {
        let calls = [self, target].map(Self::count_call);
        run_on(Pool::for_copies(), move || {
            let _calls = calls;
            job()
        })
    }

    /// For the epoll backend.
    pub(crate) fn run_file_call(self, call: impl FnOnce() + Send + 'static) {
        self.group().files.submit(Box::new(call));
    }

    /// The disk is busy until the result is dropped.
    pub(crate) fn count_call(self) -> RingPermit {
        note_disk_use();
        let calls = &self.groups.map_or_else(Group::current, Groups::current).file_calls;
        calls.fetch_add(1, Relaxed);
        RingPermit(calls)
    }

    /// `None` if the disk already has its share of the ring's workers.
    pub(crate) fn ring_permit(self) -> Option<RingPermit> {
        let calls = &self.groups.map_or_else(Group::current, Groups::current).ring_calls;
        let (before, permit) = (calls.fetch_add(1, Relaxed), RingPermit(calls));
        (before < RING_CALLS_MAX).then_some(permit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::pool::THREADS_MAX;
    use crate::runtime::{block_on_test, blocking};
    use std::sync::{Arc, RwLock};

    #[test]
    fn hung_syncs_and_reads_hold_up_no_append_and_no_other_disk() {
        ["/hung", "/hung2", "/hung/inner"].iter().for_each(|dir| Disk::register(dir.as_ref()));
        let (hung, gate) = (Disk::of("/hung/t-0/0.log".as_ref()), Arc::new(RwLock::new(())));
        let _closed = gate.write().unwrap();
        for gate in vec![gate.clone(); THREADS_MAX] {
            let job = move || drop(gate.read());
            drop((hung.run(job.clone()), hung.run_read(job)));
        }
        block_on_test(async {
            hung.run_append(|| ()).await;
            hung.run_lookup(|| ()).await;
            hung.awaited(true).run(|| ()).await;
            hung.run_open(|| ()).await;
            Disk::of("/hung2/t-0".as_ref()).run(|| ()).await;
            Disk::of("/hung/inner/0.log".as_ref()).run(|| ()).await;
            blocking(|| ()).await;
        });
    }

    #[test]
    fn hung_copies_make_both_disks_busy_and_take_no_threads_from_them() {
        let dirs = ["/source", "/target"].map(Path::new);
        dirs.into_iter().for_each(Disk::register);
        let ([source, target], gate) = (dirs.map(Disk::of), Arc::new(RwLock::new(())));
        let _closed = gate.write().unwrap();
        for gate in vec![gate.clone(); THREADS_MAX] {
            drop(source.run_copy(target, move || drop(gate.read())));
        }
        assert!(dirs.into_iter().all(Disk::is_busy));
        block_on_test(async {
            source.run(|| ()).await;
            target.run(|| ()).await;
            target.run_copy(source, || ()).await;
        });
    }

    #[test]
    fn a_disk_has_a_bounded_number_of_calls_in_the_ring() {
        let [busy, idle] = ["/busy", "/idle"].map(|dir| {
            Disk::register(dir.as_ref());
            Disk::of(dir.as_ref())
        });
        let mut permits = Vec::from_iter((0..10).filter_map(|_| busy.ring_permit()));
        assert!(permits.len() == RING_CALLS_MAX && idle.ring_permit().is_some());
        permits.pop();
        assert!(busy.ring_permit().is_some());
    }
}
