//! Chooses who gets series of their own where there are too many: the unhealthy, and then the busiest.
//!
//! Invariant: the counters of `(others)` never fall, and grow only by what was counted while it had no series. So rates
//! stay right when the choice changes.

use std::collections::HashMap;
use std::hash::Hash;
use std::time::Duration;

/// Past traffic counts half after this time, so that a pause costs nobody its series.
const HALF_LIFE: Duration = Duration::from_secs(600);

/// A topic or a user, with `N` counters.
pub struct Candidate<K, const N: usize> {
    pub key: K,
    /// The first two are the bytes in and out.
    pub counters: [u64; N],
    pub is_unhealthy: bool,
}

/// What earlier scrapes have seen.
pub struct Ranking<K, const N: usize> {
    known: HashMap<K, Known<N>>,
    others: [u64; N],
    uptime: Duration,
}

#[derive(Clone, Copy)]
struct Known<const N: usize> {
    counters: [u64; N],
    score: f64,
}

impl<K, const N: usize> Default for Ranking<K, N> {
    fn default() -> Self {
        Self { known: HashMap::new(), others: [0; N], uptime: Duration::ZERO }
    }
}

impl<K: Clone + Eq + Hash, const N: usize> Ranking<K, N> {
    /// Returns the indexes of `candidates` in the order of their claims, and the counters of those after the first
    /// `shown_max`. Equal claims keep their order. A scrape that lacks a core is not `is_complete`.
    pub fn rank(
        &mut self,
        candidates: &[Candidate<K, N>],
        shown_max: usize,
        uptime: Duration,
        is_complete: bool,
    ) -> (Vec<usize>, [u64; N]) {
        let elapsed = uptime.saturating_sub(std::mem::replace(&mut self.uptime, uptime));
        let decay = 0.5_f64.powf(elapsed.div_duration_f64(HALF_LIFE));
        let mut known = HashMap::with_capacity(candidates.len());
        let mut claims = Vec::from_iter(candidates.iter().enumerate().map(|(index, it)| {
            let before = self.known.remove(&it.key).unwrap_or(Known { counters: [0; N], score: 0.0 });
            let growth: [u64; N] = std::array::from_fn(|at| it.counters[at].saturating_sub(before.counters[at]));
            let score = before.score * decay + growth.iter().take(2).sum::<u64>() as f64;
            known.insert(
                it.key.clone(),
                Known { counters: std::array::from_fn(|at| before.counters[at] + growth[at]), score },
            );
            (index, it.is_unhealthy, score, growth)
        }));
        known.extend(self.known.drain().filter(|_| !is_complete));
        self.known = known;
        claims.sort_by(|a, b| b.1.cmp(&a.1).then(b.2.total_cmp(&a.2)));
        // A lost broker makes most topics unhealthy, and the busiest must not lose their series then.
        let unhealthy = claims.iter().filter(|it| it.1).count();
        if let Some(rest) = claims.get_mut(unhealthy.min(shown_max / 2)..) {
            rest.sort_by(|a, b| b.2.total_cmp(&a.2));
        }
        for (.., growth) in claims.iter().skip(shown_max) {
            self.others.iter_mut().zip(growth).for_each(|(sum, more)| *sum += more);
        }
        (claims.into_iter().map(|it| it.0).collect(), self.others)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_and_a_fault_get_series_and_the_others_never_fall() {
        let mut ranking = Ranking::default();
        let mut scrape = |second, bytes: [u64; 4], unhealthy: &[usize]| {
            let candidates = [0, 1, 2, 3].map(|key| Candidate {
                key,
                counters: [bytes[key]],
                is_unhealthy: unhealthy.contains(&key),
            });
            let (order, [others]) = ranking.rank(&candidates, 2, Duration::from_secs(second), true);
            ([order[0], order[1]], others)
        };
        assert_eq!(scrape(0, [90, 80, 7, 0], &[]), ([0, 1], 7));
        assert_eq!(scrape(1, [90, 81, 1000, 0], &[]), ([2, 0], 8));
        assert_eq!(scrape(2, [90, 81, 1000, 0], &[1, 3]), ([1, 2], 8));
        assert_eq!(scrape(86_400, [90, 81, 1000, 1], &[]), ([3, 2], 8));
    }
}
