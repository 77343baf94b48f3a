//! The server's log (docs/operate/LOGGING.md). A logger is a module of the source, by its [`stable_path`] and with dots: `corelog.shard.repair`.
//!
//! Call sites use `tracing`'s macros. Escaping, length limits and the limit on repeated warnings are applied here.

mod layer;
mod levels;
mod line;
mod names;
mod repeats;

pub use levels::{LEVELS, LevelError, LevelMap, REQUEST, ROOT, exists, parse_levels};
pub use line::Format;
pub use names::stable_path;

use super::Instant;
use levels::Levels;
use names::LoggerFilter;
use repeats::Repeats;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Registry, reload};

/// The process has one log, so its levels are the process's too.
static LOG: OnceLock<Log> = OnceLock::new();

/// Where lines go.
pub struct Destination {
    /// How they are encoded.
    pub format: Format,
    /// Takes one line. Must not block.
    pub write: fn(&[u8]),
    /// The monotonic clock.
    pub clock: fn() -> Instant,
}

struct Log {
    destination: Destination,
    filter: reload::Handle<LoggerFilter, Registry>,
    levels: Mutex<Levels>,
    repeats: Mutex<Repeats>,
    saving: Mutex<()>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Starts the log. `live` are the levels that [`save`] kept; they override the `configured` ones.
pub fn init(destination: Destination, configured: LevelMap, live: LevelMap) {
    let levels = Levels { configured, live, ..Levels::default() };
    let (filtering, filter) = reload::Layer::new(LoggerFilter(levels.targets()));
    if tracing_subscriber::registry().with(filtering).with(layer::Lines).try_init().is_ok() {
        LOG.get_or_init(|| Log {
            destination,
            filter,
            levels: levels.into(),
            repeats: Mutex::default(),
            saving: Mutex::default(),
        });
    }
}

/// All loggers with the level each has.
pub fn levels() -> LevelMap {
    LOG.get().map(|log| lock(&log.levels).shown()).unwrap_or_default()
}

/// Gives loggers one of [`LEVELS`] each, or with `None` their configured level again.
pub fn set<'a>(changes: impl Iterator<Item = (&'a str, Option<&'a str>)>) {
    let Some(log) = LOG.get() else { return };
    let mut levels = lock(&log.levels);
    let outcomes: Vec<_> = changes.map(|(logger, level)| (logger, levels.change(logger, level))).collect();
    // Fails only without a subscriber.
    let _ = log.filter.reload(LoggerFilter(levels.targets()));
    drop(levels);
    for (logger, outcome) in outcomes {
        match outcome {
            Ok(level) => tracing::info!("the log level of {logger} is now {level}"),
            Err(reason) => tracing::warn!("cannot change the log level of {logger}: {reason}"),
        }
    }
}

/// Replaces the configured levels. Those given by [`set`] still override them.
pub fn configure(configured: LevelMap) {
    let Some(log) = LOG.get() else { return };
    let mut levels = lock(&log.levels);
    levels.configured = configured;
    // Fails only without a subscriber.
    let _ = log.filter.reload(LoggerFilter(levels.targets()));
}

/// Passes the levels given by [`set`] to `write`, as text for [`parse_levels`]. Calls take turns, so the newest levels are
/// written last. Blocking.
///
/// # Errors
/// Of `write`.
pub fn save<E>(write: impl FnOnce(&str) -> Result<(), E>) -> Result<(), E> {
    let Some(log) = LOG.get() else { return Ok(()) };
    let _turn = lock(&log.saving);
    let lines: Vec<_> = lock(&log.levels).live.iter().map(|(logger, level)| format!("{logger}={level}\n")).collect();
    write(&lines.concat())
}

/// Logs how many lines were suppressed in the windows that have ended by `now`.
pub fn report_suppressed(now: Instant) {
    let Some(log) = LOG.get() else { return };
    let summaries = lock(&log.repeats).expire(now);
    summaries.iter().for_each(|line| log.write(line));
}

/// Warnings and errors suppressed as repeats since the start.
pub fn suppressed_lines() -> u64 {
    LOG.get().map_or(0, |log| lock(&log.repeats).suppressed_total)
}
