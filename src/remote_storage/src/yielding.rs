//! Lets a core that waits for the CPU of one of the store's threads have it soon.
//!
//! A low priority is not enough: Linux may leave the running thread on the CPU until its next tick, milliseconds later.
//! `SCHED_IDLE` would not, but then uploads and remote reads stop on a busy machine.

use corelog_base::Instant;
use corelog_ring::clock;
use std::cell::Cell;
use std::time::Duration;

/// So many bytes are hashed or copied in about the time of a step.
const STEP_BYTES: usize = 64 << 10;
const STEP: Duration = Duration::from_micros(50);

thread_local! {
    /// When the next step ends. `None` on the threads of others.
    static DUE: Cell<Option<Instant>> = const { Cell::new(None) };
}

pub(crate) fn enable_on_this_thread() {
    DUE.set(Some(clock::mono()));
}

/// To be called between short pieces of work.
pub(crate) fn yield_if_due() {
    let Some(due) = DUE.get() else { return };
    let now = clock::mono();
    if now >= due {
        std::thread::yield_now();
        DUE.set(Some(next_due(now, clock::mono())));
    }
}

/// Where CPUs are scarce every yield is long, so they get rarer: they take at most a third of the time.
fn next_due(yielded_at: Instant, resumed_at: Instant) -> Instant {
    resumed_at.plus((resumed_at.since(yielded_at) * 2).max(STEP))
}

/// `bytes` in pieces of a step each.
pub(crate) fn in_steps(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    bytes.chunks(STEP_BYTES).inspect(|_| yield_if_due())
}

/// CRC-32C, in steps.
pub(crate) fn checksum(bytes: &[u8]) -> u32 {
    in_steps(bytes).fold(0, crc32c::crc32c_append)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_that_had_to_wait_long_works_twice_as_long() {
        let at = |micros: u64| Instant(micros * 1000);
        assert_eq!([next_due(at(10), at(11)), next_due(at(0), at(9000))], [at(61), at(27_000)]);
    }
}
