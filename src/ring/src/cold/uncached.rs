//! Reading what is not in the page cache and will be read once. It is done on a kernel worker: neither the disk nor
//! making room for pages holds up the core. And it takes no place from what others read: uncached where the kernel and
//! the file system can do that (`RWF_DONTCACHE`), else the pages are given up behind the reader, if they were not
//! there before.

use crate::buffer::Buffer;
use crate::cold::ahead::CHUNK_BYTES;
use crate::errno;
use crate::file::{ColdBytes, File};
use crate::reactor::{Core, FileCall, Keep, Request};
use crate::runtime;
use bytes::Bytes;
use std::io;
use std::ops::Range;
use std::rc::Rc;

/// The page cache drops only whole folios, which have up to this size.
pub(crate) const FOLIO_BYTES_MAX: u64 = 2 << 20;

impl File {
    /// Reads `len` bytes from `pos`, fewer only at the end of the file; see the module.
    pub(crate) async fn read_cold(&self, pos: u64, len: usize) -> io::Result<Bytes> {
        let mut buffer = Buffer::with_capacity(len);
        let Some(core) = Core::try_with(Clone::clone) else {
            return Ok(self.read_blocking(buffer, pos, len)?.freeze());
        };
        if self.resident_pages(pos, 1).is_none() {
            match self.read_resident(&mut buffer, pos, len, ColdBytes::PassThrough) {
                Ok(_) => {}
                Err(e) if errno::is_passing(&e) || errno::is_unsupported(&e) => {}
                Err(e) => return Err(e),
            }
        }
        let done = buffer.len();
        self.probe_ahead(pos);
        buffer = self.read_by_ring(&core, buffer, pos + done as u64, len - done, true, true).await?;
        if !self.device().uncached_reads() {
            // The folio that the read before ended in is wholly read only now.
            let read = pos / FOLIO_BYTES_MAX * FOLIO_BYTES_MAX..pos + buffer.len() as u64;
            let cold = self.cold_chunks().run_around(pos, read);
            if !cold.is_empty() {
                self.give_up_pages(&core, cold);
            }
        }
        Ok(buffer.freeze())
    }

    /// Whether a range can be read; checked only for a file that has failed a read. A read that fails during a send
    /// closes the connection, and the other partitions of the response are lost with it.
    ///
    /// # Errors
    /// Of the read, or `UnexpectedEof`.
    pub async fn check_readable(&self, pos: u64, len: usize) -> io::Result<()> {
        if !self.has_failed_a_read() {
            return Ok(());
        }
        let mut done = 0;
        while done < len {
            let read = Box::pin(self.read_cold(pos + done as u64, CHUNK_BYTES.min(len - done))).await?;
            if read.is_empty() {
                return Err(io::Error::new(
                    io::ErrorKind::UnexpectedEof,
                    "the file is shorter than what was written to it",
                ));
            }
            done += read.len();
        }
        Ok(())
    }

    /// Lets go of the clean pages of a range; on a kernel worker, as it may wait for other cores.
    fn give_up_pages(&self, core: &Rc<Core>, range: Range<u64>) {
        let len = (range.end - range.start) as libc::off_t;
        let evict = Request::File(self.fd(), FileCall::Evict { position: range.start, len }, self.disk());
        let (core, owner) = (core.clone(), self.owner());
        let giving_up = async move { drop(core.run_on_worker(evict, Keep::Nothing, owner).await) };
        runtime::spawn(giving_up).detach();
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::cold::residency::pages_of;
    use crate::file::OpenMode;
    use crate::runtime::on_each_backend;
    use std::time::Duration;

    /// A file that is not in the page cache. Not in the temporary directory, which may be memory.
    pub(crate) fn cold_file(bytes: usize) -> (tempfile::TempDir, File, Vec<u8>) {
        let dir = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap();
        let file = File::open(&dir.path().join("f"), OpenMode::CreateNew).unwrap();
        let mut content = Vec::from_iter(0..251).repeat(bytes.div_ceil(251));
        content.truncate(bytes);
        file.write_at(&content, 0).unwrap();
        file.sync_data().unwrap();
        file.forget_cached();
        assert_eq!(file.resident_pages(0, bytes), Some(0), "the pages can be given up");
        (dir, file, content)
    }

    /// Runs a test that expects clean pages to stay cached. The kernel may take them at any time, so a failure counts only if it
    /// reclaimed nothing meanwhile, or on the last attempt.
    pub(crate) fn retry_after_reclaim(test: fn()) {
        let reclaimed_pages = || {
            let counters = std::fs::read_to_string("/proc/vmstat").ok()?;
            counters.lines().find_map(|line| line.strip_prefix("pgsteal_file ")?.parse::<u64>().ok())
        };
        for _ in 0..9 {
            let before = reclaimed_pages();
            match std::panic::catch_unwind(test) {
                Ok(()) => return,
                Err(panic) if reclaimed_pages() == before => std::panic::resume_unwind(panic),
                Err(_) => println!("the kernel reclaimed page cache during the test; trying again"),
            }
        }
        test();
    }

    #[test]
    fn a_catch_up_reader_stays_off_the_core_and_leaves_the_page_cache_as_it_was() {
        retry_after_reclaim(|| {
            const OLD: usize = 24 << 20;
            on_each_backend(async || {
                for uncached in [true, false] {
                    let (_dir, file, mut content) = cold_file(OLD);
                    let file = file.on_device_of_its_own();
                    if !uncached {
                        file.device().no_uncached_reads();
                    }
                    // What producers just wrote.
                    content.resize(OLD + 500_000, 7);
                    file.write_at(&content[OLD..], OLD as u64).unwrap();
                    file.sync_data().unwrap();
                    // The look-up of the first batch, which starts the kernel's read-ahead.
                    file.read(0, 61).await.unwrap();
                    for at in (0..OLD).step_by(300_000) {
                        assert!(!file.is_hot(at as u64, 300_000), "uncached {uncached}: at {at}");
                        assert!(file.read_cold(at as u64, 300_000).await.unwrap() == content[at..at + 300_000], "{at}");
                    }
                    // The advice is taken by a kernel worker.
                    let mut tries = 0;
                    while file.resident_pages(0, OLD).unwrap() > pages_of(0, OLD) / 4 {
                        tries += 1;
                        assert!(tries < 1000, "uncached {uncached}: {:?} pages stay", file.resident_pages(0, OLD));
                        runtime::sleep(Duration::from_millis(5)).await;
                    }
                    assert!(file.read_cold(OLD as u64, 1 << 20).await.unwrap() == content[OLD..], "short at the end");
                    assert!(file.is_hot(OLD as u64, 500_000), "the tail stays, also when it is read");
                    file.set_len(0).unwrap();
                    file.write_at(b"after a truncation", 0).unwrap();
                    assert!(file.is_hot(0, 10));
                }
            });
        });
    }

    #[test]
    fn pages_that_were_read_ahead_before_a_file_was_opened_are_not_hot() {
        retry_after_reclaim(|| {
            let (dir, file, _) = cold_file(24 << 20);
            file.read_at(&mut [0; 8192], 0).unwrap();
            let again = File::open(&dir.path().join("f"), OpenMode::Read).unwrap();
            assert!(again.is_resident(0, 8192) && !again.is_hot(0, 8192));
        });
    }

    #[test]
    fn a_small_read_that_finds_nothing_leaves_nothing() {
        retry_after_reclaim(|| {
            on_each_backend(async || {
                let (_dir, file, content) = cold_file(1 << 20);
                let read =
                    file.read_into(Buffer::with_capacity(5000), 70_000, 5000, ColdBytes::PassThrough).await.unwrap();
                assert_eq!(read.freeze(), content[70_000..75_000]);
                if file.device().uncached_reads() {
                    assert!(file.resident_pages(0, 1 << 20).unwrap() < 40, "{:?}", file.resident_pages(0, 1 << 20));
                }
                assert_eq!(file.read(70_000, 5000).await.unwrap(), content[70_000..75_000]);
                assert!(file.resident_pages(70_000, 5000).unwrap() > 0, "an ordinary read stays");
            });
        });
    }
}
