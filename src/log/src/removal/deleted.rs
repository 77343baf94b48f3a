//! Delayed file deletion. As in Apache Kafka, files are renamed to `.deleted` and removed after `file.delete.delay.ms`,
//! so reads in progress can finish. Files left at shutdown are removed by the next start.

use crate::format::files::{DELETED_SUFFIX, FileKind};
use crate::removal::Reason;
use crate::removal::disk;
use crate::removal::replace::with_suffix;
use corelog_base::Offset;
use corelog_ring::file::{File, OpenMode};
use corelog_ring::runtime;
use corelog_ring::runtime::Disk;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// Segments that have left their log. Their files are still there.
#[derive(Debug)]
pub struct RemovedSegments {
    pub(super) dir: Arc<Path>,
    pub(super) bases: Vec<Offset>,
    pub(super) reason: Reason,
}

impl RemovedSegments {
    pub fn count(&self) -> usize {
        self.bases.len()
    }

    /// Renames the files to `.deleted`, and returns the new paths for [`remove_after`]. A missing file is no error. Blocking.
    pub fn mark_deleted(self) -> io::Result<Vec<PathBuf>> {
        rename_segments(&self.dir, &self.bases, self.reason)
    }
}

pub(crate) fn rename_segments(dir: &Path, bases: &[Offset], reason: Reason) -> io::Result<Vec<PathBuf>> {
    // The log file first: indexes without a segment are removed at the next start, should we not come further.
    let mut renamed = Vec::new();
    for path in bases.iter().flat_map(|base| FileKind::ALL.map(|kind| kind.path(dir, *base))) {
        renamed.extend(disk::mark_deleted(&path, reason)?);
    }
    Ok(renamed)
}

/// Takes the offset indexes out of the result of [`RemovedSegments::mark_deleted`]. While one of them is there, a start after a crash knows that
/// its segment was deleted and not lost.
pub fn take_deletion_evidence(renamed: &mut Vec<PathBuf>) -> Vec<PathBuf> {
    let kind = |path: &Path| FileKind::parse(path.file_stem()?.to_str()?).map(|(kind, _)| kind);
    renamed.extract_if(.., |path| kind(path) == Some(FileKind::OffsetIndex)).collect()
}

/// Removes files after `delay`, in the background of the calling core. That one is gone by then is no error.
pub fn remove_after(paths: Vec<PathBuf>, delay: Duration) {
    let Some(threads) = paths.first().map(|path| Disk::of(path)) else { return };
    runtime::spawn_background(async move {
        runtime::sleep(delay).await;
        let remove = move || paths.iter().try_for_each(|path| disk::delete_auxiliary(path));
        if let Err(e) = threads.run_deletion(remove).await {
            tracing::warn!(error = %e, "cannot remove deleted segment files; the next start removes them");
        }
    })
    .detach();
}

/// The same for the `-delete` directory of a partition.
pub fn remove_dir_after(path: PathBuf, delay: Duration) {
    runtime::spawn_background(async move {
        runtime::sleep(delay).await;
        if let (Err(error), path) = Disk::of(&path).run_deletion(move || (disk::delete_auxiliary_dir(&path), path)).await {
            tracing::warn!(dir = %path.display(), %error, "cannot remove the files of a deleted log; the next start removes them");
        }
    })
    .detach();
}

/// Opens a segment's file for somebody who learned of it a moment ago: under its new name if it was deleted meanwhile.
/// Blocking.
pub(crate) fn open_even_if_deleted(path: &Path, mode: OpenMode) -> io::Result<File> {
    match File::open(path, mode) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => {
            File::open(&with_suffix(path.to_owned(), DELETED_SUFFIX), mode).map_err(|_| e)
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_ring::fs;
    use corelog_ring::runtime::block_on_test;

    fn names(dir: &Path) -> Vec<String> {
        fs::read_dir(dir).unwrap().into_iter().map(|e| e.name).collect()
    }

    fn two_segments() -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        for base in [Offset(0), Offset(7)] {
            for kind in [FileKind::Log, FileKind::OffsetIndex, FileKind::TimeIndex, FileKind::Snapshot] {
                std::fs::write(kind.path(dir.path(), base), kind.suffix()).unwrap();
            }
        }
        dir
    }

    #[test]
    fn files_are_renamed_at_once_and_removed_after_the_delay() {
        let dir = two_segments();
        block_on_test(async {
            let delay = Duration::from_millis(30);
            remove_after(rename_segments(dir.path(), &[Offset(0)], Reason::Retention(Offset(7))).unwrap(), delay);
            let after = names(dir.path());
            assert_eq!(after.iter().filter(|n| n.ends_with(DELETED_SUFFIX)).count(), 4, "{after:?}");
            assert_eq!(after.iter().filter(|n| n.starts_with("00000000000000000007.")).count(), 4, "{after:?}");
            while names(dir.path()).len() > 4 {
                runtime::sleep(Duration::from_millis(2)).await;
            }
        });
        assert!(names(dir.path()).iter().all(|n| n.starts_with("00000000000000000007.")), "the other segment stays");
    }

    #[test]
    fn a_file_that_is_gone_is_no_error() {
        let dir = two_segments();
        assert_eq!(rename_segments(dir.path(), &[Offset(0)], Reason::Retention(Offset(7))).unwrap().len(), 4);
        assert_eq!(
            rename_segments(dir.path(), &[Offset(0)], Reason::Retention(Offset(7))).unwrap(),
            Vec::<PathBuf>::new()
        );
    }

    #[test]
    fn who_comes_late_still_finds_the_file() {
        let dir = two_segments();
        let path = FileKind::Log.path(dir.path(), Offset(0));
        let held = File::open(&path, OpenMode::Read).unwrap();
        for renamed in rename_segments(dir.path(), &[Offset(0)], Reason::Retention(Offset(7))).unwrap() {
            if renamed == with_suffix(path.clone(), DELETED_SUFFIX) {
                assert_eq!(open_even_if_deleted(&path, OpenMode::Read).unwrap().len().unwrap(), 4);
            }
            fs::remove_file(&renamed).unwrap();
        }
        assert_eq!(open_even_if_deleted(&path, OpenMode::Read).unwrap_err().kind(), io::ErrorKind::NotFound);
        assert_eq!(held.len().unwrap(), 4, "an open file stays readable");
    }
}
