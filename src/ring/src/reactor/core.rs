//! One core's driver and what belongs to it. Lives in a thread-local; nothing of it leaves its thread.

use super::buffers::ReceiveBuffers;
use super::op::Slots;
use super::{Outcome, Request};
use crate::cross_core::doorbell::Doorbell;
use crate::memory::buffer_pool::BufferPool;
use crate::net::{Budget, Receive};
use crate::runtime::RingConfig;
use crate::runtime::activity::Activity;
use crate::runtime::packing::Place;
use crate::runtime::timer::Timers;
use crate::runtime::turns::Turns;
use crate::stats::CoreStats;
use crate::{Backend, epoll, uring};
use corelog_base::Instant;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How long the end of a core waits for operations in flight.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);
/// Idle large buffers are given back to the system after this time.
const IDLE_BUFFERS_KEPT_FOR: Duration = Duration::from_secs(5);

thread_local! {
    static CORE: RefCell<Option<Rc<Core>>> = const { RefCell::new(None) };
}

#[allow(clippy::large_enum_variant, reason = "there is one per core")]
enum Driver {
    IoUring(uring::Driver),
    Epoll(epoll::Driver),
}

/// One core's driver, operations in flight, timers and bell.
pub(crate) struct Core {
    /// Dropped before the memory that the kernel knows of.
    driver: Driver,
    pub(super) slots: RefCell<Slots>,
    pub(crate) timers: RefCell<Timers>,
    pub(crate) doorbell: Arc<Doorbell>,
    /// Cores for which this one has something; if they are parked they are woken with the next turn.
    to_ring: RefCell<Vec<Arc<Doorbell>>>,
    pub(crate) config: RingConfig,
    pub(crate) buffers: ReceiveBuffers,
    pub(crate) buffer_pool: Arc<BufferPool>,
    /// Receives that found no buffer, the longest waiting first.
    pub(crate) starved: RefCell<VecDeque<Rc<Receive>>>,
    pub(crate) budget: Arc<Budget>,
    /// The core's work is over.
    pub(crate) stopping: Cell<bool>,
    pub(crate) activity: Activity,
    /// How long the turns took.
    pub(crate) turns: Turns,
    /// When idle large buffers go back to the system, unless they are used before (told by the count).
    release_at: Cell<Option<(Instant, u64)>>,
    /// See [`Self::run_on_worker`].
    pub(super) no_workers_until: Cell<Option<Instant>>,
    /// Outcomes delivered since the core last slept.
    delivered: Cell<u64>,
    /// Where the thread runs, if there are several cores.
    place: Option<Place>,
}

impl Core {
    /// Makes the calling thread a core.
    pub(crate) fn install(backend: Backend, config: RingConfig, place: Option<Place>) -> io::Result<Rc<Self>> {
        let doorbell = Arc::new(Doorbell::new()?);
        let (buffer_ring, driver) = match backend {
            Backend::IoUring => {
                let driver = uring::Driver::new(config.ring_entries)?;
                (Some(driver.buffer_ring(config.receive_buffers)?), Driver::IoUring(driver))
            }
            Backend::Epoll => (None, Driver::Epoll(epoll::Driver::new(&doorbell)?)),
        };
        let buffers =
            ReceiveBuffers::new(buffer_ring, config.receive_buffers, config.receive_buffer_bytes, doorbell.clone())?;
        let core = Rc::new(Self {
            driver,
            slots: RefCell::default(),
            timers: RefCell::default(),
            doorbell,
            to_ring: RefCell::default(),
            config,
            buffers,
            buffer_pool: BufferPool::new(config.idle_buffer_bytes_max),
            starved: RefCell::default(),
            budget: Budget::new(config.large_frames_budget_bytes),
            stopping: Cell::new(false),
            activity: Activity::default(),
            turns: Turns::default(),
            release_at: Cell::new(None),
            no_workers_until: Cell::new(None),
            delivered: Cell::new(0),
            place,
        });
        CORE.set(Some(core.clone()));
        Ok(core)
    }

    /// Forgets the calling thread's core.
    pub(crate) fn uninstall() {
        drop(CORE.take());
    }

    /// Runs `f` with the calling thread's core.
    ///
    /// # Panics
    /// Outside a core's runtime: a mistake of the caller, not of an input.
    pub(crate) fn with<R>(f: impl FnOnce(&Rc<Self>) -> R) -> R {
        Self::try_with(f).expect("ring's futures run on a core's runtime only (run_cores, block_on_test)")
    }

    /// Runs `f` with the calling thread's core, if it has one.
    pub(crate) fn try_with<R>(f: impl FnOnce(&Rc<Self>) -> R) -> Option<R> {
        CORE.try_with(|cell| cell.borrow().as_ref().map(f)).ok().flatten()
    }

    /// Queues the operation of slot `id`; it begins with the next turn.
    pub(super) fn submit(&self, id: u64, request: Request) {
        match &self.driver {
            Driver::IoUring(driver) => driver.submit(id, request),
            Driver::Epoll(driver) => driver.submit(id, request),
        }
    }

    /// What there is to tell of it now.
    pub(crate) fn stats(&self) -> CoreStats {
        let buffer_bytes = self.config.receive_buffer_bytes as usize;
        CoreStats {
            in_flight: self.slots.borrow().in_flight(),
            receives_starved: self.starved.borrow().len(),
            receive_buffer_bytes_used: self.buffers.lent() * buffer_bytes,
            receive_buffer_bytes_max: usize::from(self.config.receive_buffers) * buffer_bytes,
            large_frame_bytes_used: self.budget.used(),
            large_frame_bytes_max: self.config.large_frames_budget_bytes,
            turns: self.turns.times.snapshot(),
            stalls: self.turns.stalls(),
            cpu: self.place.as_ref().map(Place::cpu),
        }
    }

    /// The load of one of the cores beside this one, or of this one.
    pub(crate) fn load_of(&self, index: usize) -> Option<f64> {
        self.place.as_ref()?.load_of(index, crate::clock::mono())
    }

    /// Wakes another core with the next turn of this one, if it is parked then.
    pub(crate) fn ring_later(&self, bell: Arc<Doorbell>) {
        if self.stopping.get() {
            return bell.end_park();
        }
        let mut to_ring = self.to_ring.borrow_mut();
        if !to_ring.iter().any(|other| Arc::ptr_eq(other, &bell)) {
            to_ring.push(bell);
        }
    }

    /// Wakes the cores for which there is something.
    pub(crate) fn ring_others(&self) {
        for bell in self.to_ring.borrow_mut().drain(..) {
            bell.end_park();
        }
    }

    pub(crate) fn backend(&self) -> Backend {
        match self.driver {
            Driver::IoUring(_) => Backend::IoUring,
            Driver::Epoll(_) => Backend::Epoll,
        }
    }

    /// Cancels the operation in slot `id`. Its last outcome is still delivered.
    pub(super) fn cancel(&self, id: u64) {
        match &self.driver {
            Driver::IoUring(driver) => driver.cancel(id),
            Driver::Epoll(driver) => driver.cancel(id),
        }
    }

    /// Starts queued operations, delivers outcomes and fires timers. Returns the number of events.
    pub(crate) fn turn(&self) -> usize {
        self.ring_others();
        let mut found = or_abort(match &self.driver {
            Driver::IoUring(driver) => driver.turn(self),
            Driver::Epoll(driver) => driver.turn(self),
        });
        self.buffers.collect();
        self.rearm_starved();
        let now = crate::clock::mono();
        crate::clock::note_turn(now);
        self.turns.ended(now, &self.activity);
        if let Some(place) = &self.place {
            place.turn(now);
        }
        found += self.fire_timers(now);
        found + self.doorbell.answer()
    }

    /// Hands an outcome to its slot. No borrow is held while tasks are woken or states called.
    pub(crate) fn deliver(&self, id: u64, outcome: Outcome) {
        self.delivered.set(self.delivered.get() + 1);
        let call = self.slots.borrow_mut().complete(id, outcome);
        call.run(self, outcome);
    }

    /// Whether the core has had only a few events since it last slept.
    pub(crate) fn has_just_woken(&self) -> bool {
        self.delivered.get() <= 4
    }

    /// As many as there are buffers, the longest waiting first.
    fn rearm_starved(&self) {
        if self.starved.borrow().is_empty() {
            return;
        }
        for _ in 0..self.buffers.free() {
            let next = self.starved.borrow_mut().pop_front();
            let Some(receive) = next else { break };
            receive.buffers_are_back(self);
        }
        self.buffers.set_wanted(!self.starved.borrow().is_empty());
    }

    fn fire_timers(&self, now: Instant) -> usize {
        let mut fired = 0;
        loop {
            let due = self.timers.borrow_mut().pop_due(now);
            let Some(waker) = due else { return fired };
            waker.wake();
            fired += 1;
        }
    }

    /// Sleeps until an event, another core's bell or the earliest timer. Called when nothing is runnable.
    pub(crate) fn sleep(&self) {
        self.ring_others();
        self.release_unused_buffers();
        self.park(self.wakes_at());
    }

    /// Announces the sleep first and then checks the bell once more, so that no ring is missed.
    fn park(&self, until: Option<Instant>) {
        let left = until.map(|at| at.since(crate::clock::mono()));
        if left == Some(Duration::ZERO) || !self.doorbell.prepare_to_park() {
            return;
        }
        self.turns.pause();
        self.delivered.set(0);
        or_abort(match &self.driver {
            Driver::IoUring(driver) => driver.wait(&self.doorbell, left),
            Driver::Epoll(driver) => driver.wait(until),
        });
        self.doorbell.awake();
    }

    /// When the core has to wake up by itself.
    fn wakes_at(&self) -> Option<Instant> {
        let release = self.release_at.get().map(|(at, _)| at);
        let timer = self.timers.borrow().earliest();
        timer.into_iter().chain(release).min()
    }

    /// Before sleeping: large buffers unused since the last look, long enough ago, are given back.
    fn release_unused_buffers(&self) {
        let Some(uses) = self.buffer_pool.uses() else { return self.release_at.set(None) };
        let now = crate::clock::mono();
        let next = match self.release_at.get() {
            Some((at, before)) if before == uses && now < at => Some((at, before)),
            Some((_, before)) if before == uses => {
                self.buffer_pool.release();
                None
            }
            _ => Some((now.plus(IDLE_BUFFERS_KEPT_FOR), uses)),
        };
        self.release_at.set(next);
    }

    /// Ends all operations in flight, before their memory is freed.
    pub(crate) fn shut_down(&self) {
        self.stopping.set(true);
        self.ring_others();
        // They would be submitted again.
        drop(self.starved.take());
        match &self.driver {
            Driver::IoUring(driver) => driver.cancel_all(),
            Driver::Epoll(driver) => driver.cancel_all(),
        }
        let deadline = crate::clock::mono().plus(SHUTDOWN_TIMEOUT);
        while self.slots.borrow().in_flight() > 0 {
            if crate::clock::mono() >= deadline {
                // A device hangs, and may still write to the memory.
                self.slots.borrow_mut().leak();
                return self.buffers.leak();
            }
            if self.turn() == 0 {
                self.park(Some(deadline));
            }
        }
    }
}

impl Drop for Core {
    fn drop(&mut self) {
        // After a panic there was no shutdown, and a thread may still use the memory of a file call.
        if !self.stopping.get() {
            self.slots.get_mut().leak();
        }
    }
}

fn or_abort<T>(outcome: io::Result<T>) -> T {
    outcome.unwrap_or_else(|error| {
        // The ring or the epoll instance itself is broken: nothing on this core can go on.
        tracing::error!(%error, "cannot wait for I/O events; aborting the process");
        crate::process::output::flush();
        std::process::abort();
    })
}
