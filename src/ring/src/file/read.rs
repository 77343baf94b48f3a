//! Reads that do not block the core.

use super::{ColdBytes, File, RWF_DONTCACHE};
use crate::buffer::Buffer;
use crate::errno;
use crate::file::descriptor::Descriptor;
use crate::process::limits;
use crate::reactor::{Core, FileCall, Keep};
use bytes::Bytes;
use std::io;
use std::rc::Rc;

impl File {
    /// Reads `len` bytes from `pos`, fewer only at the end of the file. Bytes in the page cache are copied at
    /// once; what is not there is read through the ring, so that the shard does not wait for the disk.
    pub async fn read(&self, pos: u64, len: usize) -> io::Result<Bytes> {
        if let Some(bytes) = crate::cold::ahead::peek(self, pos, len) {
            return Ok(bytes);
        }
        let mut buffer = Buffer::with_capacity(len);
        buffer = self.read_into(buffer, pos, len, ColdBytes::Keep).await?;
        Ok(buffer.freeze())
    }

    /// Appends a range to `buffer` if all of it is in the page cache. Otherwise returns false, also on errors.
    pub fn read_if_cached(&self, buffer: &mut Buffer, pos: u64, len: usize) -> bool {
        if self.0.tail.read(buffer, pos, len) {
            return true;
        }
        let before = buffer.len();
        let whole = !matches!(self.0.file, Descriptor::Simulated(_))
            && self.read_resident(buffer, pos, len, ColdBytes::PassThrough).is_ok_and(|read| read == len);
        if !whole {
            buffer.truncate(before);
        }
        whole
    }

    /// [`Self::read`] behind what `buffer` holds already; it has room for `len` more.
    pub(crate) async fn read_into(
        &self,
        mut buffer: Buffer,
        pos: u64,
        len: usize,
        cold: ColdBytes,
    ) -> io::Result<Buffer> {
        if let Descriptor::Simulated(file) = &self.0.file {
            file.wait_to_read(pos).await;
            return self.read_blocking(buffer, pos, len);
        }
        let mut done = 0;
        if len > 0 {
            match self.read_resident(&mut buffer, pos, len, cold) {
                Ok(n) => done = n,
                Err(e) if errno::is_passing(&e) || errno::is_unsupported(&e) => {}
                Err(e) => return Err(e),
            }
        }
        let Some(core) = Core::try_with(Clone::clone) else {
            return self.read_blocking(buffer, pos + done as u64, len - done);
        };
        let uncached = cold == ColdBytes::PassThrough;
        self.read_by_ring(&core, buffer, pos + done as u64, len - done, uncached, false).await
    }

    /// Reads behind what `buffer` holds; `uncached` where the device can, `off_core` as in [`FileCall::Read`].
    pub(crate) async fn read_by_ring(
        &self,
        core: &Rc<Core>,
        mut buffer: Buffer,
        mut pos: u64,
        len: usize,
        uncached: bool,
        off_core: bool,
    ) -> io::Result<Buffer> {
        let end = pos + len as u64;
        while pos < end {
            let want = buffer.spare().1.min((end - pos) as usize);
            let uncached = uncached && self.0.device.uncached_reads();
            let flags = if uncached { RWF_DONTCACHE } else { 0 };
            // The ring would retry such a read on the core and wait there, or use a worker that other disks need.
            let may_block = self.may_be_locked() || self.0.device.is_isolated() || self.is_slow();
            let mut from_ring = None;
            // Only a read that leaves the core occupies one of the ring's workers.
            let permit = off_core.then(|| self.disk().ring_permit());
            if !may_block && !limits::is_limited_by_cgroup_v1() && permit.as_ref().is_none_or(Option::is_some) {
                let read = FileCall::Read { room: buffer.spare().0, len: want as u32, position: pos, flags, off_core };
                let (outcome, keep) = self.by_ring(core, read, Keep::Buffer(buffer)).await;
                let Keep::Buffer(returned) = keep else { return Err(io::ErrorKind::Interrupted.into()) };
                buffer = returned;
                let result = errno::of(outcome).inspect(|n| {
                    // SAFETY: the kernel wrote `n` bytes into the spare room it was given.
                    unsafe { buffer.filled(*n) };
                });
                from_ring = Some(result).filter(|it| !it.as_ref().is_err_and(errno::is_without_worker));
            }
            let result;
            (result, buffer) = match from_ring {
                Some(result) => (result, buffer),
                None => {
                    let file = self.clone();
                    let read = move || (file.read_on_worker(&mut buffer, pos, want, flags), buffer);
                    if off_core { self.disk().run_read(read) } else { self.disk().run_lookup(read) }.await
                }
            };
            match result {
                Ok(0) => break,
                Ok(n) => pos += n as u64,
                Err(e) if errno::is_passing(&e) => {}
                Err(e) if uncached && errno::is_unsupported(&e) => self.0.device.no_uncached_reads(),
                Err(e) => return Err(e),
            }
        }
        Ok(buffer)
    }

    /// Copies what of the range is in the page cache, from its beginning, without waiting for the disk. Zero
    /// bytes are "not there" or the end of the file.
    pub(crate) fn read_resident(
        &self,
        buffer: &mut Buffer,
        pos: u64,
        len: usize,
        cold: ColdBytes,
    ) -> io::Result<usize> {
        if self.needs_worker_to_read(pos, len) {
            return Ok(0);
        }
        // A try that finds nothing has the kernel begin to read: what then comes shall not stay either.
        let uncached = cold == ColdBytes::PassThrough && self.0.device.uncached_reads();
        self.plain_read(buffer, pos, len, libc::RWF_NOWAIT | if uncached { RWF_DONTCACHE } else { 0 })
    }

    /// A response has the records of other disks too, so cached bytes must not wait for an append.
    fn read_on_worker(&self, buffer: &mut Buffer, pos: u64, len: usize, flags: i32) -> io::Result<usize> {
        if self.0.device.locks_out_readers {
            let unlocked = self.plain_read(buffer, pos, len, flags | libc::RWF_NOWAIT).ok().filter(|read| *read > 0);
            if let Some(read) = unlocked.or_else(|| self.read_mapped(buffer, pos, len)) {
                return Ok(read);
            }
        }
        self.plain_read(buffer, pos, len, flags)
    }

    /// One read on the calling thread, behind what `buffer` holds.
    fn plain_read(&self, buffer: &mut Buffer, pos: u64, len: usize, flags: i32) -> io::Result<usize> {
        let (room, spare) = buffer.spare();
        let iovec = libc::iovec { iov_base: room.cast(), iov_len: len.min(spare) };
        // SAFETY: the one vector describes the buffer's own spare room.
        let n = unsafe { libc::preadv2(self.fd(), &raw const iovec, 1, pos as i64, flags) };
        let n = errno::of_call(n)?;
        // SAFETY: the kernel wrote `n` bytes into the spare room.
        unsafe { buffer.filled(n) };
        Ok(n)
    }

    pub(crate) fn read_blocking(&self, mut buffer: Buffer, pos: u64, len: usize) -> io::Result<Buffer> {
        let mut bytes = vec![0; len];
        let n = self.read_at(&mut bytes, pos)?;
        buffer.extend(&bytes[..n]);
        Ok(buffer)
    }
}
