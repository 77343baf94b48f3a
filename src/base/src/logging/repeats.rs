//! The limit on repeated warnings and errors, per call site. Memory is bounded by the number of call sites and their limits.

use super::line::Line;
use crate::Instant;
use std::collections::{BTreeMap, HashMap};
use std::hash::BuildHasher;
use std::time::Duration;

const WINDOW: Duration = Duration::from_secs(60);
/// Equal lines in a window.
const EQUAL_LINES_MAX: u32 = 3;
/// Lines of a call site in a window.
const LINES_MAX: u32 = 20;
/// These loggers list configuration keys or damaged partitions. Each entry matters, and no client can cause one.
const LISTING_LOGGERS: [&str; 3] = ["corelog.broker.run", "corelog.log.open", "corelog.log.recover"];
const LISTED_LINES_MAX: u32 = 10_000;

#[derive(Default)]
pub(super) struct Repeats {
    windows: BTreeMap<&'static str, Window>,
    pub(super) suppressed_total: u64,
}

#[derive(Default)]
struct Window {
    ends_at: Instant,
    written: u32,
    written_by_hash: HashMap<u64, u32>,
    suppressed: u64,
    last_suppressed: Option<Line>,
}

impl Repeats {
    /// Returns the line if it is to be written. Call [`Self::expire`] first.
    pub(super) fn admit(&mut self, call_site: &'static str, line: Line, now: Instant) -> Option<Line> {
        let window =
            self.windows.entry(call_site).or_insert_with(|| Window { ends_at: now.plus(WINDOW), ..Window::default() });
        let lines_max = if LISTING_LOGGERS.contains(&line.logger.as_str()) { LISTED_LINES_MAX } else { LINES_MAX };
        if window.written < lines_max {
            let hash = window.written_by_hash.hasher().hash_one(&line.fields);
            let equal = window.written_by_hash.entry(hash).or_default();
            if *equal < EQUAL_LINES_MAX {
                *equal += 1;
                window.written += 1;
                return Some(line);
            }
        }
        window.suppressed += 1;
        window.last_suppressed = Some(line);
        self.suppressed_total += 1;
        None
    }

    /// Ends the windows that are over. Returns the last suppressed line of each, with the count.
    pub(super) fn expire(&mut self, now: Instant) -> Vec<Line> {
        let mut summaries = Vec::new();
        self.windows.retain(|_, window| {
            let over = now >= window.ends_at;
            if over && let Some(mut line) = window.last_suppressed.take() {
                line.fields.add("suppressed", window.suppressed);
                summaries.push(line);
            }
            !over
        });
        summaries
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::logging::line::Fields;
    use crate::logging::names::logger_of;

    fn admitted(repeats: &mut Repeats, logger: &'static str, numbers: impl IntoIterator<Item = u32>) -> u32 {
        let fields = |n: u32| Fields { message: n.to_string(), values: Vec::new() };
        let line = |n| Line { level: tracing::Level::WARN, logger: logger.into(), fields: fields(n) };
        numbers.into_iter().filter_map(|n| repeats.admit(logger, line(n), Instant(0))).count() as u32
    }

    #[test]
    fn a_flood_hides_neither_other_lines_of_its_call_site_nor_other_call_sites() {
        let repeats = &mut Repeats::default();
        assert_eq!(admitted(repeats, "a", [0; 1000]), EQUAL_LINES_MAX);
        assert_eq!(admitted(repeats, "a", 1..1000), LINES_MAX - EQUAL_LINES_MAX);
        assert!(repeats.windows["a"].written_by_hash.len() <= LINES_MAX as usize);
        assert_eq!(admitted(repeats, "corelog.log.recover", 0..11_000), LISTED_LINES_MAX);
    }

    #[test]
    fn a_window_ends_with_the_count_and_the_next_one_starts_afresh() {
        let repeats = &mut Repeats::default();
        admitted(repeats, "a", 0..LINES_MAX + 5);
        admitted(repeats, "b", [0]);
        assert!(repeats.expire(Instant(0).plus(WINDOW / 2)).is_empty());
        let [summary] = &repeats.expire(Instant(0).plus(WINDOW))[..] else { panic!("one summary") };
        assert_eq!(summary.fields.values, [("suppressed", 5.into())]);
        assert!(repeats.windows.is_empty());
        assert_eq!(admitted(repeats, "a", [0]), 1);
    }

    #[test]
    fn the_listing_loggers_exist_and_warn() {
        let modules = [("server", "node/run"), ("log", "directories/open"), ("log", "recovery/recover")];
        for (logger, (krate, module)) in LISTING_LOGGERS.into_iter().zip(modules) {
            assert_eq!(logger_of(&format!("corelog_{krate}::{}", module.replace('/', "::"))), logger);
            let path = format!("../{krate}/src/{module}.rs");
            assert!(std::fs::read_to_string(path).unwrap().contains("warn!"), "{logger}");
        }
    }
}
