//! glommio's executor, and the pump: a task that turns the ring while there is work, and otherwise sleeps in the ring itself,
//! so that an idle core uses no CPU.
//!
//! The core sleeps in one `io_uring_enter` that submits, waits and times out. glommio's own way to sleep costs a
//! dozen system calls (three rings linked, a membarrier over all cores, a timer armed and cancelled), which was more
//! than a small request costs altogether. To sleep here the pump must know that nothing else is runnable: tasks of its
//! own queue are polled between two of its turns, and each poll is counted; runnable background tasks are counted when
//! they are woken.

use crate::reactor::Core;
use futures_lite::future::BoxedLocal;
use glommio::{Latency, LocalExecutorBuilder, Placement, PoolPlacement, Shares, TaskQueueHandle};
use std::cell::Cell;
use std::future::poll_fn;
use std::io;
use std::rc::Rc;
use std::task::{Poll, Waker};
use std::time::Duration;

pub(crate) use glommio::Task;

/// glommio registers this much memory per core for its own direct I/O, which we do not use: its minimum.
const GLOMMIO_IO_MEMORY: usize = 64 << 10;
/// Background tasks get this share against 1000 of the ordinary ones.
const BACKGROUND_SHARES: usize = 50;
/// When glommio's own timer takes a queue off the core. The pump and `yield_now` hand over far earlier, and the pump
/// never lets glommio itself look for events or sleep. A short timer would be dangerous: where it has expired before the executor looks for the first time (the thread lost its CPU just
/// then), glommio 0.9 takes "ran nothing" for "nothing to run" and sleeps on runnable tasks until something outside
/// wakes it. At 5 ms that stalled brokers for half a minute on a machine with more runnable threads than CPUs; a stopped
/// process or a paused machine would do it at a second.
const PREEMPT_AFTER: Duration = Duration::from_secs(24 * 3600);

/// After so many turns in a row the other task queue gets its share: less than a millisecond.
const TURNS_PER_QUEUE: u32 = 64;

thread_local! {
    static BACKGROUND: Cell<TaskQueueHandle> = Cell::default();
    /// The pump's waker while it has left the core to a background task, which wakes it after its poll.
    static WAITING_PUMP: Cell<Option<Waker>> = const { Cell::new(None) };
}

/// Runs the calling thread's core until `main`, which shuts it down, ends. Drops the remaining tasks.
pub(crate) fn run<T>(core: &Rc<Core>, main: impl Future<Output = T>) -> io::Result<T> {
    let executor = LocalExecutorBuilder::new(Placement::Unbound)
        .io_memory(GLOMMIO_IO_MEMORY)
        .preempt_timer(PREEMPT_AFTER)
        // Its threads for blocking calls are never used: the blocking pool is our own.
        .blocking_thread_pool_placement(PoolPlacement::Custom(Vec::new()))
        .make()?;
    Ok(executor.run(async {
        let shares = Shares::Static(BACKGROUND_SHARES);
        BACKGROUND.set(glommio::executor().create_task_queue(shares, Latency::NotImportant, "background"));
        glommio::spawn_local(pump(core.clone())).detach();
        let output = main.await;
        wake_pump();
        output
    }))
}

pub(crate) fn spawn<T: 'static>(core: &Core, name: &'static str, future: BoxedLocal<T>, background: bool) -> Task<T> {
    if background {
        return spawn_into(BACKGROUND.get(), core.activity.background(name, future));
    }
    let (foreground, future) = (TaskQueueHandle::default(), core.activity.counted(name, future));
    if glommio::executor().current_task_queue() == foreground {
        return glommio::spawn_local(future);
    }
    // In the caller's background queue the pump would not see that it is runnable, and the core would sleep.
    spawn_into(foreground, future)
}

fn spawn_into<T: 'static>(queue: TaskQueueHandle, future: impl Future<Output = T> + 'static) -> Task<T> {
    glommio::spawn_local_into(future, queue)
        .unwrap_or_else(|_| unreachable!("a core's queues live as long as its executor"))
}

/// Yields to the other task queue too.
pub(crate) async fn yield_queue() {
    glommio::executor().yield_task_queue_now().await;
}

/// Makes a pump that waits for background tasks take a turn.
pub(crate) fn wake_pump() {
    if let Ok(Some(waker)) = WAITING_PUMP.try_with(Cell::take) {
        waker.wake();
    }
}

async fn pump(core: Rc<Core>) {
    let mut turns = 0u32;
    while !core.stopping.get() {
        core.turn();
        turns = turns.wrapping_add(1);
        if turns.is_multiple_of(TURNS_PER_QUEUE) {
            core.ring_others();
            // A background task may wake one of this queue, which then stands behind the pump without being counted.
            yield_queue().await;
            continue;
        }
        let activity = core.activity.seen();
        futures_lite::future::yield_now().await;
        // Every runnable task of this queue has had its turn. If there was none, nothing was woken either.
        if core.activity.seen() != activity {
            continue;
        }
        if core.activity.background_runnable() {
            let_background_run().await;
        } else {
            core.sleep();
        }
    }
}

/// Leaves the core to the background tasks until one of them has had a turn.
async fn let_background_run() {
    let mut first = true;
    poll_fn(|cx| {
        if !std::mem::take(&mut first) {
            return Poll::Ready(());
        }
        WAITING_PUMP.set(Some(cx.waker().clone()));
        Poll::Pending
    })
    .await;
    WAITING_PUMP.set(None);
}
