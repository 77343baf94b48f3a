//! The blocking pool: a few threads for what io_uring cannot do, so that no shard ever blocks.
//!
//! Every eight shards share a group of pools, so the number of threads follows the number of shards and no lock is shared
//! by all of them. Threads start when there is work and none is free, and end after ten idle seconds. They do not inherit
//! the pinning of the shard that started them.

use super::client_jobs::ClientJobs;
use super::process::limits;
use super::sim;
use std::cell::Cell;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

/// The threads of one pool; further jobs queue.
pub const THREADS_MAX: usize = 16;
/// The pools of one kind divide so many threads among all disks and groups ...
const THREADS_PER_KIND: usize = 64;
/// ... but each keeps so many, because a job that hangs takes one.
const THREADS_MIN: usize = 4;
const SHARDS_PER_GROUP: usize = 8;
/// Beyond 512 shards the groups get larger.
const GROUPS_MAX: usize = 64;
/// The group of the controller and the heartbeat thread.
const CONTROL_GROUP: usize = GROUPS_MAX;
/// The threads that match the patterns of clients.
const PATTERN_THREADS_MAX: usize = 2;
/// The threads that copy between disks. A move between log directories uses one at a time.
const COPY_THREADS_MAX: usize = 256;
/// The node has one thread for the expensive parts of requests per so much memory.
const MEMORY_PER_REQUEST_THREAD: usize = 256 << 20;
const IDLE_THREAD_ENDS_AFTER: Duration = Duration::from_secs(10);

pub(super) type Job = Box<dyn FnOnce() + Send>;

#[derive(Default)]
struct State {
    jobs: VecDeque<Job>,
    threads: usize,
    idle: usize,
}

pub(super) struct Pool {
    state: Mutex<State>,
    work: Condvar,
    /// Its threads run only when the cores have nothing better to do.
    gives_way: bool,
    threads_max: usize,
    /// It is also limited by [`threads_per_disk_pool`].
    is_of_disk: bool,
}

/// The pools of one group of shards. Each kind of job has its own, so that it never queues behind another kind.
pub(super) struct Group {
    pub general: Pool,
    pub appends: Pool,
    /// For syncs that producers wait for.
    pub awaited: Pool,
    /// For opening and creating logs.
    pub opens: Pool,
    pub background: Pool,
    /// For work whose cost a client chooses.
    pub requests: Pool,
    pub client_jobs: ClientJobs,
    /// For consumers that wait for a disk.
    pub reads: Pool,
    /// For consumers' calls that the kernel usually answers from memory.
    pub lookups: Pool,
    /// For the file calls of the epoll backend.
    pub files: Pool,
    pub deletions: Pool,
    /// The syncs and reads that are in the shards' rings.
    pub ring_calls: AtomicUsize,
    /// All file calls that the shards have handed to their backend, and copies between disks.
    pub file_calls: AtomicUsize,
}

/// The pools of all groups: of one [`super::Disk`], or of the process.
pub(super) struct Groups {
    groups: [OnceLock<Box<Group>>; GROUPS_MAX + 1],
    is_of_disk: bool,
}

/// The registered directories that are not inside an earlier one.
pub(super) static DISKS: AtomicUsize = AtomicUsize::new(0);
static SHARD_GROUPS: AtomicUsize = AtomicUsize::new(1);

thread_local! {
    /// The index of this thread's group, and the number of groups. The default is the first group.
    static GROUP: Cell<(usize, usize)> = const { Cell::new((0, 1)) };
    /// The pool that this thread belongs to.
    pub(super) static POOL: Cell<Option<&'static Pool>> = const { Cell::new(None) };
}

/// Makes the calling thread use the pools of shard `index` of `shards`.
pub(super) fn join_group(index: usize, shards: usize) {
    GROUP.set((index / SHARDS_PER_GROUP % GROUPS_MAX, shards.div_ceil(SHARDS_PER_GROUP).clamp(1, GROUPS_MAX)));
    SHARD_GROUPS.fetch_max(GROUP.get().1, Relaxed);
}

/// Makes the calling thread use pools that no shard uses, so that the logins and name lookups of the quorum and of
/// heartbeats do not queue behind clients or data disks.
pub(super) fn join_control_group() {
    GROUP.set((CONTROL_GROUP, 1));
}

impl Group {
    fn is_busy(&self) -> bool {
        let pools = [
            &self.general,
            &self.appends,
            &self.awaited,
            &self.opens,
            &self.background,
            &self.reads,
            &self.lookups,
            &self.deletions,
        ];
        self.file_calls.load(Relaxed) > 0 || pools.into_iter().map(Pool::lock).any(|state| state.idle < state.threads)
    }

    pub fn current() -> &'static Self {
        static GROUPS: Groups = Groups::new(false);
        GROUPS.current()
    }
}

impl Groups {
    pub const fn new(is_of_disk: bool) -> Self {
        Self { groups: [const { OnceLock::new() }; GROUPS_MAX + 1], is_of_disk }
    }

    pub fn is_busy(&self) -> bool {
        self.groups.iter().filter_map(OnceLock::get).any(|group| group.is_busy())
    }

    pub fn current(&self) -> &Group {
        self.divided_by(1)
    }

    /// For one of `disks` disks. Together they use as many groups as the shards have, but at least one each.
    pub fn divided_by(&self, disks: usize) -> &Group {
        let (index, groups) = GROUP.get();
        let index = if index == CONTROL_GROUP { index } else { index % groups_per_disk(groups, disks) };
        self.groups[index].get_or_init(|| {
            let pool = || Pool { is_of_disk: self.is_of_disk, ..Pool::new(THREADS_MAX) };
            let request_threads = request_threads(limits::part_of_memory(groups));
            Box::new(Group {
                general: pool(),
                appends: pool(),
                awaited: pool(),
                opens: pool(),
                background: Pool { gives_way: true, ..pool() },
                requests: Pool::new(request_threads),
                client_jobs: ClientJobs::new(request_threads),
                reads: pool(),
                lookups: pool(),
                files: pool(),
                deletions: Pool { gives_way: true, ..Pool::new(1) },
                ring_calls: AtomicUsize::new(0),
                file_calls: AtomicUsize::new(0),
            })
        })
    }
}

fn groups_per_disk(groups: usize, disks: usize) -> usize {
    (groups / disks.max(1)).max(1)
}

fn threads_per_disk_pool(groups: usize, disks: usize) -> usize {
    (THREADS_PER_KIND / (groups_per_disk(groups, disks) * disks.max(1))).clamp(THREADS_MIN, THREADS_MAX)
}

/// A job may hold a decompressed batch, so a group with a small share of the memory runs fewer at once.
fn request_threads(memory_bytes: usize) -> usize {
    (memory_bytes / MEMORY_PER_REQUEST_THREAD).clamp(1, THREADS_MAX)
}

impl Pool {
    fn new(threads_max: usize) -> Self {
        Self { state: Mutex::default(), work: Condvar::new(), gives_way: false, threads_max, is_of_disk: false }
    }

    /// One for the whole process: it bounds the CPU that patterns can take.
    pub(super) fn for_patterns() -> &'static Self {
        static POOL: OnceLock<Pool> = OnceLock::new();
        POOL.get_or_init(|| Self { gives_way: true, ..Self::new(PATTERN_THREADS_MAX) })
    }

    /// One for the whole process: its jobs can wait for either of two disks, so they belong to neither.
    pub(super) fn for_copies() -> &'static Self {
        static POOL: OnceLock<Pool> = OnceLock::new();
        POOL.get_or_init(|| Self::new(COPY_THREADS_MAX))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn submit(&'static self, job: Job) {
        if sim::is_active() {
            return sim::spawn_blocking(job);
        }
        let mut state = self.lock();
        state.jobs.push_back(job);
        self.wake_or_start_thread(state);
    }

    fn wake_or_start_thread(&'static self, mut state: MutexGuard<'_, State>) {
        let share = || threads_per_disk_pool(SHARD_GROUPS.load(Relaxed), DISKS.load(Relaxed));
        let may_grow = |threads| threads < self.threads_max && (!self.is_of_disk || threads < share());
        if state.idle < state.jobs.len() && may_grow(state.threads) {
            state.threads += 1;
            let number = state.threads;
            drop(state);
            let builder = std::thread::Builder::new().name(format!("blocking-{number}"));
            if builder.spawn(move || self.run()).is_err() {
                self.lock().threads -= 1;
                self.run_here_if_nobody_else_does();
            }
        } else {
            drop(state);
            self.work.notify_one();
        }
    }

    pub(super) fn replace_this_thread(&'static self) {
        let mut state = self.lock();
        state.threads -= 1;
        self.wake_or_start_thread(state);
    }

    /// No thread can be had (the process's limit): late is better than never.
    fn run_here_if_nobody_else_does(&self) {
        // All jobs: others may have left theirs to the thread that could not be made.
        loop {
            let mut state = self.lock();
            if state.threads > 0 {
                return;
            }
            let Some(job) = state.jobs.pop_front() else { return };
            drop(state);
            job();
        }
    }

    fn run(&'static self) {
        POOL.set(Some(self));
        super::process::cores::run_anywhere_or_on(&[], 0);
        if self.gives_way {
            super::process::cores::give_way();
        }
        let mut state = self.lock();
        loop {
            if let Some(job) = state.jobs.pop_front() {
                drop(state);
                job();
                state = self.lock();
                continue;
            }
            state.idle += 1;
            let waited = self.work.wait_timeout(state, IDLE_THREAD_ENDS_AFTER);
            let (guard, timeout) = waited.unwrap_or_else(PoisonError::into_inner);
            state = guard;
            state.idle -= 1;
            if timeout.timed_out() && state.jobs.is_empty() {
                state.threads -= 1;
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime;
    use crate::runtime::blocking::*;
    use std::sync::Arc;

    #[test]
    fn jobs_for_clients_share_two_threads_and_hold_up_no_others() {
        runtime::on_each_backend(async || {
            let gate = Arc::new((Mutex::new(false), Condvar::new()));
            let waiting = |gate: Arc<(Mutex<bool>, Condvar)>| {
                drop(gate.1.wait_while(gate.0.lock().unwrap(), |is_open| !*is_open));
                std::thread::current().id()
            };
            let gates = vec![gate.clone(); THREADS_MAX + 1];
            let jobs = gates.into_iter().map(|gate| run_on(Pool::for_patterns(), move || waiting(gate))).collect();
            blocking_in_background(|| ()).await;
            blocking(move || {
                *gate.0.lock().unwrap() = true;
                gate.1.notify_all();
            })
            .await;
            let threads: std::collections::HashSet<_> = corelog_base::local::join_all(jobs).await.into_iter().collect();
            assert!(threads.len() <= PATTERN_THREADS_MAX);
        });
    }

    #[test]
    fn deletions_run_in_turn_and_hold_up_no_other_jobs() {
        runtime::on_each_backend(async || {
            let (open, gate) = std::sync::mpsc::channel();
            let first = runtime::Disk::default().run_deletion(move || gate.recv().unwrap());
            let done = Arc::new(Mutex::new(Vec::new()));
            let lists = vec![done.clone(); THREADS_MAX].into_iter().enumerate();
            let rest = lists
                .map(|(n, done)| runtime::Disk::default().run_deletion(move || done.lock().unwrap().push(n)))
                .collect();
            blocking(|| ()).await;
            assert!(done.lock().unwrap().is_empty(), "they wait for the first");
            open.send(()).unwrap();
            first.await;
            corelog_base::local::join_all(rest).await;
            assert_eq!(*done.lock().unwrap(), Vec::from_iter(0..THREADS_MAX));
        });
    }

    #[test]
    fn a_job_runs_off_the_shard_and_its_result_comes_back() {
        runtime::on_each_backend(async || {
            let shard = std::thread::current().id();
            let (sum, thread) = blocking(|| ((1..=10).sum::<u32>(), std::thread::current().id())).await;
            assert_eq!(sum, 55);
            assert_ne!(thread, shard);
        });
    }

    #[test]
    fn where_no_thread_can_be_had_the_calling_one_does_all_jobs() {
        let (pool, done) = (Pool::new(THREADS_MAX), Arc::new(Mutex::new(Vec::new())));
        let here = std::thread::current().id();
        for n in 0..3 {
            let done = done.clone();
            let job = move || done.lock().unwrap().push((n, std::thread::current().id()));
            pool.lock().jobs.push_back(Box::new(job));
        }
        pool.lock().threads = 1;
        pool.run_here_if_nobody_else_does();
        assert!(done.lock().unwrap().is_empty(), "the thread that there is does them");
        pool.lock().threads = 0;
        pool.run_here_if_nobody_else_does();
        assert_eq!(*done.lock().unwrap(), [(0, here), (1, here), (2, here)]);
    }

    #[test]
    fn disks_do_not_multiply_the_threads_of_many_shards() {
        let append_threads_in_all = |disks| {
            let groups = Groups::new(true);
            for shard in 0..64 {
                join_group(shard, 64);
                groups.divided_by(disks);
            }
            join_group(0, 1);
            disks * groups.groups.iter().filter_map(OnceLock::get).count() * threads_per_disk_pool(8, disks)
        };
        assert_eq!([1, 2, 12, 24].map(append_threads_in_all), [64, 64, 60, 24 * THREADS_MIN]);
    }

    #[test]
    fn more_jobs_than_threads_all_finish() {
        runtime::on_each_backend(async || {
            let jobs: Vec<_> = (0..THREADS_MAX * 4).map(|n| blocking(move || n)).collect();
            for (n, job) in jobs.into_iter().enumerate() {
                assert_eq!(job.await, n);
            }
        });
    }

    #[test]
    fn an_auxiliary_thread_shares_no_pool_with_the_shards() {
        let (sender, mut pools) = crate::mailbox::channel();
        let report = move || async move { _ = sender.send(blocking(|| POOL.get()).await) };
        runtime::run_auxiliary("auxiliary", report).unwrap();
        let pool = runtime::block_on_test(pools.recv()).flatten().unwrap();
        assert!(!std::ptr::eq(pool, &Group::current().general));
    }

    #[test]
    fn the_number_of_threads_follows_the_number_of_shards() {
        const SHARDS: usize = 3 * SHARDS_PER_GROUP;
        let gate = Arc::new(std::sync::RwLock::new(()));
        let closed = gate.write().unwrap();
        let (shared, cpus) = (gate.clone(), vec![crate::process::cores::available()[0]; SHARDS]);
        let config = runtime::RingConfig { ring_entries: 8, receive_buffers: 2, ..Default::default() };
        let shards = runtime::run_cores(&cpus, config, move |index| {
            let gate = shared.clone();
            async move {
                // Other tests use the first group.
                let gates = vec![gate; if index < SHARDS_PER_GROUP { 0 } else { THREADS_MAX }];
                gates.into_iter().for_each(|gate| drop(blocking(move || drop(gate.read()))));
                &Group::current().general
            }
        });
        let mut pools: Vec<&Pool> = shards.unwrap().join().into_iter().map(Result::unwrap).collect();
        pools.dedup_by(|a, b| std::ptr::eq(*a, *b));
        let threads: Vec<_> = pools.iter().skip(1).map(|pool| pool.lock().threads).collect();
        drop(closed);
        assert_eq!(threads, [THREADS_MAX; 2]);
    }
}
