//! When a log directory's disk will be full, and which command frees it.

use corelog_base::topic::{Service, is_internal};
use corelog_base::{BrokerId, Instant};
use corelog_config::Config;
use corelog_metadata::{MetadataImage, ResourceType};
use std::cmp::Reverse;
use std::collections::VecDeque;
use std::time::Duration;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
/// The first shows a flood. The last spans many passes of retention, and shows steady growth.
const WINDOWS: [Duration; 3] = [Duration::from_secs(60), Duration::from_secs(600), Duration::from_secs(3600)];
/// A forecast reaches this many times as far ahead as it looks back, so a short burst on a large disk raises no warning.
const HORIZON_FACTOR: u64 = 12;
const FREE_PERCENT_MIN: u64 = 15;
const TOPICS_NAMED_MAX: usize = 3;

/// A disk's free bytes during the last hour.
#[derive(Debug, Default)]
pub struct FillRate(VecDeque<(Instant, u64)>);

impl FillRate {
    /// Ignores a sample that follows the last one too closely.
    pub fn add(&mut self, now: Instant, free_bytes: u64) {
        if self.0.back().is_none_or(|(at, _)| now.since(*at) >= SAMPLE_INTERVAL) {
            self.0.retain(|(at, _)| now.since(*at) <= WINDOWS[WINDOWS.len() - 1]);
            self.0.push_back((now, free_bytes));
        }
    }

    /// `None` unless the disk fills within the horizon of some window.
    pub fn full_in(&self, now: Instant, free_bytes: u64) -> Option<Duration> {
        let forecast = |window| {
            let (at, before) = self.0.iter().find(|(at, _)| (SAMPLE_INTERVAL..=window).contains(&now.since(*at)))?;
            let used = before.saturating_sub(free_bytes);
            (free_bytes / HORIZON_FACTOR < used).then(|| now.since(*at).mul_f64(free_bytes as f64 / used as f64))
        };
        WINDOWS.into_iter().filter_map(forecast).min()
    }
}

/// Why a disk needs an operator; the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Shortage {
    Full,
    Filling { full_in: Duration },
    Low { free_bytes: u64 },
}

impl Shortage {
    /// By the free share alone.
    pub fn of_space(free_bytes: u64, total_bytes: u64) -> Option<Self> {
        (free_bytes < total_bytes / 100 * FREE_PERCENT_MIN).then_some(Self::Low { free_bytes })
    }

    /// Completes "The log directory ...".
    pub fn describe(self) -> String {
        match self {
            Self::Full => "is full".into(),
            Self::Filling { full_in } => match full_in.as_secs().div_ceil(60).max(1) {
                minutes @ ..120 => format!("will be full in about {minutes} min at its recent rate"),
                minutes => format!("will be full in about {} hours at its recent rate", minutes / 60),
            },
            Self::Low { free_bytes } => format!("has only {} free", size(free_bytes)),
        }
    }
}

/// A topic's logs in one directory.
#[derive(Clone, Copy, Debug, Default)]
pub struct TopicUsage {
    bytes: u64,
    log_bytes_max: u64,
}

impl TopicUsage {
    /// With one more log.
    pub fn plus(self, bytes: u64) -> Self {
        Self { bytes: self.bytes.saturating_add(bytes), log_bytes_max: self.log_bytes_max.max(bytes) }
    }
}

/// Chooses a command by the configuration of a topic.
pub struct Remedies<'a> {
    pub image: &'a MetadataImage,
    pub config: &'a Config,
    /// The owner of the disk.
    pub broker: BrokerId,
}

impl Remedies<'_> {
    /// Names the largest of `topics` and a command, which stands between backticks.
    pub fn advice<'t>(&self, topics: impl Iterator<Item = (&'t str, TopicUsage)>) -> String {
        let mut topics = Vec::from_iter(topics.filter(|(_, usage)| usage.bytes > 0));
        topics.sort_unstable_by_key(|(name, usage)| (Reverse(usage.bytes), *name));
        topics.truncate(TOPICS_NAMED_MAX);
        if topics.is_empty() {
            return "Enlarge the disk, or find what uses it.".into();
        }
        let named = super::listed(topics.iter().map(|(name, usage)| format!("{name} ({})", size(usage.bytes))));
        // The brokers keep their own state in the others.
        let remedy = match topics.iter().find(|(name, _)| !is_internal(name) && Service::of_topic(name).is_none()) {
            Some((name, usage)) => format!("{}. On a secured cluster, add --command-config", self.remedy(name, *usage)),
            None => "move replicas to another".into(),
        };
        format!("Largest topics: {named}. Enlarge the disk, or {remedy}.")
    }

    /// By size, because `retention.ms` keeps a segment as long as its newest record.
    fn remedy(&self, topic: &str, usage: TopicUsage) -> String {
        let endpoint = self.image.broker(self.broker).and_then(|broker| broker.endpoints.first());
        let server = super::bootstrap_server(endpoint.map(|it| (&*it.host, it.port)));
        let target = format!("--bootstrap-server {server} --topic={topic}");
        let (settings, (own, common)) = (&self.config.settings, self.image.broker_configs(self.broker));
        let dynamic = |key: &str| {
            let default = [&own, &common].into_iter().find_map(|it| it.get(&format!("log.{key}")));
            self.image.config_value(ResourceType::Topic, topic, key).or(default.map(String::as_str))
        };
        if !dynamic("cleanup.policy").unwrap_or(&settings.list("log.cleanup.policy").join(",")).contains("delete") {
            return format!("delete {topic}, which retention does not shorten: `corelog topics {target} --delete`");
        }
        let segment_bytes = dynamic("segment.bytes").and_then(|it| it.parse::<u64>().ok());
        // Only whole segments go, and the oldest may be from before their size was lowered.
        let segment_bytes = segment_bytes.unwrap_or(0).max(settings.number("log.segment.bytes"));
        let is_tiered = dynamic("remote.storage.enable").is_some_and(|it| it.trim().eq_ignore_ascii_case("true"));
        let (what, key, bytes) = match usage.log_bytes_max / 2 {
            _ if is_tiered => ("the local copies of the uploaded segments", "local.retention.bytes", 0),
            half if half >= segment_bytes => ("the older half", "retention.bytes", half),
            _ => ("all records", "retention.bytes", 0),
        };
        let mut partitions = self.image.topic_by_name(topic).into_iter().flat_map(|it| it.partitions.values());
        let uncommitted = match partitions.any(|it| it.isr.len() < it.replicas.len()) {
            true => {
                ". Replicas that are out of sync can keep its newest segments. If a disk stays full, delete the topic"
            }
            false => "",
        };
        format!(
            "delete {what} of {topic}: `corelog configs {target} --alter --add-config {key}={bytes}`. \
             Restore that key once there is space{uncommitted}"
        )
    }
}

fn size(bytes: u64) -> String {
    match bytes as f64 {
        bytes @ ..1e6 => format!("{:.1} kB", bytes / 1e3),
        bytes @ ..1e9 => format!("{:.1} MB", bytes / 1e6),
        bytes => format!("{:.1} GB", bytes / 1e9),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// In seconds, after two hours in which `free` gives the free bytes for each second.
    fn forecast(free: impl Fn(u64) -> u64) -> Option<u64> {
        let (mut rate, at) = (FillRate::default(), |second| Instant(0).plus(Duration::from_secs(second)));
        (0..7200).for_each(|second| rate.add(at(second), free(second)));
        assert!(rate.0.len() <= 721);
        rate.full_in(at(7200), free(7200)).map(|it| it.as_secs())
    }

    #[test]
    fn steady_growth_and_a_flood_are_foreseen() {
        assert_eq!(forecast(|second| 43_200 - second), Some(36_000));
        assert_eq!(forecast(|second| 360 - second.saturating_sub(7140)), Some(300));
    }

    #[test]
    fn retention_that_keeps_up_and_a_small_burst_raise_no_warning() {
        assert_eq!(forecast(|second| 2000 - (second + 299) % 300), None);
        assert_eq!(forecast(|second| if second < 7190 { 1000 } else { 950 }), None);
        assert_eq!(forecast(|_| 0), None);
    }
}
