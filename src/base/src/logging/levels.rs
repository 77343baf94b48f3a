//! Which level each logger has. The names of levels and of the root logger are Kafka's (`LoggingController`).

use super::names::logger_of;
use std::collections::{BTreeMap, BTreeSet};
use tracing::Level;
use tracing_subscriber::filter::Targets;

/// The logger from which all others inherit their level.
pub const ROOT: &str = "root";
/// The `tracing` target of the debug lines that follow a request.
pub const REQUEST: &str = "corelog::request";
/// The loggers of Kafka's stock configuration and main classes, and the nearest ones here, for runbooks written for Kafka.
const KAFKA_LOGGERS: [(&str, &str); 20] = [
    ("kafka", "corelog"),
    ("kafka.authorizer.logger", "corelog.api.authorization"),
    ("kafka.cluster.Partition", "corelog.partition"),
    ("kafka.coordinator.transaction.TransactionCoordinator", "corelog.coordinator.transaction"),
    ("kafka.log.LogCleaner", "corelog.shard.maintenance"),
    ("kafka.network.RequestChannel$", "corelog.network"),
    ("kafka.network.SocketServer", "corelog.network"),
    ("kafka.request.logger", "corelog.request"),
    ("kafka.server.ControllerServer", "corelog.controller"),
    ("kafka.server.KafkaApis", "corelog.api"),
    ("kafka.server.KafkaRequestHandler", "corelog.api"),
    ("kafka.server.ReplicaFetcherThread", "corelog.shard.replication"),
    ("kafka.server.ReplicaManager", "corelog.shard.replication"),
    ("org.apache.kafka", "corelog"),
    ("org.apache.kafka.controller", "corelog.controller"),
    ("org.apache.kafka.coordinator.group.GroupMetadataManager", "corelog.coordinator.group"),
    ("org.apache.kafka.raft.KafkaRaftClient", "corelog.raft"),
    ("org.apache.kafka.server.quota.ClientQuotaManager$ThrottledChannelReaper", "corelog.api.throttle"),
    ("org.apache.kafka.storage.internals.log.LogCleaner", "corelog.shard.maintenance"),
    ("state.change.logger", "corelog.partition"),
];
/// The levels a logger may have, in the order of Kafka's error message.
pub const LEVELS: [&str; 6] = ["DEBUG", "ERROR", "FATAL", "INFO", "TRACE", "WARN"];

/// The loggers below `corelog` that DescribeConfigs lists from the start. `kafka-configs` alters only listed ones.
const LOGGERS: &[&str] = &[
    "admin",
    "api",
    "audit",
    "base",
    "broker",
    "commands",
    "controller",
    "coordinator",
    "log",
    "metadata",
    "network",
    "partition",
    "peer",
    "raft",
    "request",
    "ring",
    "security",
    "shard",
    "shard.maintenance",
    "shard.replication",
    "shard.security",
    "storage",
    "transport",
];
/// These inherit no level above INFO: scripts wait for `ready`, and a quiet log must say why it is quiet.
const AT_LEAST_INFO: [&str; 2] = ["corelog.broker", "corelog.base.logging"];

/// Loggers that may have a level of their own, and bytes of a name: whoever changes levels cannot fill the memory.
const OWN_LEVELS_MAX: usize = 100;
const NAME_BYTES_MAX: usize = 100;

/// One of [`LEVELS`] by logger.
pub type LevelMap = BTreeMap<String, &'static str>;

/// Why a logger cannot get a level.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LevelError {
    #[error("{0:?} is not a logger; use root, corelog or a name such as corelog.network")]
    UnknownLogger(String),
    #[error("{0:?} is not a log level; use one of {levels}", levels = LEVELS.join(", "))]
    UnknownLevel(String),
    #[error("at most {OWN_LEVELS_MAX} loggers can have a level of their own")]
    TooManyLoggers,
}

/// True for `root`, `corelog` and any module path below it.
pub fn exists(logger: &str) -> bool {
    let is_module = |name: &str| !name.is_empty() && name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_');
    let mut path = canonical(logger).split('.');
    logger == ROOT || logger.len() <= NAME_BYTES_MAX && path.next() == Some("corelog") && path.all(is_module)
}

fn canonical(logger: &str) -> &str {
    KAFKA_LOGGERS.iter().find(|(kafkas, _)| *kafkas == logger).map_or(logger, |(_, own)| own)
}

/// Reads `LEVEL` and `logger=LEVEL` entries, separated by commas or line breaks.
///
/// # Errors
/// What is wrong with the first bad entry.
pub fn parse_levels(text: &str) -> Result<LevelMap, LevelError> {
    let mut levels = LevelMap::new();
    for entry in text.split([',', '\n']).map(str::trim).filter(|entry| !entry.is_empty()) {
        let (logger, level) =
            entry.split_once('=').map_or((ROOT, entry), |(logger, level)| (logger.trim(), level.trim()));
        if !exists(logger) {
            return Err(LevelError::UnknownLogger(logger.into()));
        }
        insert(&mut levels, canonical(logger), level)?;
    }
    Ok(levels)
}

fn insert(levels: &mut LevelMap, logger: &str, level: &str) -> Result<(), LevelError> {
    let known = LEVELS.into_iter().find(|known| known.eq_ignore_ascii_case(level));
    let known = known.ok_or_else(|| LevelError::UnknownLevel(level.into()))?;
    if levels.len() >= OWN_LEVELS_MAX && !levels.contains_key(logger) {
        return Err(LevelError::TooManyLoggers);
    }
    levels.insert(logger.to_owned(), known);
    Ok(())
}

#[derive(Default)]
pub(super) struct Levels {
    pub(super) configured: LevelMap,
    pub(super) live: LevelMap,
    /// The targets that have logged. As in Kafka, they are listed from then on.
    pub(super) used: BTreeSet<&'static str>,
}

impl Levels {
    /// Returns the level that the logger has afterwards.
    pub(super) fn change(&mut self, logger: &str, level: Option<&str>) -> Result<&'static str, LevelError> {
        let logger = canonical(logger);
        self.live.remove(logger);
        // Kafka's API cannot delete the root's level, so setting the configured one ends the override.
        if let Some(level) = level.filter(|level| logger != ROOT || *level != self.level(ROOT)) {
            insert(&mut self.live, logger, level)?;
        }
        Ok(self.level(logger))
    }

    pub(super) fn targets(&self) -> Targets {
        let loggers = self.shown().into_keys().chain(AT_LEAST_INFO.map(String::from));
        let own = loggers.map(|logger| (logger.replace('.', "::"), level_of(self.level(&logger))));
        // The debug lines of libraries are not checked for secrets.
        Targets::new().with_default(level_of(self.level(ROOT)).min(Level::INFO)).with_targets(own)
    }

    pub(super) fn shown(&self) -> LevelMap {
        let listed = LOGGERS
            .iter()
            .map(|name| format!("corelog.{name}"))
            .chain([ROOT, "corelog"].map(String::from))
            .chain(KAFKA_LOGGERS.map(|(kafkas, _)| kafkas.into()));
        let used = self.used.iter().map(|target| logger_of(target)).filter(|logger| exists(logger));
        let all = listed.chain(used).chain(self.configured.keys().chain(self.live.keys()).cloned());
        all.map(|logger| (logger.clone(), self.level(canonical(&logger)))).collect()
    }

    pub(super) fn is_debug(&self, logger: &str) -> bool {
        level_of(self.level(logger)) >= Level::DEBUG
    }

    fn level(&self, logger: &str) -> &'static str {
        if let Some(own) = self.live.get(logger).or_else(|| self.configured.get(logger)) {
            return own;
        }
        if logger == ROOT {
            return "INFO";
        }
        let inherited = self.level(logger.rsplit_once('.').map_or(ROOT, |(parent, _)| parent));
        if AT_LEAST_INFO.contains(&logger) && level_of(inherited) < Level::INFO { "INFO" } else { inherited }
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
    use rand::prelude::*;

    fn configured(text: &str) -> Levels {
        Levels { configured: parse_levels(text).unwrap(), ..Levels::default() }
    }

    #[test]
    fn a_logger_has_its_own_level_or_its_parents() {
        let levels = configured("warn, corelog.shard = DEBUG");
        let targets = levels.targets();
        assert!(targets.would_enable("corelog::shard::mover", &Level::DEBUG));
        assert!(!targets.would_enable("corelog::log", &Level::INFO));
        assert!(targets.would_enable("corelog::broker::startup", &Level::INFO));
        assert_eq!(levels.shown()["corelog.api"], "WARN");
        assert_eq!(configured("corelog.broker=ERROR").level("corelog.broker.startup"), "ERROR");
        assert!(!configured("TRACE").targets().would_enable("glommio", &Level::DEBUG));
    }

    #[test]
    fn a_live_level_overrides_the_configured_one_until_it_is_taken_back() {
        let mut levels = configured("WARN,corelog.request=ERROR");
        assert_eq!(levels.change("kafka.request.logger", Some("DEBUG")), Ok("DEBUG"));
        assert_eq!(levels.change(ROOT, Some("INFO")), Ok("INFO"));
        assert_eq!(levels.change("corelog.request", None), Ok("ERROR"));
        assert_eq!(levels.change(ROOT, Some("WARN")), Ok("WARN"));
        assert!(levels.live.is_empty());
    }

    #[test]
    fn names_and_the_number_of_own_levels_are_bounded() {
        let mut levels = Levels::default();
        let taken = (0..200).filter(|n| levels.change(&format!("corelog.{n}"), Some("INFO")).is_ok());
        assert_eq!(taken.count(), OWN_LEVELS_MAX);
        assert_eq!(levels.change("corelog.0", Some("DEBUG")), Ok("DEBUG"));
        assert!(KAFKA_LOGGERS.iter().all(|(kafkas, _)| exists(kafkas) && levels.shown().contains_key(*kafkas)));
        let long = format!("corelog.{}", "x".repeat(NAME_BYTES_MAX));
        for wrong in ["corelogs", "kafka.other", "corelog.", "corelog.a\nroot", "corelog.a=b", &long] {
            assert!(!exists(wrong), "{wrong}");
        }
    }

    #[test]
    fn whatever_parses_is_written_and_read_back_equal() {
        let seed = crate::test_support::seed();
        let mut random = StdRng::seed_from_u64(seed);
        let pieces = ["root", "corelog", ".api", "=", "=warn", "INFO", ",", "\r\n", " ", "ü", "\0"];
        for _ in 0..10_000 {
            let text: String = (0..random.random_range(0..7)).map(|_| *pieces.choose(&mut random).unwrap()).collect();
            let Ok(levels) = parse_levels(&text) else { continue };
            let entries: Vec<_> = levels.iter().map(|(logger, level)| format!("{logger}={level}")).collect();
            assert_eq!(parse_levels(&entries.join("\n")), Ok(levels), "seed {seed}");
        }
    }
}
