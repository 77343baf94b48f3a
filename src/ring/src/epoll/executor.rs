//! One core's tasks and its loop. The order is glommio's, which the code above `ring` relies on: tasks run in the order in
//! which they were woken, and a new task is polled at once unless a background task is involved.

use crate::clock;
use crate::cross_core::doorbell::Doorbell;
use crate::reactor::Core;
use corelog_base::{Instant, local};
use futures_lite::future::BoxedLocal;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

/// On a busy core a background task's poll is followed by so many times as long without one, ...
const FOREGROUND_SHARE: u32 = 20;
/// ... up to this: the poll may have been long only because the thread lost its CPU.
const BACKGROUND_PAUSE_MAX: Duration = Duration::from_millis(100);
/// The slot number of the future given to [`run`], which lives on the stack.
const MAIN: usize = usize::MAX;

thread_local! {
    static EXECUTOR: Executor = Executor::default();
}

#[derive(Default)]
struct Executor {
    /// Identifies the running core.
    doorbell: RefCell<Weak<Doorbell>>,
    /// `None` while the task is polled, and in free slots.
    slots: RefCell<Vec<Option<Slot>>>,
    free: RefCell<Vec<usize>>,
    foreground: RefCell<VecDeque<Arc<Header>>>,
    background: RefCell<VecDeque<Arc<Header>>>,
    in_background: Cell<bool>,
    background_due_at: Cell<Instant>,
}

struct Slot {
    name: &'static str,
    future: BoxedLocal<()>,
    waker: Waker,
}

/// A task's waker. Only the task's own thread touches the flags; they are atomic because wakers are `Sync`.
struct Header {
    slot: usize,
    background: bool,
    home: Weak<Doorbell>,
    queued: AtomicBool,
    cancelled: AtomicBool,
    /// The slot may belong to another task by now.
    ended: AtomicBool,
}

impl Wake for Header {
    fn wake(self: Arc<Self>) {
        if EXECUTOR.try_with(|executor| executor.doorbell.borrow().ptr_eq(&self.home)) == Ok(true) {
            EXECUTOR.with(|executor| executor.enqueue(self));
        } else if let Some(home) = self.home.upgrade() {
            home.post(self.into());
            home.end_park();
        }
    }
}

/// Runs the calling thread's core until `main` ends, and drops the remaining tasks.
pub(crate) fn run<T>(core: &Core, main: impl Future<Output = T>) -> T {
    EXECUTOR.with(|executor| {
        executor.doorbell.replace(Arc::downgrade(&core.doorbell));
        let _clear = ClearOnDrop(executor);
        let mut main = pin!(main);
        let waker = Waker::from(executor.header(MAIN, false));
        waker.wake_by_ref();
        loop {
            // Tasks that these wake run after the next turn.
            let runnable = executor.foreground.borrow().len();
            for header in std::iter::from_fn(|| dequeue(&executor.foreground)).take(runnable) {
                if header.slot != MAIN {
                    executor.poll(core, &header);
                } else if let Poll::Ready(output) = main.as_mut().poll(&mut Context::from_waker(&waker)) {
                    return output;
                }
            }
            executor.poll_background(core, runnable > 0);
            while core.turn() == 0 && executor.is_idle() {
                core.sleep();
            }
        }
    })
}

fn dequeue(queue: &RefCell<VecDeque<Arc<Header>>>) -> Option<Arc<Header>> {
    queue.borrow_mut().pop_front().inspect(|header| header.queued.store(false, Relaxed))
}

impl Executor {
    fn header(&self, slot: usize, background: bool) -> Arc<Header> {
        let home = self.doorbell.borrow().clone();
        Arc::new(Header { slot, background, home, queued: false.into(), cancelled: false.into(), ended: false.into() })
    }

    fn enqueue(&self, header: Arc<Header>) {
        if !header.queued.load(Relaxed) && !header.ended.load(Relaxed) {
            header.queued.store(true, Relaxed);
            let queue = if header.background { &self.background } else { &self.foreground };
            queue.borrow_mut().push_back(header);
        }
    }

    fn is_idle(&self) -> bool {
        self.foreground.borrow().is_empty() && self.background.borrow().is_empty()
    }

    fn start(&self, core: &Core, name: &'static str, future: BoxedLocal<()>, background: bool) -> Arc<Header> {
        let mut slots = self.slots.borrow_mut();
        let slot = self.free.borrow_mut().pop().unwrap_or_else(|| {
            slots.push(None);
            slots.len() - 1
        });
        let header = self.header(slot, background);
        slots[slot] = Some(Slot { name, future, waker: header.clone().into() });
        drop(slots);
        if background || self.in_background.get() {
            self.enqueue(header.clone());
        } else {
            self.poll(core, &header);
        }
        header
    }

    fn poll(&self, core: &Core, header: &Header) {
        if header.ended.load(Relaxed) {
            return;
        }
        let Some(mut slot) = self.slots.borrow_mut()[header.slot].take() else { return };
        let poll = || slot.future.as_mut().poll(&mut Context::from_waker(&slot.waker));
        if !header.cancelled.load(Relaxed) && core.activity.poll(slot.name, poll).is_pending() {
            self.slots.borrow_mut()[header.slot] = Some(slot);
        } else {
            header.ended.store(true, Relaxed);
            self.free.borrow_mut().push(header.slot);
        }
    }

    fn poll_background(&self, core: &Core, busy: bool) {
        if self.background.borrow().is_empty() {
            return;
        }
        let began = clock::mono();
        if busy && began < self.background_due_at.get() {
            return;
        }
        let Some(header) = dequeue(&self.background) else { return };
        core.ring_others();
        self.in_background.set(true);
        self.poll(core, &header);
        self.in_background.set(false);
        let ended = clock::mono();
        self.background_due_at.set(ended.plus((ended.since(began) * FOREGROUND_SHARE).min(BACKGROUND_PAUSE_MAX)));
    }
}

struct ClearOnDrop<'a>(&'a Executor);

impl Drop for ClearOnDrop<'_> {
    fn drop(&mut self) {
        let executor = self.0;
        // Destructors may start tasks. Those are queued, not polled, and dropped in the next round.
        executor.in_background.set(true);
        while !executor.slots.borrow().is_empty() {
            executor.free.take();
            drop(executor.slots.take());
        }
        executor.in_background.set(false);
        executor.doorbell.take();
        executor.foreground.take();
        executor.background.take();
    }
}

pub(crate) fn spawn<T: 'static>(core: &Core, name: &'static str, future: BoxedLocal<T>, background: bool) -> Task<T> {
    let (sender, result) = local::oneshot();
    let future = Box::pin(async move { sender.send(future.await) });
    let header = EXECUTOR.with(|executor| executor.start(core, name, future, background));
    Task { result, cancel: CancelOnDrop(Some(header)) }
}

/// See [`crate::runtime::Task`].
pub(crate) struct Task<T> {
    result: local::Receiver<T>,
    cancel: CancelOnDrop,
}

struct CancelOnDrop(Option<Arc<Header>>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        if let Some(header) = self.0.take() {
            header.cancelled.store(true, Relaxed);
            header.wake();
        }
    }
}

impl<T> Task<T> {
    pub(crate) fn detach(mut self) {
        self.cancel.0 = None;
    }

    pub(crate) async fn cancel(self) -> Option<T> {
        drop(self.cancel);
        self.result.await.ok()
    }

    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<T> {
        Pin::new(&mut self.result).poll(cx).map(|result| result.expect("only its handle cancels a task"))
    }
}
