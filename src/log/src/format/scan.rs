//! Going through a segment file from front to back, blocking: for recovery and for rebuilding state.

use crate::segment::{BatchMeta, Segment};
use corelog_base::{Offset, TimestampMs};
use corelog_record::header::{CRC_FROM, HEADER_LEN, MAGIC_AT, MAGIC_V2};
use corelog_record::legacy::{LegacyEntry, is_legacy};
use corelog_record::{BatchHeader, BatchView};
use corelog_ring::file::{File, OpenMode};
use std::io;
use std::path::Path;

/// What a scan reads at once. A larger batch is checked in pieces: memory does not grow with what a length claims.
const WINDOW: usize = 256 * 1024;

/// Why the bytes at some position are no sound batch. The log ends before them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unsound {
    /// The file ends inside the batch: a torn write.
    #[error("the file ends inside a batch")]
    Torn,
    /// Length, magic or checksum are wrong.
    #[error("{0}")]
    Corrupt(&'static str),
    /// The offset or epoch does not follow on what stands before.
    #[error("{0}")]
    OutOfOrder(&'static str),
    /// Only zeros follow: space that was preallocated and never written.
    #[error("only zeros follow")]
    Zeros,
}

/// One batch that a scan came to.
#[derive(Debug)]
pub struct Scanned<'a> {
    /// Where it begins.
    pub position: u64,
    /// Its size.
    pub size: u32,
    /// Its header; `None` for the formats 0 and 1.
    pub header: Option<BatchHeader>,
    /// Offsets and timestamp, in any format.
    pub meta: BatchMeta,
    /// All of it, unless it is larger than a window.
    pub whole: Option<BatchView<'a>>,
}

/// Reads batch after batch.
pub struct Scanner {
    file: File,
    end: u64,
    position: u64,
    check_crc: bool,
    /// Bytes to read at once where fewer are needed.
    read_ahead: usize,
    window: Vec<u8>,
    window_at: u64,
    window_len: usize,
}

impl Scanner {
    /// Begins at `position`, goes to `end`. Without `check_crc` only heads are looked at.
    pub fn new(file: File, position: u64, end: u64, check_crc: bool) -> Self {
        Self { file, end, position, check_crc, read_ahead: WINDOW, window: Vec::new(), window_at: 0, window_len: 0 }
    }

    /// Opens a segment file to read the heads in its first `size` bytes.
    pub(crate) fn open(path: &Path, size: u32) -> io::Result<Self> {
        Ok(Self::new(File::open(path, OpenMode::Read)?, 0, size.into(), false))
    }

    /// For a scan that ends after a batch or two.
    pub fn without_read_ahead(self) -> Self {
        Self { read_ahead: 0, ..self }
    }

    /// The next batch; `None` at the end. After an unsound one the scan is over.
    pub fn next(&mut self) -> io::Result<Option<Result<Scanned<'_>, Unsound>>> {
        let left = self.end.saturating_sub(self.position);
        if left == 0 {
            return Ok(None);
        }
        let position = self.position;
        self.load(HEADER_LEN)?;
        let size = match self.head(left) {
            Ok(size) => size,
            Err(unsound) => return Ok(Some(Err(unsound))),
        };
        let fits = size as usize <= WINDOW && (self.check_crc || self.control());
        if fits {
            self.load(size as usize)?;
        }
        let sound =
            !self.check_crc || if fits { starts_with_intact_batch(self.here()) } else { self.crc_in_pieces(size)? };
        if !sound {
            return Ok(Some(Err(Unsound::Corrupt("the checksum does not match"))));
        }
        self.position += u64::from(size);
        let from = (position - self.window_at) as usize;
        let bytes = self.window.get(from..self.window_len).unwrap_or_default();
        Ok(Some(scanned(bytes, position, size, fits).ok_or(Unsound::Torn)))
    }

    /// The last offset before the end, or before the first unsound batch.
    pub(crate) fn last_offset(mut self) -> io::Result<Option<Offset>> {
        let mut last = None;
        while let Some(Ok(batch)) = self.next()? {
            last = Some(batch.meta.last);
        }
        Ok(last)
    }

    /// The largest timestamp of the next batch, if there is a sound one. Reads only its header.
    pub(crate) fn first_timestamp(self) -> io::Result<TimestampMs> {
        let mut scanner = self.without_read_ahead();
        Ok(scanner.next()?.and_then(Result::ok).map_or(TimestampMs::NONE, |batch| batch.meta.max_timestamp))
    }

    /// Builds the indexes of `segment` in memory. `check` sees each batch, and the offset after the previous one.
    /// `InvalidData` if it refuses one, or a header is damaged.
    pub(crate) fn build_indexes(
        mut self,
        mut segment: Segment,
        interval: u32,
        mut check: impl FnMut(&Scanned<'_>, Offset) -> Result<(), Unsound>,
    ) -> io::Result<Segment> {
        while let Some(batch) = self.next()? {
            let meta = batch.and_then(|batch| check(&batch, segment.written.next).map(|()| batch.meta));
            segment.batch_written(&meta.map_err(|why| io::Error::new(io::ErrorKind::InvalidData, why))?, interval);
        }
        segment.finish_time_index();
        Ok(segment)
    }

    /// The size of the batch at the position, if its head is sound and it ends within `left` bytes.
    fn head(&self, left: u64) -> Result<u32, Unsound> {
        let bytes = self.here();
        let Some(&magic) = bytes.get(MAGIC_AT) else { return Err(Unsound::Torn) };
        let size = if is_legacy(bytes) {
            LegacyEntry::parse_head(bytes)
                .map_err(|_| Unsound::Corrupt("invalid header in a message of format 0 or 1"))?
                .size
        } else if magic as i8 == MAGIC_V2 {
            let header = BatchHeader::of(bytes).ok_or(Unsound::Torn)?;
            header.size().ok_or(Unsound::Corrupt("invalid batch length"))?
        } else {
            return Err(Unsound::Corrupt("the magic byte is wrong"));
        };
        if size as u64 > left { Err(Unsound::Torn) } else { Ok(size as u32) }
    }

    fn control(&self) -> bool {
        BatchHeader::of(self.here()).is_some_and(|h| h.magic() == MAGIC_V2 && h.is_control())
    }

    fn here(&self) -> &[u8] {
        let from = self.position.saturating_sub(self.window_at) as usize;
        self.window.get(from..self.window_len).unwrap_or_default()
    }

    /// Makes `need` bytes from the position on available, as far as the file has them.
    fn load(&mut self, need: usize) -> io::Result<()> {
        let have = self.here().len();
        let want = need.min(usize::try_from(self.end - self.position).unwrap_or(usize::MAX));
        if self.window_len > 0 && self.position >= self.window_at && have >= want {
            return Ok(());
        }
        let len = self.read_ahead.min(usize::try_from(self.end - self.position).unwrap_or(WINDOW));
        self.window.resize(len.max(want), 0);
        self.window_len = self.file.read_at(&mut self.window, self.position)?;
        self.window_at = self.position;
        Ok(())
    }

    fn crc_in_pieces(&self, size: u32) -> io::Result<bool> {
        let Some(header) = BatchHeader::of(self.here()).filter(|h| h.magic() == MAGIC_V2) else {
            // An old entry of such a size: rare enough to be read whole.
            let mut bytes = vec![0; size as usize];
            let n = self.file.read_at(&mut bytes, self.position)?;
            return Ok(LegacyEntry::parse_checked(bytes.get(..n).unwrap_or_default()).is_ok());
        };
        let mut piece = vec![0; WINDOW];
        let (mut at, end) = (self.position + CRC_FROM as u64, self.position + u64::from(size));
        let mut crc = 0;
        while at < end {
            let len = piece.len().min((end - at) as usize);
            let n = self.file.read_at(&mut piece[..len], at)?;
            if n == 0 {
                return Ok(false);
            }
            crc = crc32c::crc32c_append(crc, &piece[..n]);
            at += n as u64;
        }
        Ok(crc == header.crc())
    }
}

/// Whether `records` begin with a whole batch that has the right checksum.
pub fn starts_with_intact_batch(records: &[u8]) -> bool {
    if is_legacy(records) {
        LegacyEntry::parse_checked(records).is_ok()
    } else {
        BatchView::parse_checked(records).is_ok()
    }
}

fn scanned(bytes: &[u8], position: u64, size: u32, whole: bool) -> Option<Scanned<'_>> {
    let meta = BatchMeta::parse(bytes)?;
    if is_legacy(bytes) {
        return Some(Scanned { position, size, header: None, meta, whole: None });
    }
    let whole = if whole { BatchView::parse(bytes).ok() } else { None };
    Some(Scanned { position, size, header: BatchHeader::of(bytes).copied(), meta, whole })
}
