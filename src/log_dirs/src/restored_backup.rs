//! The file by which `corelog restore` and `storage take-ownership` have the node's next start record a recovery in the metadata. Blocking.

use corelog_base::TimestampMs;
use corelog_log::removal::disk;
use corelog_metadata::{MetadataImage, MetadataRecord, recovery};
use corelog_protocol::messages::AbortTransactionRecord;
use corelog_ring::copy::copy_owner;
use corelog_ring::fs;
use std::io;
use std::path::Path;

/// In the metadata log's directory.
pub const FILE: &str = "corelog-restored-backup";
const READ_ONLY: &str = "read-only\n";
const FILE_BYTES_MAX: u64 = 4096;

/// The content of [`FILE`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestoredBackup {
    /// The cluster must never change its object store.
    pub is_read_only: bool,
}

impl RestoredBackup {
    pub fn read(dir: &Path) -> io::Result<Option<Self>> {
        match fs::read_regular(&dir.join(FILE), FILE_BYTES_MAX) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            read => Ok(Some(Self { is_read_only: read? == READ_ONLY.as_bytes() })),
        }
    }

    pub fn write(self, dir: &Path) -> io::Result<()> {
        fs::write_atomic(&dir.join(FILE), if self.is_read_only { READ_ONLY.as_bytes() } else { b"" })?;
        copy_owner(dir, &dir.join(FILE))
    }

    /// A file that stays only repeats the recovery at the next start.
    pub fn remove(dir: &Path) {
        if let Err(error) = disk::delete_auxiliary(&dir.join(FILE)).and_then(|_| fs::sync_dir(dir)) {
            tracing::warn!(dir = %dir.display(), %error, "cannot remove {FILE}");
        }
    }

    /// What to append to `image`, which is the backup's metadata.
    pub fn records(self, image: &MetadataImage, now: TimestampMs) -> Vec<MetadataRecord> {
        if image.metadata_version() == 0 {
            return Vec::new();
        }
        let abort = image.in_transaction().then(|| AbortTransactionRecord { reason: Some("Restore".into()) }.into());
        let read_only = (self.is_read_only || recovery::is_read_only_copy(image))
            .then(|| recovery::read_only_record(self.is_read_only));
        abort.into_iter().chain(read_only).chain(recovery::records(image, now)).collect()
    }
}
