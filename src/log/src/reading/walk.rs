//! Steps through the batch headers of a segment file.

use crate::segment::BatchMeta;
use corelog_base::Offset;
use corelog_record::header::HEADER_LEN;
use corelog_ring::file::File;
use corelog_ring::runtime;
use std::io;

/// A batch found in a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchPlace {
    pub base: Offset,
    pub last: Offset,
    pub position: u32,
    pub size: u32,
    pub max_timestamp: corelog_base::TimestampMs,
}

/// Steps from batch header to batch header.
pub(crate) struct Walk {
    file: File,
    position: u32,
    end: u32,
    window: bytes::Bytes,
    window_at: u32,
    /// Bytes of the next read: one header, unless the batches are small.
    read_bytes: usize,
    reads: u32,
}

/// What a walk reads at once after a small batch.
const WINDOW: usize = 8 * 1024;
/// A read from the page cache does not yield, and a walk can cover a whole segment.
const READS_PER_TURN: u32 = 64;

impl Walk {
    pub(crate) fn new(file: File, position: u32, end: u32) -> Self {
        Self { file, position, end, window: bytes::Bytes::new(), window_at: 0, read_bytes: HEADER_LEN, reads: 0 }
    }

    /// The next batch; `None` at the end.
    pub(crate) async fn next(&mut self) -> io::Result<Option<BatchPlace>> {
        if self.position >= self.end {
            return Ok(None);
        }
        let mut place = self.in_window();
        if place.is_none() {
            self.reads += 1;
            if self.reads.is_multiple_of(READS_PER_TURN) {
                runtime::yield_now().await;
            }
            self.window = self.file.read(u64::from(self.position), self.read_bytes).await?;
            self.window_at = self.position;
            place = self.in_window();
        }
        let place = place.ok_or_else(|| {
            let is_torn = ((self.end - self.position) as usize) < HEADER_LEN;
            let kind = if is_torn { io::ErrorKind::UnexpectedEof } else { io::ErrorKind::InvalidData };
            io::Error::new(kind, format!("no batch at position {} of a segment", self.position))
        })?;
        self.position = self.position.saturating_add(place.size);
        self.read_bytes = if place.size as usize <= WINDOW / 4 { WINDOW } else { HEADER_LEN };
        Ok(Some(place))
    }

    fn in_window(&self) -> Option<BatchPlace> {
        let at = self.position.checked_sub(self.window_at)? as usize;
        place_of(self.window.get(at..)?, self.position)
    }
}

/// Reads the head of a batch of any format. `None` when there are too few bytes, or they are no head.
pub(crate) fn place_of(bytes: &[u8], position: u32) -> Option<BatchPlace> {
    let BatchMeta { base, last, size, max_timestamp } = BatchMeta::parse(bytes)?;
    Some(BatchPlace { base, last, position, size, max_timestamp })
}
