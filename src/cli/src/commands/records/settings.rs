//! The consumer's properties, with Kafka's names and defaults.

use crate::client::consumer::member::MemberConfig;
use crate::client::consumer::{ConsumerConfig, Member, Reset};
use crate::client::share_consumer::ShareConfig;
use crate::commands::ToolError;
use corelog_base::duration::iso_8601_ms;
use corelog_log_dirs::random_uuid;
use std::collections::BTreeMap;
use std::time::Duration;

/// Properties as they are given.
pub struct Settings<'a> {
    pub properties: &'a BTreeMap<String, String>,
}

impl Settings<'_> {
    /// Refuses what would change which records are read, and cannot be done here.
    pub fn check(&self) -> Result<(), ToolError> {
        let given = |key: &str| self.properties.get(key).map(|text| text.trim()).filter(|text| !text.is_empty());
        if let Some(classes) = given("interceptor.classes") {
            let why = format!("interceptor.classes={classes}: there is no JVM to load them; leave the property out");
            return Err(ToolError::Failed(why));
        }
        let range =
            |class: &str| matches!(class.rsplit('.').next().unwrap_or_default().trim(), "RangeAssignor" | "range");
        match given("partition.assignment.strategy") {
            Some(classes) if !classes.split(',').any(range) => Err(ToolError::Failed(format!(
                "partition.assignment.strategy={classes}: this tool knows org.apache.kafka.clients.consumer.RangeAssignor; \
                 with group.protocol=consumer the broker assigns partitions"
            ))),
            _ => Ok(()),
        }
    }

    pub fn number<T: std::str::FromStr>(&self, key: &str, default: T) -> Result<T, ToolError> {
        match self.properties.get(key) {
            None => Ok(default),
            Some(text) => text.trim().parse().map_err(|_| {
                ToolError::Failed(format!(
                    "Invalid value {text} for configuration {key}: not a number in the allowed range"
                ))
            }),
        }
    }

    pub fn ms(&self, key: &str, default: u64) -> Result<Duration, ToolError> {
        self.number(key, default).map(Duration::from_millis)
    }

    pub fn flag(&self, key: &str, default: bool) -> Result<bool, ToolError> {
        match self.properties.get(key).map(|text| text.trim().to_ascii_lowercase()).as_deref() {
            None => Ok(default),
            Some("true") => Ok(true),
            Some("false") => Ok(false),
            Some(other) => Err(ToolError::Failed(format!(
                "Invalid value {other} for configuration {key}: Expected value to be either true or false"
            ))),
        }
    }

    fn one_of<T>(&self, key: &str, default: &str, known: &[(&str, T)]) -> Result<T, ToolError>
    where
        T: Copy,
    {
        let given = self.properties.get(key).map_or(default, |text| text.trim());
        let found = known.iter().find(|(name, _)| name.eq_ignore_ascii_case(given)).map(|(_, value)| *value);
        found.ok_or_else(|| {
            let names: Vec<&str> = known.iter().map(|(name, _)| *name).collect();
            let names = names.join(", ");
            ToolError::Failed(format!("Invalid value {given} for configuration {key}: must be one of: {names}"))
        })
    }

    pub fn consumer(&self) -> Result<ConsumerConfig, ToolError> {
        let levels = [("read_committed", true), ("read_uncommitted", false)];
        Ok(ConsumerConfig {
            read_committed: self.one_of("isolation.level", "read_uncommitted", &levels)?,
            reset: self.reset()?,
            min_bytes: self.number("fetch.min.bytes", 1)?,
            max_bytes: self.number("fetch.max.bytes", 50 << 20)?,
            max_partition_bytes: self.number("max.partition.fetch.bytes", 1 << 20)?,
            max_wait: self.ms("fetch.max.wait.ms", 500)?,
            check_crcs: self.flag("check.crcs", true)?,
        })
    }

    fn reset(&self) -> Result<Reset, ToolError> {
        let key = "auto.offset.reset";
        let duration = self.properties.get(key).and_then(|text| text.trim().strip_prefix("by_duration:"));
        match duration.and_then(iso_8601_ms) {
            Some(ms) if ms >= 0 => Ok(Reset::ByDuration(ms)),
            _ => {
                let known = [("earliest", Reset::Earliest), ("latest", Reset::Latest), ("none", Reset::None)];
                self.one_of(key, "latest", &known)
            }
        }
    }

    pub fn max_poll_records(&self) -> Result<usize, ToolError> {
        self.number("max.poll.records", 500).map(|count: usize| count.max(1))
    }

    /// The settings of a new member of a share group.
    pub fn share(&self, group: &str, topic: &str) -> Result<ShareConfig, ToolError> {
        self.check()?;
        if let Some(key) =
            ["auto.offset.reset", "isolation.level"].iter().find(|key| self.properties.contains_key(**key))
        {
            return Err(ToolError::Failed(format!(
                "{key} cannot be set when using a share group. Set share.{key} with kafka-configs.sh --group {group}."
            )));
        }
        let modes = [("batch_optimized", false), ("record_limit", true)];
        Ok(ShareConfig {
            group: group.into(),
            member_id: random_uuid().to_string().into(),
            topic: topic.into(),
            fetch: self.consumer()?,
            max_records: i32::try_from(self.max_poll_records()?).unwrap_or(i32::MAX),
            is_record_limit: self.one_of("share.acquire.mode", "batch_optimized", &modes)?,
            creates_topic: self.flag("allow.auto.create.topics", true)?,
        })
    }

    pub fn member(&self, group: &str) -> Result<Member, ToolError> {
        let consumer = self.one_of("group.protocol", "classic", &[("classic", false), ("consumer", true)])?;
        let config = MemberConfig {
            group: group.to_owned(),
            instance_id: self.properties.get("group.instance.id").cloned(),
            session_timeout: self.ms("session.timeout.ms", 45_000)?,
            heartbeat_interval: self.ms("heartbeat.interval.ms", 3_000)?,
            rebalance_timeout: self.ms("max.poll.interval.ms", 300_000)?,
            assignor: self.properties.get("group.remote.assignor").cloned(),
        };
        Ok(Member::new(config, consumer))
    }
}
