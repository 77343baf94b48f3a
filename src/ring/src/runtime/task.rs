//! Tasks, on whichever executor the calling thread runs.

use crate::reactor::Core;
use crate::{Backend, epoll, sim, uring};
use futures_lite::future::BoxedLocal;
use std::any::type_name_of_val;
use std::pin::Pin;
use std::task::{Context, Poll};

/// A task of the calling core. Awaiting it gives its result; dropping it cancels it.
pub struct Task<T>(TaskBody<T>);

enum TaskBody<T> {
    IoUring(uring::executor::Task<T>),
    Epoll(epoll::executor::Task<T>),
    Simulated(sim::Task<T>),
}

impl<T: 'static> Task<T> {
    /// Lets the task run on by itself.
    pub fn detach(self) {
        match self.0 {
            TaskBody::IoUring(task) => drop(task.detach()),
            TaskBody::Epoll(task) => task.detach(),
            TaskBody::Simulated(task) => task.detach(),
        }
    }

    /// Stops the task and waits until it is gone. Its result, if it had finished.
    pub async fn cancel(self) -> Option<T> {
        match self.0 {
            TaskBody::IoUring(task) => task.cancel().await,
            TaskBody::Epoll(task) => task.cancel().await,
            TaskBody::Simulated(task) => task.cancel().await,
        }
    }
}

impl<T> Future for Task<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        match &mut self.0 {
            TaskBody::IoUring(task) => Pin::new(task).poll(cx),
            TaskBody::Epoll(task) => task.poll(cx),
            TaskBody::Simulated(task) => task.poll(cx),
        }
    }
}

/// Starts a task on the calling core. It is polled before this returns, unless the caller is a background task.
pub fn spawn<T: 'static>(future: impl Future<Output = T> + 'static) -> Task<T> {
    spawn_boxed(type_name_of_val(&future), Box::pin(future), false)
}

/// Starts a task on the calling core that gets only a small share of its time while others want it.
pub fn spawn_background<T: 'static>(future: impl Future<Output = T> + 'static) -> Task<T> {
    spawn_boxed(type_name_of_val(&future), Box::pin(future), true)
}

/// Futures are boxed so that the executors are compiled once, not for each of them.
fn spawn_boxed<T: 'static>(name: &'static str, future: BoxedLocal<T>, background: bool) -> Task<T> {
    if sim::is_active() {
        return Task(TaskBody::Simulated(if background { sim::spawn_background(future) } else { sim::spawn(future) }));
    }
    Task(Core::with(|core| match core.backend() {
        Backend::IoUring => TaskBody::IoUring(uring::executor::spawn(core, name, future, background)),
        Backend::Epoll => TaskBody::Epoll(epoll::executor::spawn(core, name, future, background)),
    }))
}

/// Lets the other tasks of this core run, those of the other queue too, and the core take a turn.
pub async fn yield_now() {
    match Core::try_with(|core| core.backend()) {
        Some(Backend::IoUring) => uring::executor::yield_queue().await,
        Some(Backend::Epoll) | None => let_others_run().await,
    }
}

/// Lets the tasks of this queue run that are runnable now, and the core take at most one turn.
pub async fn let_others_run() {
    futures_lite::future::yield_now().await;
}
