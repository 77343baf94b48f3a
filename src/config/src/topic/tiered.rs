//! The rules for a topic that has tiered storage (KIP-405, KIP-950).

use super::Resolved;

const ENABLE: &str = "remote.storage.enable";
/// A local limit with this value is the limit of the whole log.
const SAME_AS_TOTAL: i64 = -2;
const UNLIMITED: i64 = -1;

pub(super) fn is_enabled(config: &Resolved<'_>) -> bool {
    config.flag(ENABLE)
}

pub(super) fn local_limit(config: &Resolved<'_>, local_key: &str, total_key: &str) -> i64 {
    match config.long(local_key) {
        SAME_AS_TOTAL => config.long(total_key),
        limit => limit,
    }
}

/// A key of KIP-1241, and the keys of the retention that bounds it.
type CopyLagKeys = [&'static str; 3];
pub(super) const COPY_LAG_BYTES: CopyLagKeys = ["remote.copy.lag.bytes", "local.retention.bytes", "retention.bytes"];
pub(super) const COPY_LAG_MS: CopyLagKeys = ["remote.copy.lag.ms", "local.retention.ms", "retention.ms"];

pub(super) fn copy_lag(config: &Resolved<'_>, [key, local_key, total_key]: CopyLagKeys) -> i64 {
    Some(config.long(key)).filter(|lag| *lag >= 0).unwrap_or_else(|| local_limit(config, local_key, total_key))
}

/// Checks the next configuration of a topic that has tiered storage, or is to get it.
pub(super) fn check_change(config: &Resolved<'_>) -> Result<(), String> {
    if !is_enabled(config) {
        return config.flag("remote.log.delete.on.disable").then_some(()).ok_or_else(|| {
            format!(
                "{ENABLE} can only be turned off together with remote.log.delete.on.disable=true, which deletes the \
                 remote segments. To keep them and stop copying, set remote.log.copy.disable=true instead."
            )
        });
    }
    if config.has("cleanup.policy", "compact") {
        return Err(format!("A topic with {ENABLE}=true cannot have cleanup.policy=compact."));
    }
    for key in ["retention.bytes", "retention.ms"] {
        let (total, local) = (config.long(key), config.long(&format!("local.{key}")));
        if local == SAME_AS_TOTAL || local == total {
            continue;
        }
        if total >= 0 && (local == UNLIMITED || local > total) {
            return Err(format!("local.{key}={local} keeps more than {key}={total}."));
        }
        if config.flag("remote.log.copy.disable") {
            return Err(format!("With remote.log.copy.disable=true, local.{key} must be the same as {key}."));
        }
    }
    for [key, local_key, total_key] in [COPY_LAG_BYTES, COPY_LAG_MS] {
        let (lag, local) = (config.long(key), local_limit(config, local_key, total_key));
        if (0..lag).contains(&local) {
            return Err(format!("{key}={lag} must not exceed {local_key}, which is {local}."));
        }
    }
    Ok(())
}
