//! Validates dynamic changes of the broker configuration (`DynamicBrokerConfig.validate`).

use super::{Dynamic, LiveSettings, Map, keys, overlaid};
use crate::ConfigError;
use crate::broker::Config;
use crate::connection_limits::ConnectionLimitSettings;
use crate::consistency::{Contradictions, local_retention};
use crate::log_dirs::check_cordoned;
use crate::settings::Settings;
use crate::table::{Table, Treatment};

/// Checks `changed`, all that would be set for this broker (`for_all` false) or for all brokers; `live` is what holds
/// now. The error is for INVALID_REQUEST.
pub fn check_change(config: &Config, live: &LiveSettings, changed: &Map, for_all: bool) -> Result<(), ConfigError> {
    check_keys(config, changed, for_all)
        .and_then(|()| check_outcome(config, live, changed, for_all))
        .map_err(ConfigError::new)
}

/// Checks each key by itself.
fn check_keys(config: &Config, changed: &Map, for_all: bool) -> Result<(), String> {
    none_of(changed, keys::not_dynamic, "Cannot update these configs dynamically")?;
    let prefix = "These security configs can be dynamically updated only per-listener using the listener prefix";
    none_of(changed, keys::needs_listener, prefix)?;
    for (name, text) in changed {
        keys::parse(name, text)?;
    }
    if for_all {
        let told = "Cannot update these configs at default cluster level, broker id must be specified";
        none_of(changed, keys::is_per_broker, told)?;
    }
    for (name, text) in changed {
        may_act_on(config, name, text)?;
    }
    Ok(())
}

/// Checks the settings that would be in force after the change.
fn check_outcome(config: &Config, live: &LiveSettings, changed: &Map, for_all: bool) -> Result<(), String> {
    let dynamic =
        if for_all { Dynamic { own: &live.own, all: changed } } else { Dynamic { own: changed, all: &live.all } };
    let new = overlaid(&config.settings, dynamic);
    ConnectionLimitSettings::read(&new, dynamic, &config.listeners)?;
    together(config, &live.settings, &new)
}

fn none_of(changed: &Map, refused: fn(&str) -> bool, told: &str) -> Result<(), String> {
    let names: Vec<_> = changed.keys().map(String::as_str).filter(|name| refused(name)).collect();
    if names.is_empty() { Ok(()) } else { Err(format!("{told}: [{}]", names.join(", "))) }
}

/// Kafka acts on these at once; corelog cannot, and does not say that it did.
fn may_act_on(config: &Config, name: &str, text: &str) -> Result<(), String> {
    let base = keys::base_of_listener(name).unwrap_or(name);
    let guards = Table::broker().get(base).is_some_and(|key| key.treatment == Treatment::Guard);
    if guards {
        return Err(format!("{name} cannot be set: corelog cannot load Java classes"));
    }
    match name {
        "listeners" | "listener.security.protocol.map"
            if config.settings.get(name).and_then(|setting| setting.value.text()).as_deref() != Some(text.trim()) =>
        {
            Err(format!("{name} cannot change while corelog runs: change it in the properties file and restart"))
        }
        "metric.reporters" if !matches!(text.trim(), "" | "org.apache.kafka.common.metrics.JmxReporter") => {
            Err(format!("Invalid value {text} for configuration {name}: corelog cannot load Java classes"))
        }
        _ => Ok(()),
    }
}

/// What must hold between the settings that would be in force, `new`, and those that are, `now`.
fn together(config: &Config, now: &Settings, new: &Settings) -> Result<(), String> {
    threads(now, new)?;
    if let Some(told) = Contradictions::of(new).first_since(&Contradictions::of(now)) {
        return Err(told);
    }
    check_cordoned(&config.log_dirs, new)?;
    local_retention(new)
}

/// Numbers of threads at most double, and at most halve.
fn threads(now: &Settings, new: &Settings) -> Result<(), String> {
    const THREADS: &[&str] = &[
        "background.threads",
        "log.cleaner.threads",
        "num.io.threads",
        "num.network.threads",
        "num.recovery.threads.per.data.dir",
        "num.replica.fetchers",
        "remote.log.manager.copier.thread.pool.size",
        "remote.log.manager.expiration.thread.pool.size",
        "remote.log.manager.follower.thread.pool.size",
        "remote.log.reader.threads",
    ];
    for name in THREADS {
        let (old, n) = (now.int(name).unwrap_or_default(), new.int(name).unwrap_or_default());
        let told = format!("Dynamic thread count update validation failed for {name}={n}, value should");
        if n == old {
        } else if n < 1 {
            return Err(format!("{told} be at least 1"));
        } else if n < old / 2 {
            return Err(format!("{told} be at least half the current value {old}"));
        } else if n > old * 2 {
            return Err(format!("{told} not be greater than double the current value {old}"));
        }
    }
    Ok(())
}
