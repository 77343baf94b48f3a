//! Where the store's work runs, and how its results reach a shard.

use crate::error::{Result, StorageError};
use corelog_ring::{mailbox, runtime};
use futures_util::future::{BoxFuture, Either, select};
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

/// For reading files, compression and encryption. They exist only while they have work.
const BLOCKING_THREADS_MAX: usize = 32;

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[derive(Clone)]
pub(crate) enum Executor {
    Threads(tokio::runtime::Handle),
    /// Tasks of one core, so that a simulation replays exactly.
    Core(mailbox::Sender<BoxFuture<'static, ()>>),
}

/// The threads of [`Executor::Threads`]. Dropping it ends them without waiting.
pub(crate) struct Threads(Option<tokio::runtime::Runtime>);

impl Drop for Threads {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

impl Executor {
    /// The threads inherit the CPU affinity and the priority of the calling one.
    pub fn on_threads() -> std::io::Result<(Self, Threads)> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads((corelog_ring::process::cores::available().len() / 4).clamp(2, 8))
            .max_blocking_threads(BLOCKING_THREADS_MAX)
            .thread_name("remote-storage")
            .on_thread_start(|| {
                // The libraries log every retry, in lines that are not checked for secrets. Callers log the final error.
                std::mem::forget(tracing::dispatcher::set_default(&tracing::Dispatch::none()));
                crate::yielding::enable_on_this_thread();
            })
            .enable_all()
            .build()?;
        Ok((Self::Threads(runtime.handle().clone()), Threads(Some(runtime))))
    }

    pub fn on_this_core() -> Self {
        let (sender, mut tasks) = mailbox::channel::<BoxFuture<'static, ()>>();
        runtime::spawn(async move {
            while let Some(task) = tasks.recv().await {
                runtime::spawn(task).detach();
            }
        })
        .detach();
        Self::Core(sender)
    }

    pub fn spawn(&self, task: BoxFuture<'static, ()>) {
        match self {
            Self::Threads(handle) => drop(handle.spawn(task)),
            Self::Core(tasks) => drop(tasks.send(task)),
        }
    }

    /// Runs a job that reads files or computes for long.
    pub async fn blocking<T: Send + 'static>(&self, job: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
        match self {
            Self::Threads(handle) => handle.spawn_blocking(job).await.unwrap_or_else(|_| Err(StorageError::stopped())),
            Self::Core(_) => runtime::blocking(job).await,
        }
    }

    pub async fn sleep(&self, duration: Duration) {
        match self {
            Self::Threads(_) => tokio::time::sleep(duration).await,
            Self::Core(_) => runtime::sleep(duration).await,
        }
    }

    /// `None` if `future` takes longer than `limit`.
    pub async fn within<T>(&self, limit: Duration, future: impl Future<Output = T>) -> Option<T> {
        match select(pin!(future), pin!(self.sleep(limit))).await {
            Either::Left((value, _)) => Some(value),
            Either::Right(_) => None,
        }
    }
}

/// The result of an operation that is already running. It can be awaited on any thread.
pub struct Pending<T> {
    result: mailbox::Receiver<Result<T>>,
    /// Set when this is dropped, for an operation that can be cancelled.
    cancelled: Option<Arc<AtomicBool>>,
}

impl<T: Send> Pending<T> {
    pub(crate) fn channel() -> (mailbox::Sender<Result<T>>, Self) {
        let (sender, result) = mailbox::channel();
        (sender, Self { result, cancelled: None })
    }

    pub(crate) fn setting_on_drop(mut self, cancelled: Arc<AtomicBool>) -> Self {
        self.cancelled = Some(cancelled);
        self
    }
}

impl<T> Unpin for Pending<T> {}

impl<T: Send> Future for Pending<T> {
    type Output = Result<T>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<T>> {
        pin!(self.result.recv()).poll(cx).map(|result| result.unwrap_or_else(|| Err(StorageError::stopped())))
    }
}

impl<T> Drop for Pending<T> {
    fn drop(&mut self) {
        if let Some(cancelled) = &self.cancelled {
            cancelled.store(true, Ordering::Relaxed);
        }
    }
}

/// Waits for `future` on the calling thread, which must not be a shard's. For the command line.
pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    struct Unpark(std::thread::Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    let waker = Waker::from(Arc::new(Unpark(std::thread::current())));
    let mut future = pin!(future);
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(value) => return value,
            Poll::Pending => std::thread::park(),
        }
    }
}
