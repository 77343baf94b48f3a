//! Hands a job to a [pool](super::pool), and brings its result back.

use super::doorbell::RemoteWaker;
use super::pool::{Group, Job, POOL, Pool};
use super::sim;
use std::cell::Cell;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};

thread_local! {
    /// While an isolated job runs: gives its waiter another result.
    static ON_PANIC: Cell<Option<Job>> = const { Cell::new(None) };
}

enum Outcome<T> {
    Running(Option<RemoteWaker>),
    Done(T),
    Panicked,
}

/// The result of a job of the blocking pool. Dropping it does not stop the job.
pub struct Blocking<T>(Arc<Mutex<Outcome<T>>>);

/// Runs `job` on the blocking pool. May be called from any thread.
pub fn blocking<T: Send + 'static>(job: impl FnOnce() -> T + Send + 'static) -> Blocking<T> {
    run_on(&Group::current().general, job)
}

/// Runs `job` on threads that give way to everything else in the process: for work that has all the time (compaction).
pub fn blocking_in_background<T: Send + 'static>(job: impl FnOnce() -> T + Send + 'static) -> Blocking<T> {
    run_on(&Group::current().background, job)
}

/// Runs `job`, whose cost a client chooses, on threads of their own: log I/O never queues behind it.
pub fn blocking_for_requests<T: Send + 'static>(job: impl FnOnce() -> T + Send + 'static) -> Blocking<T> {
    run_on(&Group::current().requests, job)
}

/// The threads that can run an [isolated](crate::isolation) job.
#[derive(Clone, Copy, Debug)]
pub enum Threads {
    /// Those of [`blocking`].
    General,
    /// Those of [`blocking_in_background`].
    Background,
    /// Those of [`blocking_for_requests`].
    Requests,
    /// Two that give way and take no other jobs: for the patterns of clients. The caller bounds how many jobs wait.
    Patterns,
}

/// Runs `job`. If it panics, the result is that of `on_panic`.
pub(crate) fn run_isolated<T: Send + 'static>(
    threads: Threads,
    job: impl FnOnce() -> T + Send + 'static,
    on_panic: impl FnOnce() -> T + Send + 'static,
) -> Blocking<T> {
    let pool = match threads {
        Threads::General => &Group::current().general,
        Threads::Background => &Group::current().background,
        Threads::Requests => &Group::current().requests,
        Threads::Patterns => Pool::for_patterns(),
    };
    let outcome = Arc::new(Mutex::new(Outcome::Running(None)));
    let shared = outcome.clone();
    run_into(pool, outcome, move || {
        ON_PANIC.set(Some(Box::new(move || deliver(&shared, Outcome::Done(on_panic())))));
        let value = job();
        ON_PANIC.take();
        value
    })
}

/// For the panic hook, which runs before the process aborts. In an isolated job it never returns: the waiter gets its
/// result, the pool gets another thread, and this one sleeps for good.
pub(crate) fn park_if_isolated(log: impl FnOnce()) {
    let Some((pool, on_panic)) = POOL.get().zip(ON_PANIC.take()) else { return };
    log();
    on_panic();
    pool.replace_this_thread();
    loop {
        std::thread::park();
    }
}

pub(super) fn run_on<T: Send + 'static>(pool: &'static Pool, job: impl FnOnce() -> T + Send + 'static) -> Blocking<T> {
    run_into(pool, Arc::new(Mutex::new(Outcome::Running(None))), job)
}

fn run_into<T: Send + 'static>(
    pool: &'static Pool,
    outcome: Arc<Mutex<Outcome<T>>>,
    job: impl FnOnce() -> T + Send + 'static,
) -> Blocking<T> {
    let shared = outcome.clone();
    pool.submit(Box::new(move || {
        let done = outcome_of(job);
        let finish = move || deliver(&shared, done);
        if sim::is_active() { sim::finish_blocking(Box::new(finish)) } else { finish() }
    }));
    Blocking(outcome)
}

/// Splits `job` from its result. Whoever runs it has to fire the waker that it returns.
pub(super) fn prepare<T: Send + 'static>(
    job: impl FnOnce() -> T + Send + 'static,
) -> (impl FnOnce() -> Option<RemoteWaker> + Send + 'static, Blocking<T>) {
    let outcome = Arc::new(Mutex::new(Outcome::Running(None)));
    let shared = outcome.clone();
    (move || store(&shared, outcome_of(job)), Blocking(outcome))
}

fn outcome_of<T>(job: impl FnOnce() -> T) -> Outcome<T> {
    std::panic::catch_unwind(std::panic::AssertUnwindSafe(job)).map_or(Outcome::Panicked, Outcome::Done)
}

fn store<T>(outcome: &Mutex<Outcome<T>>, done: Outcome<T>) -> Option<RemoteWaker> {
    let before = std::mem::replace(&mut *outcome.lock().unwrap_or_else(PoisonError::into_inner), done);
    if let Outcome::Running(waker) = before { waker } else { None }
}

fn deliver<T>(outcome: &Mutex<Outcome<T>>, done: Outcome<T>) {
    store(outcome, done).into_iter().for_each(RemoteWaker::fire);
}

impl<T> Future for Blocking<T> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        let mut outcome = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match std::mem::replace(&mut *outcome, Outcome::Running(None)) {
            Outcome::Done(value) => Poll::Ready(value),
            Outcome::Panicked => {
                drop(outcome);
                // The job's own message has been printed where it happened; the one who asked fails with it.
                panic!("a job of the blocking pool panicked")
            }
            Outcome::Running(_) => {
                *outcome = Outcome::Running(Some(RemoteWaker::new(cx)));
                Poll::Pending
            }
        }
    }
}
