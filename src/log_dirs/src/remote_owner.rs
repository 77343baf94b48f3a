//! The file in each log directory that tells in which generation its broker may change the object store. Blocking.

use corelog_ring::fs;
use std::io;
use std::path::Path;

pub const FILE: &str = "corelog-remote-owner";
const FILE_BYTES_MAX: u64 = 1 << 16;

/// Its content.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OwnerFile {
    /// 0 for a read-only copy.
    pub generation: u32,
    /// The logs may be older than the store's segments, and have not been compared with them yet.
    pub is_restored: bool,
    /// The cluster from whose store a copy was restored under another id.
    pub source: Option<String>,
}

impl OwnerFile {
    /// `InvalidData` if the file is malformed or of another version.
    pub fn read(log_dir: &Path) -> io::Result<Option<Self>> {
        let path = log_dir.join(FILE);
        let bytes = match fs::read_regular(&path, FILE_BYTES_MAX) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read?,
        };
        let malformed = || io::Error::new(io::ErrorKind::InvalidData, format!("{} is malformed", path.display()));
        Self::parse(&String::from_utf8_lossy(&bytes)).map(Some).ok_or_else(malformed)
    }

    fn parse(text: &str) -> Option<Self> {
        let value = |key: &str| text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
        value("version").filter(|version| *version == "1")?;
        Some(Self {
            generation: value("generation")?.parse().ok()?,
            is_restored: value("restored")?.parse().ok()?,
            source: value("source").map(String::from),
        })
    }

    /// Atomic and durable.
    pub fn write(&self, log_dir: &Path) -> io::Result<()> {
        let source = self.source.as_ref().map(|source| format!("source={source}\n")).unwrap_or_default();
        let text = format!("version=1\ngeneration={}\nrestored={}\n{source}", self.generation, self.is_restored);
        fs::write_atomic(&log_dir.join(FILE), text.as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_read_as_written_and_never_guessed() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(OwnerFile::read(dir.path()).unwrap(), None);
        let file = OwnerFile { generation: 3, is_restored: true, source: Some("a=b".into()) };
        file.write(dir.path()).unwrap();
        assert_eq!(OwnerFile::read(dir.path()).unwrap(), Some(file));
        for text in ["", "version=1\ngeneration=3", "version=2\ngeneration=3\nrestored=false"] {
            std::fs::write(dir.path().join(FILE), text).unwrap();
            assert_eq!(OwnerFile::read(dir.path()).unwrap_err().kind(), io::ErrorKind::InvalidData);
        }
    }
}
