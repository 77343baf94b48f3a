//! When a JVM's JIT compiler has settled. Until then it makes corelog look better than it is.

use std::io;
use std::time::Instant;

/// Kafka needs up to six minutes on two CPUs.
pub const SECONDS_MAX: u64 = 600;
/// Of one core.
pub const SETTLED_LOAD: f64 = 0.03;
/// The compiler works in bursts, so one quiet run proves little.
const SETTLED_RUNS: u32 = 2;

/// Repeats `run`, which returns the compilers' share of a core. `was_quiet` counts a run that has just ended.
pub fn until_settled(seconds_max: u64, was_quiet: bool, mut run: impl FnMut() -> io::Result<f64>) -> io::Result<()> {
    let (began, mut settled) = (Instant::now(), u32::from(was_quiet));
    while settled < SETTLED_RUNS {
        if began.elapsed().as_secs() >= seconds_max {
            eprintln!("the JIT compiler has not settled within {seconds_max} s, so the results favour corelog");
            break;
        }
        settled = if run()? <= SETTLED_LOAD { settled + 1 } else { 0 };
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_warm_up_ends_after_two_quiet_runs_in_a_row_or_at_its_limit() {
        let mut loads = [0.5, 0.01, 0.2, 0.02, 0.01, 0.9].into_iter();
        until_settled(SECONDS_MAX, false, || Ok(loads.next().unwrap())).unwrap();
        until_settled(0, false, || Ok(loads.next().unwrap())).unwrap();
        assert_eq!(loads.next(), Some(0.9));
    }
}
