//! Rates and percentiles of the recent past, which JMX has where corelog has counters and histograms.
//!
//! They are differences to an earlier scrape, so a node that is not scraped spends nothing on them.

use super::mbean::MBean;
use super::ranking::{Candidate, Ranking};
use crate::admin::text::{Family, Text};
use corelog_base::Uuid;
use corelog_base::histogram::Distribution;
use std::collections::{HashMap, VecDeque};
use std::fmt::Display;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// A value is compared with the newest sample that is at least this old. It is Kafka's `metrics.sample.window.ms`.
const WINDOW: Duration = Duration::from_secs(30);
/// Samples are at least so far apart, which bounds their number however often the node is scraped.
const SPACING: Duration = Duration::from_secs(5);
/// The percentiles of Kafka's histograms, as the JMX exporter labels them.
const QUANTILES: [(&str, f64); 6] =
    [("0.50", 0.5), ("0.75", 0.75), ("0.95", 0.95), ("0.98", 0.98), ("0.99", 0.99), ("0.999", 0.999)];

/// How many counters a topic has.
pub const TOPIC_COUNTERS: usize = 7;

/// What earlier scrapes saw. Only the threads that write scrapes take its lock.
#[derive(Clone, Default)]
pub struct History(Arc<Mutex<AllSeries>>);

#[derive(Default)]
struct AllSeries {
    counters: HashMap<String, Series<f64>>,
    histograms: HashMap<String, Series<Distribution>>,
    topics: Ranking<Uuid, TOPIC_COUNTERS>,
    users: Ranking<Arc<str>, 3>,
}

struct Series<T> {
    /// With the node's uptime, oldest first.
    samples: VecDeque<(Duration, T)>,
    used_at: Duration,
}

/// The history during one scrape. Series that the scrape does not ask for are forgotten at its end.
pub struct Recent<'a> {
    series: MutexGuard<'a, AllSeries>,
    uptime: Duration,
    is_complete: bool,
}

impl History {
    /// If a core is missing from the scrape, it is not `is_complete`: its sums are too low to be used or kept.
    pub fn at(&self, uptime: Duration, is_complete: bool) -> Recent<'_> {
        Recent { series: self.0.lock().unwrap_or_else(PoisonError::into_inner), uptime, is_complete }
    }
}

impl<T: Clone + Default + PartialEq> Series<T> {
    /// `zero_at` is when the counting began, if that is known.
    fn new(zero_at: Option<Duration>) -> Self {
        Self { samples: zero_at.map(|at| (at, T::default())).into_iter().collect(), used_at: Duration::ZERO }
    }

    /// Notes `value`, and returns the sample to compare it with. With `reaches_back`, that is one from before the last change.
    fn advance(&mut self, now: Duration, value: &T, reaches_back: bool) -> Option<(Duration, T)> {
        let is_usable = |earlier: &T| !reaches_back || earlier != value;
        while self.samples.get(1).is_some_and(|(at, earlier)| *at + WINDOW <= now && is_usable(earlier)) {
            self.samples.pop_front();
        }
        let earlier = self.samples.front().cloned();
        if self.samples.back().is_none_or(|(at, last)| *at + SPACING <= now && is_usable(last)) {
            self.samples.push_back((now, value.clone()));
        }
        self.used_at = now;
        earlier
    }
}

impl Recent<'_> {
    /// See [`Ranking::rank`].
    pub fn rank_topics(
        &mut self,
        topics: &[Candidate<Uuid, TOPIC_COUNTERS>],
        shown_max: usize,
    ) -> (Vec<usize>, [u64; TOPIC_COUNTERS]) {
        self.series.topics.rank(topics, shown_max, self.uptime, self.is_complete)
    }

    /// See [`Ranking::rank`].
    pub fn rank_users(&mut self, users: &[Candidate<Arc<str>, 3>], shown_max: usize) -> (Vec<usize>, [u64; 3]) {
        self.series.users.rank(users, shown_max, self.uptime, self.is_complete)
    }

    /// The growth per second of a counter that began with the node.
    pub fn rate(&mut self, key: &str, total: f64) -> Option<f64> {
        self.rate_of_age(key, total, Some(self.uptime))
    }

    /// The same for a counter that began `age` ago. Without an age, the first scrape has no rate.
    pub fn rate_of_age(&mut self, key: &str, total: f64, age: Option<Duration>) -> Option<f64> {
        if !self.is_complete {
            return None;
        }
        let new = || Series::new(age.map(|age| self.uptime.saturating_sub(age)));
        let series = self.series.counters.entry(key.to_owned()).or_insert_with(new);
        let (at, before) = series.advance(self.uptime, &total, false).filter(|(at, _)| *at < self.uptime)?;
        Some((total - before).max(0.0) / self.uptime.saturating_sub(at).as_secs_f64())
    }

    /// What a histogram has counted recently.
    pub fn times(&mut self, key: &str, total: &Distribution) -> Distribution {
        self.difference(key, total, false)
    }

    fn difference(&mut self, key: &str, total: &Distribution, reaches_back: bool) -> Distribution {
        if !self.is_complete {
            return Distribution::default();
        }
        let series = self.series.histograms.entry(key.to_owned()).or_insert_with(|| Series::new(Some(Duration::ZERO)));
        let (_, before) = series.advance(self.uptime, total, reaches_back).unwrap_or_default();
        total.since(&before)
    }

    /// Writes histograms as the selected JMX exporter rules do: percentiles in milliseconds, and the count. Each has the
    /// name of its request, if any. As in Kafka, the percentiles of rare events stay until the next one.
    pub fn write_percentiles(
        &mut self,
        out: &mut Text,
        mbean: MBean,
        help: &str,
        all: &[(Option<&str>, &Distribution)],
    ) {
        let shares_name = mbean.shares_name_with_count(out.names());
        let counts =
            |family: &mut Family| all.iter().for_each(|(request, it)| family.sample(&labels(request), it.count()));
        mbean.write_jmx(out, &format!("{help} Recent percentiles, in milliseconds."), |family| {
            for (request, total) in all {
                let times = self.difference(&format!("{mbean} {request:?}"), total, true);
                for (quantile, share) in QUANTILES.iter().filter(|_| times.count() > 0) {
                    let mut labels = labels(request);
                    labels.push(("quantile", quantile));
                    family.sample(&labels, times.quantile_ms(*share));
                }
            }
            if shares_name {
                counts(family);
            }
        });
        if !shares_name {
            mbean.count().write_jmx(out, "How many times were measured.", counts);
        }
    }
}

impl Drop for Recent<'_> {
    fn drop(&mut self) {
        if self.is_complete {
            let now = self.uptime;
            self.series.counters.retain(|_, series| series.used_at == now);
            self.series.histograms.retain(|_, series| series.used_at == now);
        }
    }
}

fn labels<'a>(request: &'a Option<&str>) -> Vec<(&'static str, &'a dyn Display)> {
    request.iter().map(|request| ("request", request as &dyn Display)).collect()
}

/// The mean; as in Kafka, not a number without samples.
pub fn mean_ms(times: &Distribution) -> f64 {
    times.sum_ns as f64 / 1e6 / times.count() as f64
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::histogram::Histogram;

    fn at(history: &History, seconds: u64) -> Recent<'_> {
        history.at(Duration::from_secs(seconds), true)
    }

    #[test]
    fn a_rate_follows_the_window_and_keeps_few_samples_however_often_it_is_asked() {
        let history = History::default();
        assert_eq!(at(&history, 0).rate("n", 0.0), None);
        for second in 1..=100 {
            assert_eq!(at(&history, second).rate("n", second as f64 * 7.0), Some(7.0));
        }
        assert_eq!(history.at(Duration::from_secs(110), false).rate("n", 1.0), None, "a core is missing");
        assert_eq!(at(&history, 115).rate("n", 700.0), Some(3.5));
        assert!(at(&history, 115).series.counters["n"].samples.len() <= 8);
        assert_eq!(at(&history, 150).rate("n", 700.0), Some(0.0));
        drop(at(&history, 160));
        assert!(at(&history, 160).series.counters.is_empty());
    }

    #[test]
    fn a_counter_that_began_later_is_not_averaged_over_the_uptime() {
        let history = History::default();
        assert_eq!(at(&history, 1000).rate_of_age("young", 20.0, Some(Duration::from_secs(10))), Some(2.0));
        assert_eq!(at(&history, 1001).rate_of_age("unknown", 500.0, None), None);
        assert_eq!(at(&history, 1011).rate_of_age("unknown", 530.0, None), Some(3.0));
    }

    #[test]
    fn percentiles_forget_old_times_only_when_there_are_new_ones() {
        let (history, histogram) = (History::default(), Histogram::default());
        let max_at = |second| at(&history, second).difference("t", &histogram.snapshot(), true).quantile_ms(1.0);
        histogram.record(Duration::from_secs(2));
        assert!((1..100).all(|step| max_at(step * 10) == 2000.0));
        histogram.record(Duration::from_millis(3));
        assert_eq!(max_at(1000), 3.0);
        assert_eq!(at(&history, 1000).series.histograms["t"].samples.len(), 2);
    }

    #[test]
    fn a_percentile_is_close_to_the_true_one() {
        let histogram = Histogram::default();
        assert!(histogram.snapshot().quantile_ms(0.5).is_nan() && mean_ms(&histogram.snapshot()).is_nan());
        (1..=1024).for_each(|ms| histogram.record(Duration::from_millis(ms)));
        for (_, share) in QUANTILES {
            let error = histogram.snapshot().quantile_ms(share) / (share * 1024.0) - 1.0;
            assert!(error.abs() < 0.05, "{share}: {error}");
        }
        assert_eq!(mean_ms(&histogram.snapshot()), 512.5);
    }
}
