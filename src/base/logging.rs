//! The log and its levels, which change while the broker runs (`LoggingController`). A logger is a module of the source,
//! written with dots: `corelog.shard.mover`; `root` stands for all that has no level of its own.

use std::collections::BTreeMap;
use std::sync::{Mutex, OnceLock, PoisonError};
use tracing::Level;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Registry, fmt, reload};

/// The logger whose level all others have that were given none.
pub const ROOT: &str = "root";

/// The levels a logger may have, as Kafka's error text has them.
pub const LEVELS: [&str; 6] = ["DEBUG", "ERROR", "FATAL", "INFO", "TRACE", "WARN"];

/// The parts of the broker that write to the log.
const LOGGERS: &[&str] = &[
    "corelog",
    "corelog.admin",
    "corelog.api",
    "corelog.audit",
    "corelog.base",
    "corelog.broker",
    "corelog.commands",
    "corelog.coordinator",
    "corelog.log",
    "corelog.metadata",
    "corelog.network",
    "corelog.partition",
    "corelog.raft",
    "corelog.ring",
    "corelog.shard",
    "corelog.storage",
];

/// Loggers that may have a level of their own, and bytes of a name: whoever changes levels cannot fill the memory.
const OWN_LEVELS_MAX: usize = 100;
const NAME_BYTES_MAX: usize = 100;

/// The process has one log, so its levels are the process's too.
static CONTROL: OnceLock<Control> = OnceLock::new();

struct Control {
    filter: reload::Handle<Targets, Registry>,
    levels: Mutex<Levels>,
}

/// The level of each logger that was given one, by Kafka's names of both.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Levels(BTreeMap<String, &'static str>);

/// Begins to write the log, from INFO up. `writer` gives what takes the lines, one with each write.
pub fn init<W: std::io::Write + 'static>(writer: fn() -> W) {
    let levels = Levels(BTreeMap::from([(ROOT.to_owned(), "INFO")]));
    let (filter, handle) = reload::Layer::new(levels.targets());
    let lines = fmt::layer().with_target(false).with_ansi(false).log_internal_errors(false).with_writer(writer);
    if tracing_subscriber::registry().with(filter).with(lines).try_init().is_ok() {
        let _ = CONTROL.set(Control { filter: handle, levels: Mutex::new(levels) });
    }
}

/// True for a logger there is: a part of the broker, or something inside of one.
pub fn exists(logger: &str) -> bool {
    let inside =
        |known: &&str| logger.strip_prefix(*known).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'));
    logger == ROOT || logger.len() <= NAME_BYTES_MAX && LOGGERS.iter().any(inside)
}

/// All loggers with the level each has.
pub fn levels() -> BTreeMap<String, &'static str> {
    CONTROL.get().map(|control| control.lock().shown()).unwrap_or_default()
}

/// Gives loggers a level each, one of [`LEVELS`], or takes it away.
pub fn set<'a>(changes: impl Iterator<Item = (&'a str, Option<&'a str>)>) {
    let Some(control) = CONTROL.get() else { return };
    let mut levels = control.lock();
    let told: Vec<String> = changes.map(|(logger, level)| levels.change(logger, level)).collect();
    if control.filter.reload(levels.targets()).is_ok() {
        told.iter().for_each(|line| tracing::warn!("{line}"));
    }
}

impl Control {
    fn lock(&self) -> std::sync::MutexGuard<'_, Levels> {
        self.levels.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Levels {
    /// What became of it, for the log.
    fn change(&mut self, logger: &str, level: Option<&str>) -> String {
        let full = self.0.len() >= OWN_LEVELS_MAX && !self.0.contains_key(logger);
        match level.and_then(|level| LEVELS.into_iter().find(|known| *known == level)) {
            None => {
                self.0.remove(logger);
                format!("the log level of {logger} is its parent's from now on")
            }
            Some(_) if full => {
                format!("the log level of {logger} stays: {OWN_LEVELS_MAX} loggers have their own already")
            }
            Some(level) => {
                self.0.insert(logger.to_owned(), level);
                format!("the log level of {logger} is {level} from now on")
            }
        }
    }

    fn targets(&self) -> Targets {
        let own = self.0.iter().filter(|(logger, _)| *logger != ROOT);
        let own = own.map(|(logger, level)| (logger.replace('.', "::"), level_of(level)));
        Targets::new().with_default(self.0.get(ROOT).map_or(Level::INFO, |level| level_of(level))).with_targets(own)
    }

    fn shown(&self) -> BTreeMap<String, &'static str> {
        let all = LOGGERS.iter().map(|logger| (*logger).to_owned()).chain(self.0.keys().cloned());
        all.map(|logger| (logger.clone(), self.level(&logger))).collect()
    }

    /// Its own, or that of the nearest around it.
    fn level(&self, logger: &str) -> &'static str {
        let mut name = logger;
        loop {
            if let Some(level) = self.0.get(name) {
                return level;
            }
            name = match name.rsplit_once('.') {
                Some((around, _)) => around,
                None if name == ROOT => return "INFO",
                None => ROOT,
            };
        }
    }
}

fn level_of(name: &str) -> Level {
    match name {
        "TRACE" => Level::TRACE,
        "DEBUG" => Level::DEBUG,
        "WARN" => Level::WARN,
        "ERROR" | "FATAL" => Level::ERROR,
        _ => Level::INFO,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_logger_has_its_own_level_or_that_of_the_nearest_around_it() {
        let levels = Levels(BTreeMap::from([(ROOT.to_owned(), "WARN"), ("corelog.shard".to_owned(), "DEBUG")]));
        let table =
            [("corelog.shard.mover", "DEBUG"), ("corelog.shard", "DEBUG"), ("corelog.log", "WARN"), (ROOT, "WARN")];
        for (logger, level) in table {
            assert_eq!(levels.level(logger), level, "{logger}");
        }
        let targets = levels.targets();
        assert!(targets.would_enable("corelog::shard::mover", &Level::DEBUG));
        assert!(!targets.would_enable("corelog::log", &Level::INFO));
        assert_eq!(levels.shown().get("corelog.api"), Some(&"WARN"));
    }

    #[test]
    fn so_many_loggers_have_their_own_level_and_no_more() {
        let mut levels = Levels(BTreeMap::new());
        for n in 0..2 * OWN_LEVELS_MAX {
            levels.change(&format!("corelog.{n}"), Some("INFO"));
        }
        assert_eq!(levels.0.len(), OWN_LEVELS_MAX);
        assert!(levels.change("corelog.0", Some("DEBUG")).contains("is DEBUG"));
        assert!(levels.change("corelog.0", None).contains("its parent's"));
        assert!(levels.change("corelog.api", Some("WARN")).contains("is WARN"), "there is room again");
        assert!(!exists(&format!("corelog.{}", "x".repeat(NAME_BYTES_MAX))));
    }

    #[test]
    fn only_parts_of_the_broker_are_loggers() {
        for (logger, there) in [("root", true), ("corelog.shard.mover", true), ("corelogs", false), ("kafka", false)] {
            assert_eq!(exists(logger), there, "{logger}");
        }
    }

    /// Whoever writes to the log can be told to write more, or less.
    #[test]
    fn every_part_that_writes_to_the_log_is_a_logger() {
        fn writes(path: &std::path::Path) -> bool {
            if path.is_dir() {
                return std::fs::read_dir(path).unwrap().any(|entry| writes(&entry.unwrap().path()));
            }
            let macros = ["info!", "warn!", "error!", "debug!", "trace!"];
            let text = std::fs::read_to_string(path).unwrap_or_default();
            macros.iter().any(|name| text.contains(&format!("tracing::{name}")))
        }
        let src = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
        for part in std::fs::read_dir(&src).unwrap().map(|entry| entry.unwrap().path()).filter(|path| path.is_dir()) {
            let name = format!("corelog.{}", part.file_name().unwrap().to_string_lossy());
            assert!(!writes(&part) || LOGGERS.contains(&name.as_str()), "{name} writes to the log");
        }
    }
}
