//! The checkpoint files in a log directory's root (`OffsetCheckpointFile`): one offset per partition, as text.

use crate::format::files::if_found;
use corelog_base::{Offset, TopicPartition};
use corelog_ring::fs;
use std::collections::HashMap;
use std::fmt::Write;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// Up to where each log is on the device.
pub const RECOVERY_POINTS: &str = "recovery-point-offset-checkpoint";
/// Where each log begins. Apache Kafka lists only those that begin later than their first segment.
pub const LOG_STARTS: &str = "log-start-offset-checkpoint";
/// A second copy of [`LOG_STARTS`], which confirms it after a crash. A clean shutdown deletes it.
pub const LOG_STARTS_COPY: &str = "corelog-log-start-offsets";
/// The offsets of [`LOG_STARTS`] that Apache Kafka would not list, because no earlier segment is left.
pub const IMPLIED_LOG_STARTS: &str = "corelog-implied-log-start-offsets";
/// High watermarks.
pub const HIGH_WATERMARKS: &str = "replication-offset-checkpoint";
/// Up to where the cleaner came.
pub const CLEANED: &str = "cleaner-offset-checkpoint";

/// The content of one of these files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OffsetCheckpoint {
    offsets: HashMap<TopicPartition, Offset>,
}

impl OffsetCheckpoint {
    /// The offset of a partition.
    pub fn get(&self, partition: &TopicPartition) -> Option<Offset> {
        self.offsets.get(partition).copied()
    }

    /// Sets the offset of a partition.
    pub fn set(&mut self, partition: TopicPartition, offset: Offset) {
        self.offsets.insert(partition, offset);
    }

    /// All of them, in no order.
    pub fn iter(&self) -> impl Iterator<Item = (&TopicPartition, Offset)> {
        self.offsets.iter().map(|(partition, offset)| (partition, *offset))
    }

    /// True when it has no partition.
    pub fn is_empty(&self) -> bool {
        self.offsets.is_empty()
    }

    /// A version line, a count line, `topic partition offset` lines, sorted.
    pub fn encode(&self) -> String {
        let mut lines: Vec<_> = self.offsets.iter().collect();
        lines.sort();
        encode_lines(lines.iter().map(|(name, offset)| (&*name.topic, name.partition, **offset)))
    }

    /// Reads the text; `None` when it is malformed.
    pub fn decode(text: &str) -> Option<Self> {
        let (count, lines) = split_header(text)?;
        let (mut checkpoint, mut shared) = (Self::default(), Arc::<str>::from(""));
        for line in lines {
            let mut words = line.split_whitespace();
            let (topic, partition, offset) = (words.next()?, words.next()?.parse().ok()?, words.next()?.parse().ok()?);
            // Consecutive lines of a topic share its name.
            if *shared != *topic {
                shared = topic.into();
            }
            checkpoint.set(TopicPartition::new(shared.clone(), partition), Offset(offset));
        }
        (checkpoint.offsets.len() == count).then_some(checkpoint)
    }

    /// Reads the file `name` in `dir`. None there is an empty one; a malformed one is reported and counts as empty:
    /// recovery then looks at more than it had to. Blocking.
    pub fn read(dir: &Path, name: &str) -> io::Result<Self> {
        let path = dir.join(name);
        let bytes = if_found(fs::read(&path))?.unwrap_or_default();
        if bytes.is_empty() {
            return Ok(Self::default()); // as Kafka creates them
        }
        Ok(Self::decode(&String::from_utf8_lossy(&bytes)).unwrap_or_else(|| {
            tracing::warn!(file = %path.display(), "ignoring a malformed checkpoint file");
            Self::default()
        }))
    }

    /// Writes the file `name` in `dir`: temporary file, fsync, rename, fsync of the directory. Blocking.
    pub fn write(&self, dir: &Path, name: &str) -> io::Result<()> {
        fs::write_atomic(&dir.join(name), self.encode().as_bytes())
    }
}

/// The text of a file with these topics, partitions and offsets.
pub(crate) fn encode_lines<'a>(lines: impl Iterator<Item = (&'a str, i32, Offset)> + Clone) -> String {
    let mut text = header(lines.clone().count());
    for (topic, partition, offset) in lines {
        text.push_str(topic);
        // Writing to a `String` cannot fail.
        let _ = writeln!(text, " {partition} {offset}");
    }
    text
}

/// The version line and the count line that begin every checkpoint file, also that of leader epochs (`CheckpointFile`).
pub(crate) fn header(count: usize) -> String {
    format!("0\n{count}\n")
}

/// The count in the [`header`], and the lines after it that are not blank. `None` when the header is malformed.
pub(crate) fn split_header(text: &str) -> Option<(usize, impl Iterator<Item = &str>)> {
    let mut lines = text.lines().map(str::trim);
    if lines.next()? != "0" {
        return None;
    }
    Some((lines.next()?.parse().ok()?, lines.filter(|line| !line.is_empty())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_goes_there_and_back_and_nonsense_is_refused() {
        let mut checkpoint = OffsetCheckpoint::default();
        checkpoint.set(TopicPartition::new("b", 1), Offset(7));
        checkpoint.set(TopicPartition::new("a", 10), Offset(0));
        assert_eq!(checkpoint.encode(), "0\n2\na 10 0\nb 1 7\n");
        assert_eq!(OffsetCheckpoint::decode(&checkpoint.encode()), Some(checkpoint));
        for bad in ["", "1\n0\n", "0\n1\n", "0\n1\na b 3\n", "0\n1\na 3\n", "0\n-1\n"] {
            assert_eq!(OffsetCheckpoint::decode(bad), None, "{bad:?}");
        }
    }

    #[test]
    fn a_missing_or_malformed_file_is_an_empty_one() {
        let dir = tempfile::tempdir().unwrap();
        assert!(OffsetCheckpoint::read(dir.path(), LOG_STARTS).unwrap().is_empty());
        std::fs::write(dir.path().join(LOG_STARTS), "0\n5\n").unwrap();
        assert!(OffsetCheckpoint::read(dir.path(), LOG_STARTS).unwrap().is_empty());
        let mut checkpoint = OffsetCheckpoint::default();
        checkpoint.set(TopicPartition::new("a", 0), Offset(3));
        checkpoint.write(dir.path(), LOG_STARTS).unwrap();
        assert_eq!(OffsetCheckpoint::read(dir.path(), LOG_STARTS).unwrap(), checkpoint);
    }
}
