//! The two clocks. Everything above `ring` is handed a [`Now`] instead of reading them.

use super::sim;
use corelog_base::{Instant, Now, TimestampMs};
use std::cell::Cell;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

thread_local! {
    static TURN_BEGAN: Cell<Option<Instant>> = const { Cell::new(None) };
    static IO_COMPLETED: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Both clocks, read now: the monotonic one for timers, the wall clock for what goes into records.
#[inline]
pub fn now() -> Now {
    if let Some(world) = sim::current() {
        return Now { mono: world.now.get(), wall: world.wall() };
    }
    let wall = (nanoseconds(libc::CLOCK_REALTIME) / 1_000_000) as i64;
    Now { mono: mono(), wall: TimestampMs(wall) }
}

/// What the monotonic clock shows when the process begins: a century, so that it can also tell moments long before.
pub(super) const AT_START: u64 = 100 * 365 * 24 * 3_600 * 1_000_000_000;

/// The monotonic clock alone, which costs half of [`now`].
#[inline]
pub fn mono() -> Instant {
    static START: OnceLock<u64> = OnceLock::new();
    if let Some(world) = sim::current() {
        return world.now.get();
    }
    let now = nanoseconds(libc::CLOCK_MONOTONIC);
    Instant(AT_START + now - *START.get_or_init(|| now))
}

/// When this core last polled for I/O and messages. A task that was woken then has waited for the core since.
/// On a core this reads no clock.
#[inline]
pub fn turn_began() -> Instant {
    TURN_BEGAN.get().filter(|_| sim::current().is_none()).unwrap_or_else(mono)
}

/// When this core last saw an I/O operation complete, for a task that has just awaited one. On a core this reads no clock.
#[inline]
pub fn io_completed() -> Instant {
    IO_COMPLETED.get().filter(|_| sim::current().is_none()).unwrap_or_else(mono)
}

/// The core has polled for I/O and messages.
pub(crate) fn note_turn(now: Instant) {
    TURN_BEGAN.set(Some(now));
    note_io(now);
}

/// An I/O operation has completed within a turn.
pub(crate) fn note_io(now: Instant) {
    IO_COMPLETED.set(Some(now));
}

/// Zero if the clock cannot be read or is negative. `std::time` costs as much again in conversions.
#[inline]
pub(crate) fn nanoseconds(clock: libc::clockid_t) -> u64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: writes only to `time`.
    unsafe { libc::clock_gettime(clock, &raw mut time) };
    u64::try_from(time.tv_sec).map_or(0, |seconds| seconds * 1_000_000_000 + time.tv_nsec as u64)
}

/// How far the local time zone is ahead of UTC at that time. Reads the zone's file.
pub fn utc_offset_ms(at: TimestampMs) -> i64 {
    let mut local = std::mem::MaybeUninit::uninit();
    // SAFETY: localtime_r returns null, or `local` after filling it.
    let local = unsafe { libc::localtime_r(&at.0.div_euclid(1000), local.as_mut_ptr()).as_ref() };
    local.map_or(0, |local| local.tm_gmtoff * 1000)
}

/// Nanoseconds that the calling thread has used a CPU for. Zero where the kernel does not tell.
pub(crate) fn cpu_of_this_thread() -> u64 {
    nanoseconds(libc::CLOCK_THREAD_CPUTIME_ID)
}

/// How long the calling thread has been runnable without a CPU. `None` if the kernel does not tell.
pub(crate) fn cpu_wait_of_this_thread() -> Option<std::time::Duration> {
    let schedstat = std::fs::read_to_string("/proc/thread-self/schedstat").ok()?;
    Some(std::time::Duration::from_nanos(schedstat.split(' ').nth(1)?.parse().ok()?))
}

/// A time of the monotonic clock that one thread writes and others read.
#[derive(Debug, Default)]
pub struct SharedInstant(AtomicU64);

impl SharedInstant {
    /// The time that was set last; long ago if none was.
    pub fn get(&self) -> Instant {
        Instant(self.0.load(Relaxed))
    }

    /// Replaces the time.
    pub fn set(&self, at: Instant) {
        self.0.store(at.0, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_monotonic_clock_never_runs_back_and_can_tell_moments_before_the_start() {
        let first = mono();
        assert!(now().recorded_at(TimestampMs(1)).mono.0 > 0, "1970 is a moment of its own");
        assert!(mono() >= first);
    }

    #[test]
    fn the_wall_clock_says_a_year_after_2020() {
        assert!(now().wall.0 > 1_577_836_800_000);
    }
}
