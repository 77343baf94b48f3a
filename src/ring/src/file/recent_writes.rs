//! A core's copy of its latest small appends. Consumers and followers at the end of a log are served from it without a
//! system call per partition.

use crate::buffer::Buffer;
use std::cell::RefCell;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

/// What a core keeps. It is allocated with the first append that has a reader on that core.
const CAPACITY_BYTES: usize = 512 << 10;
const WRITES_MAX: usize = 2048;
/// Larger ranges are sent with sendfile.
const WRITE_BYTES_MAX: usize = 20 << 10;
/// A read gives up after so many appends to its file.
const WRITES_PER_READ_MAX: usize = 16;
const NONE: u64 = 0;

/// What an open file knows of the copies.
pub(super) struct FileTail {
    id: u64,
    /// The number of its last append, on the core that made it.
    last_write: AtomicU64,
    /// The core that read it last. Only that one keeps copies.
    reader: AtomicUsize,
}

#[derive(Clone, Copy, Default)]
struct Write {
    number: u64,
    file: u64,
    position: u64,
    len: usize,
    /// Counted over all bytes that the core has ever kept.
    start: u64,
    /// The number of the file's append before it.
    previous: u64,
}

struct RecentWrites {
    bytes: Vec<u8>,
    end: u64,
    writes: Vec<Write>,
    last_number: u64,
}

thread_local! {
    static RECENT: RefCell<RecentWrites> =
        const { RefCell::new(RecentWrites { bytes: Vec::new(), end: 0, writes: Vec::new(), last_number: NONE }) };
}

fn this_core() -> usize {
    RECENT.with(|recent| std::ptr::from_ref(recent).addr())
}

impl RecentWrites {
    fn push<'a>(&mut self, write: Write, parts: impl Iterator<Item = &'a [u8]>) -> u64 {
        if self.bytes.is_empty() {
            (self.bytes, self.writes) = (vec![0; CAPACITY_BYTES], vec![Write::default(); WRITES_MAX]);
        }
        if self.end as usize % CAPACITY_BYTES + write.len > CAPACITY_BYTES {
            self.end = self.end.next_multiple_of(CAPACITY_BYTES as u64);
        }
        self.last_number += 1;
        self.writes[self.last_number as usize % WRITES_MAX] =
            Write { number: self.last_number, start: self.end, ..write };
        for part in parts {
            self.bytes[self.end as usize % CAPACITY_BYTES..][..part.len()].copy_from_slice(part);
            self.end += part.len() as u64;
        }
        self.last_number
    }

    /// `None` if it was overwritten, or made on another core.
    fn get(&self, file: u64, number: u64) -> Option<&Write> {
        let write = self.writes.get(number as usize % WRITES_MAX)?;
        (write.number == number && write.file == file && self.end - write.start <= CAPACITY_BYTES as u64)
            .then_some(write)
    }

    /// Copies the bytes from `from` to `to`, which `write` and those before it have to cover without a gap.
    fn copy(&self, write: &Write, (from, to): (u64, u64), buffer: &mut Buffer, writes_left: usize) -> Option<()> {
        if from < write.position {
            let previous =
                self.get(write.file, write.previous).filter(|it| it.position + it.len as u64 == write.position)?;
            self.copy(previous, (from, to.min(write.position)), buffer, writes_left.checked_sub(1)?)?;
        }
        let within = |position: u64| position.saturating_sub(write.position) as usize;
        buffer.extend(&self.bytes[write.start as usize % CAPACITY_BYTES..][within(from)..within(to)]);
        Some(())
    }
}

impl FileTail {
    pub(super) fn new() -> Self {
        static NEXT_ID: AtomicU64 = AtomicU64::new(1);
        Self { id: NEXT_ID.fetch_add(1, Relaxed), last_write: AtomicU64::new(NONE), reader: AtomicUsize::new(0) }
    }

    /// `parts`, which have `len` bytes, were written at `position`.
    pub(super) fn record<'a>(&self, position: u64, len: usize, parts: impl Iterator<Item = &'a [u8]>) {
        if len > WRITE_BYTES_MAX || self.reader.load(Relaxed) != this_core() {
            return self.forget();
        }
        let write = Write { file: self.id, position, len, previous: self.last_write.load(Relaxed), ..Write::default() };
        self.last_write.store(RECENT.with_borrow_mut(|recent| recent.push(write, parts)), Relaxed);
    }

    /// The file was changed in another way.
    pub(super) fn forget(&self) {
        self.last_write.store(NONE, Relaxed);
    }

    /// Appends the range to `buffer` if this core has all of it.
    pub(super) fn read(&self, buffer: &mut Buffer, position: u64, len: usize) -> bool {
        self.reader.store(this_core(), Relaxed);
        let end = position + len as u64;
        let copy = |recent: &RecentWrites| {
            let last =
                recent.get(self.id, self.last_write.load(Relaxed)).filter(|it| end <= it.position + it.len as u64)?;
            recent.copy(last, (position, end), buffer, WRITES_PER_READ_MAX)
        };
        RECENT.with_borrow(copy).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{RngExt, SeedableRng, rngs::StdRng};

    fn read(tail: &FileTail, position: usize, len: usize) -> Option<Vec<u8>> {
        let mut buffer = Buffer::with_capacity(len);
        let found = tail.read(&mut buffer, position as u64, len);
        assert_eq!(buffer.len(), if found { len } else { 0 });
        found.then(|| buffer.as_ref().to_vec())
    }

    #[test]
    fn only_a_file_with_a_reader_on_this_core_is_kept() {
        let tail = FileTail::new();
        tail.record(0, 3, [&b"one"[..]].into_iter());
        assert_eq!(read(&tail, 0, 3), None);
        tail.record(3, 3, [&b"t"[..], b"wo"].into_iter());
        tail.record(6, 5, [&b"three"[..]].into_iter());
        assert_eq!(read(&tail, 4, 5).as_deref(), Some(&b"wothr"[..]));
        assert_eq!((read(&tail, 2, 3), read(&tail, 6, 6)), (None, None));
        std::thread::scope(|scope| drop(scope.spawn(|| assert_eq!(read(&tail, 6, 5), None))));
    }

    #[test]
    fn a_read_gives_the_bytes_of_the_file_or_nothing_and_memory_is_bounded() {
        let seed = corelog_base::test_support::seed();
        let (mut random, mut hits) = (StdRng::seed_from_u64(seed), 0);
        let mut files: Vec<(FileTail, Vec<u8>)> = (0..40).map(|_| (FileTail::new(), Vec::new())).collect();
        for step in 0..40_000 {
            // Some files are used so rarely that their copies are overwritten.
            let (tail, content) = &mut files[random.random_range(0..[4, 4, 4, 40][step % 4])];
            let back = random.random_range(0..=content.len().min(5_000));
            let from = content.len() - back;
            match random.random_range(0..20) {
                // Cut through another descriptor: the next append is at an earlier position.
                0 => content.truncate(from),
                1..10 => {
                    let len_max = if step / 10_000 % 2 == 0 { 50 } else { [3_000, 30_000][step % 7 / 6] };
                    let bytes: Vec<u8> = (0..random.random_range(1..len_max)).map(|at| (at + step) as u8).collect();
                    tail.record(content.len() as u64, bytes.len(), [&bytes[..]].into_iter());
                    content.extend(bytes);
                }
                _ => {
                    let len = random.random_range(0..=back);
                    let found = read(tail, from, len);
                    assert!(found.as_ref().is_none_or(|bytes| *bytes == content[from..from + len]), "step {step}");
                    hits += usize::from(found.is_some());
                }
            }
        }
        assert!(hits > 2_000, "{hits} hits");
        RECENT.with_borrow(|recent| {
            assert!(recent.end > 10 * CAPACITY_BYTES as u64 && recent.bytes.len() == CAPACITY_BYTES)
        });
    }
}
