//! Choices drawn from the seed.

use corelog::ring::{runtime, sim};
use std::ops::Range;
use std::time::Duration;

pub fn one_in(n: u64) -> bool {
    sim::random(n) == 0
}

pub fn pick<T: Copy>(items: &[T]) -> T {
    items[sim::random(items.len() as u64) as usize]
}

/// `count` of `items`, in random order.
pub fn sample<T>(mut items: Vec<T>, count: usize) -> Vec<T> {
    (0..count).map(|_| items.swap_remove(sim::random(items.len() as u64) as usize)).collect()
}

pub fn millis(range: Range<u64>) -> Duration {
    Duration::from_millis(range.start + sim::random(range.end - range.start))
}

pub async fn pause(range_ms: Range<u64>) {
    runtime::sleep(millis(range_ms)).await;
}
