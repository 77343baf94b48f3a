//! Tasks and cores. As in glommio, a core runs its tasks in the order in which they were woken. Cores take their turns
//! after random delays, and time jumps from one event to the next.

use super::cpu::{CoreCounts, CpuClock};
use super::machine::Process;
use super::{Socket, world};
use crate::runtime::packing::Load;
use corelog_base::{Instant, local};
use futures_lite::future::BoxedLocal;
use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

/// From a wake to the core's next turn.
const TURN_LATENCY: Duration = Duration::from_micros(100);
/// Turns are far more frequent than packets and disk operations, so only one in so many can have a hiccup.
const TURNS_PER_HICCUP: u64 = 16;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Event {
    Turn(usize),
    Arrival(usize),
}

#[derive(Default)]
pub(super) struct Executor {
    events: BinaryHeap<Reverse<(Instant, Event)>>,
    cores: Vec<Core>,
    tasks: Vec<Slot>,
    /// The task being polled.
    current: usize,
}

struct Core {
    process: Process,
    runnable: VecDeque<usize>,
    has_turn: bool,
    /// The cores that were started together with it.
    siblings: Range<usize>,
    /// Its last turn left no task runnable.
    is_drained: bool,
    /// It gets no turn before this time.
    held_until: Instant,
    cpu: CpuClock,
    load: Load,
    wake_ups: u64,
    messages: u64,
}

impl Core {
    fn new(process: Process) -> Self {
        let (runnable, has_turn, siblings, is_drained, cpu, load, wake_ups, messages) = Default::default();
        Self {
            process,
            held_until: Instant::default(),
            runnable,
            has_turn,
            siblings,
            is_drained,
            cpu,
            load,
            wake_ups,
            messages,
        }
    }

    fn charge(&mut self, cost: Duration) {
        self.cpu.charge(cost, world().cpu_costs.get().backlog_max, world().now.get());
    }

    fn cpu_time(&self) -> Duration {
        self.cpu.used(world().now.get())
    }

    /// When a turn that is due now can begin, if the core has to finish earlier work first.
    fn postpone_turn(&mut self) -> Option<Instant> {
        if self.held_until > world().now.get() {
            return Some(self.held_until);
        }
        let is_delayed = world().cpu_costs.get().delays_turns && !self.siblings.is_empty();
        (is_delayed && self.cpu.is_busy(world().now.get())).then(|| {
            self.is_drained = false;
            self.cpu.busy_until
        })
    }

    fn begin_turn(&mut self) {
        self.has_turn = false;
        if self.is_drained && !self.cpu.is_busy(world().now.get()) {
            self.wake_ups += 1;
            self.charge(world().cpu_costs.get().wake_up);
        }
    }

    fn end_turn(&mut self, polls: usize) {
        self.is_drained = !self.has_turn;
        self.charge(world().cpu_costs.get().poll * polls as u32);
        self.load.note(self.cpu_time().as_nanos() as u64, world().now.get());
    }
}

struct Slot {
    /// `None` while it is polled, and after its end.
    future: Option<(BoxedLocal<()>, Waker)>,
    core: usize,
    background: bool,
    queued: bool,
    cancelled: bool,
}

impl Executor {
    pub(super) fn schedule(&mut self, at: Instant, event: Event) {
        self.events.push(Reverse((at, event)));
    }

    pub(super) fn current_process(&self) -> Process {
        self.cores[self.tasks[self.current].core].process
    }

    /// Those of each core of `process`, without its other threads.
    pub(super) fn core_counts(&self, process: Process) -> Vec<CoreCounts> {
        let cores = self.cores.iter().filter(|core| core.process == process && !core.siblings.is_empty());
        cores.map(|it| CoreCounts { cpu_time: it.cpu_time(), wake_ups: it.wake_ups, messages: it.messages }).collect()
    }

    pub(super) fn hold_core(&mut self, process: Process, index: usize, until: Instant) {
        let first = self.cores.iter().find(|core| core.process == process && !core.siblings.is_empty());
        let Some(shards) = first.map(|core| core.siblings.clone()) else { return };
        let core = &mut self.cores[shards.start + index % shards.len()];
        core.held_until = core.held_until.max(until);
    }

    fn current_core(&mut self) -> &mut Core {
        &mut self.cores[self.tasks[self.current].core]
    }

    fn wake(&mut self, task: usize) {
        let slot = &mut self.tasks[task];
        if std::mem::replace(&mut slot.queued, true) {
            return;
        }
        let (index, core) = (slot.core, &mut self.cores[slot.core]);
        core.runnable.push_back(task);
        if !std::mem::replace(&mut core.has_turn, true) {
            let delay = match super::random(TURNS_PER_HICCUP) {
                _ if world().cpu_costs.get().delays_turns => Duration::ZERO,
                0 => world().latency(TURN_LATENCY),
                _ => super::random_duration(TURN_LATENCY),
            };
            self.schedule(world().now.get().plus(delay), Event::Turn(index));
        }
    }
}

struct TaskWaker(usize);

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        wake(self.0);
    }
}

fn wake(task: usize) {
    world().executor.borrow_mut().wake(task);
}

/// Advances the clock to the next timer or event, and handles it.
pub(super) fn step() {
    let world = world();
    let next_event = world.executor.borrow().events.peek().map(|Reverse((at, _))| *at);
    let next_timer = world.timers.borrow().earliest();
    let now = next_event.into_iter().chain(next_timer).min().expect("deadlock: no timer and no runnable task");
    world.now.set(now);
    let due = world.timers.borrow_mut().pop_due(now);
    if let Some(waker) = due {
        return waker.wake();
    }
    let Some(Reverse((_, event))) = world.executor.borrow_mut().events.pop() else { return };
    match event {
        Event::Turn(core) => turn(core),
        Event::Arrival(socket) => Socket::wake_receiver(socket),
    }
}

/// Polls the tasks that are runnable now. Those they wake run in the next turn.
fn turn(core: usize) {
    let executor = &world().executor;
    let process = executor.borrow().cores[core].process;
    if let Some(thaw) = process.frozen_until() {
        return executor.borrow_mut().schedule(thaw.plus(super::random_duration(TURN_LATENCY)), Event::Turn(core));
    }
    let postponed = executor.borrow_mut().cores[core].postpone_turn();
    if let Some(at) = postponed {
        return executor.borrow_mut().schedule(at, Event::Turn(core));
    }
    executor.borrow_mut().cores[core].begin_turn();
    let runnable = executor.borrow().cores[core].runnable.len();
    for _ in (0..runnable).take_while(|_| process.is_alive()) {
        let Some(task) = executor.borrow_mut().cores[core].runnable.pop_front() else { return };
        poll(task);
    }
    executor.borrow_mut().cores[core].end_turn(runnable);
}

/// Charges the calling core for a write to a file.
pub(super) fn charge_write() {
    world().executor.borrow_mut().current_core().charge(world().cpu_costs.get().write);
}

/// Counts a mailbox message of the calling core, if it is simulated.
#[inline]
pub fn count_message() {
    if let Some(world) = super::current() {
        world.executor.borrow_mut().current_core().messages += 1;
    }
}

/// The CPU time of the calling core: see [`super::set_cpu_costs`].
pub fn cpu_nanos() -> u64 {
    world().executor.borrow_mut().current_core().cpu_time().as_nanos() as u64
}

/// See [`crate::runtime::load_of`].
pub fn load_of(index: usize) -> Option<f64> {
    let executor = world().executor.borrow();
    let core = executor.cores[executor.tasks[executor.current].core].siblings.clone().nth(index)?;
    Some(executor.cores.get(core)?.load.at(world().now.get()))
}

fn poll(task: usize) {
    let mut executor = world().executor.borrow_mut();
    let slot = &mut executor.tasks[task];
    let Some((mut future, waker)) = slot.future.take() else { return };
    slot.queued = false;
    let cancelled = slot.cancelled;
    let outer = std::mem::replace(&mut executor.current, task);
    drop(executor);
    world().record(task as u64);
    if !cancelled && future.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
        world().executor.borrow_mut().tasks[task].future = Some((future, waker));
    } else {
        // While the task is still the current one: destructors close its sockets and start tasks.
        drop(future);
    }
    world().executor.borrow_mut().current = outer;
}

fn insert(core: usize, background: bool, future: BoxedLocal<()>) -> usize {
    let tasks = &mut world().executor.borrow_mut().tasks;
    let id = tasks.len();
    let future = Some((future, Arc::new(TaskWaker(id)).into()));
    tasks.push(Slot { future, core, background, queued: false, cancelled: false });
    id
}

/// Runs `future` on a new thread of `process`.
pub(super) fn spawn_thread(process: Process, future: impl Future<Output = ()> + 'static) {
    let mut executor = world().executor.borrow_mut();
    let core = executor.cores.len();
    executor.cores.push(Core::new(process));
    drop(executor);
    wake(insert(core, false, Box::pin(future)));
}

/// Runs `future` on a new core of the calling process, the one with `index` among `count` that start in a row.
pub fn spawn_core<T: 'static>(
    (index, count): (usize, usize),
    future: impl Future<Output = T> + 'static,
) -> local::Receiver<T> {
    let (sender, result) = local::oneshot();
    let process = Process::current();
    let ended = process.add_core();
    spawn_thread(process, async move {
        sender.send(future.await);
        ended.send(());
    });
    let cores = &mut world().executor.borrow_mut().cores;
    let first = cores.len() - 1 - index;
    cores[first + index].siblings = first..first + count;
    result
}

/// Runs a job of the blocking pool, all at once, after the time that the disk takes.
pub fn spawn_blocking(job: Box<dyn FnOnce() + Send>) {
    spawn_thread(Process::current(), async move {
        super::disk::wait().await;
        world().job_stalled_until.take();
        job();
    });
}

/// Starts a task on the calling core. As in glommio it is polled at once, unless a background task starts it.
pub fn spawn<T: 'static>(future: BoxedLocal<T>) -> Task<T> {
    spawn_task(future, false)
}

/// Starts a background task on the calling core.
pub fn spawn_background<T: 'static>(future: BoxedLocal<T>) -> Task<T> {
    spawn_task(future, true)
}

fn spawn_task<T: 'static>(future: BoxedLocal<T>, background: bool) -> Task<T> {
    let executor = world().executor.borrow();
    let Slot { core, background: from_background, .. } = executor.tasks[executor.current];
    drop(executor);
    let (sender, result) = local::oneshot();
    let id = insert(core, background, Box::pin(async move { sender.send(future.await) }));
    if background || from_background {
        wake(id);
    } else {
        poll(id);
    }
    Task { result, cancel: CancelOnDrop(id) }
}

/// See [`crate::runtime::Task`].
pub struct Task<T> {
    result: local::Receiver<T>,
    cancel: CancelOnDrop,
}

struct CancelOnDrop(usize);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        world().executor.borrow_mut().tasks[self.0].cancelled = true;
        wake(self.0);
    }
}

impl<T> Task<T> {
    pub fn detach(self) {
        std::mem::forget(self.cancel);
    }

    pub async fn cancel(self) -> Option<T> {
        drop(self.cancel);
        self.result.await.ok()
    }

    pub fn poll(&mut self, cx: &mut Context<'_>) -> Poll<T> {
        Pin::new(&mut self.result).poll(cx).map(|result| result.expect("only its handle cancels a task"))
    }
}
