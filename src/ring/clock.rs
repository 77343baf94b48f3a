//! The two clocks. Everything above `ring` is handed a [`Now`] instead of reading them.

use super::sim;
use crate::base::{Instant, Now, TimestampMs};
use std::sync::OnceLock;
use std::time::{SystemTime, UNIX_EPOCH};

/// Both clocks, read now: the monotonic one for timers, the wall clock for what goes into records.
pub fn now() -> Now {
    if let Some(world) = sim::current() {
        return Now { mono: world.now.get(), wall: world.wall() };
    }
    let wall = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_millis() as i64);
    Now { mono: mono(), wall: TimestampMs(wall) }
}

/// What the monotonic clock shows when the process begins: a century, so that it can also tell moments long before.
pub(super) const AT_START: u64 = 100 * 365 * 24 * 3_600 * 1_000_000_000;

/// The monotonic clock alone, which costs half of [`now`].
pub fn mono() -> Instant {
    static START: OnceLock<std::time::Instant> = OnceLock::new();
    if let Some(world) = sim::current() {
        return world.now.get();
    }
    let start = *START.get_or_init(std::time::Instant::now);
    Instant(AT_START + start.elapsed().as_nanos() as u64)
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
    let spent = nix::time::clock_gettime(nix::time::ClockId::CLOCK_THREAD_CPUTIME_ID);
    spent.map_or(0, |spent| std::time::Duration::from(spent).as_nanos() as u64)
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
