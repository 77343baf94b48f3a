//! Names of the files in a partition's directory, and the small ones among them.

use corelog_base::{Offset, Uuid};
use corelog_ring::file::File;
use corelog_ring::fs;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// What a file named after an offset is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FileKind {
    /// `.log`
    Log,
    /// `.index`
    OffsetIndex,
    /// `.timeindex`
    TimeIndex,
    /// `.txnindex`
    TxnIndex,
    /// `.snapshot`
    Snapshot,
}

impl FileKind {
    /// The file name's ending, dot included.
    pub const fn suffix(self) -> &'static str {
        match self {
            Self::Log => ".log",
            Self::OffsetIndex => ".index",
            Self::TimeIndex => ".timeindex",
            Self::TxnIndex => ".txnindex",
            Self::Snapshot => ".snapshot",
        }
    }

    /// Every kind, the segment first.
    pub const ALL: [Self; 5] = [Self::Log, Self::OffsetIndex, Self::TimeIndex, Self::TxnIndex, Self::Snapshot];

    /// The path of the file of this kind for `offset`: twenty digits and the ending.
    pub fn path(self, dir: &Path, offset: Offset) -> PathBuf {
        dir.join(format!("{:020}{}", offset.0, self.suffix()))
    }

    /// Reads a name made by [`Self::path`].
    pub fn parse(name: &str) -> Option<(Self, Offset)> {
        let (digits, _) = name.split_once('.')?;
        let kind = Self::ALL.into_iter().find(|k| name[digits.len()..] == *k.suffix())?;
        let valid = digits.len() == 20 && digits.bytes().all(|b| b.is_ascii_digit());
        valid.then(|| digits.parse().ok().map(|offset| (kind, Offset(offset))))?
    }
}

/// Waiting to be deleted.
pub const DELETED_SUFFIX: &str = ".deleted";
/// The cleaner's unfinished work.
pub const CLEANED_SUFFIX: &str = ".cleaned";
/// The cleaner's finished work, about to take its place.
pub const SWAP_SUFFIX: &str = ".swap";
/// Which leader wrote from which offset on.
pub const LEADER_EPOCH_CHECKPOINT: &str = "leader-epoch-checkpoint";
/// The partition's topic id.
pub const PARTITION_METADATA: &str = "partition.metadata";

/// `None` where the file or directory does not exist.
pub(crate) fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

/// Writes `partition.metadata` (`PartitionMetadataFile`). Blocking. Not made durable: the log's first flush does that,
/// so that a thousand partitions are created without as many fsyncs. Where a power cut comes first, the metadata says
/// whose the directory is ([`is_partition_metadata_lost`]).
pub fn write_partition_metadata(dir: &Path, topic_id: Uuid) -> io::Result<()> {
    fs::write_replacing(&dir.join(PARTITION_METADATA), partition_metadata(topic_id).as_bytes())
}

/// The same, and made durable.
pub fn restore_partition_metadata(dir: &Path, topic_id: Uuid) -> io::Result<()> {
    fs::write_atomic(&dir.join(PARTITION_METADATA), partition_metadata(topic_id).as_bytes())
}

fn partition_metadata(topic_id: Uuid) -> String {
    format!("version: 0\ntopic_id: {topic_id}\n")
}

/// True when `partition.metadata` is there with nothing in it: a power cut came before it was flushed. Blocking.
pub fn is_partition_metadata_lost(dir: &Path) -> io::Result<bool> {
    Ok(if_found(fs::read(&dir.join(PARTITION_METADATA)))?.is_some_and(|bytes| bytes.iter().all(|b| *b == 0)))
}

/// Reads `partition.metadata`; `None` when there is none, or a power cut left it empty. Blocking.
///
/// # Errors
/// `InvalidData` when the file is not as Kafka writes it.
pub fn read_partition_metadata(dir: &Path) -> io::Result<Option<Uuid>> {
    let path = dir.join(PARTITION_METADATA);
    let bytes = if_found(fs::read(&path))?.unwrap_or_default();
    if bytes.iter().all(|b| *b == 0) {
        return Ok(None);
    }
    let text = String::from_utf8_lossy(&bytes);
    let mut lines = text.lines();
    let version = lines.next().and_then(|l| l.strip_prefix("version: "));
    let id = lines.next().and_then(|l| l.strip_prefix("topic_id: ")).and_then(Uuid::parse);
    match (version, id) {
        (Some("0"), Some(id)) if !id.is_zero() => Ok(Some(id)),
        _ => Err(io::Error::new(io::ErrorKind::InvalidData, format!("{} is malformed", path.display()))),
    }
}

/// The base offsets of the segments in a partition's directory, ascending. Blocking.
pub fn segment_bases(dir: &Path) -> io::Result<Vec<Offset>> {
    offsets_of(dir, FileKind::Log)
}

/// The same for any kind of file.
pub(crate) fn offsets_of(dir: &Path, wanted: FileKind) -> io::Result<Vec<Offset>> {
    let files = fs::list_dir(dir, |_| false)?.into_iter().filter_map(|entry| FileKind::parse(&entry.name));
    let mut offsets = Vec::from_iter(files.filter(|(kind, _)| *kind == wanted).map(|(_, offset)| offset));
    offsets.sort();
    Ok(offsets)
}

/// Copies a range of one file to the start of another, and syncs that. Blocking.
pub(crate) fn copy_bytes(from: &File, range: Range<u64>, to: &File) -> io::Result<()> {
    const CHUNK_BYTES: u64 = 1 << 20;
    let mut buffer = Vec::new();
    for position in range.clone().step_by(CHUNK_BYTES as usize) {
        buffer.resize(CHUNK_BYTES.min(range.end - position) as usize, 0);
        if from.read_at(&mut buffer, position)? < buffer.len() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        to.write_at(&buffer, position - range.start)?;
    }
    to.sync_data()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_go_there_and_back() {
        for kind in FileKind::ALL {
            let path = kind.path(Path::new("/d"), Offset(42));
            let name = path.file_name().unwrap().to_str().unwrap();
            assert_eq!(FileKind::parse(name), Some((kind, Offset(42))), "{name}");
        }
        for other in
            ["00000000000000000042.log.swap", "42.log", "leader-epoch-checkpoint", "x.log", "", "00000000000000000042"]
        {
            assert_eq!(FileKind::parse(other), None, "{other}");
        }
    }

    #[test]
    fn partition_metadata_is_kafkas_text() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(read_partition_metadata(dir.path()).unwrap(), None);
        let id = Uuid::parse("MkU3OEVBNTcwNTJENDM2Qg").unwrap();
        write_partition_metadata(dir.path(), id).unwrap();
        assert_eq!(read_partition_metadata(dir.path()).unwrap(), Some(id));
        std::fs::write(dir.path().join(PARTITION_METADATA), "version: 0\n").unwrap();
        assert!(read_partition_metadata(dir.path()).is_err());
    }
}
