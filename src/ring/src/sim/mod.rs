//! The simulated body of `ring`: machines with cores, disks and sockets, all in one thread of virtual time.
//!
//! A thread is simulated while it is inside [`run`]. Everything that varies (the order of cores, latencies, random bytes,
//! what a power cut leaves) is drawn from one seed. `tests/simulation` runs whole clusters on it.
//!
//! Not simulated: TLS, name lookups (use IP addresses), port 0, the audit log, disks that fail with EIO.
//!
//! A killed process runs no destructors, so its memory is leaked: give each large simulation a process of its own.

mod cpu;
mod disk;
mod executor;
mod machine;
mod mount;
mod network;
#[cfg(test)]
mod tests;

pub use cpu::{CoreCounts, CpuCosts};
pub(super) use disk::{Disk, File, disk};
pub(super) use executor::{
    Task, count_message, cpu_nanos, load_of, spawn, spawn_background, spawn_blocking, spawn_core,
};
pub(super) use machine::stop_signal;
pub use machine::{Crash, Machine, cores_ended};
pub(super) use mount::finish_blocking;
pub(super) use network::{Listener, Socket};

use crate::runtime::timer::Timers;
use corelog_base::{Instant, TimestampMs};
use std::cell::{Cell, RefCell};
use std::net::Ipv4Addr;
use std::time::Duration;

/// The CPUs of every machine.
pub(super) const CPUS: &[usize] = &[0, 1, 2, 3];
/// The memory of every machine.
pub(super) const MEMORY_BYTES: u64 = 8 << 30;
/// The limit on open files of every process.
pub(super) const OPEN_FILES_MAX: u64 = 1 << 20;
/// The monotonic clock at the start.
const START: Instant = Instant(super::clock::AT_START);
/// The wall clock at the start: 2030-01-01.
const START_WALL_MS: i64 = 1_893_456_000_000;

thread_local! {
    // No destructor and no lazy start: the real body pays one load and one branch.
    static WORLD: Cell<Option<&'static World>> = const { Cell::new(None) };
}

/// The state of one simulation.
#[derive(Default)]
pub(super) struct World {
    pub(super) now: Cell<Instant>,
    pub(super) timers: RefCell<Timers>,
    /// The sum of the steps of the wall clock.
    wall_ahead: Cell<Duration>,
    random: Cell<u64>,
    trace: Cell<u64>,
    hiccups: Cell<Hiccups>,
    cpu_costs: Cell<CpuCosts>,
    /// The latest end of a stall among the mounts that the current blocking job has used.
    job_stalled_until: Cell<Instant>,
    executor: RefCell<executor::Executor>,
    machines: RefCell<machine::Machines>,
    network: RefCell<network::Network>,
    disks: RefCell<Vec<disk::FileSystem>>,
}

impl World {
    pub(super) fn wall(&self) -> TimestampMs {
        TimestampMs(START_WALL_MS + (self.now.get().since(START) + self.wall_ahead.get()).as_millis() as i64)
    }

    fn record(&self, event: u64) {
        self.trace.set(mix(self.trace.get() ^ event).wrapping_add(self.now.get().0));
    }

    /// How long an operation takes that usually needs up to `usual`.
    fn latency(&self, usual: Duration) -> Duration {
        random_duration(usual) + self.hiccup().unwrap_or_default()
    }

    fn hiccup(&self) -> Option<Duration> {
        let Hiccups { one_in, longest } = self.hiccups.get();
        // Short ones are the more frequent.
        (one_in > 0 && random(one_in) == 0).then(|| random_duration(longest / (1 << random(8))))
    }
}

/// Unusual delays of single operations: a packet is lost and sent again, a core is preempted, a disk is busy.
#[derive(Clone, Copy, Debug, Default)]
pub struct Hiccups {
    /// One in so many operations is delayed; zero for none.
    pub one_in: u64,
    /// The longest delay.
    pub longest: Duration,
}

/// The calling thread's simulation, if it runs one.
#[inline]
pub(super) fn current() -> Option<&'static World> {
    WORLD.get()
}

/// Whether the calling thread runs a simulation.
#[inline]
pub(super) fn is_active() -> bool {
    current().is_some()
}

fn world() -> &'static World {
    current().expect("simulated objects are used inside sim::run only")
}

/// Runs `main` on a machine with the address 127.0.0.1, until it ends.
///
/// # Panics
/// When every task waits for something that cannot happen.
pub fn run<T: 'static>(seed: u64, main: impl Future<Output = T> + 'static) -> T {
    let world = World { now: Cell::new(START), random: Cell::new(mix(seed)), ..World::default() };
    WORLD.set(Some(Box::leak(Box::new(world))));
    let (sender, result) = corelog_base::local::oneshot();
    Machine::new(Ipv4Addr::LOCALHOST).start(async move { sender.send(main.await) });
    loop {
        executor::step();
        if let Some(result) = result.try_take() {
            WORLD.set(None);
            return result;
        }
    }
}

/// A hash of every poll, packet and disk write so far, with their times. Equal hashes prove an exact replay.
pub fn trace_hash() -> u64 {
    world().trace.get()
}

/// Virtual time since the start.
pub fn elapsed() -> Duration {
    world().now.get().since(START)
}

/// Steps the wall clock of all machines forward. Records and files age, and no timer fires.
pub fn advance_wall_clock(step: Duration) {
    world().wall_ahead.update(|ahead| ahead + step);
}

/// Sets the hiccups of all machines from now on.
pub fn set_hiccups(hiccups: Hiccups) {
    world().hiccups.set(hiccups);
}

/// Sets the CPU time that cores count from now on.
pub fn set_cpu_costs(costs: CpuCosts) {
    world().cpu_costs.set(costs);
}

/// The seed's next number below `bound`.
pub fn random(bound: u64) -> u64 {
    let state = &world().random;
    state.set(state.get().wrapping_add(0x9e37_79b9_7f4a_7c15));
    ((u128::from(mix(state.get())) * u128::from(bound)) >> 64) as u64
}

/// The seed's next duration below `bound`.
pub fn random_duration(bound: Duration) -> Duration {
    Duration::from_nanos(random(bound.as_nanos() as u64))
}

/// The output function of SplitMix64.
fn mix(value: u64) -> u64 {
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}
