//! Appends and syncs that do not block the core.

use super::File;
use super::disk_state::SLOW_WRITE;
use crate::clock;
use crate::errno;
use crate::file::descriptor::Descriptor;
use crate::process::limits;
use crate::reactor::{Core, FileCall, IOVECS_MAX, Keep, SendParts};
use crate::runtime::Disk;
use bytes::Bytes;
use corelog_base::Instant;
use smallvec::SmallVec;
use std::cell::Cell;
use std::io::{self, IoSlice};
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Appends to a file of at least this size reserve blocks ahead ...
const RESERVE_FROM_BYTES: u64 = 4 << 20;
/// ... an eighth of its size, but no more than this: so much may lie behind the end of a closed segment until it is
/// deleted or cut.
const RESERVE_BYTES_MAX: u64 = 8 << 20;

/// A thread has hardly waited within so short a time.
const WITHOUT_WAIT: Duration = Duration::from_micros(50);

thread_local! {
    /// When the last write ended, and how often the thread had waited until then.
    static LAST_WRITE: Cell<Option<(Instant, i64)>> = const { Cell::new(None) };
}

/// The writes for one request follow each other closely, and share one system call for this.
fn waits_before_write(now: Instant) -> i64 {
    let known = LAST_WRITE.get().filter(|(ended, _)| now.since(*ended) < WITHOUT_WAIT);
    known.map_or_else(limits::thread_waits, |(_, waits)| waits)
}

fn io_slices(parts: &[Bytes]) -> SmallVec<IoSlice<'_>, 8> {
    parts.iter().map(|part| IoSlice::new(part)).collect()
}

impl File {
    /// Whether its device is slow now. Each write then needs a thread of its own, so that it waits for no other.
    pub fn is_slow(&self) -> bool {
        self.0.device.state.is_slow(clock::mono())
    }

    /// `parts`, which have `len` bytes, were appended at `pos`. A reader on this core may get them without a system call.
    #[inline]
    pub fn note_appended<'a>(&self, pos: u64, len: usize, parts: impl Iterator<Item = &'a [u8]>) {
        if matches!(self.0.file, Descriptor::Real(_)) {
            self.0.tail.record(pos, len, parts);
        }
    }

    /// Tries one system call on the core. Returns the bytes that it has written, and zero where the write has to leave the core.
    ///
    /// # Errors
    /// As those of [`Self::write_vectored`].
    pub fn try_write_vectored(&self, parts: &[IoSlice<'_>], pos: u64) -> io::Result<usize> {
        let (begun, len) = (clock::mono(), parts.iter().map(|part| part.len()).sum::<usize>());
        if matches!(self.0.file, Descriptor::Simulated(_)) || self.0.device.needs_worker(begun, len) {
            return Ok(0);
        }
        self.timed_on_core(begun, || self.write_once(parts, pos, begun))
    }

    /// Writes all of `parts` at `pos`, one behind the other: on the core where that is allowed, else on the disk's threads.
    ///
    /// # Errors
    /// Of the write; some of the bytes may have been written. [`errno::is_disk_full`] tells a full disk.
    pub async fn write_vectored(&self, mut parts: Vec<Bytes>, pos: u64) -> io::Result<()> {
        if let Descriptor::Simulated(file) = &self.0.file {
            file.wait_if_busy().await;
        }
        if Core::try_with(|_| ()).is_none() || matches!(self.0.file, Descriptor::Simulated(_)) {
            return self.write_blocking(&mut io_slices(&parts), pos);
        }
        let done = self.try_write_vectored(&io_slices(&parts), pos)?;
        SendParts::skip(&mut parts, done);
        if !parts.is_empty() {
            let file = self.clone();
            self.disk().run_append(move || file.write_blocking(&mut io_slices(&parts), pos + done as u64)).await?;
        }
        Ok(())
    }

    /// [`Self::write_vectored`] for the disk's threads. Its duration tells the device whether the next ones may return to a core.
    ///
    /// # Errors
    /// As those of [`Self::write_vectored`].
    pub fn write_blocking(&self, mut parts: &mut [IoSlice<'_>], mut pos: u64) -> io::Result<()> {
        if let Descriptor::Simulated(file) = &self.0.file {
            return file.write_at(&Vec::from_iter(parts.iter().flat_map(|part| part.iter().copied())), pos);
        }
        self.0.worker_writes.fetch_add(1, Ordering::SeqCst);
        self.wait_for_core_reads();
        let (state, begun) = (&self.0.device.state, clock::mono());
        let before = state.is_watched(begun).then(|| (limits::thread_waits(), clock::cpu_of_this_thread()));
        let result = state.track(begun, None, || {
            IoSlice::advance_slices(&mut parts, 0);
            while !parts.is_empty() {
                let done = self.write_once(parts, pos, begun)?;
                IoSlice::advance_slices(&mut parts, done);
                pos += done as u64;
            }
            Ok(())
        });
        let ended = clock::mono();
        state.write_took(begun, ended, || {
            before.is_some_and(|(waits, cpu_ns)| {
                let cpu = Duration::from_nanos(clock::cpu_of_this_thread().saturating_sub(cpu_ns));
                limits::thread_waits() != waits && ended.since(begun) > cpu + SLOW_WRITE
            })
        });
        self.0.worker_writes.fetch_sub(1, Ordering::Relaxed);
        result
    }

    /// Runs `write` on a core. Its duration tells the device whether the next ones have to leave the core.
    pub(super) fn timed_on_core<T>(&self, begun: Instant, write: impl FnOnce() -> T) -> T {
        // It may take long: who waits for this core's turn to end does not wait for it.
        Core::try_with(|core| core.ring_others());
        let state = &self.0.device.state;
        let waits = state.is_watched(begun).then(|| waits_before_write(begun));
        let result = state.track(begun, Some(self.fd()), write);
        let ended = clock::mono();
        clock::note_io(ended);
        state.write_took(begun, ended, || waits.is_some_and(|before| limits::thread_waits() != before));
        LAST_WRITE.set(waits.filter(|_| ended.since(begun) < WITHOUT_WAIT).map(|waits| (ended, waits)));
        result
    }

    /// One `pwritev`, which may be short. Zero if it was interrupted.
    fn write_once(&self, parts: &[IoSlice<'_>], pos: u64, now: Instant) -> io::Result<usize> {
        #[cfg(any(test, feature = "test-support"))]
        crate::fault::check(&self.0.path, crate::fault::Op::Write)?;
        self.cold_chunks().just_written.note_append(pos, now);
        let len = parts.iter().map(|part| part.len()).sum();
        if self.0.device.reserves_blocks {
            self.reserve_ahead(pos, len);
        }
        let count = parts.len().min(IOVECS_MAX) as i32;
        // SAFETY: an `IoSlice` has the layout of an `iovec`, and `parts` outlives the call.
        match errno::of_call(unsafe { libc::pwritev(self.fd(), parts.as_ptr().cast(), count, pos as i64) }) {
            Ok(0) if len > 0 => Err(io::ErrorKind::WriteZero.into()),
            Err(error) if errno::is_passing(&error) => Ok(0),
            result => result,
        }
    }

    /// Before an append of `len` bytes at `pos`: sees to it that its blocks are reserved.
    fn reserve_ahead(&self, pos: u64, len: usize) {
        let end = pos + len as u64;
        if end < RESERVE_FROM_BYTES || end <= self.0.reserved_to.load(Ordering::Relaxed) {
            return;
        }
        let ahead = (end / 8).min(RESERVE_BYTES_MAX);
        // Where that fails (a full disk) the write itself decides, and no more is tried.
        let reserved = self.preallocate(pos, len as u64 + ahead).map_or(u64::MAX, |_| end + ahead);
        self.0.reserved_to.store(reserved, Ordering::Relaxed);
    }

    /// `fdatasync` through the ring or on the disk's threads: the shard goes on meanwhile.
    ///
    /// # Errors
    /// After an error the bytes may be lost although a second try succeeds: the log dir must be given up. None of them
    /// is [`errno::is_disk_full`].
    pub async fn fdatasync(&self) -> io::Result<()> {
        self.fdatasync_on(self.disk()).await
    }

    /// [`Self::fdatasync`] with the threads of `disk`: see [`Disk::awaited`].
    pub async fn fdatasync_on(&self, disk: Disk) -> io::Result<()> {
        #[cfg(any(test, feature = "test-support"))]
        errno::of_sync(crate::fault::check(&self.0.path, crate::fault::Op::Sync))?;
        if let Descriptor::Simulated(file) = &self.0.file {
            return file.sync_slowly().await;
        }
        let Some(core) = Core::try_with(Clone::clone) else { return self.sync_data() };
        while !self.0.device.is_isolated()
            && let Some(_permit) = disk.ring_permit()
        {
            let (result, _) = self.by_ring(&core, FileCall::SyncData, Keep::Nothing).await;
            match errno::of(result) {
                Ok(_) => return Ok(()),
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) if errno::is_without_worker(&e) => break,
                Err(e) => {
                    let file = self.clone();
                    disk.run(move || file.0.file.drop_failed_pages()).await;
                    return errno::of_sync(Err(e));
                }
            }
        }
        let file = self.clone();
        disk.run(move || file.sync_data()).await
    }
}
