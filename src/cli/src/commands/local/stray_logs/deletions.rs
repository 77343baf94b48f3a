//! Finds the records of a stray log that were deleted or overwritten in its partition.

use corelog_base::{Offset, TopicPartition};
use corelog_config::Config;
use corelog_log::format::checkpoint::{CLEANED, LOG_STARTS, OffsetCheckpoint};
use corelog_log::gaps::GapHistory;
use corelog_log::removal::Cause;
use corelog_log::removal::comparison::{ComparedLog, Comparison, LogBatches};
use corelog_log::removal::missing_keys::MissingKeys;
use corelog_log::removal::stray::StrayLog;
use corelog_log_dirs::MetadataInfo;
use corelog_metadata::ResourceType;
use corelog_ring::fs;
use std::io;
use std::path::Path;

/// The default knows of none.
#[derive(Default)]
pub(super) struct Deletions {
    log_start: Offset,
    keys: MissingKeys,
    /// For a compacted topic: the offset before which its tombstones may be gone.
    removed_before: Option<Offset>,
}

impl Deletions {
    /// `log` is the directory of the partition's replica, whose checkpoint may be older than the leader's `log_start`.
    pub fn find(stray: &StrayLog, log: &Path, log_start: Offset, config: &Config) -> io::Result<Self> {
        let checkpoint = |file| read_checkpoint(&log.with_file_name(file), &stray.partition);
        let log_start = checkpoint(LOG_STARTS)?.unwrap_or_default().max(log_start);
        let first = LogBatches::open(&stray.files)?.next_from(Offset::ZERO)?;
        // Truncated records are older than all that the partition has from their first offset on.
        let is_passed = log_start > Offset::ZERO && first.as_ref().is_some_and(|it| it.offsets.start <= log_start);
        if stray.cause == Cause::Truncation && is_passed {
            return Ok(Self { log_start: Offset(i64::MAX), ..Self::default() });
        }
        let gaps = GapHistory::read(log)?.with_checkpoint(checkpoint(CLEANED)?);
        let is_table = gaps.compacted_before > Offset::ZERO || is_compacted(&stray.partition.topic, config)?;
        // The partition may have used these offsets again, so retention may have taken a later tombstone.
        let has_expired = stray.cause == Cause::Damage && first.is_some_and(|it| it.offsets.start < log_start);
        // A log that may differ has itself missed tombstones.
        let may_lack_any = has_expired || GapHistory::read(&stray.files)?.may_differ;
        let removed_before = if may_lack_any { Offset(i64::MAX) } else { gaps.tombstones_removed_before };
        let log = ComparedLog {
            dir: log.to_owned(),
            start: log_start,
            uploaded: None,
            is_replicated: false,
            is_compacted: true,
            gaps,
        };
        let mut comparison = Comparison::open(&stray.files, log)?;
        if is_table {
            comparison.keys.lift_memory_limit();
        }
        while comparison.step(u64::MAX)?.is_none() {}
        comparison.keys.forget_keys_of_open_transactions();
        Ok(Self { log_start, keys: comparison.keys, removed_before: is_table.then_some(removed_before) })
    }

    pub fn contains(&self, offset: Offset, key: Option<&[u8]>) -> bool {
        // A topic that is not compacted now may have been, so its tombstones count too.
        let is_outdated = |key| match self.removed_before {
            Some(removed_before) => !self.keys.is_latest(key, offset, removed_before),
            None => self.keys.is_deleted(key),
        };
        offset < self.log_start || key.is_some_and(is_outdated)
    }
}

fn read_checkpoint(path: &Path, partition: &TopicPartition) -> io::Result<Option<Offset>> {
    let bytes = if fs::exists(path) { fs::read(path)? } else { Vec::new() };
    Ok(OffsetCheckpoint::decode(&String::from_utf8_lossy(&bytes)).and_then(|offsets| offsets.get(partition)))
}

fn is_compacted(topic: &str, config: &Config) -> io::Result<bool> {
    const DEFAULT: &str = "log.cleanup.policy";
    let metadata = MetadataInfo::read(config).map_err(|error| io::Error::other(error.to_string()))?;
    let image = metadata.log.image();
    let policy = image.config_value(ResourceType::Topic, topic, "cleanup.policy");
    let policy = policy.or(image.config_value(ResourceType::Broker, "", DEFAULT)).or(config.settings.text(DEFAULT));
    Ok(policy.is_some_and(|policy| policy.contains("compact")))
}
