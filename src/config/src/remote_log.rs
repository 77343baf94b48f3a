//! Tiered storage (KIP-405): whether it is on, its metadata topic, and its limits. `remote_storage` reads the keys of the
//! object store.

use super::role::Role;
use super::settings::Settings;
use std::time::Duration;

/// The plugin whose keys and objects are built in.
pub const AIVEN_PLUGIN_CLASS: &str = "io.aiven.kafka.tieredstorage.RemoteStorageManager";
const URL: &str = "corelog.remote.url";
const STORAGE_MANAGER: &str = "remote.log.storage.manager.class.name";
const STORAGE_PREFIX: &str = "remote.log.storage.manager.impl.prefix";
const ENABLE: &str = "remote.log.storage.system.enable";
const METADATA_MANAGER: &str = "remote.log.metadata.manager.class.name";
const METADATA_PREFIX: &str = "remote.log.metadata.manager.impl.prefix";

/// What is fixed at the start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteLogConfig {
    /// `remote.log.manager.task.interval.ms`
    pub task_interval: Duration,
    /// The partitions of a new `__remote_log_metadata`.
    pub topic_partitions: i32,
    /// Its replication factor; 1 on a standalone node.
    pub topic_replication_factor: i16,
    topic_min_isr: i16,
    topic_retention_ms: i64,
}

impl RemoteLogConfig {
    /// `None` where tiered storage is off.
    pub(super) fn read(settings: &Settings) -> Result<Option<Self>, String> {
        let task_interval = Duration::from_millis(settings.number("remote.log.manager.task.interval.ms"));
        let prefix = settings.text(METADATA_PREFIX).unwrap_or_default();
        let has_default_manager = has_default_metadata_manager(settings);
        if !is_enabled(settings) {
            return Ok(None);
        }
        // A controller uses neither class, and may serve Java brokers that have their own.
        if !has_default_manager && Role::of(settings) != Role::Controller {
            return Err(format!(
                "{METADATA_MANAGER} is not supported: corelog keeps the metadata of remote segments only in \
                 __remote_log_metadata, as Kafka's default class does"
            ));
        }
        let number = |name: &str, default: i64, min: i64, max: i64| {
            let key = format!("{prefix}remote.log.metadata.topic.{name}");
            let Some(text) = settings.unknown.get(&key) else { return Ok(default) };
            let value = text.trim().parse().ok().filter(|value| (min..=max).contains(value));
            value.ok_or_else(|| format!("Invalid value {text} for configuration {key}: it must be from {min} to {max}"))
        };
        let replicas_max = if Role::of(settings) == Role::Standalone { 1 } else { i16::MAX };
        let factor = (number("replication.factor", 3, 1, i16::MAX.into())? as i16).min(replicas_max);
        Ok(Some(Self {
            task_interval,
            topic_partitions: number("num.partitions", 50, 1, i32::MAX.into())? as i32,
            topic_replication_factor: factor,
            topic_min_isr: (number("min.isr", 2, 1, i16::MAX.into())? as i16).min(factor),
            topic_retention_ms: number("retention.ms", -1, -1, i64::MAX)?,
        }))
    }

    /// The configuration of a new `__remote_log_metadata`. A broker's `log.retention.bytes` must not apply to it.
    pub fn topic_configs(&self) -> Vec<(&'static str, String)> {
        vec![
            ("cleanup.policy", "delete".into()),
            ("min.insync.replicas", self.topic_min_isr.to_string()),
            ("remote.storage.enable", "false".into()),
            ("retention.bytes", "-1".into()),
            ("retention.ms", self.topic_retention_ms.to_string()),
        ]
    }
}

/// What may change while the broker runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemoteLogLimits {
    /// `remote.fetch.max.wait.ms`
    pub fetch_wait_max: Duration,
    /// `remote.list.offsets.request.timeout.ms`
    pub list_offsets_timeout: Duration,
    /// `remote.log.manager.copier.thread.pool.size`
    pub copies_max: usize,
    /// `remote.log.manager.expiration.thread.pool.size`
    pub deletions_max: usize,
    /// `remote.log.manager.copy.max.bytes.per.second`; `None` for no limit.
    pub copy_rate: Option<u64>,
    /// `remote.log.manager.fetch.max.bytes.per.second`; `None` for no limit.
    pub fetch_rate: Option<u64>,
    /// `follower.fetch.last.tiered.offset.enable`
    pub follows_from_last_tiered: bool,
}

impl RemoteLogLimits {
    pub(super) fn of(settings: &Settings) -> Self {
        let rate = |key| settings.int(key).filter(|rate| *rate < i64::MAX).map(i64::unsigned_abs);
        Self {
            fetch_wait_max: Duration::from_millis(settings.number("remote.fetch.max.wait.ms")),
            list_offsets_timeout: Duration::from_millis(settings.number("remote.list.offsets.request.timeout.ms")),
            copies_max: settings.number("remote.log.manager.copier.thread.pool.size"),
            deletions_max: settings.number("remote.log.manager.expiration.thread.pool.size"),
            copy_rate: rate("remote.log.manager.copy.max.bytes.per.second"),
            fetch_rate: rate("remote.log.manager.fetch.max.bytes.per.second"),
            follows_from_last_tiered: settings.flag("follower.fetch.last.tiered.offset.enable"),
        }
    }
}

/// A URL is all that a new user has to set.
pub(super) fn enable_for_url(settings: &mut Settings) -> Result<(), String> {
    let is_implied = settings.text(URL).is_some() && !settings.is_given(ENABLE);
    if is_implied { settings.put(ENABLE, "true") } else { Ok(()) }
}

/// Whether topics can be tiered.
pub(super) fn is_enabled(settings: &Settings) -> bool {
    settings.flag(ENABLE) && missing_store_warning(settings).is_none()
}

/// Why tiered storage stays off although its key is set: the properties name no store that corelog has. 0.1.0 started
/// with such properties, so this is no error. The logs of tiered topics then stay closed.
pub(super) fn missing_store_warning(settings: &Settings) -> Option<String> {
    if !settings.flag(ENABLE) || settings.text(URL).is_some() || Role::of(settings) == Role::Controller {
        return None;
    }
    let backend = format!("{}storage.backend.class", settings.text(STORAGE_PREFIX).unwrap_or("rsm.config."));
    let cause = if settings.text(STORAGE_MANAGER).is_some_and(|class| class.trim() != AIVEN_PLUGIN_CLASS) {
        format!("{STORAGE_MANAGER} names another plugin than Aiven's, which is built in")
    } else if !has_default_metadata_manager(settings) {
        format!("{METADATA_MANAGER} names a Java class, which corelog cannot load")
    } else if !settings.unknown.contains_key(&backend) {
        format!("neither {URL} nor {backend} names an object store")
    } else {
        return None;
    };
    Some(format!("{ENABLE}=true has no effect, because {cause}"))
}

fn has_default_metadata_manager(settings: &Settings) -> bool {
    settings.text(METADATA_MANAGER) == settings.get(METADATA_MANAGER).and_then(|setting| setting.key.default)
}

/// Whether `name` is under the prefix of the object store or of the metadata topic.
pub(super) fn is_plugin_key(settings: &Settings, name: &str) -> bool {
    let prefixes = [STORAGE_PREFIX, METADATA_PREFIX];
    prefixes.iter().filter_map(|key| settings.text(key)).any(|prefix| name.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use crate::Config;

    const URL: (&str, &str) = ("corelog.remote.url", "file:///tier");

    #[test]
    fn a_url_turns_tiered_storage_on_unless_it_is_turned_off() {
        let is_on = |keys: &[(&str, &str)]| Config::from_overrides(keys).unwrap().remote_log.is_some();
        assert!(!is_on(&[]) && is_on(&[URL]) && !is_on(&[URL, (super::ENABLE, "false")]));
    }

    #[test]
    fn properties_without_a_store_that_corelog_has_start_with_a_warning() {
        let (on, backend) = ((super::ENABLE, "true"), ("rsm.config.storage.backend.class", "a.Backend"));
        let plugin = |class| (super::STORAGE_MANAGER, class);
        for (keys, cause) in [
            (vec![on], backend.0),
            (vec![on, backend, plugin("other.Plugin")], super::STORAGE_MANAGER),
            (vec![on, backend, (super::METADATA_MANAGER, "other.Manager")], super::METADATA_MANAGER),
        ] {
            let config = Config::from_overrides(&keys).unwrap();
            assert!(config.remote_log.is_none());
            assert!(config.warnings.iter().any(|warning| warning.contains(cause)), "{:?}", config.warnings);
        }
        assert!(
            Config::from_overrides(&[on, backend, plugin(super::AIVEN_PLUGIN_CLASS)]).unwrap().remote_log.is_some()
        );
    }

    #[test]
    fn the_metadata_topic_follows_the_keys_under_its_prefix() {
        let keys = [URL, (super::METADATA_PREFIX, "m."), ("m.remote.log.metadata.topic.num.partitions", " 7")];
        let config = Config::from_overrides(&keys).unwrap();
        assert!(!config.warnings.iter().any(|warning| warning.contains("unknown")), "{:?}", config.warnings);
        let remote = config.remote_log.unwrap();
        assert_eq!((remote.topic_partitions, remote.topic_replication_factor, remote.topic_min_isr), (7, 1, 1));
    }

    #[test]
    fn a_wrong_value_is_refused_by_its_key() {
        for wrong in [("rlmm.config.remote.log.metadata.topic.num.partitions", "0"), (super::METADATA_MANAGER, "a.B")] {
            assert!(Config::from_overrides(&[URL, wrong]).unwrap_err().to_string().contains(wrong.0));
        }
    }
}
