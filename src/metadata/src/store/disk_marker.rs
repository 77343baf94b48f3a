//! `corelog-disk-marker`: evidence that a voter's files are the ones it last wrote
//! (docs/recover/RESTORING_A_VOTER.md). The file names its own inode and birth time, so a restored copy
//! contradicts itself. Apache Kafka ignores it.

use super::{QUORUM_STATE, StoreError};
use corelog_base::Offset;
use corelog_ring::file::{File, OpenMode};
use corelog_ring::file_identity::file_identity;
use corelog_ring::{errno, fs};
use std::io;
use std::path::Path;

/// The file's name in the metadata partition's directory.
pub const DISK_MARKER: &str = "corelog-disk-marker";
/// The content while the replica recovers. An operator writes it after rolling back a whole device.
const RESTORED: &str = "restored";
/// An operator writes this to skip the recovery.
const TRUSTED: &str = "trusted";
/// Another quorum has replaced the one in this log.
const SUPERSEDED: &str = "superseded";
const COMMITTED: &str = "committed=";
const BYTES_MAX: u64 = 4096;

fn identity(path: &Path) -> io::Result<String> {
    file_identity(path).map(|(inode, born)| format!("inode={inode} born={born} {COMMITTED}"))
}

/// What the marker says about a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Nothing suggests a loss. The records before this offset are known to be committed.
    Intact(Offset),
    /// Why it may have lost votes or records, and the offset before which its records are known to be committed.
    Suspect(&'static str, Offset),
    /// It must take no part in the quorum.
    Superseded,
}

fn read(path: &Path) -> io::Result<Option<String>> {
    let bytes = fs::exists(path).then(|| fs::read_regular(path, BYTES_MAX)).transpose()?;
    // Drops the byte order mark and the zero bytes that an editor may have added.
    let is_text = |byte: &u8| byte.is_ascii_graphic() || *byte == b' ';
    Ok(bytes.map(|bytes| bytes.into_iter().filter(is_text).map(char::from).collect()))
}

/// The committed offset that the marker names, even if it is a copy; zero where it names none. Blocking.
pub fn committed(dir: &Path) -> Result<Offset, StoreError> {
    let path = dir.join(DISK_MARKER);
    let text = match read(&path) {
        Err(error) if errno::is_lack_of_resources(&error) => return Err(StoreError::io(&path, error)),
        read => read.ok().flatten().unwrap_or_default(),
    };
    Ok(committed_in(&text))
}

fn committed_in(text: &str) -> Offset {
    Offset(text.split_once(COMMITTED).and_then(|(_, offset)| offset.trim().parse().ok()).unwrap_or(0))
}

/// Judges a directory whose log ends at `end`. Blocking.
pub fn check(dir: &Path, end: Offset) -> Result<Verdict, StoreError> {
    use Verdict::{Intact, Suspect};
    let suspect = |why| Suspect(why, Offset::ZERO);
    let path = dir.join(DISK_MARKER);
    let failed = |error| StoreError::io(&path, error);
    let text = read(&path).map_err(failed)?;
    Ok(match text.as_deref().map(str::trim) {
        Some(TRUSTED) => Intact(Offset::ZERO),
        Some(text) if text.starts_with(RESTORED) => Suspect("it is marked as restored", committed_in(text).min(end)),
        Some(SUPERSEDED) => Verdict::Superseded,
        None if end == Offset::ZERO => suspect("it is empty"),
        _ if !fs::exists(&dir.join(QUORUM_STATE)) => suspect("quorum-state is missing"),
        // Apache Kafka or a standalone node wrote the directory.
        None => Intact(Offset::ZERO),
        Some(text) => match text.strip_prefix(&identity(&path).map_err(failed)?).and_then(|rest| rest.parse().ok()) {
            Some(committed) if end < Offset(committed) => suspect("it has lost committed records"),
            Some(committed) => Intact(Offset(committed)),
            None => suspect("its files are copies"),
        },
    })
}

/// Replaces the marker. `committed` is an offset that the log will always reach. Blocking.
pub fn write(dir: &Path, committed: Offset) -> Result<(), StoreError> {
    replace(dir, |file| Ok(format!("{}{committed}\n", identity(file)?)))
}

/// Marks the directory as recovering. No leader may replace the records before `committed`. Blocking.
pub fn write_restored(dir: &Path, committed: Offset) -> Result<(), StoreError> {
    let suffix = if committed > Offset::ZERO { format!(" {COMMITTED}{committed}") } else { String::new() };
    replace(dir, |_| Ok(format!("{RESTORED}{suffix}\n")))
}

fn replace(dir: &Path, text: impl FnOnce(&Path) -> io::Result<String>) -> Result<(), StoreError> {
    let path = dir.join(DISK_MARKER);
    let temporary = path.with_extension("tmp");
    let replace = || {
        fs::remove_file(&temporary)?;
        let file = File::open(&temporary, OpenMode::Create)?;
        file.write_at(text(&temporary)?.as_bytes(), 0)?;
        file.sync_data()?;
        fs::rename(&temporary, &path)
    };
    replace().map_err(|error| StoreError::io(&path, error))
}

/// Raises the offset in the marker that this process has written. Nothing is flushed, so a power cut may leave the earlier
/// offset, or the first digits of this one. Blocking.
pub fn advance(dir: &Path, committed: Offset) -> Result<(), StoreError> {
    let path = dir.join(DISK_MARKER);
    let overwrite = || {
        let file = File::open(&path, OpenMode::Create)?;
        file.write_at(format!("{}{committed}\n", identity(&path)?).as_bytes(), 0)
    };
    overwrite().map_err(|error| StoreError::io(&path, error))
}

/// Keeps this log out of the quorum from now on. Blocking.
pub fn supersede(dir: &Path) -> Result<(), StoreError> {
    let path = dir.join(DISK_MARKER);
    fs::write_atomic(&path, format!("{SUPERSEDED}\n").as_bytes()).map_err(|error| StoreError::io(&path, error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_and_losses_are_noticed_and_an_operator_can_overrule() {
        let dir = tempfile::tempdir().unwrap();
        let (dir, path) = (dir.path(), dir.path().join(DISK_MARKER));
        let verdict = |end| match check(dir, Offset(end)).unwrap() {
            Verdict::Intact(_) | Verdict::Superseded => None,
            Verdict::Suspect(why, _) => Some(why),
        };
        assert_eq!((verdict(0), verdict(9)), (Some("it is empty"), Some("quorum-state is missing")));
        std::fs::write(dir.join(QUORUM_STATE), "").unwrap();
        assert_eq!(verdict(9), None, "taken over from Apache Kafka");
        for (written, read) in [(0, 0), (7, 7), (10, 9)] {
            write_restored(dir, Offset(written)).unwrap();
            assert_eq!(check(dir, Offset(9)).unwrap(), Verdict::Suspect("it is marked as restored", Offset(read)));
        }
        write(dir, Offset(7)).unwrap();
        assert_eq!((verdict(7), verdict(6)), (None, Some("it has lost committed records")));
        assert_eq!(check(dir, Offset(9)).unwrap(), Verdict::Intact(Offset(7)));
        advance(dir, Offset(10)).unwrap();
        assert_eq!(
            (check(dir, Offset(10)).unwrap(), committed(dir).unwrap()),
            (Verdict::Intact(Offset(10)), Offset(10))
        );
        let backup = std::fs::read(&path).unwrap();
        write(dir, Offset(8)).unwrap();
        for len in 0..=backup.len() {
            std::fs::write(&path, &backup[..len]).unwrap();
            assert_eq!(verdict(9), Some("its files are copies"));
        }
        std::fs::write(&path, "\u{feff}trusted \r\n").unwrap();
        assert_eq!(verdict(0), None);
        std::fs::write(&path, [b'x'; BYTES_MAX as usize + 1]).unwrap();
        assert!(check(dir, Offset(9)).unwrap_err().to_string().contains(DISK_MARKER));
    }
}
