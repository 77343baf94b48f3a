//! The files of the floor of `steady`. They are unlinked, so closing one deletes it.

use crate::page_cache::unlinked_file;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::{io, thread};

/// In place of retention, a partition gets a new file when it has its share of this size. Overwriting the old one would have
/// to read back the pages that have left the cache.
const TOPIC_BYTES_MAX: u64 = 2 << 30;

/// One file for each partition of a topic.
pub struct Logs {
    dir: PathBuf,
    /// Each file, and its length.
    files: Vec<(File, u64)>,
    file_bytes_max: u64,
    /// Another thread closes full files, because deleting one takes milliseconds.
    full_files: mpsc::SyncSender<File>,
}

impl Logs {
    pub fn create(dir: &Path, partitions: usize) -> io::Result<Self> {
        let files = (0..partitions).map(|_| Ok((unlinked_file(dir, 0)?, 0))).collect::<io::Result<_>>()?;
        let (full_files, to_close) = mpsc::sync_channel(partitions);
        // Floors without partitions stay single-threaded, which makes their system calls cheaper.
        if partitions > 0 {
            thread::Builder::new().spawn(move || to_close.into_iter().for_each(drop))?;
        }
        Ok(Self { dir: dir.to_owned(), files, file_bytes_max: TOPIC_BYTES_MAX / partitions.max(1) as u64, full_files })
    }

    pub fn append(&mut self, partition: i32, batch: &[u8]) -> io::Result<()> {
        let log = self.files.get_mut(partition as usize);
        let log = log.ok_or_else(|| io::Error::other(format!("unknown partition {partition}")))?;
        if log.1 >= self.file_bytes_max {
            let (full, _) = std::mem::replace(log, (unlinked_file(&self.dir, 0)?, 0));
            self.full_files.send(full).map_err(io::Error::other)?;
        }
        let (file, length) = log;
        file.write_all_at(batch, *length)?;
        *length += batch.len() as u64;
        Ok(())
    }

    #[cfg(test)]
    pub fn contents(&self) -> Vec<Vec<u8>> {
        let read = |(file, _): &(File, u64)| {
            let mut bytes = vec![0; file.metadata().unwrap().len() as usize];
            file.read_exact_at(&mut bytes, 0).unwrap();
            bytes
        };
        self.files.iter().map(read).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_file_is_replaced_by_an_empty_one() {
        let mut logs = Logs { file_bytes_max: 4, ..Logs::create(&std::env::temp_dir(), 2).unwrap() };
        for (partition, batch) in [(0, "abc"), (1, "x"), (0, "def"), (0, "g"), (1, "y")] {
            logs.append(partition, batch.as_bytes()).unwrap();
        }
        assert_eq!(logs.contents(), [&b"g"[..], b"xy"]);
    }
}
